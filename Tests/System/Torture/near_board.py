"""What writers and reading programs of the torture of near nodes tell each other, and the writers."""

import mmap
import random
import re
import threading
import time
from pathlib import Path
from typing import NamedTuple

from blackbox.wire import Connection, ServerClosed
from clients import PATIENCE_SECONDS
from violations import Kind
from world import World

READER = Path(__file__).with_name("near_reader.c")
#: The layout of the board is in the reader's source.
C = {name: int(number) for name, number in re.findall(r"^    ([A-Z_]+) = (\d+),$", READER.read_text(), re.MULTILINE)}
KEYS, PINNED = C["KEYS"], C["PINNED"]
VERSION_BITS = 48
FRESH_SECONDS = C["FRESH_NS"] / 1e9


class Wrong(NamedTuple):
    """An answer that no order of writes explains."""

    key: int
    least: int
    first: int
    other: int
    by_socket: int
    moment: int

    @property
    def is_torn(self) -> bool:
        return self.other != 0 or self.first >> VERSION_BITS != self.key + 1

    @property
    def kind(self) -> Kind:
        return Kind.INVENTED_VALUE if self.is_torn else Kind.STALE_READ

    def __str__(self) -> str:
        source = "the socket" if self.by_socket else "memory"
        if self.is_torn:
            return f"reads {self.first:#x} and {self.other:#x} in one value from {source}"
        version = self.first & ((1 << VERSION_BITS) - 1)
        return f"reads write {version} from {source}, when {self.least} had been answered or read"


class Miss(NamedTuple):
    """A version that shared memory reported as absent just after it was stored, and the time of that in seconds."""

    key: int
    version: int
    moment: float


