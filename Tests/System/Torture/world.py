"""The nodes that are broken: each with a network, a disk and clocks of its own."""

import ctypes
import os
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from blackbox.cluster import Node
from blackbox.network import reason_to_skip
from blackbox.recommended import RecommendedCluster
from blackbox.wire import ServerClosed

_LIBC = ctypes.CDLL(None, use_errno=True)
_CLONE_NEWTIME = 0x80
_CPU_GROUPS = Path("/sys/fs/cgroup/cpu")
#: Room for a log, its snapshot, the saved items and the 64 MiB that a save leaves free; and quickly full.
DISK_BYTES = 160 << 20
#: With server lists these keys are backed up, because a restart of all nodes discards every other item.
LASTING_PREFIX = "lasting-"
#: The time after an outage in which owed deletes must arrive.
DELIVERY_SECONDS = 1.0


def shift_clocks(seconds: int) -> None:
    """Makes the clocks of the calling process begin so much later."""
    if seconds == 0:
        return
    if _LIBC.unshare(_CLONE_NEWTIME) != 0:
        raise OSError(ctypes.get_errno(), "no time namespaces")
    offsets = "".join(f"{clock} {seconds} 0\n" for clock in ("monotonic", "boottime"))
    with open("/proc/self/timens_offsets", "w") as file:
        file.write(offsets)
    with open("/proc/self/ns/time_for_children") as space:
        if _LIBC.setns(space.fileno(), _CLONE_NEWTIME) != 0:
            raise OSError(ctypes.get_errno(), "setns")


