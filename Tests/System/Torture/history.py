"""Histories of what clients saw: one entry per operation, and their form as text.

A line of a file is ``client key verb argument start end answer``, times in seconds, ``-`` for nothing. Verbs:

- ``get``: the answer is the value, or ``miss``.
- ``set V``: ``ok``, or ``unknown``.
- ``delete``: ``ok`` (also where there was nothing to delete), or ``unknown``.
- ``cas OLD>NEW``: ``ok`` where NEW took the place of OLD; ``NOT_FOUND`` is a ``delete``, also for ``incr``.
- ``incr``: the answer is the number, ``BASE:N``; each counter is set to a BASE of its own, and N rises from 0.
- ``find``: ``ok``. The reply says that the key has some value: ``NOT_STORED`` for ``add``, or ``EXISTS`` for ``cas``.
- ``owe``: ``ok``. A node has received a ``set`` or ``delete`` and not acknowledged it. From ``end`` on, no value from
  before ``start`` may be read.

A write without an answer (``noreply``) whose connection has got a hit for a later read of the same key has ``quiet`` for
an answer; ``end`` is then that of the later answer.
"""

from collections.abc import Iterable
from pathlib import Path
from typing import NamedTuple

MISS = "miss"
OK = "ok"
UNKNOWN = "unknown"
QUIET = "quiet"


class Operation(NamedTuple):
    """One request of a client and what came of it."""

    client: str
    key: str
    verb: str
    argument: str
    start: float
    #: When the answer came. For ``unknown`` the time from which the cluster promises that it has happened or never
    #: will.
    end: float
    answer: str

    def __str__(self) -> str:
        argument = f" {self.argument}" if self.argument else ""
        return f"{self.start:.4f}-{self.end:.4f} {self.client}: {self.verb} {self.key}{argument} -> {self.answer}"


def write(path: Path, operations: Iterable[Operation], comment: str = "") -> None:
    """Keeps a history as text."""
    with path.open("w") as file:
        for line in comment.splitlines():
            file.write(f"# {line}\n")
        for one in sorted(operations, key=lambda operation: operation.start):
            times = f"{one.start:.6f} {one.end:.6f}"
            file.write(f"{one.client} {one.key} {one.verb} {one.argument or '-'} {times} {one.answer}\n")


def read(path: Path) -> list[Operation]:
    """Reads a history; lines that begin with ``#`` are comments."""
    operations = []
    for line in path.read_text().splitlines():
        if not line.strip() or line.startswith("#"):
            continue
        client, key, verb, argument, start, end, answer = line.split()
        operations.append(
            Operation(client, key, verb, "" if argument == "-" else argument, float(start), float(end), answer)
        )
    return operations
