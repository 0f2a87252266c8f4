"""Clients that hash, and the fault that changes their hash, so that other faults hit a cluster in a crossing."""

import hashlib
import random
import subprocess
import threading
import time
import zlib
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress

from blackbox.wire import Connection, ServerClosed
from clients import PATIENCE_SECONDS, Client
from faults import Fault
from violations import Kind, Violation
from world import World

#: The name of the fault.
CROSS = "cross"
#: The clients' hashes, by their names in a rule. The leader tries only those that some library takes modulo N.
HASHES: dict[str, Callable[[bytes], int]] = {
    "crc32": zlib.crc32,
    "crc15": lambda key: zlib.crc32(key) >> 16 & 0x7FFF,
    "md5be31": lambda key: int.from_bytes(hashlib.md5(key).digest()[:4], "big") & 0x7FFF_FFFF,
}
#: The function of a cluster that follows nothing.
UNFOLLOWED = "xxh3"
#: The time limit for a crossing to be planned, and again to end. Both wait 30 seconds for a member that was lost.
CROSSING_SECONDS = 180.0
KEY_PREFIX = "hashed-"
#: Enough keys for the leader to learn a rule, and for every hand-off to carry items.
KEYS = [f"{KEY_PREFIX}{number}".encode() for number in range(3_000)]
#: The keys read and written per request, and the pause after it. Most of a run's reads are then these.
READS, WRITES, PAUSE_SECONDS = 100, 5, 0.02


class HashedTraffic(threading.Thread):
    """Reads and writes many keys, each at the node that the current hash chooses, and checks the values."""

    def __init__(self, world: World, seed: int) -> None:
        super().__init__(name="hashed traffic", daemon=True)
        self.world = world
        self.random = random.Random(seed)
        self.servers = len(world.nodes) - len(world.near)
        self.is_over = False
        self.hits = 0
        self.stale: list[Violation] = []
        self._version = 0
        self._acknowledged = dict.fromkeys(KEYS, 0)
        #: The writes without a clear answer, which may take effect after later ones.
        self._uncertain: set[tuple[bytes, int]] = set()
        self.use("crc32")

    @property
    def function(self) -> str:
        """The current hash, as a rule names it."""
        return f"{self.hash}-mod-{self.servers}"

    def use(self, name: str) -> None:
        """Makes all hashing clients change to another hash."""
        self.hash = name
        self._shares = [[key for key in KEYS if self.home(key) == number] for number in range(self.servers)]

    def home(self, key: bytes) -> int:
        """Returns the number of the node at which clients ask for a key."""
        return HASHES[self.hash](key) % self.servers

    def run(self) -> None:
        while not self.is_over:
            for number in range(self.servers):
                # The node may be broken at any moment.
                with suppress(OSError, ServerClosed), self.world.nodes[number].connect(PATIENCE_SECONDS) as connection:
                    keys = self.random.sample(self._shares[number], READS)
                    self._read(connection, keys)
                    self._write(connection, keys[:WRITES])
                time.sleep(PAUSE_SECONDS)

    def _read(self, connection: Connection, keys: list[bytes]) -> None:
        lines = connection.ask(b"get %b\r\n" % b" ".join(keys), b"END\r\n").split(b"\r\n")
        for head, value in zip(lines[:-2:2], lines[1:-2:2], strict=True):
            key, version = head.split()[1], int(value)
            self.hits += 1
            if version < self._acknowledged[key] and (key, version) not in self._uncertain:
                reason = f"it is {version} at {time.monotonic():.3f}, after write {self._acknowledged[key]} was stored"
                self.stale.append(Violation(Kind.STALE_READ, key.decode(), reason, []))

    def _write(self, connection: Connection, keys: list[bytes]) -> None:
        self._version += 1
        self._uncertain.update((key, self._version) for key in keys)
        connection.send(b"".join(b"set %b 0 0 9\r\n%09d\r\n" % (key, self._version) for key in keys))
        for key in keys:
            if connection.read_line() == b"STORED":
                self._acknowledged[key] = self._version
                self._uncertain.remove((key, self._version))


