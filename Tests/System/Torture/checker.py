"""Judges histories: each key is a linearizable register that may lose its value at any time.

A read gives the last value in that order, or a miss; a miss says nothing. Every value is written once, which makes
the question easy (Gibbons and Korach, "Testing Shared Memories", SIAM J. Computing 26(4), 1997, section 4): a value and
its reads stand together in the order, so only whole values have to be arranged. Value A must come before B where some
operation on A had ended before some operation on B began. There is an order just when no two values must each come
before the other. With the first end and the last start of each value that is one sort: a history of a million
operations takes some seconds.

``cas`` and ``incr`` replace one value by the next with nothing between them: the values of such a chain stand together
too, and are arranged as one. A deletion is a value that nobody reads. What has an unknown outcome counts where its
value was seen.

Two rules stand apart from that order. A reply that says that the key has a value needs a write that no deletion has
certainly undone. An owed delete ends the values from before it, but spares those that others have made from them since.
"""

from bisect import bisect_left
from collections import defaultdict
from collections.abc import Iterable
from dataclasses import dataclass, field
from itertools import accumulate

from history import MISS, QUIET, UNKNOWN, Operation
from violations import Kind, Violation

LOST_UPDATE = "two operations replaced the same value: an update is lost"


@dataclass
class Value:
    """A value: who wrote it, what it replaced, and the span of all that was done with it."""

    write: Operation
    #: What it replaced, where that is known.
    parent: str | None = None
    #: Whether it was certainly there at some time.
    is_seen: bool = False
    #: The operation that ended first, and that which began last.
    first: Operation = field(init=False)
    last: Operation = field(init=False)

    def __post_init__(self) -> None:
        self.first = self.last = self.write

    def include(self, operation: Operation) -> None:
        if operation.end < self.first.end:
            self.first = operation
        if operation.start > self.last.start:
            self.last = operation


@dataclass
class Chain:
    """Values that stand together, in their order."""

    first: Operation
    last: Operation
    name: str


def check(operations: Iterable[Operation]) -> list[Violation]:
    """Everything in a history that breaks the promise; empty for a good one."""
    by_key: dict[str, list[Operation]] = defaultdict(list)
    for operation in operations:
        by_key[operation.key].append(operation)
    found = []
    for key, own in by_key.items():
        found += KeyHistory(key, own).judge()
    return found


