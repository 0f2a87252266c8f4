"""Rows of binary requests, whose responses are compared with memcached's."""

import random

from .binary import (
    ADD,
    ADDQ,
    APPEND,
    APPENDQ,
    CREATES_NOTHING,
    DECREMENT,
    DECREMENTQ,
    DELETE,
    DELETEQ,
    GAT,
    GATK,
    GATKQ,
    GATQ,
    GET,
    GETK,
    GETKQ,
    GETQ,
    INCREMENT,
    INCREMENTQ,
    NOOP,
    PREPEND,
    PREPENDQ,
    REPLACE,
    REPLACEQ,
    SET,
    SETQ,
    TOUCH,
    Response,
    count,
    drain,
    request,
    store,
    touch,
)
from .wire import Connection

#: Requests on a key that a text client has the right to fill and has not, each with its status.
ON_A_STUB = {
    "get": (lambda key: request(GET, key), 1),
    "get and touch": (lambda key: touch(GAT, key, 100), 1),
    "touch": (lambda key: touch(TOUCH, key, 100), 1),
    "add": (lambda key: store(ADD, key, b"1"), 0),
    "a large add": (lambda key: store(ADD, key, b"1" * 300_000), 0),
    "set": (lambda key: store(SET, key, b"1"), 0),
    "replace": (lambda key: store(REPLACE, key, b"1"), 1),
    "a large replace": (lambda key: store(REPLACE, key, b"1" * 300_000), 1),
    "a set of another item": (lambda key: store(SET, key, b"1", cas=9), 1),
    "append": (lambda key: store(APPEND, key, b"1"), 5),
    "prepend": (lambda key: store(PREPEND, key, b"1"), 5),
    "a large append": (lambda key: store(APPEND, key, b"1" * 300_000), 5),
    "increment": (lambda key: count(INCREMENT, key, ttl=CREATES_NOTHING), 1),
    "a new counter": (lambda key: count(INCREMENT, key, initial=1), 0),
    "delete": (lambda key: request(DELETE, key), 1),
}

#: Keys of every kind: those that no line of text could have, too.
KEYS = [b"plain", b"with space", b"line\r\nend", b"\x00\x01\xff", b"k" * 250, b"\xff" * 250, b"\n" * 187, b" " * 250]


def rows(key: bytes) -> dict[str, list[bytes]]:
    """Requests on one key by what they show; each row begins without the item."""
    reads = [request(code, key, opaque=code) for code in (GET, GETQ, GETK, GETKQ)]
    touches = [touch(code, key, 100) for code in (TOUCH, GAT, GATQ, GATK, GATKQ)]
    return {
        "misses": [*reads, *touches, request(DELETE, key), request(DELETEQ, key)],
        "hits": [store(SET, key, b"value", flags=0xDEADBEEF), *reads, *touches, *reads],
        "an empty value": [store(SET, key, b""), *reads, *touches],
        "a value with line ends": [store(SET, key, b"\r\nEND\r\n"), *reads],
        "a large value": [store(SET, key, b"x" * 20_000, flags=1), *reads],
        "a value that comes in many parts": [store(SET, key, b"0123456789" * 30_000, flags=1), *reads],
        "stores": [
            *(store(code, key, b"r") for code in (REPLACE, REPLACEQ, APPEND, APPENDQ, PREPEND, PREPENDQ)),
            *(store(code, key, b"1") for code in (ADD, ADD, ADDQ, REPLACE, REPLACEQ, SETQ)),
            *(store(code, key, b"2") for code in (APPEND, PREPEND)),
            *(store(code, key, b"3") for code in (APPENDQ, PREPENDQ)),
            request(GET, key),
        ],
        "another CAS": [
            store(SET, key, b"1"),
            *(store(code, key, b"2", cas=0xFFFFFFFFFFFF) for code in (SET, SETQ, ADD, REPLACE, APPEND, PREPEND)),
            *(request(DELETE, key, cas=0xFFFFFFFFFFFF), count(INCREMENT, key, cas=0xFFFFFFFFFFFF)),
            request(GET, key),
        ],
        "a CAS without an item": [store(code, key, b"2", cas=1) for code in (SET, SETQ, ADD, REPLACE)],
        "numbers": [
            *(count(INCREMENT, key, 5, 10, CREATES_NOTHING), count(INCREMENTQ, key, 5, 10, CREATES_NOTHING)),
            *(count(INCREMENT, key, 5, 10), count(INCREMENT, key, 5, 10), count(DECREMENT, key, 1)),
            *(count(INCREMENTQ, key, 100), count(DECREMENTQ, key, 4), request(GET, key)),
            *(count(DECREMENT, key, 1 << 60), count(INCREMENT, key, (1 << 64) - 1), count(INCREMENT, key, 1)),
            *(store(SET, key, b"text"), count(INCREMENT, key), count(INCREMENTQ, key)),
        ],
        "a counter that is created by decr": [count(DECREMENT, key, 5, 7), request(GET, key)],
        "deletions": [
            *(store(SET, key, b"1"), request(DELETE, key), request(DELETE, key), store(SET, key, b"1")),
            *(request(DELETEQ, key), request(GET, key)),
        ],
        "an unknown command": [request(0x1B, value=b"\x80" * 30), request(GET, key), request(NOOP)],
        "items that have ended": [store(SET, key, b"1", ttl=1_000_000_000), request(GET, key)],
    }


