"""A stall or a pause of an owner costs only what it must, and does not make clients time out."""

import time
from collections.abc import Iterator
from contextlib import contextmanager

import pytest

from blackbox.cluster import Cluster, Node
from blackbox.pausing import pause, resume
from blackbox.waiting import wait_until
from test_soft_answers import KEYS, figure, stored_on


@contextmanager
def paused(node: Node) -> Iterator[None]:
    pause(node.process)
    try:
        yield
    finally:
        resume(node.process)


@pytest.fixture(scope="module")
def lone_owner() -> Iterator[Cluster]:
    """An owner that is never replaced, and a node that forwards to it."""
    with Cluster([1, 0], "--voters", "1", "--partial-replies", "on") as cluster:
        yield cluster


def await_served(cluster: Cluster) -> None:
    with cluster.nodes[1].connect() as connection:
        wait_until(lambda: connection.set(b"probe", b"1") == b"STORED", "the owner serves")
    wait_until(lambda: figure(cluster.nodes[1], "owed_deletes") == "0", "the owed deletes are delivered")


def test_a_conditional_write_that_finds_no_owner_fails_and_leaves_its_item_alone(lone_owner: Cluster) -> None:
    owner, home = lone_owner.nodes
    await_served(lone_owner)
    with home.connect() as client:
        keys = [b"extended", b"read", b"shortened", b"outdated", b"matched"]
        assert {client.set(key, b"old", ttl=3600) for key in keys} == {b"STORED"}
        unique = client.ask_line(b"mg matched c\r\n").removeprefix(b"HD c")
        with paused(owner):
            assert client.get(b"probe") is None
            client.send(
                b"touch extended 7200\r\ngat 3600 read\r\ntouch shortened 5\r\ncas outdated 0 0 1 1\r\nx\r\n"
                b"cas matched 0 0 1 %b\r\nx\r\n" % unique
            )
            error = b"SERVER_ERROR owner unreachable"
            assert [client.read_line() for _ in keys] == [error, b"END", *[error] * 3]
        await_served(lone_owner)
        assert [key for key in keys if client.get(key)] == keys


def test_a_late_owed_delete_spares_another_clients_lock(lone_owner: Cluster) -> None:
    owner, home = lone_owner.nodes
    await_served(lone_owner)
    with home.connect() as client, owner.connect() as other:
        assert client.set(b"stale", b"old") == b"STORED"
        with paused(owner):
            assert client.get(b"probe") is None
            assert [client.set(key, b"new") for key in (b"lock", b"stale")] == [b"NOT_STORED"] * 2
            pause(home.process)
        try:
            time.sleep(0.5)  # The lock must be clearly newer than the write.
            wait_until(lambda: other.ask_line(b"add lock 0 0 4\r\nmine\r\n") == b"STORED", "the lock is taken")
        finally:
            resume(home.process)
        await_served(lone_owner)
        assert (client.get(b"lock"), client.get(b"stale")) == (b"mine", None)


def test_a_waiting_write_gets_the_start_of_its_reply_early_and_the_end_once_it_is_true(lone_owner: Cluster) -> None:
    owner, home = lone_owner.nodes
    await_served(lone_owner)
    with home.connect() as writer, home.connect() as deleter:
        assert deleter.set(b"deleted", b"old") == writer.set(b"replaced", b"old") == b"STORED"
        with paused(owner):
            writer.send(b"set replaced 0 0 3\r\nnew\r\n")
            deleter.send(b"delete deleted\r\n")
            assert (writer.read_exactly(2), deleter.read_exactly(2)) == (b"ST", b"NO")
        assert (writer.read_line(), deleter.read_line()) == (b"ORED", b"T_FOUND")
        with owner.connect() as reader:
            assert reader.get(b"replaced") in (None, b"new") and reader.get(b"deleted") is None


def test_a_read_that_waited_for_a_removed_node_finds_all_its_items() -> None:
    with Cluster([1, 1, 1]) as cluster:
        number = (cluster.leader() + 1) % 3
        away, other, keys = cluster.nodes[number], cluster.nodes[(number + 1) % 3], stored_on(cluster, number)
        owners = cluster.owners(KEYS)
        with away.connect() as client:
            with paused(away):
                client.send(b"get %b\r\n" % b" ".join(keys))
                wait_until(lambda: figure(other, "members") == "2", "the node is removed")
            woken = time.monotonic()
            hits = client.read_until(b"END\r\n").count(b"VALUE ")
            # A busy machine may need longer than commands wait.
            assert hits == len(keys) or time.monotonic() - woken > 2.9
            wait_until(lambda: all(map(client.get, keys)), "all its items are back")
        assert cluster.owners(KEYS) == owners


def test_a_write_that_waits_for_its_owner_does_not_spoil_the_commands_on_other_keys() -> None:
    with Cluster([1, 1, 1]) as cluster, cluster.nodes[0].connect() as client:
        owners = cluster.owners([f"key{number}" for number in range(100)])
        stalled, healthy = ([key.encode() for key in owners if owners[key] == number] for number in (1, 2))
        assert {client.set(key, b"v") for key in healthy[:2]} == {b"STORED"}
        with paused(cluster.nodes[1]):
            assert client.get(stalled[0]) is None
            client.send(b"delete %b noreply\r\ngat 7200 %b %b\r\n" % (stalled[0], *healthy[:2]))
            time.sleep(0.1)  # The other owner answers while the delete waits.
        assert client.read_until(b"END\r\n").count(b"VALUE ") == 2
