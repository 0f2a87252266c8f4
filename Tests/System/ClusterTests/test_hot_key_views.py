"""Tests the reports on a cluster's hot keys, which are the same from every node."""

import json
import time
from collections.abc import Iterator
from contextlib import contextmanager

import pytest

from blackbox.cluster import Cluster, Node, run_kiln
from blackbox.pausing import pause, resume
from blackbox.routes import Route
from blackbox.timing import Timing
from blackbox.waiting import wait_until
from test_hot_copies import KEY, ask, await_copies, crowd, store


@pytest.fixture(scope="module")
def trio() -> Iterator[Cluster]:
    with Cluster([1, 1, 1]) as cluster:
        yield cluster
        for node in cluster.nodes:
            assert node.is_running(), f"a node died: {node.log()[-2000:]}"


def hottest(node: Node) -> dict:
    keys = node.verb("hotkeys n=1")["hot_keys"]
    return keys[0] if keys else {"key": None, "state": None, "copies": [], "benefit": 0, "share": 0}


def told_by_all(node: Node, words: str) -> dict:
    """An answer for which no node took too long."""
    return wait_until(lambda: (a := node.verb(words))["silent"] == [] and a, "all nodes answer")


def test_any_node_tells_owner_holders_and_benefit(trio: Cluster) -> None:
    store(trio.nodes[0], b"hello")
    owner = trio.owner(KEY)
    names = [node.name for node in trio.nodes]
    others = sorted(names[:owner] + names[owner + 1 :])
    with crowd(trio):
        await_copies(trio, owner)
        for node in trio.nodes:
            # Nodes' windows lie some time apart: while the crowd grows, shares are not exact.
            row = wait_until(
                lambda n=node: (r := hottest(n))["benefit"] > 0.2 and r["share"] > 0.9 and r,
                "copies take reads from the owner",
            )
            assert row["key"] == KEY
            assert row["owner"] == names[owner]
            assert sorted(row["copies"]) == others
            assert sorted(h["node"] for h in row["holders"]) == others
            assert row["state"] == "hot"
            assert row["value_bytes"] == 5
            # The reads that holders answer are part of all reads.
            taken = sum(h["reads_per_s"] for h in row["holders"])
            assert abs(row["benefit"] - min(1, taken / row["reads_per_s"])) < 0.01
            answer = told_by_all(node, "hotkeys")
            assert answer["schema_version"] == 1
            assert answer["ops_per_s"] > 0


def test_why_comes_from_the_owner_whoever_is_asked(trio: Cluster) -> None:
    store(trio.nodes[0], b"hello")
    owner = trio.owner(KEY)
    with crowd(trio):
        await_copies(trio, owner)
        for node in trio.nodes:
            why = wait_until(
                lambda n=node: (a := n.why(KEY))["benefit"] > 0 and a, "the benefit is known"
            )
            assert why["state"] == "hot"
            assert why["owner"] == trio.nodes[owner].name
            assert len(why["holders"]) == 2
            assert why["decisions"][-1]["action"] in ("promote", "hold-back")
            assert "heat" in why["because"]
            shown = run_kiln("why", KEY, "--server", node.name)
            assert shown.returncode == 0
            assert "of the reads are served by copies" in shown.stdout
        table = run_kiln("hotkeys", "--server", trio.nodes[owner - 1].name).stdout
        assert "BENEFIT" in table
        assert KEY in table


def test_history_and_groups_span_the_cluster(trio: Cluster) -> None:
    store(trio.nodes[0], b"hello")
    with crowd(trio):
        for node in trio.nodes:
            wait_until(
                lambda n=node: any(k["key"] == KEY for k in n.verb("hotkeys history=60")["hot_keys"]),
                "the history has the key",
            )
            group = wait_until(lambda n=node: n.verb(f"hotkeys group={KEY[:4]}*")["hot_keys"], "there is a group")[0]
            assert group["key"] == f"{KEY[:4]}*"
            assert group["owner"] == ""


def test_top_shows_all_nodes_and_all_decisions(trio: Cluster) -> None:
    store(trio.nodes[0], b"hello")
    with crowd(trio):
        for node in trio.nodes:
            wait_until(lambda n=node: hottest(n)["state"] == "hot", "the key is hot")
            top = told_by_all(node, "top")
            assert sorted(n["name"] for n in top["nodes"]) == sorted(n.name for n in trio.nodes)
            assert {n["state"] for n in top["nodes"]} == {"alive"}
            assert all(n["limit_bytes"] == 64 << 20 and n["loops"] for n in top["nodes"])
            assert any(f"promote {KEY}" in event["text"] for event in top["events"])
            assert top["hot_keys"][0]["key"] == KEY


