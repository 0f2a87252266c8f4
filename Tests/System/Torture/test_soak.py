"""The clients of the soak know what is right, and its judgement forgives only what a node that leaves may do."""

import random

import pytest

from blackbox.wire import ServerClosed
from residents import Counter, Deleter, Resident, Trouble
from soak import Diary, errors_by_second, is_allowed, told


class Cache:
    """A connection to a node that does as it is asked, and may lose items."""

    def __init__(self, loss: float = 0.0):
        self.items: dict[bytes, bytes] = {}
        self.loss = loss
        self.random = random.Random(1)
        self._rest = b""

    def ask_line(self, request: bytes) -> bytes:
        line, rest = request.split(b"\r\n", 1)
        verb, key, *more = line.split()
        if self.random.random() < self.loss:
            self.items.pop(key, None)
        return getattr(self, verb.decode())(key, rest[:-2], *more)

    def read_exactly(self, count: int) -> bytes:
        assert count == len(self._rest)
        return self._rest

    def get(self, key: bytes, _: bytes) -> bytes:
        if key not in self.items:
            return b"END"
        self._rest = self.items[key] + b"\r\nEND\r\n"
        return b"VALUE %b 0 %d" % (key, len(self.items[key]))

    def set(self, key: bytes, value: bytes, *_: bytes) -> bytes:
        self.items[key] = value
        return b"STORED"

    def delete(self, key: bytes, _: bytes) -> bytes:
        return b"NOT_FOUND" if self.items.pop(key, None) is None else b"DELETED"

    def incr(self, key: bytes, _: bytes, step: bytes) -> bytes:
        if key not in self.items:
            return b"NOT_FOUND"
        self.items[key] = b"%d" % (int(self.items[key]) + int(step))
        return self.items[key]

    def touch(self, key: bytes, _: bytes, *__: bytes) -> bytes:
        return b"TOUCHED" if key in self.items else b"NOT_FOUND"


class Undead(Cache):
    """Returns deleted values."""

    def delete(self, key: bytes, _: bytes) -> bytes:
        return b"DELETED"


class Forgetful(Cache):
    """One increment in a hundred is lost."""

    def incr(self, key: bytes, _: bytes, step: bytes) -> bytes:
        return super().incr(key, _, b"0" if self.random.random() < 0.01 else step)


class Leaseless(Cache):
    """Nothing is touched."""

    def touch(self, key: bytes, _: bytes, *__: bytes) -> bytes:
        return b"SERVER_ERROR no serve lease"


def troubles(kind: type[Resident], cache: Cache) -> list[str]:
    """Returns the troubles that such a client records in some thousand turns."""
    client = kind(None, "client", 0, [])
    for _ in range(3_000):
        client.act(cache)
    assert client.answers > 3_000
    return [trouble.what for trouble in client.troubles]


@pytest.mark.parametrize("kind", [Deleter, Counter])
@pytest.mark.parametrize("loss", [0.0, 0.05])
def test_a_cache_may_lose_items(kind: type[Resident], loss: float) -> None:
    assert troubles(kind, Cache(loss)) == []


def test_a_deleted_item_must_not_come_back() -> None:
    assert " and not None" in troubles(Deleter, Undead())[0]


def test_a_lost_increment_is_found() -> None:
    assert "incr" in troubles(Counter, Forgetful())[0]


def test_an_error_is_found() -> None:
    assert "no serve lease" in troubles(Counter, Leaseless())[0]


def test_a_key_of_an_unfinished_change_is_not_asked_for_again() -> None:
    class Closing(Cache):
        def ask_line(self, request: bytes) -> bytes:
            raise ServerClosed(b"")

    client = Deleter(None, "client", 0, [])
    with pytest.raises(ServerClosed):
        client.act(Closing())
    assert client.values == {}


@pytest.mark.parametrize(
    ("trouble", "allowed"),
    [
        (Trouble(15, 3, "it hung up", True), True),
        (Trouble(15, 3, "an error", False), False),
        (Trouble(15, 1, "it hung up", True), False),
        (Trouble(25, 3, "it hung up", True), False),
    ],
)
def test_who_leaves_may_hang_up_on_its_own_clients(trouble: Trouble, allowed: bool) -> None:
    assert is_allowed(trouble, leaver=3, absences=[(1, 2), (10, 20)]) == allowed


def test_errors_are_told_with_what_happened_in_their_second() -> None:
    diary = Diary()
    diary.note(8.4, "n3 is told to stop")
    diary.note(12.0, "n3 is gone")
    run = {"per_second": [{"second": 7, "errors": 2}, {"second": 8, "errors": 0}, {"second": 9, "errors": 1}]}
    found = errors_by_second(run, [Trouble(107.5, 1, "counter: wrong", False), Trouble(112, 1, "late", True)], 100)
    assert told(found, diary) == [
        "     7 s, all nodes are there, then n3 is told to stop: errors of the load: 2; counter: wrong",
        "     9 s, n3 is told to stop: errors of the load: 1",
        "    12 s, n3 is gone: late",
    ]
