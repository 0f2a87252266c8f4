"""Tests the last of three nodes: by default it serves none of its keys, and old values only if the founder chose so."""

import time

import pytest

from blackbox.cluster import Cluster
from blackbox.pausing import pause, resume
from blackbox.waiting import wait_until
from blackbox.wire import ServerClosed

KEYS = [f"k{number}" for number in range(60)]


@pytest.mark.parametrize("policy", ["refuse", "serve-stale"])
def test_the_last_of_three(policy: str) -> None:
    with Cluster([1, 1, 1], "--without-quorum", policy) as cluster:
        last = cluster.nodes[2]
        own = [key for key, owner in cluster.owners(KEYS).items() if owner == 2]
        assert own
        with last.connect() as connection:
            for key in own:
                assert connection.ask_line(f"set {key} 0 0 3\r\nold\r\n".encode()) == b"STORED"
            for node in cluster.nodes[:2]:
                node.kill()
            # Its short lease ends sooner, but commands wait for that one's renewal.
            touch = f"touch {own[0]} 0\r\n".encode()
            wait_until(lambda: connection.ask_line(touch) == b"SERVER_ERROR no serve lease", "its serve lease is over")
            for key in own:
                connection.send(f"get {key}\r\nmg {key} v\r\n".encode())
                if policy == "refuse":
                    assert connection.read_line() == b"END"
                    assert connection.read_line() == b"EN"
                else:
                    assert connection.read_until(b"END\r\n") == f"VALUE {key} 0 3\r\nold\r\nEND\r\n".encode()
                    assert connection.read_until(b"old\r\n") == b"VA 3\r\nold\r\n"
            writes = ("replace {} 0 0 3\r\nnew\r\n", "touch {} 10\r\n", "incr {} 1\r\n")
            connection.send("".join(write.format(key) for key in own for write in writes).encode())
            assert {connection.read_line() for _ in own for _ in writes} == {b"SERVER_ERROR no serve lease"}
            assert connection.ask_line(f"gat 10 {own[0]}\r\n".encode()) == b"END"
            # The error comes once the node has had no lease for 5 s. Either reply ends the old value.
            assert connection.set(own[0].encode(), b"new") in (b"NOT_STORED", b"SERVER_ERROR no serve lease")
            assert connection.get(own[0].encode()) is None


def test_a_flush_that_wants_no_answer_does_not_fail_in_silence() -> None:
    with Cluster([1, 1, 1]) as cluster:
        last = cluster.nodes[2]
        for node in cluster.nodes[:2]:
            node.kill()
        with last.connect() as connection:
            connection.send(b"flush_all noreply\r\nversion\r\n")
            with pytest.raises(ServerClosed):
                connection.read_line()


def test_a_delayed_flush_is_tried_until_it_is_done() -> None:
    with Cluster([1, 1, 1]) as cluster:
        asked, others = cluster.nodes[2], cluster.nodes[:2]
        with asked.connect() as connection:
            assert connection.ask_line(b"flush_all 2\r\n") == b"OK"
        for node in others:
            pause(node.process)
        time.sleep(4)  # It comes due while nobody can agree on anything.
        for node in others:
            resume(node.process)
        wait_until(
            lambda: any("flush_all" in event["text"] for event in asked.verb("events")["events"]), "it is flushed", 30
        )
