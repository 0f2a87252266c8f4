"""The cache calls of an application's pages, and their files in recordings/.

A file is text, compressed with xz. It has one call on each line, and an empty line after each page:

    0 get session:7=142 post:3=-    a read on the page's first connection: a hit of 142 bytes, and a miss
    0 add post:3=560 3600           a write of 560 bytes that expires in an hour
    0 delete post:4=-
    0 close                         the client closes that connection

An item's size is `-` if the key has no value afterwards. The last number is the amount for `incr` and `decr`.
"""

import lzma
from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import Path

RECORDINGS = Path(__file__).with_name("recordings")
READS = ("get", "gets")
STORES = ("set", "add", "replace", "cas")
COUNTS = ("incr", "decr")
COMMANDS = (*READS, *STORES, *COUNTS, "touch", "delete", "close")


@dataclass(frozen=True)
class Call:
    """One request, which the client sends and then waits for, or the end of a connection."""

    connection: int
    command: str
    #: Each key with the size of its value, or None if it has none.
    items: tuple[tuple[str, int | None], ...] = ()
    #: The expiry in seconds, or a counter's amount.
    number: int | None = None

    def __str__(self) -> str:
        words = [str(self.connection), self.command]
        words += [f"{key}={'-' if size is None else size}" for key, size in self.items]
        return " ".join(words if self.number is None else [*words, str(self.number)])

    @classmethod
    def parse(cls, line: str) -> "Call":
        connection, command, *words = line.split()
        if command not in COMMANDS:
            raise ValueError(f"unknown command in a recording: {line!r}")
        number = int(words.pop()) if words and "=" not in words[-1] else None
        parts = (word.rpartition("=") for word in words)
        items = tuple((key, None if size == "-" else int(size)) for key, _, size in parts)
        return cls(int(connection), command, items, number)


Page = list[Call]


def write_recording(file: Path, pages: Iterable[Page]) -> None:
    text = "".join("".join(f"{call}\n" for call in page) + "\n" for page in pages)
    file.write_bytes(lzma.compress(text.encode()))


def read_recording(file: Path) -> list[Page]:
    blocks = lzma.decompress(file.read_bytes()).decode().split("\n\n")
    return [[Call.parse(line) for line in block.splitlines()] for block in blocks if block]
