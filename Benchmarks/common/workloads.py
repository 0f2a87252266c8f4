"""Generated requests for the benchmarks that count misses."""

import itertools
import math
import random
from collections.abc import Callable, Iterator

#: An operation, a key, the value's size and its time to live.
Row = tuple[str, int, int, int]
Workload = Callable[[random.Random], Iterator[Row]]


def zipf(rng: random.Random, keys: int, requests: int) -> list[int]:
    """Returns keys whose popularity falls with their rank to the power of 0.9."""
    weights = list(itertools.accumulate(rank**-0.9 for rank in range(1, keys + 1)))
    return rng.choices(range(keys), cum_weights=weights, k=requests)


def spread(key: int, low: int, high: int) -> int:
    """Returns a number that is fixed for the key, and log-uniform between the bounds over all keys."""
    return int(low * math.pow(high / low, key * 0.6180339887 % 1))


def popular(keys: int, requests: int, low: int, high: int) -> Workload:
    """Returns reads of a fixed set of keys, with sizes between the bounds."""
    return lambda rng: (("get", key, spread(key, low, high), 0) for key in zipf(rng, keys, requests))
