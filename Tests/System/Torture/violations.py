"""Violations of the promises.

Each violation has a kind, so that a run that breaks a promise on purpose can name what must be found.
"""

from collections import Counter
from collections.abc import Iterable
from dataclasses import dataclass
from enum import StrEnum

from history import Operation

#: How the line begins in which a run tells the kinds of what it has found.
KINDS = "kinds of violations: "


class Kind(StrEnum):
    """The broken promise."""

    #: A value was seen although a newer one had been there.
    STALE_READ = "stale read"
    #: A protected item did not survive the loss of one machine.
    LOST_ITEM = "lost item"
    #: Two operations replaced the same value.
    LOST_UPDATE = "lost update"
    #: A value or a number that nobody has written, or not yet.
    INVENTED_VALUE = "invented value"
    #: A reply said that a key has a value, although it could have none.
    FALSE_REPLY = "false reply"
    #: Two holders, a lock that ends too early, or tokens that do not rise.
    BROKEN_LOCK = "broken lock"
    #: A write with a former holder's token was stored.
    LATE_WRITE = "late write"
    #: The cluster did not serve, or was not whole, in time after a fault.
    NOT_HEALED = "not healed"
    #: `kiln status` said OK while requests failed, or did not after the cluster had healed.
    WRONG_STATUS = "wrong status"
    #: A process has ended that nobody had ended.
    DEATH = "death"


@dataclass
class Violation:
    """An observation that no order of operations explains."""

    kind: Kind
    key: str
    reason: str
    operations: list[Operation]

    def __str__(self) -> str:
        return "\n".join([f"{self.key}: {self.reason}", *(f"    {operation}" for operation in self.operations)])


def kinds_line(violations: Iterable[Violation]) -> str:
    """All kinds, and how many there are of each."""
    counts = Counter(violation.kind for violation in violations)
    return KINDS + ", ".join(f"{count} {kind}" for kind, count in counts.items())


def kinds_in(output: str) -> set[Kind]:
    """The kinds that a run has told of."""
    lines = [line.removeprefix(KINDS) for line in output.splitlines() if line.startswith(KINDS)]
    return {Kind(entry.split(" ", 1)[1]) for line in lines for entry in line.split(", ") if entry}