def test_a_key_that_is_written_often_is_not_copied_and_says_why(trio: Cluster) -> None:
    key = "scribbled"
    store(trio.nodes[0], b"0", key)
    with crowd(trio, key):

        def written() -> bool:
            for node in trio.nodes:
                with node.connect() as connection:
                    connection.send(b"".join(b"set %s 0 0 1\r\n1\r\n" % key.encode() for _ in range(400)))
                    for _ in range(400):
                        assert connection.read_until(b"\r\n") == b"STORED\r\n"
            return trio.nodes[0].why(key)["state"] == "write-hot"

        wait_until(written, "the key is write-hot")
        why = trio.nodes[1].why(key)
        while why["state"] != "write-hot":
            written()
            why = trio.nodes[1].why(key)
        assert why["copies"] == 1
        assert "writes" in why["because"]
        assert why["decisions"][0]["action"] == "hold-back"


def test_a_silent_node_is_named_and_not_waited_for(timing: Timing) -> None:
    with Cluster([1, 1, 1]) as cluster:
        store(cluster.nodes[0], b"hello")
        owner = cluster.owner(KEY)
        silent, asked = [number for number in range(3) if number != owner]
        with crowd(cluster):
            await_copies(cluster, owner)
        quiet, node = cluster.nodes[silent], cluster.nodes[asked]

        @contextmanager
        def silence() -> Iterator[None]:
            """For one question: before another is answered it may be no member any more."""
            pause(quiet.process)
            try:
                yield
            finally:
                resume(quiet.process)
                cluster.await_ring(3)

        def is_in_json() -> bool:
            with silence():
                done = run_kiln("hotkeys", "--server", node.name, "-o", "json", timeout=seconds)
            return json.loads(done.stdout)["silent"] == [quiet.name]

        def is_in_table() -> bool:
            with silence():
                table = run_kiln("hotkeys", "--server", node.name, timeout=seconds).stdout
            return f"no answer from n{silent}" in table

        def is_in_top() -> bool:
            with silence():
                top = node.verb("top")
            return [n["state"] for n in top["nodes"] if n["name"] == quiet.name] == ["silent"]

        seconds = timing.pick(idle=5, loaded=20)
        for is_named in (is_in_json, is_in_table, is_in_top):
            # Under load, the node may have been removed before the question arrives.
            wait_until(is_named, is_named.__name__, timing.pick(idle=0, loaded=30))


def test_a_key_whose_owner_is_silent_has_no_why() -> None:
    with Cluster([1, 1, 1]) as cluster:
        owner = cluster.owner(KEY)
        pause(cluster.nodes[owner].process)
        try:
            other = cluster.nodes[(owner + 1) % 3]
            answer = ask(other, f"kiln why {KEY}\r\n".encode())
            assert answer == f"SERVER_ERROR kiln: the key's owner, {cluster.nodes[owner].name}, does not answer\r\n".encode()
        finally:
            resume(cluster.nodes[owner].process)


def test_a_node_that_counts_nothing_answers_all_the_same() -> None:
    with Cluster([1], "--hot-keys", "on") as cluster:
        flags = ["-t", "1", "--node-name", "quiet", "--peer-listen", "127.0.0.1:0", "--hot-keys", "off"]
        quiet = Node(*flags, "--join", cluster.nodes[0].peer)
        try:
            wait_until(
                lambda: cluster.nodes[0].statistics("cluster")["cluster_members"] == "2"
                and len(cluster.nodes[0].verb("top")["nodes"]) == 2,
                "it has joined",
            )
            wait_until(lambda: cluster.nodes[0].verb("hotkeys")["silent"] == [], "it answers")
        finally:
            quiet.kill()
            quiet.stop()


def hot_key_events(node: Node, key: str) -> list[dict]:
    events = [e["hot_key"] for e in node.verb("events")["events"] if "hot_key" in e]
    return [e for e in events if e["key"] == key]


