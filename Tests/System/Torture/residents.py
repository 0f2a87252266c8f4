"""Clients that live at one node, know what their keys hold, and note every answer that is not as it should be.

Nobody else writes their keys. So a value is the last one written, or the key is a miss: caches are full, and who
leaves gives its items away only as far as time allows.
"""

import random
import threading
import time
from typing import NamedTuple

from blackbox.wire import Connection, ServerClosed
from world import World

#: Between two turns, on average: clients that take no processor from what is measured.
PAUSE_SECONDS = 0.02
#: A node answers within a second, or says that it can't; more is a machine that is busy.
PATIENCE_SECONDS = 5.0
#: Keys of each client, and how long they live: longer than a node is away.
KEYS, TTL_SECONDS = 200, 300


class Trouble(NamedTuple):
    """Something that a client should not have met."""

    moment: float
    #: The number of the node that it was connected to.
    node: int
    what: str
    #: Whether the connection ended, rather than an answer being wrong.
    is_closed: bool


class Resident(threading.Thread):
    """Asks the node it lives at; when that hangs up, another one, until it is told that its own is back."""

    def __init__(self, world: World | None, name: str, home: int, others: list[int]):
        super().__init__(name=name, daemon=True)
        self.world = world
        self.home = home
        self.others = others
        self.random = random.Random(name)
        self.troubles: list[Trouble] = []
        self.answers = 0
        self.is_over = False
        self.is_home_open = True
        #: What each key holds unless it was lost. A key whose change had no clear answer is not asked for again: such a
        #: change may still come about.
        self.values: dict[bytes, bytes | None] = {}
        self._made = 0
        self._connection: Connection | None = None
        self._node = home

    def run(self) -> None:
        while not self.is_over:
            try:
                self.act(self._connect())
            except (OSError, ServerClosed) as error:
                self.note(repr(error), is_closed=not isinstance(error, TimeoutError))
                self.is_home_open = False
                self._hang_up()
            time.sleep(self.random.random() * 2 * PAUSE_SECONDS)
        self._hang_up()

    def act(self, connection: Connection) -> None:
        """One turn."""
        raise NotImplementedError

    # Connections

    def _connect(self) -> Connection:
        if self._connection and self.is_home_open == (self._node == self.home):
            return self._connection
        self._hang_up()
        self._node = self.home if self.is_home_open else self.random.choice(self.others)
        self._connection = self.world.nodes[self._node].connect(timeout=PATIENCE_SECONDS)
        return self._connection

    def _hang_up(self) -> None:
        if self._connection:
            self._connection.close()
            self._connection = None

    # Requests, and what may come of them

    def note(self, what: str, is_closed: bool = False) -> None:
        self.troubles.append(Trouble(time.monotonic(), self._node, f"{self.name}: {what}", is_closed))

    def pick(self) -> bytes:
        """One of its keys; a new one as long as there are too few."""
        if len(self.values) < KEYS:
            self._made += 1
            key = f"{self.name}-{self._made}".encode()
            self.values[key] = None
            return key
        return self.random.choice(list(self.values))

    def change(self, connection: Connection, key: bytes, request: bytes, outcomes: dict[bytes, bytes | None]) -> None:
        """Asks for a change; `outcomes` has the answers that are right, and what the key holds after each."""
        del self.values[key]
        answer = connection.ask_line(request)
        self.answers += 1
        if answer in outcomes:
            self.values[key] = outcomes[answer]
        else:
            self.note(f"{request!r} was answered with {answer!r}")

    def read(self, connection: Connection, key: bytes) -> None:
        """Reads a key, unless nobody knows what it holds."""
        if key not in self.values:
            return
        head = connection.ask_line(b"get %b\r\n" % key)
        self.answers += 1
        if head == b"END":
            return
        if not head.startswith(b"VALUE "):
            return self.note(f"get {key!r} was answered with {head!r}")
        found = connection.read_exactly(int(head.split()[3]) + 7)[:-7]
        if found != self.values[key]:
            self.note(f"{key!r} is {found!r}, and not {self.values[key]!r}")


class Deleter(Resident):
    """Writes and deletes: what is deleted must not come back, from whatever node."""

    def act(self, connection: Connection) -> None:
        key = self.pick()
        if self.values[key] is None:
            value = b"%d" % self.answers
            request = b"set %b 0 %d %d\r\n%b\r\n" % (key, TTL_SECONDS, len(value), value)
            self.change(connection, key, request, {b"STORED": value})
        else:
            self.change(connection, key, b"delete %b\r\n" % key, {b"DELETED": None, b"NOT_FOUND": None})
        self.read(connection, key)
        self.read(connection, self.pick())


class Counter(Resident):
    """Counts and touches: each number is one more than the last, and no key is touched that is gone."""

    def act(self, connection: Connection) -> None:
        key = self.pick()
        number = self.values[key]
        if number is None:
            return self.change(connection, key, b"set %b 0 %d 1\r\n0\r\n" % (key, TTL_SECONDS), {b"STORED": b"0"})
        following = b"%d" % (int(number) + 1)
        self.change(connection, key, b"incr %b 1\r\n" % key, {following: following, b"NOT_FOUND": None})
        key = self.pick()
        outcomes = {b"NOT_FOUND": None}
        if self.values[key] is not None:
            outcomes[b"TOUCHED"] = self.values[key]
        self.change(connection, key, b"touch %b %d\r\n" % (key, TTL_SECONDS), outcomes)