class World(RecommendedCluster):
    """A cluster from `kiln init` that takes its time to be whole again after each fault."""

    def __init__(
        self,
        count: int,
        threads: int = 2,
        memory: int = 64,
        near: int = 0,
        has_memory_files: bool = False,
        saves: bool = False,
        backs_up: bool = False,
        has_server_lists: bool = False,
        init: Sequence[str] = (),
    ):
        """Starts ``count`` nodes; the last ``near`` of them own nothing and share their memory with programs."""
        if reason := reason_to_skip():
            sys.exit(f"the torture tests cannot run here: {reason}")
        self.clock_seconds = dict.fromkeys(range(count), 0)
        self.near = range(count - near, count)
        #: True if the memory files are in a directory, where a process that does not use one leaves it alone.
        self.has_memory_files = has_memory_files
        self.saves = saves
        self.backs_up = backs_up
        #: The nodes that start without `--memory-file` and `--save-to` for now.
        self.without_files: set[int] = set()
        self._groups: list[Path] = []
        self._disks: list[Path] = []
        #: When something was broken, until it had healed.
        self.troubles: list[tuple[float, float]] = []
        #: When the present fault began; infinite while there is none.
        self.broken_since = float("inf")
        #: Nodes that have ended although nobody had ended them.
        self.deaths: list[str] = []
        #: Which nodes have stood still, or nearly, and when.
        self.pauses: list[tuple[int, float, float]] = []
        #: Which nodes have got a new process, and when.
        self.restarts: list[tuple[int, float]] = []
        #: The number of restarts in place that succeeded.
        self.restarts_in_place = 0
        #: The number of writes that found a ledger of owed deletes full.
        self.overflows = 0
        # `kiln init` refuses to back up all keys, and writes no near node's folder for clients with a server list.
        flags = ["--backup", "*" if backs_up else f"{LASTING_PREFIX}*"] * (backs_up or has_server_lists)
        flags += ["--after-outage", "auto" if has_server_lists else "keep"]
        super().__init__(count - near, *flags, init=init, threads=threads, memory=memory)
        try:
            for number in self.near:
                self.add_near_machine(f"n{number}", holds_socket=False)
                self.nodes.append(self._start(number))
            self.await_ring(count)
        except BaseException:
            self.stop()
            raise

    def _start(self, number: int) -> Node:
        self.machines[f"n{number}"].prepare_process = lambda: shift_clocks(self.clock_seconds[number])
        return self._start_near_node(number) if number in self.near else super()._start(number)

    def launch(self, number: int, flags: list[str]) -> Node:
        self.disk(number)
        if self.has_memory_files and number not in self.without_files:
            flags += ["--memory-file", str(self.memory_path(number))]
        if self.saves and number not in self.without_files:
            flags += ["--save-to", str(self.directory / f"n{number}.items")]
        return super().launch(number, flags)

    def _start_near_node(self, number: int) -> Node:
        flags = ["-t", str(self.threads), "--near-memory", "8"]
        near = self.start_near_node(self.machines[f"n{number}"], *flags)
        near.await_serving()
        return near

    @property
    def members(self) -> list[Node]:
        return [node for number, node in enumerate(self.nodes) if number not in self.near]

    def live(self) -> list[Node]:
        """Returns the members that are running."""
        return [node for node in self.members if node.is_running()]

    def await_ring(self, count: int) -> float:
        return super().await_ring(count - len(self.near))

    def restart(self, number: int) -> None:
        node = self.nodes[number]
        if node.process.poll() not in (None, 0, -signal.SIGKILL):
            self.deaths.append(f"n{number} has ended with {node.process.returncode}: {node.log()[-2000:]}")
        self.restarts.append((number, time.monotonic()))
        super().restart(number)

    def command(self, number: int, *words: str) -> list[str]:
        """Returns the command line with which an operator runs `kiln WORDS` against a node."""
        return self.nodes[number].command(*words)

    def socket(self, number: int) -> Path:
        """Returns the path at which programs find a near node."""
        return self.nodes[number].path

    def memory_path(self, number: int) -> Path:
        """Returns the path of a node's memory file, which is too large for the node's own disk."""
        return self.directory / f"n{number}.memory"

    def disk(self, number: int) -> Path:
        """Returns the directory of a node's log: on a small disk of its own."""
        disk = self.machines[f"n{number}"].state
        if disk not in self._disks:
            subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={DISK_BYTES}", "tmpfs", str(disk)], check=True)
            self._disks.append(disk)
        return disk / "data"

    def throttle(self, number: int, percent: int) -> None:
        """Gives a node so much of one processor; 0 ends that."""
        group = _CPU_GROUPS / f"kiln-torture-{os.getpid()}-{number}"
        if percent > 0:
            group.mkdir(exist_ok=True)
            if group not in self._groups:
                self._groups.append(group)
            (group / "cpu.cfs_quota_us").write_text(str(percent * 1000))
            (group / "cgroup.procs").write_text(str(self.nodes[number].process.pid))
        elif group.exists():
            (group / "cpu.cfs_quota_us").write_text("-1")

    @contextmanager
    def paused(self, number: int) -> Iterator[None]:
        """Notes that a node stands still, or nearly."""
        place = len(self.pauses)
        self.pauses.append((number, time.monotonic(), float("inf")))
        try:
            yield
        finally:
            # The backlog is processed first.
            self.pauses[place] = (number, self.pauses[place][1], time.monotonic() + 0.5)

    def is_steady(self, number: int, start: float, end: float) -> bool:
        """Returns true if a node was running during all that time."""
        return not any(number == node and start < last and first < end for node, first, last in self.pauses)

    def is_calm(self, start: float, end: float) -> bool:
        """Returns true if nothing was broken in that time, so that all keys kept their owners."""
        return not any(start < last and first < end for first, last in self.troubles)

    def delivery_deadline(self, number: int, start: float, end: float) -> float | None:
        """Returns the time by which a node must have delivered the delete that a request owes.

        That is a second after the cluster has next healed. Returns None if it has not, or if the process has ended.
        """
        deadline = None
        for first, last in self.troubles:
            if start < last and (deadline is None or first < deadline):
                deadline = max(last, end) + DELIVERY_SECONDS
        if deadline is None or any(number == node and start < when < deadline for node, when in self.restarts):
            return None
        return deadline

    def is_whole(self) -> bool:
        """Returns true if all nodes serve by the same table, and it contains all members."""
        epochs = set()
        for number, node in enumerate(self.nodes):
            if not node.is_running():
                return False
            with node.connect(timeout=1) as connection:
                numbers = connection.statistics("cluster")
            if int(numbers["cluster_serve_lease_ms"]) <= 0:
                return False
            if number in self.near:
                epochs.add(int(numbers["cluster_installed_epoch"]))
                continue
            answer = node.verb("members")
            members = answer["members"]
            if any(not member["in_ring"] or member["state"] != "alive" for member in members):
                return False
            if len(members) != len(self.members) or numbers["cluster_settled_epoch"] != str(answer["epoch"]):
                return False
            epochs.add(answer["epoch"])
        return len(epochs) == 1

    def serves(self) -> bool:
        """Returns true if all keys can be written through all nodes."""
        request = b"".join(b"set probe-%d 0 0 1\r\nx\r\n" % number for number in range(64))
        for node in self.nodes:
            with node.connect(timeout=1) as connection:
                connection.send(request)
                if any(connection.read_line() != b"STORED" for _ in range(64)):
                    return False
        return True

    def wait_for(self, condition: Callable[[], bool], bound_seconds: float) -> float | None:
        """Returns the time until a condition was true again; None if that takes longer than the bound."""
        begin = time.monotonic()
        while time.monotonic() < begin + bound_seconds:
            try:
                if condition():
                    return time.monotonic() - begin
            except (OSError, ServerClosed, AssertionError, KeyError, ValueError):
                pass  # A node that does not answer yet.
            time.sleep(0.05)
        return None

    def stop(self) -> None:
        self._cleanup.callback(self._clear)
        super().stop()

    def _clear(self) -> None:
        for group in self._groups:
            for _ in range(50):
                try:
                    group.rmdir()
                    break
                except OSError:
                    time.sleep(0.02)  # The last process of the group is still being taken down.
        for disk in self._disks:
            subprocess.run(["umount", "--lazy", str(disk)], check=False)
