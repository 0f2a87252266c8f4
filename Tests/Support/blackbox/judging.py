"""Clients that know what each of their keys may hold, whatever happens to the nodes."""

import random
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager

from .cluster import Cluster, Node
from .waiting import wait_until
from .wire import Connection, ServerClosed

#: Keys of one client.
COUNT = 400
CONFIRMED = (b"STORED", b"DELETED", b"NOT_FOUND")


class JudgingClient(threading.Thread):
    """Writes, deletes and reads keys of its own, and judges every answer."""

    def __init__(self, cluster: Cluster, number: int, count: int = COUNT):
        super().__init__(daemon=True)
        self.cluster = cluster
        self.number = number
        self.keys = [f"c{number}-{key}" for key in range(count)]
        #: What a key may hold: what was confirmed last, and what may have happened since.
        self.allowed: dict[str, set[bytes | None]] = {key: {None} for key in self.keys}
        self.ending = threading.Event()
        self.rounds = 0
        self.reads = 0
        self.misses = 0
        self.longest = 0.0
        self.stale: list[str] = []
        self.refused: set[bytes] = set()
        self._random = random.Random(number)

    def run(self) -> None:
        while not self.ending.is_set():
            live = self.cluster.live()
            try:
                with live[self.number % len(live)].connect() as connection:
                    while not self.ending.is_set():
                        self._go_round(connection)
            except (ServerClosed, OSError):
                time.sleep(0.01)  # Its node has died: another one is asked.

    def _go_round(self, connection: Connection) -> None:
        value = b"%d" % self.rounds
        for key in self.keys:
            kind = self._random.randrange(10)
            start = time.monotonic()
            if kind == 0:
                self._change(connection, key, None, b"delete %b\r\n" % key.encode())
            elif kind < 4:
                line = b"set %b 0 0 %d\r\n%b\r\n" % (key.encode(), len(value), value)
                self._change(connection, key, value, line)
            else:
                self._judge(key, connection.get(key.encode()))
            self.longest = max(self.longest, time.monotonic() - start)
        self.rounds += 1

    def _change(self, connection: Connection, key: str, value: bytes | None, line: bytes) -> None:
        before = self.allowed[key]
        # Should the connection break now, nobody knows.
        self.allowed[key] = before | {value}
        answer = connection.ask_line(line)
        if answer in CONFIRMED:
            self.allowed[key] = {value}
            return
        self.refused.add(answer)
        # The old value goes once the key has an owner, but other nodes may serve it until then.
        self.allowed[key] = before | ({None, value} if b"unknown" in answer else {None})

    def _judge(self, key: str, found: bytes | None) -> None:
        self.reads += 1
        if found is None:
            self.misses += None not in self.allowed[key]
        elif found not in self.allowed[key]:
            self.stale.append(f"{key}: {found!r}, not one of {self.allowed[key]}")

    def lost(self, node: Node) -> list[str]:
        """Keys that are a miss though something was stored last; the client has ended."""
        with node.connect() as connection:
            found = {key: connection.get(key.encode()) for key in self.keys}
        for key, value in found.items():
            self._judge(key, value)
        assert self.stale == []
        return [key for key, value in found.items() if value is None and None not in self.allowed[key]]


@contextmanager
def judging_clients(cluster: Cluster, count: int, keys: int = COUNT) -> Iterator[list[JudgingClient]]:
    """They work for a while before and after what happens meanwhile, and find nothing stale."""
    running = [JudgingClient(cluster, number, keys) for number in range(count)]
    for client in running:
        client.start()

    def go_on() -> None:
        marks = [client.rounds + 2 for client in running]
        wait_until(lambda: all(c.rounds >= m for c, m in zip(running, marks, strict=True)), "they work", 120)

    go_on()
    yield running
    go_on()
    for client in running:
        client.ending.set()
        client.join()
    for client in running:
        assert client.stale == []
