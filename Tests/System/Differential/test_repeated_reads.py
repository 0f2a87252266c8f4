"""Replies are memcached's also after a key was read so often that near nodes have a copy or a known miss."""

import pytest

from blackbox import binary
from blackbox.routes import Cache
from blackbox.servers import Server
from recorded_replies import masked

#: Each leaves the key `k` in one state.
STATES = {
    "absent": b"",
    "number": b"set k 7 0 2\r\n41\r\n",
    "empty": b"set k 4294967295 0 0\r\n\r\n",
    "expiring": b"set k 0 1000 1\r\n5\r\n",
}
TEXT_READS = [
    *(b"get k", b"gets k", b"get k other k", b"mg k", b"mg k v", b"mg k v q", b"mg k q k", b"mg k s f k O7 v"),
    *(b"mg k O7 c k s", b"mg aw== b k v", b"mg k u v", b"mg k v Lx Py", b"mg k h"),
]
BINARY_READS = [
    binary.request(opcode, b"k", opaque=9) for opcode in (binary.GET, binary.GETQ, binary.GETK, binary.GETKQ)
]
CHANGES = [
    *(b"%b k 3 0 1\r\n9" % verb for verb in (b"set", b"add", b"replace", b"append", b"prepend")),
    *(b"set k 0 0 1 noreply\r\n9", b"set k 0 -1 1\r\n9", b"set k 0 0 2000000\r\n" + b"x" * 2_000_000),
    *(b"incr k 1", b"decr k 1 noreply", b"delete k", b"delete k noreply", b"touch k -1", b"gat -1 k", b"flush_all"),
    *(b"ms k 1 F3 q\r\n9", b"ms aw== 1 b MA\r\n9", b"ma k N0 J5", b"md k q", b"mg k T-1"),
    binary.store(binary.SETQ, b"k", b"9"),
    binary.store(binary.ADD, b"k", b"9"),
    binary.count(binary.INCREMENT, b"k"),
    binary.request(binary.DELETEQ, b"k"),
    binary.request(binary.FLUSH),
]


def reply(node: Server, request: bytes) -> object:
    """Returns the reply to a text or binary request, without the CAS numbers that each server chooses itself."""
    with node.connect() as connection:
        if request.startswith(b"\x80"):
            return [response._replace(cas=min(response.cas, 1)) for response in binary.drain(connection, request)]
        return masked(connection.ask(request + b"\r\nmn\r\n", b"MN\r\n"))


def prepare(cache: Cache, reference: Server, state: str) -> None:
    for node in (cache.nodes[2], reference):
        with node.connect() as connection:
            # After three deletes without a store, a miss is copied only when its lease runs out, maybe in minutes.
            connection.ask(b"set k 0 0 1\r\n0\r\ndelete k\r\n" + STATES[state] + b"mn\r\n", b"MN\r\n")
    cache.warm(b"k")


@pytest.mark.parametrize("state", STATES)
def test_reads(cache: Cache, reference: Server, state: str) -> None:
    prepare(cache, reference, state)
    for request in TEXT_READS + BINARY_READS:
        assert reply(cache.nodes[0], request) == reply(reference, request), request


@pytest.mark.parametrize("state", ["absent", "number"])
def test_every_node_sees_a_change(cache: Cache, reference: Server, state: str) -> None:
    for request in CHANGES:
        prepare(cache, reference, state)
        assert reply(cache.nodes[0], request) == reply(reference, request), request[:40]
        for node in (cache.nodes[1], cache.nodes[0]):
            assert reply(node, b"get k") == reply(reference, b"get k"), request[:40]


def test_every_node_sees_that_a_key_is_being_filled(cache: Cache, reference: Server) -> None:
    for state, change in (("number", b"md k I"), ("expiring", b"mg k R2000 L60000"), ("absent", b"mg k N30 L60000")):
        prepare(cache, reference, state)
        with cache.nodes[0].connect() as ours, reference.connect() as theirs:
            assert ours.ask_line(change + b"\r\n") == theirs.ask_line(change + b"\r\n")
            # The first read may win the right to fill the key, which lasts while its connection is open.
            assert ours.ask_line(b"mg k s L60000\r\n") == theirs.ask_line(b"mg k s\r\n")
            for node in [*cache.nodes] * 4:
                assert reply(node, b"mg k s") == reply(reference, b"mg k s"), change