class HashingClient(Client):
    """A client that records its history like the others, and asks for each key at its home."""

    def __init__(self, traffic: HashedTraffic, name: str, seed: int, pause_seconds: float) -> None:
        super().__init__(traffic.world, name, seed, pause_seconds)
        self.traffic = traffic
        self._connections: dict[int, Connection] = {}

    def route(self, connection: Connection, key: str) -> Connection:
        self._node = self.traffic.home(key.encode())
        if self._node not in self._connections:
            self._connections[self._node] = self.world.nodes[self._node].connect(timeout=PATIENCE_SECONDS)
        return self._connections[self._node]

    def _hang_up(self) -> None:
        super()._hang_up()
        while self._connections:
            self._connections.popitem()[1].close()


class Crossings:
    """Makes a cluster change its position function, and counts the changes."""

    def __init__(self, traffic: HashedTraffic, faults: Sequence[Fault]) -> None:
        """`faults` are those that may happen during a crossing."""
        self.traffic = traffic
        self.world = traffic.world
        self.faults = faults
        #: The functions that the cluster has used, in order.
        self.functions = [UNFOLLOWED]
        #: The number of faults that began while the table had a crossing.
        self.disturbed = 0
        self._unfinished: list[Violation] = []
        self._is_on = True

    def cross(self, world: World, draw: random.Random) -> Iterator[str]:
        """Changes the clients' hash or switches following off, and injects another fault during the crossing."""
        # The first crossing is the one that the clients' first hash causes.
        if self.disturbed > 0 or self._function() != UNFOLLOWED:
            self.finish()
            self._change(draw)
        source = self.functions[-1]
        self._await(lambda: self._is_crossing() or self._function() != source, "planned")
        # Spread the faults over the crossing's steps.
        time.sleep(draw.uniform(0, 0.3))
        is_crossing = self._is_crossing()
        self.disturbed += is_crossing
        for what in draw.choice(self.faults)(world, draw):
            yield f"{'during' if is_crossing else 'after'} the crossing from {source} to {self._goal}, {what}"

    def finish(self) -> None:
        """Waits until the cluster uses the function that it should."""
        has_ended = self._await(lambda: self._function() == self._goal and not self._is_crossing(), "ended")
        if has_ended and self.functions[-1] != self._goal:
            self.functions.append(self._goal)

    @property
    def violations(self) -> list[Violation]:
        """The crossings that did not happen in time, and the stale reads of the hashed traffic."""
        return self._unfinished + self.traffic.stale

    @property
    def summary(self) -> str:
        """The counts of this run."""
        return (
            f"{len(self.functions) - 1} crossings ({self.functions[1:].count(UNFOLLOWED)} back to {UNFOLLOWED}),"
            f" {self.disturbed} faults during a crossing, {self.traffic.hits} hits of hashed keys"
        )

    @property
    def _goal(self) -> str:
        return self.traffic.function if self._is_on else UNFOLLOWED

    def _change(self, draw: random.Random) -> None:
        if self._is_on and draw.randrange(4) > 0:
            self.traffic.use(draw.choice([name for name in HASHES if name != self.traffic.hash]))
            return
        self._is_on = not self._is_on
        command = self.world.command(0, "follow", "on" if self._is_on else "off")
        self._await(lambda: subprocess.run(command, capture_output=True, check=False).returncode == 0, "ordered")

    def _is_crossing(self) -> bool:
        return self.world.nodes[0].verb("ring")["crossing"] is not None

    def _function(self) -> str:
        """Returns the rule for the hashed keys, which the leader may have limited to their prefix."""
        for rule in self.world.nodes[0].verb("clients")["placement"].split(";"):
            name, _, prefix = rule.partition(",prefix=")
            if KEY_PREFIX.startswith(prefix):
                return name
        return UNFOLLOWED

    def _await(self, condition: Callable[[], bool], step: str) -> bool:
        if self._unfinished:
            return False
        if self.world.wait_for(condition, CROSSING_SECONDS) is None:
            reason = f"the crossing to {self._goal} was not {step}: {self.world.nodes[0].verb('clients')}"
            self._unfinished.append(Violation(Kind.NOT_HEALED, "cluster", reason, []))
        return not self._unfinished
