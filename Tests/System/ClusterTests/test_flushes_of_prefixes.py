"""Flushes of prefixes in a cluster: when the answer is there, no node has anything older."""

import json
from collections.abc import Iterator

import pytest

from blackbox.cluster import KEEP, Cluster, run_kiln
from blackbox.faults import add, await_balance
from blackbox.routes import Cache, Route
from blackbox.waiting import wait_until
from blackbox.wire import Connection
from test_hot_copies import KEY, await_copies, crowd, store

KEYS = [b"user:%d:%d" % (user, number) for user in range(20) for number in range(50)]
REFUSAL = b"SERVER_ERROR "


@pytest.fixture(scope="module")
def trio() -> Iterator[Cluster]:
    with Cluster([1, 1, 1], "--wildcard-delete", *KEEP, threads=2) as cluster:
        yield cluster
        for node in cluster.nodes:
            assert node.is_running(), f"a node died: {node.log()[-2000:]}"


@pytest.fixture
def cache(route: Route) -> Cache:
    return route("trio", "wildcard-delete = true")


def fill(connection: Connection) -> None:
    connection.send(b"".join(b"set %b 0 0 1\r\nv\r\n" % key for key in KEYS))
    assert {connection.read_line() for _ in KEYS} == {b"STORED"}


def left(connection: Connection) -> int:
    return connection.ask(b"get " + b" ".join(KEYS) + b"\r\n", b"END\r\n").count(b"VALUE ")


def test_every_node_has_done_it_when_it_is_answered(cache: Cache) -> None:
    with cache.nodes[0].connect() as first, cache.nodes[1].connect() as second, cache.nodes[2].connect() as third:
        for request, count in ((b"kiln flush user:1*", 450), (b"delete user:*", 0), (b"md user:2* q\r\nmn", 950)):
            fill(first)
            cache.warm(*KEYS[::10])
            head = second.ask_line(request + b"\r\n")
            if head.startswith(b"VALUE "):
                second.read_until(b"END\r\n")
            assert not head.startswith((REFUSAL, b"CLIENT_ERROR ")), head
            assert [left(one) for one in (third, first, second)] == [count] * 3, request
            assert first.ask_line(b"set user:1:1 0 0 1\r\nw\r\n") == b"STORED"
            assert third.get(b"user:1:1") == b"w"


def test_copies_go_with_it(trio: Cluster) -> None:
    store(trio.nodes[0], b"old")
    owner = trio.owner(KEY)
    with crowd(trio):
        await_copies(trio, owner)
        done = run_kiln("flush", f"{KEY[:-1]}*", "--server", trio.nodes[owner - 1].name)
        assert (done.returncode, done.stderr) == (0, ""), done
        assert done.stdout.split() == ["flushed", f"{KEY[:-1]}*"]
        for node in trio.nodes:
            with node.connect() as connection:
                assert connection.get(KEY.encode()) is None


def test_flushing_all_the_time_makes_no_table(trio: Cluster) -> None:
    """Whatever goes by epochs and owners stays: ranges, replicas, copies, the shield of the origin."""
    before = trio.nodes[0].verb("members")["epoch"]
    for number in range(60):
        trio.nodes[number % 3].verb(f"flush none:{number % 7}*")
    assert [node.verb("members")["epoch"] for node in trio.nodes] == [before] * 3
    told = [event["text"] for event in trio.nodes[1].verb("events")["events"] if event["kind"] == "flush"]
    assert len(told) >= 60, told


def test_a_node_that_comes_later_knows_it(trio: Cluster) -> None:
    """What a restarted node has missed, and what a newcomer is handed, is not older than the flush."""
    with trio.nodes[0].connect() as connection:
        fill(connection)
        trio.nodes[2].kill()
        trio.nodes[0].verb("flush user:1*")
        assert left(connection) <= 450
        trio.restart(2)
        newcomer = add(trio)
        await_balance(trio)
        for node in (*trio.nodes[:3], newcomer):
            with node.connect() as other:
                wait_until(lambda one=other: 0 < left(one) <= 450, "the node serves")
                names = b" ".join(key for key in KEYS if key.startswith(b"user:1"))
                assert other.ask(b"get " + names + b"\r\n", b"END\r\n") == b"END\r\n"


def test_usage_is_that_of_all_nodes(cache: Cache) -> None:
    with cache.nodes[0].connect() as connection:
        assert connection.ask_line(b"flush_all\r\n") == b"OK"
        fill(connection)

    def answer(*words: str) -> dict:
        done = run_kiln("usage", *words, "-o", "json", "--server", cache.nodes[1].name)
        assert (done.returncode, done.stderr) == (0, ""), done
        return json.loads(done.stdout)

    wait_until(lambda: abs(answer()["items"] - len(KEYS)) <= 10, lambda: f"all items are seen: {answer()}")
    whole = answer("user:")
    assert [part["prefix"] for part in answer()["parts"]] == ["user:"]
    assert sorted(part["prefix"] for part in whole["parts"]) == sorted(f"user:{user}:" for user in range(20))
    assert all(40 <= part["items"] <= 60 for part in whole["parts"]), whole
    assert whole["silent"] == []
    table = run_kiln("usage", "user:", "--server", cache.nodes[2].name).stdout
    assert table.startswith("keys"), table
    assert "user:7:*" in table


@pytest.mark.xfail_near(reason="`kiln usage` overlooks the reads that copies answer", raises=AssertionError)
def test_usage_counts_repeated_hits(cache: Cache) -> None:
    keys = [b"sale:%d" % number for number in range(10)]
    with cache.nodes[0].connect() as connection:
        assert {connection.set(key, b"v") for key in keys} == {b"STORED"}
        cache.warm(*keys)

        def shows_hits() -> bool:
            connection.ask(b"get %b\r\n" % b" ".join(keys * 10), b"END\r\n")
            return cache.nodes[1].verb("usage sale:")["hits_per_s"] > 50

        wait_until(shows_hits, lambda: str(cache.nodes[1].verb("usage sale:")), 10)