def play(connection: Connection, key: bytes, requests: list[bytes]) -> list[Response]:
    """The responses to a row, with 1 for each CAS unique: their numbers are the server's own."""
    drain(connection, request(DELETEQ, key))
    return [response._replace(cas=min(response.cas, 1)) for response in drain(connection, *requests)]


def draw_request(draw: random.Random) -> bytes:
    """Any request on one of a few keys.

    Numbers have keys of their own, and never get shorter: whether memcached fills up with spaces depends on what it has
    not sent yet.
    """
    keys = [b"k%d" % number for number in range(6)] + [b"a b%d" % number for number in range(4)] + [b"\0" * 250]
    numbers = [b"n1", b"n 2", b"n3"]
    key = draw.choice(keys)
    value = draw.choice([b"", b"1", b"77", b"x" * draw.choice([5, 3_000, 20_000]), b"\r\nEND\r\n"])
    cas = draw.choice([0, 0, 0, 1 << 60])
    match draw.randrange(7):
        case 0:
            code = draw.choice([SET, SETQ, ADD, ADDQ, REPLACE, REPLACEQ])
            return store(code, key, value, flags=draw.randrange(1 << 32), ttl=draw.choice([0, 100]), cas=cas)
        case 1:
            return store(draw.choice([APPEND, APPENDQ, PREPEND, PREPENDQ]), key, value[:50])
        case 2:
            code = draw.choice([INCREMENT, INCREMENTQ, DECREMENT, DECREMENTQ])
            delta = draw.choice([1, 5, 1 << 40]) if code in (INCREMENT, INCREMENTQ) else 0
            return count(code, draw.choice(numbers), delta, draw.randrange(100), draw.choice([0, CREATES_NOTHING]))
        case 3:
            return request(draw.choice([DELETE, DELETEQ]), key, cas=cas)
        case 4:
            return touch(draw.choice([TOUCH, GAT, GATQ, GATK, GATKQ]), draw.choice([key, *numbers]), 100)
        case _:
            code = draw.choice([GET, GETQ, GETK, GETKQ])
            return request(code, draw.choice([key, *numbers]), opaque=draw.randrange(1 << 32))


def compare_at_random(ours: Connection, theirs: Connection, seed: int, rounds: int) -> None:
    """Sends both the same pipelines; each response has to be the same."""
    draw = random.Random(seed)
    for number in range(rounds):
        requests = [draw_request(draw) for _ in range(draw.choice([1, 3, 20, 60]))]
        found, expected = (
            [response._replace(cas=min(response.cas, 1)) for response in drain(connection, *requests)]
            for connection in (ours, theirs)
        )
        assert found == expected, f"seed {seed}, round {number}"
