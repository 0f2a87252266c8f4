"""The judge of histories is judged itself: by committed histories, and by trying all orders of small ones."""

import random
from itertools import permutations
from pathlib import Path

import pytest

from checker import check
from history import MISS, OK, QUIET, UNKNOWN, Operation, read

HISTORIES = Path(__file__).parent / "Histories"


@pytest.mark.parametrize("path", sorted(HISTORIES.glob("good-*.txt")), ids=lambda path: path.stem)
def test_good_histories_pass(path: Path) -> None:
    assert check(read(path)) == []


@pytest.mark.parametrize("path", sorted(HISTORIES.glob("bad-*.txt")), ids=lambda path: path.stem)
def test_bad_histories_are_found(path: Path) -> None:
    expected = path.read_text().splitlines()[0].removeprefix("# ")
    found = check(read(path))
    assert expected in {violation.reason for violation in found}, found


def explains(order: tuple[Operation, ...]) -> bool:
    """Returns true if a register that may lose its value answers like this to requests in this order."""
    value: str | None = None
    for one in order:
        if one.verb == "set":
            value = one.argument
        elif one.verb == "delete":
            value = None
        elif one.verb == "cas":
            old, new = one.argument.split(">")
            if value != old:
                return False
            value = new
        elif one.answer not in (MISS, value):
            return False
    return all(
        not order[later].end < order[earlier].start
        for later in range(len(order))
        for earlier in range(later)
    )


def has_order(history: list[Operation]) -> bool:
    """Tries everything: which unknown writes have happened, and each order."""
    certain = [one for one in history if one.answer != UNKNOWN]
    unsure = [one for one in history if one.answer == UNKNOWN]
    for chosen in range(1 << len(unsure)):
        happened = certain + [one for place, one in enumerate(unsure) if chosen >> place & 1]
        if any(explains(order) for order in permutations(happened)):
            return True
    return False


def small_history(draw: random.Random) -> list[Operation]:
    """A few overlapping operations with answers that may or may not fit."""
    history: list[Operation] = []
    names: list[str] = []
    for number in range(draw.randint(2, 6)):
        start = draw.randint(0, 12) + number / 10
        end = start + draw.randint(0, 6) + 0.05
        verb = draw.choice(["set", "get", "get", "get", "delete", "cas"])
        answer = draw.choice([OK, OK, UNKNOWN])
        argument = ""
        if verb == "set":
            argument = f"v{number}"
        elif verb == "cas":
            argument = f"{draw.choice(names or ['none'])}>v{number}"
        elif verb == "get":
            answer = draw.choice([*names, MISS])
        if verb in ("set", "cas"):
            names.append(f"v{number}")
        history.append(Operation(f"c{number}", "k", verb, argument, start, end, answer))
    return history


def test_it_agrees_with_trying_all_orders() -> None:
    draw = random.Random(20_11)
    verdicts = {True: 0, False: 0}
    for _ in range(6_000):
        history = small_history(draw)
        expected = has_order(history)
        found = check(history)
        assert (found == []) == expected, "\n".join(map(str, [*history, expected, *found]))
        verdicts[expected] += 1
    assert min(verdicts.values()) > 1_000, f"the draw is one-sided: {verdicts}"


def test_the_rules_for_finds_and_owed_deletes_agree_with_their_definitions() -> None:
    draw = random.Random(130)
    verdicts = {True: 0, False: 0}
    for _ in range(6_000):
        history = [one for one in small_history(draw) if one.verb != "cas" and one.answer != UNKNOWN]
        if check(history):
            continue
        start = draw.randint(0, 14) + 0.77
        extra = Operation("x", "k", draw.choice(["find", "owe"]), "", start, start + draw.randint(0, 2) + 0.1, OK)
        sets, deletes, reads = ([one for one in history if one.verb == verb] for verb in ("set", "delete", "get"))
        if extra.verb == "find":
            gone = [one for one in deletes if one.end < extra.start]
            expected = any(one.start < extra.end and all(d.start < one.end for d in gone) for one in sets)
        else:
            older = {one.argument or one.answer for one in sets + reads if one.end < extra.start} - {MISS}
            expected = not any(one.answer in older and one.start > extra.end for one in reads)
        assert (check([*history, extra]) == []) == expected, "\n".join(map(str, [*history, extra]))
        verdicts[expected] += 1
    assert min(verdicts.values()) > 300, f"the draw is one-sided: {verdicts}"


def long_history(count: int, seed: int) -> list[Operation]:
    """Returns the history of 20 clients and 20 registers that keep the promise."""
    draw = random.Random(seed)
    clocks = [0.0] * 20
    values: dict[str, tuple[str, ...]] = {}
    history = []
    for number in range(count):
        client = min(range(20), key=clocks.__getitem__)
        moment = clocks[client]
        start, end = moment - draw.random() * 0.001, moment + draw.random() * 0.001
        clocks[client] = moment + 0.002
        key = f"k{draw.randrange(20)}"
        verb = draw.choices(["get", "set", "delete", "lose"], [70, 25, 3, 2])[0]
        if verb == "set":
            values[key] = (f"v{number}",)
        elif verb in ("delete", "lose"):
            values.pop(key, None)
        if verb == "lose":
            continue
        answer = values.get(key, (MISS,))[0] if verb == "get" else OK
        argument = f"v{number}" if verb == "set" else ""
        history.append(Operation(f"c{client}", key, verb, argument, start, end, answer))
    return history


def test_long_histories_take_seconds_and_one_old_answer_is_found() -> None:
    history = long_history(200_000, seed=7)
    assert check(history) == []
    # One read in the middle gives what its key had held two writes before.
    place = next(
        place for place in range(100_000, 200_000) if history[place].verb == "get" and history[place].answer != MISS
    )
    writes = [one for one in history[:place] if one.verb == "set" and one.key == history[place].key]
    history[place] = history[place]._replace(answer=writes[-3].argument)
    assert {violation.key for violation in check(history)} == {history[place].key}


def test_a_connection_reads_behind_its_quiet_write() -> None:
    def seen(answer: str) -> list[Operation]:
        return [
            Operation("a", "k", "set", "old", 0, 1, OK),
            Operation("b", "k", "set", "new", 2, 3, QUIET),
            Operation("b", "k", "get", "", 2.1, 3, answer),
        ]

    assert check(seen("new")) == check(seen(MISS)) == []
    assert [violation.reason for violation in check(seen("old"))] == ["a connection does not see its own write"]
