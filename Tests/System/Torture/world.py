"""The nodes that are broken: each with a network, a disk and clocks of its own where the system lets us."""

import ctypes
import os
import signal
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

from blackbox.cluster import Cluster, Node
from blackbox.network import LOOPBACK, Network, NetworkNode, reason_to_skip
from blackbox.servers import kiln_binary
from blackbox.wire import ServerClosed

_LIBC = ctypes.CDLL(None, use_errno=True)
_CLONE_NEWTIME = 0x80
_CPU_GROUPS = Path("/sys/fs/cgroup/cpu")
#: Room for a log and its snapshot, and quickly full.
DISK_BYTES = 48 << 20


class TortureNode(NetworkNode):
    """A node whose clocks may begin somewhere else."""

    def __init__(self, network: Network, number: int, clock_seconds: int, *flags: str):
        self._clock_seconds = clock_seconds
        super().__init__(network, number, *LOOPBACK, *flags)

    def _prepare_child(self) -> None:
        super()._prepare_child()
        if self._clock_seconds == 0:
            return
        if _LIBC.unshare(_CLONE_NEWTIME) != 0:
            raise OSError(ctypes.get_errno(), "no time namespaces")
        offsets = "".join(f"{clock} {self._clock_seconds} 0\n" for clock in ("monotonic", "boottime"))
        with open("/proc/self/timens_offsets", "w") as file:
            file.write(offsets)
        with open("/proc/self/ns/time_for_children") as space:
            if _LIBC.setns(space.fileno(), _CLONE_NEWTIME) != 0:
                raise OSError(ctypes.get_errno(), "setns")


class World(Cluster):
    """A cluster that takes its time to be whole again after each fault."""

    def __init__(
        self,
        count: int,
        threads: int = 2,
        memory: int = 64,
        near: int = 0,
        near_members: bool = False,
        has_memory_files: bool = False,
        saves: bool = False,
        backs_up: bool = False,
    ):
        """Starts ``count`` nodes; the last ``near`` of them own nothing and share their memory with programs."""
        self.is_apart = reason_to_skip() is None
        self.network = Network(count) if self.is_apart else None
        self.clock_seconds = dict.fromkeys(range(count), 0)
        self.near = range(count - near, count)
        #: The near nodes that connect like clients, and the number of their processes so far.
        self.guests = range(0) if near_members else self.near
        self._guest_starts = 0
        self.memory = memory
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
        #: The number of restarts in place that succeeded.
        self.restarts_in_place = 0
        try:
            super().__init__([0 if number in self.near else 1 for number in range(count)], threads=threads)
        except BaseException:
            self._clear()
            raise

    def _start(self, number: int) -> Node:
        flags = ["-t", str(self.threads), "-m", str(self.memory), "-c", "512"]
        if number in self.near:
            # As `kiln near` has it: what starts again is another node.
            flags += ["--weight", "0", "-s", str(self.socket(number)), "-a", "777", "--near-memory", "8"]
        else:
            flags += ["--data-dir", str(self.disk(number))]
            if self.backs_up:
                flags += ["--backup", "*"]
            if self.has_memory_files and number not in self.without_files:
                flags += ["--memory-file", str(self.memory_path(number))]
            if self.saves and number not in self.without_files:
                flags += ["--save-to", str(self.directory / f"n{number}.items")]
        if number in self.guests:
            return self._start_guest(number, flags)
        flags += ["--node-name", f"n{number}"]
        others = [node.peer for node in self.live()]
        if others:
            flags += ["--join", ",".join(others)]
        if self.network is None:
            return Node("--peer-listen", "127.0.0.1:0", *flags)
        key = self.directory / "cluster.key"
        if not key.exists():
            key.write_text("5a" * 32)
            key.chmod(0o600)
        return TortureNode(self.network, number, self.clock_seconds[number], "--cluster-key-file", str(key), *flags)

    def _start_guest(self, number: int, flags: list[str]) -> Node:
        # Owners ban a guest by its name, so with one name it would get no copies for most of a run.
        self._guest_starts += 1
        flags = [*flags, "--node-name", f"n{number}-{self._guest_starts}"]
        flags += ["--servers", ",".join(node.name for node in self.members)]
        if self.network is None:
            return Node(*flags)
        return TortureNode(self.network, number, self.clock_seconds[number], *flags)

    @property
    def members(self) -> list[Node]:
        return [node for number, node in enumerate(self.nodes) if number not in self.guests]

    def live(self) -> list[Node]:
        """Returns the members that are running."""
        return [node for node in self.members if node.is_running()]

    def await_ring(self, count: int) -> float:
        return super().await_ring(count - len(self.guests))

    def restart(self, number: int) -> None:
        node = self.nodes[number]
        if node.process.poll() not in (None, 0, -signal.SIGKILL):
            self.deaths.append(f"n{number} has ended with {node.process.returncode}: {node.log()[-2000:]}")
        super().restart(number)

    def command(self, number: int, *words: str) -> list[str]:
        """Returns the command line with which an operator on a node's machine runs `kiln WORDS`."""
        node = self.nodes[number]
        if isinstance(node, NetworkNode):
            return node.cli(*words)
        return [str(kiln_binary()), *words, "--server", node.name]

    def socket(self, number: int) -> Path:
        """Returns the path at which programs find a near node."""
        return self.directory / f"n{number}.sock"

    def memory_path(self, number: int) -> Path:
        """Returns the path of a node's memory file, which is too large for the node's own disk."""
        return self.directory / f"n{number}.memory"

    def disk(self, number: int) -> Path:
        """Returns the directory of a node's log: on a small disk of its own, if we may mount one."""
        disk = self.directory / f"n{number}"
        if self.is_apart and disk not in self._disks:
            disk.mkdir()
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
            if number in self.guests:
                epochs.add(int(numbers["cluster_installed_epoch"]))
                continue
            answer = node.verb("members")
            # Of a near node that was killed nothing is missed.
            members = [one for one in answer["members"] if one["weight"] > 0 or one["state"] == "alive"]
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
        super().stop()
        self._clear()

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
        if self.network:
            self.network.close()
