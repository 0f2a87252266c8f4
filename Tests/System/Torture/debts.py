"""Keys that are stored before a fault, written once during it, and read after it.

The other clients overwrite their keys so often that they would hide a write that a node has forgotten.
"""

import itertools
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from threading import Event

from blackbox.wire import ServerClosed
from clients import PATIENCE_SECONDS, Client, answered, short
from history import MISS, OK, Operation
from world import World

#: The number of each debtor's keys. The pauses between its writes grow, so that they last for over a minute.
KEY_COUNT = 64
FIRST_PAUSE_SECONDS, GROWTH = 0.08, 1.07


class Debtor(Client):
    """Sends one kind of write through one node."""

    def __init__(self, world: World, number: int, verb: str) -> None:
        super().__init__(world, f"{verb}{number}", number, 0)
        self._node = number
        self._write = self.set if verb == "set" else self.delete
        self._numbers = itertools.count()
        #: The keys that have a value and have not been written again.
        self._stock: list[str] = []
        #: The keys that were written during the latest fault.
        self._written: list[str] = []

    def restock(self) -> None:
        keys = [f"debt-{self.name}-{next(self._numbers)}" for _ in range(KEY_COUNT - len(self._stock))]
        start = time.monotonic()
        with self.world.nodes[self._node].connect() as connection:
            connection.send("".join(f"set {key} 0 0 3\r\nold\r\n" for key in keys).encode())
            for key in keys:
                if connection.read_line() == b"STORED":
                    self.note(key, "set", "old", start, time.monotonic(), OK)
                    self._stock.append(key)

    def write_until(self, done: Event) -> None:
        while self._stock and not done.wait(FIRST_PAUSE_SECONDS * GROWTH ** len(self._written)):
            try:
                self._connection = self._connection or self.world.nodes[self._node].connect(timeout=PATIENCE_SECONDS)
                self._written.append(self._stock.pop())
                self.count += 1
                self._write(self._connection, self._written[-1])
            except (OSError, ServerClosed):
                self._hang_up()
        self._hang_up()

    def history(self) -> list[Operation]:
        """Reads the written keys through another member, and returns all operations on them."""
        start = time.monotonic()
        with self.world.nodes[(self._node + 1) % len(self.world.members)].connect() as connection:
            connection.send("".join(f"mg {key} v\r\n" for key in self._written).encode())
            for key in self._written:
                value = MISS if answered(connection.read_line()) == b"EN" else short(connection.read_line())
                self.note(key, "get", "", start, time.monotonic(), value)
        operations, written = self.take_history(self.working_on), set(self._written)
        self.logs[self.working_on] = [one for one in operations if one.key not in written]
        self._written = []
        return [one for one in operations if one.key in written]


class Debts:
    """A debtor for each node and kind of write."""

    def __init__(self, world: World) -> None:
        self.debtors = [Debtor(world, number, verb) for number in range(len(world.nodes)) for verb in ("set", "delete")]

    @contextmanager
    def writing(self) -> Iterator[None]:
        done = Event()
        with ThreadPoolExecutor(len(self.debtors)) as pool:
            list(pool.map(Debtor.restock, self.debtors))
            runs = [pool.submit(debtor.write_until, done) for debtor in self.debtors]
            try:
                yield
            finally:
                done.set()
            for run in runs:
                run.result()

    def history(self) -> list[Operation]:
        """Returns the operations on the keys of the latest fault; call it once their deletes are due."""
        return [operation for debtor in self.debtors for operation in debtor.history()]
