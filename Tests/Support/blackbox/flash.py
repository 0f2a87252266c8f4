"""Values that a node evicts to its flash file, and reads that check every byte of them."""

import random
from collections.abc import Iterable, Sequence
from pathlib import Path

from .servers import Server
from .waiting import wait_until
from .wire import Connection

#: The client flags of every value that `store` writes.
FLAGS = 7
#: The memory of a node in these tests, in MiB. It is small, so that eviction begins soon.
MEMORY = 16
#: The size of a node's write buffer. Values that are still in it are not read from the file.
BUFFER_BYTES = 8 << 20
#: The size of the values that cause evictions. Larger ones would leave the last segment of small items in memory.
FILLER_BYTES = 2900


def options(folder: Path, size: str = "96m") -> tuple[str, ...]:
    """Returns the flags of a small node with the file `flash` in a folder."""
    return ("-m", str(MEMORY), "--flash", f"{folder}/flash:{size}")


def names(prefix: str, count: int) -> list[bytes]:
    """Returns keys of one length, because eviction may spare an item that is smaller than its neighbours."""
    return [f"{prefix}{index}".ljust(32, "_").encode() for index in range(count)]


def value_of(key: bytes, size: int = 3000) -> bytes:
    """Returns bytes that no other key has."""
    return random.Random(key).randbytes(size)


def number(node: Server, name: str) -> int:
    return int(node.statistics()[name])


def store(node: Server, keys: Iterable[bytes], size: int = 3000) -> None:
    with node.connect() as connection:
        for key in keys:
            assert connection.set(key, value_of(key, size), FLAGS) == b"STORED"


def evict(node: Server, owners: Sequence[Server] = (), until: int = (MEMORY << 20) + BUFFER_BYTES) -> None:
    """Stores other values until each owner has written so many more bytes to flash.

    By default, all earlier values that were not read are then in the owners' files.
    """
    owners = owners or [node]
    count = until // FILLER_BYTES
    marks = [number(owner, "extstore_objects_written") + count for owner in owners]
    prefix, value = random.randbytes(4).hex(), value_of(b"filler", FILLER_BYTES)
    with node.connect() as connection:
        for step in range(1000):
            keys = names(f"filler:{prefix}:{step}:", 600)
            connection.send(b"".join(b"set %b 0 0 %d\r\n%b\r\n" % (key, len(value), value) for key in keys))
            assert {connection.read_line() for _ in keys} == {b"STORED"}
            for owner in owners:
                await_writes(owner)
            if all(number(one, "extstore_objects_written") > mark for one, mark in zip(owners, marks, strict=True)):
                return
    raise AssertionError(f"too little was written to flash: {node.log()}")


def await_writes(node: Server) -> None:
    """Waits until a node's write buffer is nearly empty, because a node drops values when it is full.

    The node's process must have begun the log.
    """

    def has_room() -> bool:
        numbers = node.statistics()
        return int(numbers["extstore_bytes_used"]) - int(numbers["extstore_bytes_written"]) < 2 << 20

    wait_until(has_room, "the device has caught up")


def read_values(connection: Connection) -> list[tuple[bytes, bytes]]:
    """Reads the reply to a `get`, and returns its keys and values in their order."""
    found = []
    while (line := connection.read_line()) != b"END":
        word, key, flags, size = line.split()
        assert (word, int(flags)) == (b"VALUE", FLAGS), line
        found.append((key, connection.read_exactly(int(size))))
        assert connection.read_line() == b""
    return found


def missing(node: Server, keys: Sequence[bytes], size: int = 3000) -> list[bytes]:
    """Returns the keys that miss; any other key must have the value that `store` gave it."""
    hits = set()
    with node.connect() as connection:
        for start in range(0, len(keys), 20):
            connection.send(b"get %b\r\n" % b" ".join(keys[start : start + 20]))
            for key, value in read_values(connection):
                assert value == value_of(key, size), f"{key!r} has a wrong value"
                hits.add(key)
    return [key for key in keys if key not in hits]


def await_log(node: Server, words: str) -> None:
    wait_until(lambda: words in node.log(), lambda: f"{words}: {node.log()}")
