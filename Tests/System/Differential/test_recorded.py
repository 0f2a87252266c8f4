"""Replies recorded from memcached 1.6.45, the reference, against those of the server under test."""

from collections import Counter
from collections.abc import Callable

import pytest

from blackbox.routes import Cache
from blackbox.servers import kind_under_test
from recorded_replies import CLOSED, Answer, DeletingReplayer, Recorded, Replayer, load
from test_deviations import PAGE

pytestmark = pytest.mark.skipif(kind_under_test() == "memcached", reason="Debian's memcached is older")

#: Share of a file's lines that may be answered in another way.
LIMIT = 0.01
#: An earlier line of the recording had left this key behind.
LEFT_BEHIND = {b"md n1\t k Lx O0\r\n"}
UNDECODED = b"CLIENT_ERROR error decoding key\r\n"
OPAQUE = b"CLIENT_ERROR opaque token too long\r\n"

#: Every way in which an answer may differ: the row of docs/reference/protocol-deviations.md that has it, and how it is known.
DIFFERENCES: dict[str, Callable[[Recorded, Answer], bool]] = {
    "spaces before the first word": lambda recorded, answer: recorded.line.startswith(b" "),
    "an invalid key in a read": lambda recorded, answer: recorded.reply == answer.reply + b"\r\n",
    "a key named `noreply`": lambda recorded, answer: recorded.line == b"delete noreply\r\n",
    "`incr` and `decr` by a number with a plus sign": lambda recorded, answer: (
        recorded.line.startswith((b"incr", b"decr")) and b" +1 " in recorded.line
    ),
    "a refused opaque token": lambda recorded, answer: recorded.reply == answer.reply == OPAQUE,
    "`t` of an item that the same command expires": lambda recorded, answer: b" t4294967" in recorded.reply,
    "non-canonical base64 keys": lambda recorded, answer: answer.reply == UNDECODED,
    "`cas` with a token missing, which may be any of them": lambda recorded, answer: (
        recorded.line.startswith(b"cas") and answer.reply.endswith(CLOSED)
    ),
    "`ms` with a larger number among its flags, which may be the length": lambda recorded, answer: (
        recorded.line.startswith(b"ms") and answer.reply.endswith(CLOSED)
    ),
}


def swallows_block(recorded: Recorded, answer: Answer) -> bool:
    """Returns true if a block that memcached ran as a command had no effect."""
    return answer.reply.removesuffix(CLOSED).count(b"\r\n") <= 1 and answer.then == recorded.then


@pytest.mark.parametrize("name", ["memcached-1.6.45.jsonl", "memcached-1.6.45-stores.jsonl"])
def test_recorded_replies(cache: Cache, name: str) -> None:
    lines = load(name)
    others, rows = 0, Counter[str]()
    replayer = DeletingReplayer if cache.is_near else Replayer
    for recorded, answer in replayer(cache.nodes[0].address).answers(lines):
        if answer.agrees(recorded) or recorded.line in LEFT_BEHIND:
            continue
        if recorded.block_runs:
            assert swallows_block(recorded, answer), f"{recorded} {answer}"
            continue
        row = next((row for row, has in DIFFERENCES.items() if has(recorded, answer)), None)
        assert row, f"no row of {PAGE.name} has this:\n{recorded}\n{answer}"
        rows[row] += 1
        others += not answer.replies_agree(recorded)
    print(f"{name}: {others} of {len(lines)} lines answered in another way; {dict(rows)}")
    assert others <= LIMIT * len(lines), rows


def test_differences_are_on_the_page() -> None:
    page = PAGE.read_text()
    assert [row for row in DIFFERENCES if f"\n| {row} | " not in page] == []
