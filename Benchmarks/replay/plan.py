"""Turns a recording into an endless series of pages for several machines, the same for every cache."""

import itertools
import random
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, replace

from .recording import COUNTS, READS, STORES, Call, Page


@dataclass(frozen=True)
class PlannedPage:
    """A page and its machine. The sizes in its reads are those that a cache without expiry returns."""

    machine: int
    calls: Page

    def __str__(self) -> str:
        return f"page {self.machine}\n" + "".join(f"{call}\n" for call in self.calls)


def first_items(recording: Iterable[Page]) -> dict[str, int]:
    """Returns the sizes of the items that the recording found in the cache before it wrote them."""
    first: dict[str, int | None] = {}
    for call in itertools.chain.from_iterable(recording):
        for key, size in call.items:
            first.setdefault(key, size if call.command in (*READS, *COUNTS) else None)
    return {key: size for key, size in first.items() if size is not None}


def apply(call: Call, sizes: dict[str, int]) -> None:
    """Changes the items in `sizes` as the call changes those of a cache."""
    if call.command in READS or not call.items:
        return
    ((key, size),) = call.items
    is_expired = call.command not in COUNTS and call.number is not None and call.number < 0
    if call.command == "delete" or is_expired:
        sizes.pop(key, None)
    elif call.command in STORES and size is not None:
        is_refused = key in sizes if call.command == "add" else call.command != "set" and key not in sizes
        if not is_refused:
            sizes[key] = size


def created_keys(recording: list[Page]) -> set[str]:
    """Returns the keys that have a value at the end of the recording, but had none at its start."""
    first = first_items(recording)
    last = dict(first)
    for call in itertools.chain.from_iterable(recording):
        apply(call, last)
    return last.keys() - first.keys()


def plan(recording: list[Page], machines: int) -> Iterator[PlannedPage]:
    """Repeats the recording on a cache that has its `first_items`, and gives each page to a random machine.

    The keys that the recording creates, such as those of a new revision, get new names in each repetition, so that they
    miss again. If a read misses an item that the recording found, the page stores it, as a cache-aside client does.
    """
    chance, sizes, created = random.Random(1), first_items(recording), created_keys(recording)
    for repetition in itertools.count():
        names = {key: f"{key}:{repetition}" for key in created if repetition}
        for page in recording:
            calls = []
            for recorded in page:
                call = replace(recorded, items=tuple((names.get(key, key), size) for key, size in recorded.items))
                for planned in with_fills(call, sizes):
                    apply(planned, sizes)
                    calls.append(planned)
            yield PlannedPage(chance.randrange(machines), calls)


def with_fills(call: Call, sizes: dict[str, int]) -> list[Call]:
    """Returns a read as this cache answers it, and a write for each item that the cache lacks but the recording had."""
    if call.command not in READS:
        return [call]
    lacking = [(key, size) for key, size in call.items if size is not None and key not in sizes]
    answered = replace(call, items=tuple((key, sizes.get(key)) for key, _ in call.items))
    return [answered, *(Call(call.connection, "set", (item,), 0) for item in lacking)]


def loading_page(recording: list[Page]) -> PlannedPage:
    """Returns the page that stores the recording's `first_items`."""
    return PlannedPage(0, [Call(0, "set", (item,), 0) for item in first_items(recording).items()])
