"""The application machines, their two caches, and the load that they send."""

import itertools
import subprocess
import tempfile
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path

from applications.fleets import PORT, SIZE, NetworkMemcached
from blackbox.faults import await_balance
from blackbox.recommended import RecommendedCluster
from blackbox.servers import Server

MACHINES = 4
MEMORY_MIB = 128
MAX_ITEM_SIZE = "8m"
SMALL_BYTES = 100
#: PHP's sessions, which `kiln init` backs up by default.
BACKED_UP = "memc.sess.key."
#: The time for the generators to start. A closed loop warms up meanwhile.
LEAD_SECONDS = 0.4
#: How long a load with a rate waits for replies after its last request was due.
GRACE_SECONDS = 0.5


class LargeItemMemcached(NetworkMemcached):
    def _command(self) -> list[str]:
        return [*super()._command(), "-I", MAX_ITEM_SIZE]


@dataclass(frozen=True)
class Cache:
    """Kiln or memcached."""

    #: The address that each application machine connects to.
    addresses: Sequence[str]
    #: The processes on the cache machines.
    servers: Sequence[Server]
    #: Any server that accepts all keys.
    entry: Server

    def store(self, items: Mapping[str, bytes]) -> None:
        with self.entry.connect() as connection:
            for key, value in items.items():
                if (reply := connection.set(key.encode(), value)) != b"STORED":
                    raise RuntimeError(f"{self.entry.kind} answered {reply!r} to a set of {key}")


@dataclass(frozen=True)
class Load:
    """The requests of one process on an application machine."""

    machine: int
    connections: int
    #: Sent in turn.
    commands: Sequence[str] = ()
    #: Requests a second. With 0, each reply is followed by the next request.
    rate: float = 0
    #: The share of the requests that are a `set` of `written_key` instead.
    write_share: float = 0
    written_key: str = ""
    written_bytes: int = 0
    #: Shifts the schedule, so that machines do not send in step.
    delay_seconds: float = 0


@dataclass(frozen=True)
class Outcome:
    replies: int
    hits: int
    #: Error replies and closed connections.
    errors: int
    p99_seconds: float


class Run:
    """Generators that measure from `start` to `end`, which are times of `time.monotonic`."""

    def __init__(self, seconds: float) -> None:
        self.start = time.monotonic() + LEAD_SECONDS
        self.end = self.start + seconds
        self.processes: list[subprocess.Popen[str]] = []

    def outcomes(self) -> list[Outcome]:
        """Waits for the end, and returns the outcome of each load."""
        outcomes = []
        for process in self.processes:
            words = process.communicate()[0].split()
            if process.returncode != 0:
                raise RuntimeError(f"a generator has exited with {process.returncode}")
            outcomes.append(Outcome(int(words[0]), int(words[1]), int(words[2]), float(words[3])))
        return outcomes


class Site:
    """A cluster of `kiln init` with a near node on each application machine, and one memcached."""

    def __init__(self, stack: ExitStack) -> None:
        self._directory = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        self._generator = self._directory / "generator"
        source = Path(__file__).with_name("generator.c")
        subprocess.run(["cc", "-O2", "-Wall", "-Wextra", "-o", self._generator, source], check=True)
        settings = [f"max-item-size = {MAX_ITEM_SIZE}"]
        cluster = RecommendedCluster(SIZE, backups=None, settings=settings, threads=1, memory=MEMORY_MIB)
        self.cluster = stack.enter_context(cluster)
        await_balance(cluster)
        cluster.await_backups()
        self.network = network = cluster.network
        self.near_nodes = [cluster.add_near_node() for _ in range(MACHINES)]
        self._cache_machines = [*range(SIZE), network.add_node()]
        memcached = stack.enter_context(LargeItemMemcached(network, self._cache_machines[-1], MEMORY_MIB))
        self.memcached = Cache([f"{memcached.loopback}:{PORT}"] * MACHINES, [memcached], memcached)
        self.kiln = Cache([near.name for near in self.near_nodes], cluster.nodes, self.near_nodes[-1])

    @contextmanager
    def running(self, cache: Cache, loads: Sequence[Load], seconds: float) -> Iterator[Run]:
        """Starts a generator for each load."""
        files = [self._write_requests(number, load) for number, load in enumerate(loads)]
        run = Run(seconds)
        with ExitStack() as stack:
            for load, paths in zip(loads, files, strict=True):
                schedule = (run.start + load.delay_seconds, seconds, GRACE_SECONDS, load.rate)
                words = (cache.addresses[load.machine], load.connections, *schedule, load.write_share, *paths)
                with self.network.inside(self.near_nodes[load.machine].number):
                    process = subprocess.Popen([self._generator, *map(str, words)], stdout=subprocess.PIPE, text=True)
                stack.enter_context(process)
                stack.callback(process.kill)
                run.processes.append(process)
            yield run

    def _write_requests(self, number: int, load: Load) -> tuple[Path, Path]:
        commands, write = self._directory / f"commands{number}", self._directory / f"write{number}"
        commands.write_bytes("".join(f"{command}\r\n" for command in load.commands).encode())
        size = load.written_bytes
        write.write_bytes(b"set %b 0 0 %d\r\n%b\r\n" % (load.written_key.encode(), size, b"w" * size))
        return commands, write

    @contextmanager
    def limited_links(self, rate: str) -> Iterator[None]:
        """Limits what each cache machine sends, with a queue of 20 ms."""

        def change(number: int, words: str) -> None:
            subprocess.run(["tc", "-netns", self.network.names[number], "qdisc", *words.split()], check=True)

        with ExitStack() as stack:
            for number in self._cache_machines:
                change(number, f"add dev eth0 root tbf rate {rate} burst 256k latency 20ms")
                stack.callback(change, number, "delete dev eth0 root")
            yield

    def received_bytes(self, machine: int) -> int:
        """Returns the bytes that an application machine's network interface has received."""
        interfaces = Path(f"/proc/{self.near_nodes[machine].process.pid}/net/dev").read_text()
        return int(interfaces.partition("eth0:")[2].split()[0])

    def neighbours(self, key: str, prefix: str, count: int) -> list[str]:
        """Returns keys with a prefix that have the same owner as `key`."""
        owner, found = self.cluster.owner(key), list[str]()
        names = (f"{prefix}{number}" for number in itertools.count())
        while len(found) < count:
            places = self.near_nodes[-1].verb("ring locate " + " ".join(itertools.islice(names, 50)))["keys"]
            found += [place["key"] for place in places if place["owner"] == f"n{owner}"]
        return found[:count]
