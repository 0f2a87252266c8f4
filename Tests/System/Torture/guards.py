"""Clients that take locks and write with fencing tokens, and what must hold for both."""

import time
from typing import NamedTuple

from blackbox.wire import Connection
from clients import Client
from history import OK, Operation
from violations import Kind, Violation
from world import World

#: How long a lock outlives its holder's last word.
LOCK_SECONDS = 2
#: So much earlier a holder looks that clocks and roads do not matter.
MARGIN_SECONDS = 0.2
#: What a holder is told whose lock is not his.
LOST = (b"NF", b"EX")
NAMES = ("lock-a", "lock-b")


class Tenure(NamedTuple):
    """A time in which a client certainly held a lock."""

    name: str
    token: int
    client: str
    asked: float
    start: float
    end: float


class Guard(Client):
    """Takes a lock, writes under it, and sometimes writes once more when somebody else has it."""

    def __init__(self, world: World, name: str, seed: int):
        super().__init__(world, name, seed, pause_seconds=0.02)
        self.tenures: list[Tenure] = []
        self.fenced: list[Operation] = []
        #: Locks that were gone although their time was not over.
        self.lost: list[Violation] = []
        #: The last tokens, for writes that come too late.
        self._former: dict[str, int] = {}

    def act(self, connection: Connection) -> None:
        self.count += 1
        name = self.random.choice(NAMES)
        former = self._former.get(name)
        if former and self.random.random() < 0.5:
            self.write(connection, name, former)
        opaque = f"{self.name}-{self.count}-".ljust(20, "x")
        asked = time.monotonic()
        answer = connection.ask_line(b"ml %b T%d W1000 O%b\r\n" % (name.encode(), LOCK_SECONDS, opaque.encode()))
        granted = time.monotonic()
        if not answer.startswith(b"HD c"):
            return
        token = int(answer.split()[1][1:])
        # It may have been granted long before the answer came: one renewal tells from when on it counts.
        renewed = time.monotonic()
        answer = connection.ask_line(b"ml %b C%d T%d\r\n" % (name.encode(), token, LOCK_SECONDS))
        if not answer.startswith(b"HD"):
            self.check_kept(name, token, asked, answer)
            return
        for _ in range(self.random.randint(1, 3)):
            self.write(connection, name, token)
        self._former[name] = token
        released = time.monotonic()
        self.tenures.append(Tenure(name, token, self.name, asked, granted, min(released, renewed + LOCK_SECONDS)))
        self.check_kept(name, token, renewed, connection.ask_line(b"mu %b C%d\r\n" % (name.encode(), token)))

    def check_kept(self, name: str, token: int, since: float, answer: bytes) -> None:
        """Nobody loses a lock in the time that he was promised."""
        seconds = time.monotonic() - since
        if answer[:2] in LOST and seconds < LOCK_SECONDS - MARGIN_SECONDS:
            reason = f"{self.name} lost it after {seconds:.2f} s, token {token}: {answer!r}"
            self.lost.append(Violation(Kind.BROKEN_LOCK, name, reason, []))

    def write(self, connection: Connection, name: str, token: int) -> None:
        value = b"%b.%d" % (self.name.encode(), self.count)
        start = time.monotonic()
        line = connection.ask_line(b"ms %b-data %d T0 G%d\r\n%b\r\n" % (name.encode(), len(value), token, value))
        if line == b"HD":
            self.fenced.append(Operation(self.name, f"{name}-data", "fenced", str(token), start, time.monotonic(), OK))


def check_locks(tenures: list[Tenure]) -> list[Violation]:
    """One holder at a time, and tokens that rise."""
    found = []
    for name in {tenure.name for tenure in tenures}:
        own = sorted((tenure for tenure in tenures if tenure.name == name), key=lambda tenure: tenure.start)
        for one, other in zip(own, own[1:], strict=False):
            if other.start < one.end:
                reason = f"two held it at once: {one} and {other}"
                found.append(Violation(Kind.BROKEN_LOCK, name, reason, []))
        highest: Tenure | None = None
        for tenure in own:
            if highest and highest.start < tenure.asked and tenure.token <= highest.token:
                reason = f"a token that does not rise: {highest}, then {tenure}"
                found.append(Violation(Kind.BROKEN_LOCK, name, reason, []))
            if highest is None or tenure.token > highest.token:
                highest = tenure
    return found


def check_fences(writes: list[Operation], is_calm) -> list[Violation]:
    """No write with a lower token is stored behind one with a higher token, while the key keeps its owner."""
    found = []
    for key in {write.key for write in writes}:
        highest: Operation | None = None
        for write in sorted((write for write in writes if write.key == key), key=lambda write: write.end):
            if highest and int(write.argument) < int(highest.argument) and highest.end < write.start:
                if is_calm(highest.start, write.end):
                    found.append(Violation(Kind.LATE_WRITE, key, "a late write was stored", [highest, write]))
            if highest is None or int(write.argument) >= int(highest.argument) or not is_calm(highest.start, write.end):
                highest = write
    return found


