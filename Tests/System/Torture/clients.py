"""Clients that write down what they ask and what they are told."""

import random
import threading
import time
from collections import defaultdict, deque

from blackbox.wire import Connection, ServerClosed
from history import MISS, OK, QUIET, UNKNOWN, Operation
from world import World

#: How long a node waits for another one: after that a request has happened or never will.
FORWARD_SECONDS = 1.0
#: What clocks, turns and a busy machine may add to that.
SLACK_SECONDS = 0.15
#: When a client gives a node up. What that node has not read yet may be executed at any later time.
PATIENCE_SECONDS = 2.5
NEVER = float("inf")
#: Counters hold BASE * COUNTER_ROOM + N.
COUNTER_ROOM = 1_000_000

HOT_KEYS, KEYS, COUNTERS, CLAIMS = 2, 14, 2, 8
#: The errors that say that a command was not executed.
REFUSALS = (b"SERVER_ERROR owner unreachable", b"SERVER_ERROR no serve lease")


def answered(line: bytes) -> bytes:
    """Returns the first line of a read's reply; a backed-up key without an owner gets an error instead."""
    if line.startswith(b"SERVER_ERROR"):
        raise ServerClosed(line)
    return line


class Client(threading.Thread):
    """One client after the other's connection: asks any node, judges nothing."""

    def __init__(self, world: World, name: str, seed: int, pause_seconds: float):
        super().__init__(name=name, daemon=True)
        self.world = world
        self.random = random.Random(seed)
        self.pause_seconds = pause_seconds
        self.chapter = 0
        #: The chapter that its present request belongs to: earlier ones are complete.
        self.working_on = 0
        self.logs: dict[int, list[Operation]] = defaultdict(list)
        #: The sets and deletes of each chapter that a node has received and not acknowledged, with its number.
        self._debts: dict[int, list[tuple[int, Operation]]] = defaultdict(list)
        self.is_over = False
        self.count = 0
        self.errors = 0
        #: The latest requests: when each ended, its node, and whether it visibly failed.
        self.outcomes: deque[tuple[float, int, bool]] = deque(maxlen=10_000)
        self._has_failed = False
        self._connection: Connection | None = None
        self._requests_left = 0
        self._node = 0

    def run(self) -> None:
        while not self.is_over:
            self.working_on = self.chapter
            self._has_failed = False
            try:
                self.act(self._connect())
            except (OSError, ServerClosed):
                self._hang_up()
                self.errors += 1
                self._has_failed = True
                time.sleep(0.02)
            self.outcomes.append((time.monotonic(), self._node, self._has_failed))
            if self.pause_seconds:
                time.sleep(self.random.random() * 2 * self.pause_seconds)
        self._hang_up()
        self.working_on = 1 << 62

    # Connections

    def _connect(self) -> Connection:
        if self._connection and self._requests_left > 0:
            self._requests_left -= 1
            return self._connection
        self._hang_up()
        self._node = self.random.randrange(len(self.world.nodes))
        self._connection = self.world.nodes[self._node].connect(timeout=PATIENCE_SECONDS)
        self._requests_left = self.random.randint(20, 400)
        return self._connection

    def route(self, connection: Connection, key: str) -> Connection:
        """Returns the connection for a key; this client asks any node for any key."""
        return connection

    def _hang_up(self) -> None:
        if self._connection:
            self._connection.close()
            self._connection = None

    # Recording

    def note(self, key: str, verb: str, argument: str, start: float, end: float, answer: str) -> None:
        self.logs[self.working_on].append(Operation(self.name, key, verb, argument, start, end, answer))

    def note_debt(self, key: str, verb: str, start: float) -> None:
        """Records a write that was received and not acknowledged. A set of a backed-up key owes nothing."""
        if verb == "delete" or not self.world.backs_up:
            debt = Operation(self.name, key, "owe", "", start, time.monotonic(), OK)
            self._debts[self.working_on].append((self._node, debt))

    def take_history(self, chapter: int) -> list[Operation]:
        """Removes and returns a chapter's operations, with the owed deletes that have come due."""
        operations = self.logs.pop(chapter, [])
        for node, debt in self._debts.pop(chapter, []):
            if deadline := self.world.delivery_deadline(node, debt.start, debt.end):
                operations.append(debt._replace(end=deadline))
        return operations

    def change(
        self, connection: Connection, request: bytes, key: str, verb: str, argument: str, is_fill: bool = False
    ) -> bytes:
        """Sends a request that may change a key, and records what its reply says, unless that is a number."""
        start = time.monotonic()
        owes = request.startswith((b"set ", b"delete "))
        try:
            line = connection.ask_line(request)
        except (OSError, ServerClosed) as error:
            is_timeout = isinstance(error, TimeoutError)
            end = NEVER if is_timeout else time.monotonic() + FORWARD_SECONDS + SLACK_SECONDS
            self.note(key, verb, argument, start, end, UNKNOWN)
            # A node that closes the connection without a partial reply may not have read the request.
            if owes and (is_timeout or (isinstance(error, ServerClosed) and error.received)):
                self.note_debt(key, verb, start)
            raise
        end = time.monotonic()
        self._has_failed = line.startswith(b"SERVER_ERROR") or (line == b"NOT_STORED" and owes)
        if self._has_failed and owes:
            self.note_debt(key, verb, start)
        if line in REFUSALS or (line == b"NOT_STORED" and owes):
            return line  # A read of its value would be one of a value that nobody wrote.
        # A fill is refused early even if it was sent to a silent owner.
        if self._has_failed or (line == b"NOT_STORED" and is_fill):
            # Other requests under way have their time, counted from when the node read them.
            is_steady = self.world.is_steady(self._node, start, end)
            given_up = max(end, start + FORWARD_SECONDS) if is_steady else end + FORWARD_SECONDS
            self.note(key, verb, argument, start, given_up + SLACK_SECONDS, UNKNOWN)
        elif line in (b"NOT_STORED", b"EXISTS"):
            self.note(key, "find", "", start, end, OK)
        elif line in (b"DELETED", b"NOT_FOUND"):
            self.note(key, "delete", "", start, end, OK)
        elif line == b"STORED":
            self.note(key, verb, argument, start, end, OK)
        else:
            assert verb == "incr" and line.isdigit(), f"{request[:60]!r} got {line!r}"
        return line

    # Requests

    def act(self, connection: Connection) -> None:
        self.count += 1
        draw = self.random.random()
        if draw < 0.45:
            key = f"{self.working_on}-hot{self.random.randrange(HOT_KEYS)}"
            connection = self.route(connection, key)
            if self.random.random() < 0.97:
                self.get(connection, key)
                return None
            return self.set(connection, key)
        if draw < 0.55:
            key = f"{self.working_on}-count{self.random.randrange(COUNTERS)}"
            return self.count_up(self.route(connection, key), key)
        if draw < 0.58:
            # No client reads these keys, so an `add` of one is never a fill.
            key = f"{self.working_on}-claim{self.random.randrange(CLAIMS)}"
            return self.random.choice([self.add, self.delete])(self.route(connection, key), key)
        key = f"{self.working_on}-key{self.random.randrange(KEYS)}"
        connection = self.route(connection, key)
        if draw < 0.75:
            if self.get(connection, key) is None:
                self.add(connection, key, is_fill=True)
        elif draw < 0.86:
            self.set(connection, key)
        elif draw < 0.90:
            self.set_quietly(connection, key)
        elif draw < 0.93:
            self.delete(connection, key)
        else:
            self.swap(connection, key)

    def value(self) -> str:
        """A value that nobody else writes; some are long."""
        text = f"{self.name}.{self.count}"
        return text + "." + "x" * 20_000 if self.random.random() < 0.02 else text

    def get(self, connection: Connection, key: str) -> bytes | None:
        start = time.monotonic()
        if self.random.random() < 0.5:
            line = answered(connection.ask_line(b"get %b\r\n" % key.encode()))
            value = None if line == b"END" else connection.read_exactly(int(line.split()[3]) + 7)[:-7]
        else:
            line = answered(connection.ask_line(b"mg %b v\r\n" % key.encode()))
            value = None if line == b"EN" else connection.read_exactly(int(line.split()[1]) + 2)[:-2]
        self.note(key, "get", "", start, time.monotonic(), short(value))
        return value

    def set(self, connection: Connection, key: str) -> None:
        value = self.value()
        request = b"set %b 0 0 %d\r\n%b\r\n" % (key.encode(), len(value), value.encode())
        self.change(connection, request, key, "set", short(value.encode()))

    def add(self, connection: Connection, key: str, is_fill: bool = False) -> None:
        value = self.value()
        request = b"add %b 0 0 %d\r\n%b\r\n" % (key.encode(), len(value), value.encode())
        self.change(connection, request, key, "set", short(value.encode()), is_fill)

    def delete(self, connection: Connection, key: str) -> None:
        self.change(connection, b"delete %b\r\n" % key.encode(), key, "delete", "")

    def set_quietly(self, connection: Connection, key: str) -> None:
        """Writes without asking for an answer, and reads at once."""
        value = self.value().encode()
        name = key.encode()
        start = time.monotonic()
        try:
            connection.send(b"set %b 0 0 %d noreply\r\n%b\r\nget %b\r\n" % (name, len(value), value, name))
            head = answered(connection.read_line())
            found = None
            if head != b"END":
                found = connection.read_exactly(int(head.split()[3]) + 7)[:-7]
        except (OSError, ServerClosed) as error:
            end = NEVER if isinstance(error, TimeoutError) else time.monotonic() + FORWARD_SECONDS + SLACK_SECONDS
            self.note(key, "set", short(value), start, end, UNKNOWN)
            raise
        end = time.monotonic()
        if found is None:
            # A write that got a soft answer is dropped silently, and its key is a miss on that node.
            self.note(key, "set", short(value), start, end + SLACK_SECONDS, UNKNOWN)
            self.note_debt(key, "set", start)
        else:
            self.note(key, "set", short(value), start, end, QUIET)
        self.note(key, "get", "", start + 1e-7, end, short(found))

    def swap(self, connection: Connection, key: str) -> None:
        """Replaces a value by the next one, if nobody else does."""
        start = time.monotonic()
        head = answered(connection.ask_line(b"gets %b\r\n" % key.encode()))
        if head == b"END":
            return self.note(key, "get", "", start, time.monotonic(), MISS)
        words = head.split()
        old = short(connection.read_exactly(int(words[3]) + 7)[:-7])
        self.note(key, "get", "", start, time.monotonic(), old)
        value = self.value().encode()
        request = b"cas %b 0 0 %d %b\r\n%b\r\n" % (key.encode(), len(value), words[4], value)
        self.change(connection, request, key, "cas", f"{old}>{short(value)}")

    def count_up(self, connection: Connection, key: str) -> None:
        name = key.encode()
        start = time.monotonic()
        line = self.change(connection, b"incr %b 1\r\n" % name, key, "incr", "")
        if line.isdigit():
            return self.note(key, "incr", "", start, time.monotonic(), counted(line))
        if line == b"NOT_FOUND":
            base = self.random.getrandbits(40) | 1
            first = b"%d" % (base * COUNTER_ROOM)
            self.change(connection, b"add %b 0 0 %d\r\n%b\r\n" % (name, len(first), first), key, "set", f"{base}:0")


def counted(number: bytes) -> str:
    """A counter's number as histories have it."""
    base, count = divmod(int(number), COUNTER_ROOM)
    return f"{base}:{count}"


def short(value: bytes | None) -> str:
    """A value as histories have it: a long one by its beginning, where the rest is as it was written."""
    if value is None:
        return MISS
    text = value.decode()
    if len(text) <= 40:
        return text
    name, _, rest = text.rpartition(".")
    return name if rest == "x" * len(rest) else f"broken:{text[:40]}"