def test_decisions_are_events_of_all_nodes(trio: Cluster) -> None:
    # A name that would clear a terminal, and its shown form.
    key, shown = "loud\x1b[2J", "loud%1B[2J"
    store(trio.nodes[0], b"hello", key)
    with crowd(trio, key):
        for node in trio.nodes:
            wait_until(lambda n=node: hot_key_events(n, shown), "the promotion is an event")
    located = trio.nodes[0].verb(f"ring locate {shown}")["keys"][0]
    for node in trio.nodes:
        event = hot_key_events(node, shown)[0]
        assert event["action"] == "promote"
        assert event["node"] == located["owner"]
        assert event["copies"] == 2
        assert "heat" in event["reason"]
        assert f"{event['node']}: promote {shown}, copies on 2 other nodes" in run_kiln("events", "--server", node.name).stdout
    # Ten seconds without the crowd end it.
    for node in trio.nodes:
        wait_until(
            lambda n=node: hot_key_events(n, shown)[-1]["action"] == "demote", "the demotion is an event", 40
        )
    times = [event["time_unix_s"] for event in trio.nodes[0].verb("events")["events"]]
    assert times == sorted(times)


def test_who_only_observes_says_what_it_would_do() -> None:
    with Cluster([1, 1], "--hot-keys", "observe") as cluster:
        owner = cluster.nodes[cluster.owner(KEY)]
        with crowd(cluster):
            wait_until(lambda: hot_key_events(owner, KEY), "there is an event")
        assert f"would promote {KEY}" in run_kiln("events", "--server", owner.name).stdout


def test_sizes_are_known_after_a_take_over() -> None:
    """The items that a node owned before it took over a dead node's keys are still there, and shown."""
    with Cluster([1, 1, 1]) as cluster:
        store(cluster.nodes[0], b"hello")
        owner = cluster.owner(KEY)
        lost = (owner + 1) % 3
        keys = [key for key, node in cluster.owners([f"k{n}" for n in range(200)]).items() if node == lost]
        cluster.nodes[lost].kill()


        def taken_over() -> list[str]:
            return [key for key, node in cluster.owners(keys).items() if node == owner]

        taken = wait_until(taken_over, "the dead node's keys have an owner")
        cluster.await_ring(2)
        node = cluster.nodes[owner]
        wait_until(lambda: read_often(node) and hottest(node)["key"] == KEY, "the key is listed")
        ask(node, f"get {' '.join(taken)}\r\n".encode(), b"END\r\n")
        assert hottest(node)["value_bytes"] == 5


def read_often(node: Node) -> bool:
    with node.connect() as connection:
        for _ in range(1_000):
            connection.send(f"get {KEY}\r\n".encode())
            assert connection.read_until(b"END\r\n").startswith(b"VALUE ")
    return True


def test_why_advises_a_near_node_only_to_clients_without_one(route: Route) -> None:
    """A hot page is cached for one second. Its only client reads it at the owner, or through a near node."""
    cache, key = route("trio"), b"page:sale"
    owner = cache.cluster.owner(key.decode())
    with cache.nodes[owner].connect() as client:

        def why() -> dict:
            if client.get(key) is None:
                assert client.set(key, b"v", ttl=1) == b"STORED"
            client.ask(b"get %b\r\n" % key * 300 + b"mn\r\n", b"MN\r\n")
            return cache.nodes[owner - 1].why(key.decode())

        wait_until(lambda: why()["state"] == "hot", "the key is hot", 60)
        if cache.is_near:
            end = time.monotonic() + 15  # Advice comes 2 s after the key has become hot.
            wait_until(lambda: why()["advice"] or time.monotonic() > end, "the time has passed", 60)
            assert time.monotonic() > end, why()["advice"]
        else:
            wait_until(lambda: "near node" in (why()["advice"] or ""), "a near node is advised", 60)


def test_why_counts_repeated_reads(route: Route) -> None:
    cache, key = route("trio"), b"repeated"
    with cache.nodes[0].connect() as client:
        assert client.set(key, b"v") == b"STORED"
        cache.warm(key)

        def is_counted() -> bool:
            client.ask(b"get %b\r\n" % key * 100 + b"mn\r\n", b"MN\r\n")
            why = cache.nodes[1].why(key.decode())
            assert why["owner"] == cache.cluster.nodes[cache.cluster.owner(key.decode())].name
            return why["reads_per_s"] > 100

        wait_until(is_counted, "the reads are counted", 60)
