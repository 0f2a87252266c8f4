"""Loads whose live values fit into the flash file, so that a server should keep all of them."""

import random
import socket
import time
from collections.abc import Callable, Iterable, Sequence
from contextlib import ExitStack
from dataclasses import dataclass

from blackbox.servers import Server

#: About the memory that an item on flash takes with these keys.
REFERENCE_BYTES = 75
#: The multiple of the file's size that the loads with rewrites write after they have stored every key.
REWRITTEN_FILES = 2
SLOW_READERS = 40
#: With its defaults, extstore compacts a file as small as these too late. Kiln ignores the options.
EARLY_COMPACTION = ("-o", "ext_page_size=16,ext_compact_under=4,ext_drop_under=1,ext_max_sleep=10000")


def name(number: int) -> bytes:
    return b"key:%020d" % number


class Writer:
    """A connection that stores values of one size at a fixed rate."""

    def __init__(self, server: Server, value_bytes: int, bytes_per_second: float):
        self.server, self.value = server, random.Random(1).randbytes(value_bytes)
        self.command_end = b" 0 0 %d\r\n%b\r\n" % (value_bytes, self.value)
        self.seconds_each = value_bytes / bytes_per_second

    def write(self, numbers: Iterable[int], deleted: Iterable[int] = ()) -> None:
        """Deletes some keys, and then stores others; a refused value counts later as a miss."""
        numbers, step = list(numbers), max(1, 200_000 // len(self.value))
        with self.server.connect(60) as client:
            for number in deleted:
                client.send(b"delete %b\r\n" % name(number))
                client.read_line()
            start = time.monotonic()
            for first in range(0, len(numbers), step):
                time.sleep(max(0, start + first * self.seconds_each - time.monotonic()))
                batch = numbers[first : first + step]
                client.send(b"".join(b"set " + name(number) + self.command_end for number in batch))
                for _ in batch:
                    client.read_line()

    def miss_ratio(self, numbers: Sequence[int]) -> float:
        """Reads a sample of the keys once; a hit must have the right value."""
        sample = random.Random(2).sample(numbers, min(len(numbers), 5_000))
        with self.server.connect(60) as client:
            values = (client.get(name(number)) for number in sample)
            hits = [value == self.value for value in values if value is not None]
        if not all(hits):
            raise ValueError(f"{self.server.kind} has returned a wrong value")
        return 1 - len(hits) / len(sample)


@dataclass(frozen=True)
class Load:
    """Values that are stored once, and what happens afterwards."""

    value_bytes: int
    #: The memory and the file, in MiB.
    sizes: tuple[int, int]
    bytes_per_second: float
    options: tuple[str, ...] = ()
    then: Callable[["Load", Writer, range], None] | None = None

    def keys(self, share: float) -> range:
        """Returns the keys whose values fill the memory, and this share of the file."""
        memory, file = (size << 20 for size in self.sizes)
        return range(int((memory + share * file) / (self.value_bytes + REFERENCE_BYTES)))

    @property
    def rewrites(self) -> int:
        return REWRITTEN_FILES * (self.sizes[1] << 20) // self.value_bytes


def rewrite_in_order(load: Load, writer: Writer, keys: range) -> None:
    half = keys[len(keys) // 2 :]
    writer.write(half[count % len(half)] for count in range(load.rewrites))


def replace_at_random(load: Load, writer: Writer, keys: range) -> None:
    """Replaces random keys of the second half, of which every other one is deleted first."""
    draw, half = random.Random(3), keys[len(keys) // 2 :]
    for _ in range(load.rewrites // 100):
        chosen = draw.sample(half, 100)
        writer.write(chosen, deleted=chosen[::2])


def read_slowly(_: Load, writer: Writer, keys: range) -> None:
    """Stores values of 1 MB for 2 s, while clients ask for them and read nothing."""
    images = Writer(writer.server, 1_000_000, 1e9)
    with ExitStack() as readers:
        for count in range(SLOW_READERS * 3 // 2):
            images.write([len(keys) + count])
            if count < SLOW_READERS:
                reader = readers.enter_context(socket.socket())
                reader.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
                reader.connect(writer.server.address)
                # The reply is larger than the kernel's buffers.
                reader.sendall(b"get%b\r\n" % ((b" " + name(len(keys) + count)) * 6))
            time.sleep(0.03)


LOADS = {
    "chunks of 1.5 MB, `-I 2m`": Load(1_500_000, (64, 1_024), 60e6, ("-I", "2m", "-o", "ext_wbuf_size=32")),
    "450 bytes, `ext_item_size=200`": Load(450, (256, 512), 30e6, ("-o", "ext_item_size=200")),
    "50 kB, half rewritten in order": Load(50_000, (64, 1_024), 60e6, then=rewrite_in_order),
    "50 kB, half replaced at random": Load(50_000, (64, 1_024), 60e6, EARLY_COMPACTION, replace_at_random),
    f"2 kB, {SLOW_READERS} slow readers of 1 MB": Load(2_000, (64, 512), 30e6, then=read_slowly),
}
