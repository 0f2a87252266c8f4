"""Writers on both sides of a move from memcached to Kiln, and the record of what each key should hold."""

import random
import time
import zlib
from collections.abc import Sequence

from .migration import Item, read_items, write_items
from .servers import Server
from .wire import Connection


class PoolClient:
    """A client that hashes keys over a list of servers."""

    def __init__(self, servers: Sequence[Server]):
        self.connections = [server.connect() for server in servers]

    def connection(self, key: bytes) -> Connection:
        return self.connections[zlib.crc32(key) % len(self.connections)]

    def _split(self, keys: Sequence[bytes]) -> list[list[bytes]]:
        parts: list[list[bytes]] = [[] for _ in self.connections]
        for key in keys:
            parts[zlib.crc32(key) % len(parts)].append(key)
        return parts

    def write(self, items: dict[bytes, Item]) -> None:
        for connection, keys in zip(self.connections, self._split(list(items)), strict=True):
            write_items(connection, {key: items[key] for key in keys})

    def read(self, keys: Sequence[bytes]) -> dict[bytes, Item]:
        items: dict[bytes, Item] = {}
        for connection, part in zip(self.connections, self._split(keys), strict=True):
            items |= read_items(connection, part)
        return items

    def get(self, key: bytes) -> bytes | None:
        return self.connection(key).get(key)

    def set(self, key: bytes, value: bytes) -> None:
        assert self.connection(key).set(key, value) == b"STORED"

    def ask(self, verb: bytes, key: bytes, argument: bytes = b"") -> bytes:
        return self.connection(key).ask_line(b" ".join([verb, key, argument]).strip() + b"\r\n")

    def close(self) -> None:
        for connection in self.connections:
            connection.close()


class Rollout:
    """Sends one write at a time to either side, so that the latest write of each key is known."""

    TTL = 7_200

    def __init__(self, keys: Sequence[bytes], seed: int):
        self.keys = keys
        self.random = random.Random(seed)
        self._number = 0
        #: The only value that each key may have, and the time after which it must have expired.
        self.latest: dict[bytes, tuple[bytes, float]] = {}

    def _value(self) -> bytes:
        # Increments never reach the next value.
        self._number += 1_000
        return b"%d" % self._number

    def fill(self, side: PoolClient) -> None:
        items = {key: Item(self._value(), 0, self.TTL) for key in self.keys}
        side.write(items)
        end = time.monotonic() + self.TTL
        self.latest = {key: (item.value, end) for key, item in items.items()}

    def write(self, side: PoolClient, key: bytes | None = None) -> None:
        """Sends a set, delete, incr or touch."""
        key = key or self.random.choice(self.keys)
        kind = self.random.randrange(5)
        before = self.latest.pop(key, None)
        if kind < 2:
            value = self._value()
            assert side.connection(key).set(key, value, ttl=self.TTL) == b"STORED"
            self.latest[key] = (value, time.monotonic() + self.TTL)
        elif kind == 2:
            assert side.ask(b"delete", key) in (b"DELETED", b"NOT_FOUND")
        elif kind == 3:
            # An increment that misses, or starts from a stale value, leaves no valid value.
            reply = side.ask(b"incr", key, b"1")
            if before and reply == b"%d" % (int(before[0]) + 1):
                self.latest[key] = (reply, before[1])
        else:
            ttl = self.random.randrange(600, 3_600)
            assert side.ask(b"touch", key, b"%d" % ttl) in (b"TOUCHED", b"NOT_FOUND")
            if before:
                self.latest[key] = (before[0], time.monotonic() + ttl)

    def flush(self, side: PoolClient) -> None:
        for connection in side.connections:
            assert connection.ask_line(b"flush_all\r\n") == b"OK"
        self.latest.clear()

    def stale(self, side: PoolClient) -> tuple[list[bytes], int]:
        """Returns the keys with an outdated value or too long a TTL, and the number of hits."""
        start = time.monotonic()
        items = side.read(self.keys)

        def is_stale(key: bytes, item: Item) -> bool:
            value, end = self.latest.get(key, (None, 0.0))
            # Both servers round TTLs, and memcached's clock can be a second behind.
            return item.value != value or item.ttl < 0 or start + item.ttl > end + 4

        return [key for key, item in items.items() if is_stale(key, item)], len(items)
