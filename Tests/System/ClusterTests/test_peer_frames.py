"""Tests a node's answers to another one, frame by frame; this test plays the other node."""

import hashlib
import hmac
import os
import socket
import struct
from collections.abc import Iterator

import pytest

from blackbox.cluster import Cluster

HELLO, WELCOME, REFUSED, REQUEST, REPLY, NOT_EXECUTED, CHALLENGE, PROOF = range(1, 9)
VERSION = 4
# A caller that offers this as its newest version speaks whichever the node chooses.
ANY_VERSION = 0xFFFF
EXPIRED = b"\x02"
# Far in the future of a node that has just started, in nanoseconds.
LATE = 1 << 60


class Peer:
    """A link of a node's loop, as another node of a cluster without a key opens it."""

    def __init__(self, cluster: Cluster) -> None:
        node = cluster.nodes[0]
        self.socket = socket.create_connection(("127.0.0.1", node.peer_port), timeout=10)
        identity = int(node.verb("members")["cluster"], 16)
        nonce = os.urandom(16)
        greeting = b"KILNPEER" + struct.pack("<QQB", identity, 1, 1) + nonce + b"stranger"
        self.send(HELLO, greeting, number=ANY_VERSION)
        kind, _, _, challenge = self.receive()
        assert kind == CHALLENGE
        proof = hmac.digest(b"", b"kiln caller 1 " + greeting + challenge[:16], hashlib.sha256)
        self.send(PROOF, proof)
        kind, _, self.clock, _ = self.receive()
        assert kind == WELCOME

    def send(self, kind: int, payload: bytes = b"", number: int = 0, deadline: int = LATE) -> None:
        header = struct.pack("<IBBHQQQ", len(payload), kind, 0, VERSION, number, 0, deadline)
        self.socket.sendall(header + payload)

    def receive(self) -> tuple[int, int, int, bytes]:
        """A frame's kind, number, clock and payload."""
        count, kind, _, version, number, _, clock = struct.unpack("<IBBHQQQ", self.exactly(32))
        assert version == VERSION
        return kind, number, clock, self.exactly(count)

    def exactly(self, count: int) -> bytes:
        data = b""
        while len(data) < count:
            piece = self.socket.recv(count - len(data))
            assert piece, "the node hung up"
            data += piece
        return data


@pytest.fixture
def peer() -> Iterator[Peer]:
    with Cluster([1]) as cluster:
        link = Peer(cluster)
        yield link
        link.socket.close()


def test_every_answer_tells_the_time(peer: Peer) -> None:
    last = peer.clock
    for round_number in range(20):
        peer.send(REQUEST, b"mg k\r\n", round_number)
        kind, number, clock, payload = peer.receive()
        assert (kind, number, payload) == (REPLY, round_number, b"EN\r\n")
        assert last <= clock < last + 10_000_000_000
        last = clock


def test_a_request_without_a_command_asks_for_the_time(peer: Peer) -> None:
    number = (1 << 64) - 1
    peer.send(REQUEST, b"", number)
    kind, answered, clock, payload = peer.receive()
    assert (kind, answered, payload) == (REPLY, number, b"")
    assert clock >= peer.clock
    peer.send(REQUEST, b"mg k\r\n", 5)
    assert peer.receive()[3] == b"EN\r\n", "the link goes on"


def test_a_request_that_comes_too_late_is_not_executed_and_is_told_the_time(peer: Peer) -> None:
    peer.send(REQUEST, b"set k 0 0 1\r\nx\r\n", 1, deadline=peer.clock)
    kind, number, clock, payload = peer.receive()
    assert (kind, number, payload) == (NOT_EXECUTED, 1, EXPIRED + b"set k 0 0 1\r\nx\r\n")
    assert clock > peer.clock
    peer.send(REQUEST, b"get k\r\n", 2, deadline=clock + 5_000_000_000)
    assert peer.receive()[3] == b"END\r\n"


def test_a_request_may_be_several_reads_and_no_other_commands() -> None:
    with Cluster([1, 1]) as cluster:
        owners = cluster.owners([f"k{number}" for number in range(50)])
        own, other = (next(key for key, owner in owners.items() if owner == node).encode() for node in range(2))
        link = Peer(cluster)
        value = b"x" * 100_000
        link.send(REQUEST, b"set %s 0 0 %d\r\n%s\r\n" % (own, len(value), value), 1)
        assert link.receive()[3] == b"STORED\r\n"
        found = b"VALUE %s 0 %d\r\n%s\r\nEND\r\n" % (own, len(value), value)
        link.send(REQUEST, b"get %s\r\ngets %s\r\n" % (own, own), 2)
        assert link.receive()[3].startswith(found + b"VALUE ")
        # The first answer is a value sent from where it lies, the second read has to be refused: both are.
        text = b"get %s\r\nget %s\r\n" % (own, other)
        link.send(REQUEST, text, 3)
        kind, *_, payload = link.receive()
        assert kind == NOT_EXECUTED
        assert payload[1:] == text
        link.send(REQUEST, b"get %s\r\n" % own, 4)
        assert link.receive()[3] == found
        link.send(REQUEST, b"get %s\r\ndelete %s\r\n" % (own, own), 5)
        assert link.receive()[0] == REFUSED
        with cluster.nodes[0].connect() as connection:
            assert connection.get(own) == value


def test_an_owner_receives_frames_in_large_pieces() -> None:
    """A request that a `recv` has cut in two must not set the size of later receives."""
    requests = 20_000
    with Cluster([1, 0]) as cluster:
        owner, router = cluster.nodes
        before = int(owner.statistics()["kiln_turns"])
        with router.connect() as client:
            client.send(b"get absent\r\n" * requests)
            for _ in range(requests):
                assert client.read_line() == b"END"
        assert int(owner.statistics()["kiln_turns"]) - before < requests / 10


def test_refusals_with_numbers_of_the_strangers_own_are_told_once() -> None:
    """Else whoever reaches the port could fill the log."""
    with Cluster([1]) as cluster:
        node = cluster.nodes[0]
        for version in range(100, 400):
            with socket.create_connection(("127.0.0.1", node.peer_port), timeout=10) as stranger:
                stranger.sendall(struct.pack("<IBBHQQQ", 0, HELLO, 0, version, version, 0, 0))
                stranger.recv(1_000)
        assert node.log().count(" refused: ") == 1
