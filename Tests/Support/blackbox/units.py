"""The part of systemd that Kiln's units depend on: the file descriptor store, a held socket and the restart delay."""

import fcntl
import os
import re
import socket
import threading
from pathlib import Path

from .servers import REPOSITORY

#: A process gets its descriptors from this number on; see sd_listen_fds(3).
FIRST_DESCRIPTOR = 3
#: Stored descriptors have at least this number, so that moving one into its place overwrites no other.
FIRST_STORED_DESCRIPTOR = 64


def _settings(unit: str, name: str) -> list[str]:
    return re.findall(rf"(?m)^{name}=(\S+)$", (REPOSITORY / f"packaging/{unit}.service").read_text())


def restart_seconds(unit: str) -> float:
    """Returns the time between a crash and the next start."""
    (seconds,) = _settings(unit, "RestartSec")
    return float(seconds)


class Unit:
    """One of the package's units on one machine. It outlives the processes that it starts."""

    def __init__(self, name: str, folder: Path):
        self.restart_seconds = restart_seconds(name)
        self._variables = _settings(name, "Environment")
        (self._store_limit,) = map(int, _settings(name, "FileDescriptorStoreMax"))
        #: The names and descriptors, oldest first.
        self._stored: list[tuple[str, int]] = []
        self._held: socket.socket | None = None
        self._path = folder / "notify"
        self._notices = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        self._notices.bind(str(self._path))
        self._caught_up = threading.Semaphore(0)
        self._receiver = threading.Thread(target=self._receive, daemon=True)
        self._receiver.start()

    def hold_socket(self, path: Path) -> None:
        """Listens at a path as kiln-near.socket does, so that clients wait while no process runs."""
        with socket.socket(socket.AF_UNIX) as listener:
            listener.bind(str(path))
            listener.listen(socket.SOMAXCONN)
            self._held = socket.socket(fileno=_out_of_the_way(listener.fileno()))

    def prepare_start(self) -> tuple[list[str], tuple[int, ...]]:
        """Returns the command prefix of the unit's next process, and the descriptors that it must inherit."""
        self._catch_up()
        passed = self._stored.copy()
        if self._held:
            # systemd clears O_NONBLOCK before each start.
            self._held.setblocking(True)
            passed.insert(0, ("kiln-socket", self._held.fileno()))
        names, numbers = [name for name, _ in passed], tuple(number for _, number in passed)
        script = 'exec "$@"'
        for place, number in enumerate(numbers, FIRST_DESCRIPTOR):
            script += f" {place}<&{number} {number}<&-"
        if passed:
            script = f"export LISTEN_PID=$$ LISTEN_FDS={len(passed)} LISTEN_FDNAMES={':'.join(names)}; {script}"
        prefix = ["env", f"NOTIFY_SOCKET={self._path}", *self._variables, "bash", "-c", script, "bash"]
        return prefix, numbers

    def empty_store(self) -> None:
        """Drops the stored descriptors, and with them the memory file, as a stop of the unit or a reboot does."""
        self._catch_up()
        while self._stored:
            os.close(self._stored.pop()[1])

    def close(self) -> None:
        self.empty_store()
        self._notices.sendto(b"", str(self._path))
        self._receiver.join()
        self._notices.close()
        if self._held:
            self._held.close()

    def _catch_up(self) -> None:
        """Waits until all messages of earlier processes have been handled."""
        self._notices.sendto(b"BARRIER=1", str(self._path))
        assert self._caught_up.acquire(timeout=60), "the unit no longer reads its messages"

    def _receive(self) -> None:
        while (message := socket.recv_fds(self._notices, 4096, 1))[0]:
            fields = dict(line.partition("=")[::2] for line in message[0].decode().splitlines())
            if "FDSTOREREMOVE" in fields:
                for entry in [entry for entry in self._stored if entry[0] == fields["FDNAME"]]:
                    self._stored.remove(entry)
                    os.close(entry[1])
            for descriptor in message[1]:
                is_known = any(os.path.sameopenfile(descriptor, stored) for _, stored in self._stored)
                if not is_known and len(self._stored) < self._store_limit:
                    self._stored.append((fields["FDNAME"], _out_of_the_way(descriptor)))
                os.close(descriptor)
            if "BARRIER" in fields:
                self._caught_up.release()


def _out_of_the_way(descriptor: int) -> int:
    return fcntl.fcntl(descriptor, fcntl.F_DUPFD_CLOEXEC, FIRST_STORED_DESCRIPTOR)
