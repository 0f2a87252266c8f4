"""The objects of a site: their popularity and their current versions."""

import itertools
import random
import threading
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager

ZIPF_EXPONENT = 0.99


class Catalogue:
    """Chooses the objects of each page, and knows the version that the page must show.

    No object is read while it is written. An application that fills its cache during a write can store a stale value
    on any server, and that race would hide the stale values that outages cause.
    """

    def __init__(self, size: int) -> None:
        self.versions = [0] * size
        self._weights = list(itertools.accumulate(rank**-ZIPF_EXPONENT for rank in range(1, size + 1)))
        self._lock = threading.Lock()
        self._readers: Counter[int] = Counter()
        self._written: set[int] = set()

    @contextmanager
    def reading(self, count: int, chance: random.Random) -> Iterator[dict[int, int]]:
        """Reserves `count` different objects for reading, and yields their versions."""
        chosen: dict[int, int] = {}
        with self._lock:
            while len(chosen) < count:
                if (number := self._draw(chance)) not in self._written:
                    chosen[number] = self.versions[number]
            self._readers.update(chosen.keys())
        try:
            yield chosen
        finally:
            with self._lock:
                self._readers.subtract(chosen.keys())

    @contextmanager
    def writing(self, chance: random.Random) -> Iterator[tuple[int, int]]:
        """Reserves one object for writing, and yields it with its next version."""
        with self._lock:
            number = self._draw(chance)
            while number in self._written or self._readers[number]:
                number = self._draw(chance)
            self._written.add(number)
        try:
            yield number, self.versions[number] + 1
        finally:
            with self._lock:
                self._written.remove(number)

    def _draw(self, chance: random.Random) -> int:
        return chance.choices(range(len(self.versions)), cum_weights=self._weights)[0]


def count_stale(expected: dict[int, int], shown: list[int]) -> int:
    """Counts the objects that a page showed in an older version than the origin had."""
    return sum(version < current for version, current in zip(shown, expected.values(), strict=True))