class KeyHistory:
    """The judgement of one key."""

    def __init__(self, key: str, operations: list[Operation]):
        self.key = key
        self.operations = operations
        self.values: dict[str, Value] = {}
        self.deletions: list[Operation] = []
        self.violations: list[Violation] = []

    def blame(self, kind: Kind, reason: str, *operations: Operation) -> None:
        self.violations.append(Violation(kind, self.key, reason, list(operations)))

    def judge(self) -> list[Violation]:
        self.take_writes()
        self.take_reads()
        chains = self.chains()
        self.arrange(chains)
        self.check_finds()
        self.check_owed_deletes()
        return self.violations

    # Values and what was done with them

    def take_writes(self) -> None:
        lost_increments = []
        for operation in self.operations:
            match operation.verb:
                case "set":
                    self.add(operation.argument, operation, None)
                case "cas":
                    old, new = operation.argument.split(">")
                    self.add(new, operation, old)
                case "incr" if operation.answer == UNKNOWN:
                    lost_increments.append(operation)
                case "incr":
                    base, number = operation.answer.split(":")
                    self.add(operation.answer, operation, f"{base}:{int(number) - 1}")
                case "delete" if operation.answer != UNKNOWN:
                    self.deletions.append(operation)
        self.take_lost_increments(lost_increments)

    def add(self, name: str, operation: Operation, parent: str | None) -> None:
        if name in self.values:
            return self.blame(Kind.LOST_UPDATE, LOST_UPDATE, self.values[name].write, operation)
        self.values[name] = Value(operation, parent, is_seen=operation.answer != UNKNOWN)

    def take_lost_increments(self, lost: list[Operation]) -> None:
        """Numbers that no answer tells of were made by increments without an answer."""
        seen = {o.answer: o for o in self.operations if o.verb == "get" and o.answer != MISS and ":" in o.answer}
        wanted = {value.parent: value.write for value in self.values.values() if value.parent and ":" in value.parent}
        wanted |= seen
        count = 0
        for name in sorted(wanted, key=lambda name: (name.split(":")[0], -int(name.split(":")[1]))):
            base, number = name.split(":")
            # Down to a number that is known: each step is one lost increment.
            for step in range(int(number), 0, -1):
                missing = f"{base}:{step}"
                if missing in self.values:
                    break
                count += 1
                if count > len(lost):
                    self.blame(Kind.INVENTED_VALUE, "a number that no increment made", wanted[name])
                    break
                start, end = min(o.start for o in lost), max(o.end for o in lost)
                some = Operation("?", self.key, "incr", "", start, end, missing)
                self.values[missing] = Value(some, f"{base}:{step - 1}", is_seen=True)

    def take_reads(self) -> None:
        for operation in self.operations:
            if operation.verb == "get" and operation.answer != MISS:
                value = self.values.get(operation.answer)
                if value is None:
                    self.blame(Kind.INVENTED_VALUE, "a value that nobody wrote", operation)
                    continue
                if operation.end < value.write.start:
                    self.blame(Kind.INVENTED_VALUE, "a value was read before it was written", operation, value.write)
                value.include(operation)
                value.is_seen = True

    # Chains

    def chains(self) -> list[Chain]:
        children: dict[str, str] = {}
        # A successor of a value proves that the value existed.
        for name in list(self.values):
            while (value := self.values.get(name)) and value.is_seen and value.parent in self.values:
                name = value.parent
                if self.values[name].is_seen:
                    break
                self.values[name].is_seen = True
        for name, value in self.values.items():
            if not value.is_seen or value.parent is None:
                continue
            if value.parent not in self.values:
                self.blame(Kind.INVENTED_VALUE, "it replaced a value that nobody wrote", value.write)
            elif value.parent in children:
                other = self.values[children[value.parent]].write
                self.blame(Kind.LOST_UPDATE, LOST_UPDATE, other, value.write)
            else:
                children[value.parent] = name
                self.values[value.parent].include(value.write)
        followers = set(children.values())
        heads = [name for name, value in self.values.items() if value.is_seen and name not in followers]
        return [self.chain(name, children) for name in heads]

    def chain(self, name: str, children: dict[str, str]) -> Chain:
        value = self.values[name]
        chain = Chain(value.first, value.last, name)
        while (name := children.get(name, "")) != "":
            value = self.values[name]
            if value.first.end < chain.last.start:
                reason = "a value was read after the one that had replaced it"
                self.blame(Kind.STALE_READ, reason, value.first, chain.last)
            if value.first.end < chain.first.end:
                chain.first = value.first
            if value.last.start > chain.last.start:
                chain.last = value.last
        return chain

    # Order

    def arrange(self, chains: list[Chain]) -> None:
        """Finds chains that must each come before the other."""
        self.check_quiet_writes(chains)
        chains += [Chain(deletion, deletion, "deletion") for deletion in self.deletions]
        # Held over a time: it was there from the first end to the last start.
        held = sorted((c for c in chains if c.first.end < c.last.start), key=lambda chain: chain.first.end)
        reach: Chain | None = None
        firsts, reaches = [], []
        for chain in held:
            if reach and chain.first.end < reach.last.start:
                self.conflict(reach, chain)
            if reach is None or chain.last.start > reach.last.start:
                reach = chain
            firsts.append(chain.first.end)
            reaches.append(reach)
        for chain in chains:
            if chain.first.end < chain.last.start:
                continue
            before = bisect_left(firsts, chain.last.start)
            if before and chain.first.end < reaches[before - 1].last.start:
                self.conflict(reaches[before - 1], chain)

    def conflict(self, old: Chain, new: Chain) -> None:
        self.blame(
            Kind.STALE_READ, "a stale read: something else was written in between",
            old.first, new.last, new.first, old.last,
        )  # fmt: skip

    def check_finds(self) -> None:
        """Checks that the key could have a value whenever a reply says so."""
        finds = [operation for operation in self.operations if operation.verb == "find"]
        if not finds:
            return
        writes = sorted((value.write for value in self.values.values()), key=lambda write: write.start)
        latest_writes = list(accumulate(writes, lambda one, other: max(one, other, key=lambda write: write.end)))
        deletions = sorted(self.deletions, key=lambda deletion: deletion.end)
        latest_deletions = list(accumulate(deletions, lambda one, other: max(one, other, key=lambda o: o.start)))
        for find in finds:
            begun = bisect_left(writes, find.end, key=lambda write: write.start)
            ended = bisect_left(deletions, find.start, key=lambda deletion: deletion.end)
            if not begun:
                self.blame(Kind.FALSE_REPLY, "a key that nobody wrote is said to exist", find)
            elif ended and (write := latest_writes[begun - 1]).end < (deletion := latest_deletions[ended - 1]).start:
                self.blame(Kind.FALSE_REPLY, "a deleted key is said to exist", write, deletion, find)

    def check_owed_deletes(self) -> None:
        """Checks that no value from before an unacknowledged write is seen once its delete is due."""
        debts = [operation for operation in self.operations if operation.verb == "owe"]
        if not debts:
            return
        values = sorted((value for value in self.values.values() if value.is_seen), key=lambda value: value.first.end)
        longest = list(accumulate(values, lambda one, other: max(one, other, key=lambda value: value.last.start)))
        for debt in debts:
            older = bisect_left(values, debt.start, key=lambda value: value.first.end)
            if older and debt.end < (value := longest[older - 1]).last.start:
                self.blame(Kind.STALE_READ, "a write was forgotten: its old value stays", value.first, debt, value.last)

    def check_quiet_writes(self, chains: list[Chain]) -> None:
        """A connection that reads after its own write gets no older value, although the write was not acknowledged."""
        if not any(operation.answer == QUIET for operation in self.operations):
            return
        by_client: dict[str, list[Operation]] = defaultdict(list)
        for operation in self.operations:
            by_client[operation.client].append(operation)
        for own in by_client.values():
            quiet: Operation | None = None
            for operation in sorted(own, key=lambda operation: operation.start):
                if operation.answer == QUIET:
                    quiet = operation
                elif quiet and operation.verb == "get" and operation.answer != MISS:
                    if operation.start > quiet.end:
                        quiet = None
                        continue
                    self.check_behind(quiet, operation)

    def check_behind(self, quiet: Operation, read: Operation) -> None:
        """Checks that a read after a quiet write of its connection did not return the former value."""
        if read.answer == quiet.argument or read.answer not in self.values:
            return
        other = self.values[read.answer]
        if other.first.end < quiet.start:
            self.blame(Kind.STALE_READ, "a connection does not see its own write", other.first, quiet, read)