class Board:
    """Numbers in memory that reading programs share."""

    def __init__(self, path: Path, near_nodes: int, programs: int):
        self.path = path
        self.near_nodes = near_nodes
        self.readers = readers = near_nodes * programs
        size = (1 + readers + KEYS) * C["PAGE"] * 8
        path.write_bytes(bytes(size))
        with path.open("r+b") as file:
            self._map = mmap.mmap(file.fileno(), size)
        self._numbers = memoryview(self._map).cast("Q")
        self._lock = threading.Lock()
        #: The last version of each key that was answered as stored.
        self.stored = [0] * KEYS

    def end(self) -> None:
        """Tells the programs to end."""
        self._numbers[0] = 1

    def _place(self, key: int, field: str) -> int:
        return (1 + self.readers + key) * C["PAGE"] + C[field]

    def least(self, key: int) -> int:
        """The version from which on an answer is not old."""
        return max(self._numbers[self._place(key, "ANSWERED")], self._numbers[self._place(key, "SEEN")])

    def answered(self, key: int, least: int) -> None:
        """Versions below ``least`` are old from now on."""
        with self._lock:
            place = self._place(key, "ANSWERED")
            self._numbers[place] = max(self._numbers[place], least)

    def was_stored(self, key: int, version: int, sent_at: int) -> None:
        """Records an acknowledged write."""
        self.stored[key] = version
        self._numbers[self._place(key, "STORED_AT")] = sent_at
        self._numbers[self._place(key, "STORED")] = version
        self.answered(key, version)

    def missed(self, key: int) -> Miss:
        """Returns a key's latest miss, whose version is 0 if there was none."""
        return Miss(key, self._numbers[self._place(key, "MISSED")], self._numbers[self._place(key, "MISSED_AT")] / 1e9)

    def may_be_late(self, key: int, version: int) -> None:
        """Notes a version that may be stored at any time, or never."""
        place = self._place(key, "LATE")
        count = self._numbers[place]
        # Of so many writes without an answer the first has long been settled.
        self._numbers[place + 1 + count % C["LATE_LIMIT"]] = version
        self._numbers[place] = count + 1

    def is_late(self, key: int, version: int) -> bool:
        place = self._place(key, "LATE") + 1
        return version in self._numbers[place : place + C["LATE_LIMIT"]]

    def count(self, reader: int, field: str) -> int:
        """What a program has done."""
        return self._numbers[(1 + reader) * C["PAGE"] + C[field]]

    def total(self, field: str) -> int:
        """What all programs have done."""
        return sum(self.count(reader, field) for reader in range(self.readers))

    def hits(self) -> list[int]:
        """The reads that the memory of each near node has answered, all of them judged."""
        own = range(self.readers // self.near_nodes)
        return [
            sum(self.count(node * len(own) + reader, "HITS") for reader in own) for node in range(self.near_nodes)
        ]

    def wrong(self, reader: int) -> list[Wrong]:
        """The first wrong answers of a program."""
        place, size = (1 + reader) * C["PAGE"] + C["FIRST_WRONG"], C["WRONG_WORDS"]
        found = min(self.count(reader, "WRONG"), C["WRONG_LIMIT"])
        return [Wrong(*self._numbers[place + number * size : place + (number + 1) * size]) for number in range(found)]


class Writer(threading.Thread):
    """Writes keys that nobody else writes.

    Each write replaces the version that this client has seen, and no other (CAS). So one without an answer can't come
    after a later one, except where it was to make a missing key: those are noted.
    """

    def __init__(self, world: World, board: Board, keys: range, seed: int, pause_seconds: float):
        super().__init__(name=f"writer of {keys}", daemon=True)
        self.world = world
        self.board = board
        self.keys = keys
        self.random = random.Random(seed)
        self.pause_seconds = pause_seconds
        self.is_over = False
        self.stored = self.deleted = self.unknown = 0
        #: The stored values that went through a near node, which drops its own copy without being told to.
        self.stored_near = 0
        self.wrong: list[Wrong] = []
        #: The misses whose items a later write found.
        self.found_again: list[Miss] = []
        self._groups = [[key for key in keys if key < PINNED], [key for key in keys if key >= PINNED]]
        #: The version that each known unique number belongs to.
        self._present = dict.fromkeys(keys, 0)
        self._is_near = False
        #: The last version that was tried, and what is known to be there: its unique number, or 0 for nothing.
        self._versions = dict.fromkeys(keys, 0)
        self._uniques: dict[int, int | None] = dict.fromkeys(keys)
        self._connection: Connection | None = None
        self._requests_left = 0

    def run(self) -> None:
        while not self.is_over:
            try:
                self._act(self._connect(), self.random.choice(self.random.choice(self._groups)))
            except (OSError, ServerClosed):
                self._hang_up()
                time.sleep(0.02)
            time.sleep(self.random.random() * 2 * self.pause_seconds)
        self._hang_up()

    def _connect(self) -> Connection:
        if self._connection is None or self._requests_left == 0:
            self._hang_up()
            number = self.random.randrange(len(self.world.nodes))
            self._is_near = number in self.world.near
            self._connection = self.world.nodes[number].connect(timeout=PATIENCE_SECONDS)
            self._requests_left = self.random.randint(20, 200)
        self._requests_left -= 1
        return self._connection

    def _hang_up(self) -> None:
        if self._connection:
            self._connection.close()
            self._connection = None

    def _act(self, connection: Connection, key: int) -> None:
        if self._uniques[key] is None:
            self._look(connection, key)
        elif self._uniques[key] and self.random.random() < (0.05 if key < PINNED else 0.2):
            self._remove(connection, key)
        else:
            self._store(connection, key)

    def _look(self, connection: Connection, key: int) -> None:
        """Learns what is there."""
        least = self.board.least(key)
        line = connection.ask_line(b"mg near-%d c v\r\n" % key)
        if line == b"EN":
            self._uniques[key] = 0
        if not line.startswith(b"VA "):
            return
        _, size, unique = line.split()
        value = connection.read_exactly(int(size) + 2)[:-2]
        first = int.from_bytes(value[:8], "little")
        version = first & ((1 << VERSION_BITS) - 1)
        if value != value[:8] * (len(value) // 8) or first >> VERSION_BITS != key + 1:
            self.wrong.append(Wrong(key, least, first, 1, 1, time.monotonic_ns()))
        elif version < least and not self.board.is_late(key, version):
            self.wrong.append(Wrong(key, least, first, 0, 1, time.monotonic_ns()))
        self._uniques[key], self._present[key] = int(unique[1:]), version
        self.board.answered(key, version)

    def _store(self, connection: Connection, key: int) -> None:
        unique = self._uniques[key]
        self._versions[key] += 1
        version = self._versions[key]
        value = ((key + 1) << VERSION_BITS | version).to_bytes(8, "little") * self.random.choice((1, 3, 13, 60, 500))
        how = b"C%d" % unique if unique else b"ME"
        self._uniques[key] = None
        missed, sent_at = self.board.missed(key), time.monotonic_ns()
        try:
            line = connection.ask_line(b"ms near-%d %d %b c\r\n%b\r\n" % (key, len(value), how, value))
        except (OSError, ServerClosed):
            line = b""
        if line.startswith(b"HD c"):
            if unique and missed.version == self._present[key]:
                self.found_again.append(missed)
            self._uniques[key], self._present[key] = int(line[4:]), version
            self.board.was_stored(key, version, sent_at)
            self.stored += 1
            self.stored_near += self._is_near
        elif line not in (b"EX", b"NF", b"NS"):
            self.unknown += 1
            if not unique:
                self.board.may_be_late(key, version)
            if not line:
                raise ConnectionResetError

    def _remove(self, connection: Connection, key: int) -> None:
        self._uniques[key] = None
        if connection.ask_line(b"delete near-%d\r\n" % key) in (b"DELETED", b"NOT_FOUND"):
            self._uniques[key] = 0
            # What was tried before can't come any more, as there is nothing to replace.
            self.board.answered(key, self._versions[key] + 1)
            self.deleted += 1


def flush(board: Board, connection: Connection) -> bool:
    """Ends all items; no value that was stored before may be read any more."""
    stored = list(board.stored)
    if connection.ask_line(b"flush_all\r\n") != b"OK":
        return False
    for key, version in enumerate(stored):
        board.answered(key, version + 1)
    return True
