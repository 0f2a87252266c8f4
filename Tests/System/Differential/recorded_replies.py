"""Replies recorded from memcached 1.6.45, and the same lines sent to another server.

``recorded/`` has the recordings. The first line of each file says how they were made.
"""

import json
import re
import time
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from blackbox.wire import Connection, ServerClosed

FOLDER = Path(__file__).parent / "recorded"
#: When the recordings were made: their dates are read as distances from then.
RECORDED_SECOND = 1_797_898_054
#: The dates in the lines: one before that second, one behind it.
DATES = re.compile(rb"(?<!\d)(1797897950|1797903050)(?!\d)")
#: Times and ages in replies; a recording took some seconds.
TIMES = re.compile(rb"(?<= [tl])\d+(?=[ \r])|(?<= exp=)\d+|(?<= la=)\d+")
TOLERANCE_SECONDS = 4
#: Above this a remaining time is one to a date that the line names, the same on any day.
FAR_SECONDS = 100_000_000
CLOSED = b"<closed>"


@dataclass(frozen=True)
class Recorded:
    """One line, what memcached answered to it, and what the item was afterwards."""

    key: bytes
    line: bytes
    reply: bytes
    then: bytes
    block_runs: bool  # True if memcached read the data block as a command.


@dataclass(frozen=True)
class Answer:
    """A server's answer to a recorded line, with CAS numbers and size classes replaced as in the recordings."""

    reply: bytes
    then: bytes
    second: int  # The second of the request.

    def agrees(self, recorded: Recorded) -> bool:
        """Returns true if memcached answered the same, apart from a difference of one second."""
        return self.replies_agree(recorded) and self._same(recorded.then, self.then)

    def replies_agree(self, recorded: Recorded) -> bool:
        """Returns true if the answers to the line itself agree, whatever happened to the item."""
        return self._same(recorded.reply, self.reply)

    def _same(self, recorded: bytes, said: bytes) -> bool:
        if TIMES.sub(b"", recorded) != TIMES.sub(b"", said):
            return False
        return all(
            abs(_moment(left, RECORDED_SECOND) - _moment(right, self.second)) <= TOLERANCE_SECONDS
            for left, right in zip(TIMES.findall(recorded), TIMES.findall(said), strict=True)
        )


def _moment(left: bytes, now: int) -> int:
    """A remaining time, or the date it leads to where that is far."""
    return int(left) if int(left) < FAR_SECONDS else int(left) + now


def load(name: str) -> list[Recorded]:
    """The recorded lines of one file."""
    rows = [json.loads(row) for row in (FOLDER / name).read_text().splitlines()[1:]]
    return [
        Recorded(
            row.get("key", "k").encode("latin-1"),
            row["line"].encode("latin-1"),
            row["reply"].encode("latin-1"),
            row["then"].encode("latin-1"),
            row.get("block_run", False),
        )
        for row in rows
    ]


class Replayer:
    """Sends recorded lines to the server at ``address``, one at a time."""

    def __init__(self, address: tuple[str, int] | str):
        self.address = address
        self.connection = Connection(address)

    def answers(self, lines: list[Recorded]) -> Iterator[tuple[Recorded, Answer]]:
        """Each line with the server's answer."""
        for line in lines:
            yield line, self.answer(line)

    def answer(self, recorded: Recorded) -> Answer:
        """Stores the item, sends the line, and asks what the item is then."""
        now = int(time.time())
        line = DATES.sub(lambda match: b"%d" % (int(match[0]) - RECORDED_SECOND + now), recorded.line)
        self.empty(recorded)
        self._ask(b"ms " + recorded.key + b" 1 T1000 F7\r\n5\r\n")
        reply = self._ask(line)
        then = self._ask(b"mg " + recorded.key + b" v f t\r\n")
        return Answer(masked(reply), masked(then), now)

    def empty(self, _: Recorded) -> None:
        """Removes what lines before have left."""
        self._ask(b"flush_all\r\n")

    def _ask(self, request: bytes) -> bytes:
        """The reply, up to a marker behind the request, or to where the server closed."""
        with suppress(ConnectionError):
            self.connection.send(request + b"mn\r\n")
        try:
            return self.connection.read_until(b"MN\r\n")[:-4]
        except (ServerClosed, ConnectionError) as closed:
            self.connection.close()
            self.connection = Connection(self.address)
            return getattr(closed, "received", b"") + CLOSED


class DeletingReplayer(Replayer):
    """Deletes each word of the previous line as a key, because a cluster takes too long for thousands of flushes."""

    _words: Sequence[bytes] = ()

    def empty(self, recorded: Recorded) -> None:
        for flags in (b"q", b"q b"):
            self._ask(b"".join(b"md %b %b\r\n" % (word, flags) for word in self._words))
        self._words = [recorded.key, *recorded.line.split(b"\r\n")[0].split(b" ")[1:3]]


def masked(reply: bytes) -> bytes:
    """``reply`` with CAS numbers and size classes as ``#``."""
    reply = re.sub(rb"(?<= c)\d+(?=[ \r])", b"#", reply) if reply[:2] in (b"HD", b"VA", b"EX", b"NS", b"NF") else reply
    reply = re.sub(rb"(VALUE \S+ \d+ \d+) \d+\r", rb"\1 #\r", reply)
    return re.sub(rb"(?<=cas=)\d+|(?<=cls=)\d+|(?<= size=)\d+", b"#", reply) if reply[:2] == b"ME" else reply
