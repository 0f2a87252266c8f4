"""Restarts in place, stops, drains, joins and changes of weight cost neither items nor service.

KILN_SEED and KILN_PLANNED_RUNS select other sequences of events, and more of them.
"""

import os
import random
import signal
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from blackbox.cluster import KEEP, Cluster, run_kiln
from blackbox.faults import add, await_balance
from blackbox.keeping import found, store
from blackbox.lasting import LastingCluster
from blackbox.restarting import restart
from blackbox.steady import SteadyClient
from blackbox.waiting import wait_until

FIRST_SEED = int(os.environ.get("KILN_SEED", "1"))
SEEDS = range(FIRST_SEED, FIRST_SEED + int(os.environ.get("KILN_PLANNED_RUNS", "2")))
EVENTS = 10
PAGES = range(500)


def store_pages(node):
    with node.connect() as connection:
        store(connection, "page:", "text", PAGES)


def await_pages(node):
    with node.connect() as connection:
        wait_until(lambda: len(found(connection, "page:", PAGES)) == len(PAGES), node.log)


def read_page(client):
    key = b"page:%d" % client.draw.choice(PAGES)
    client.insist(f"get {key}", lambda connection: connection.get(key), b"text")


def flush_tags(client):
    client.insist("a flush", lambda connection: connection.ask_line(b"delete tag:*\r\n"), b"DELETED")
    time.sleep(client.draw.uniform(0, 0.1))


class Writer:
    """Replaces the values of its own keys, each of which must still hold the last one."""

    def __init__(self, name):
        self.name, self.values = name, {}

    def __call__(self, client):
        key, value = b"%b:%d" % (self.name, client.draw.randrange(100)), b"%d" % client.rounds

        def read(connection):
            stored = connection.get(key)
            assert stored in (None, self.values[key]), f"{key} is stale: {stored}, not {self.values[key]}"
            return stored

        if key in self.values:
            client.insist(f"get {key}", read, self.values[key])
        client.insist(f"set {key}", lambda connection: connection.set(key, value), b"STORED")
        self.values[key] = value


def command(node, *words):
    done = run_kiln(*words, "--server", node.name, timeout=120)
    assert done.returncode == 0, done


def run_event(cluster, draw):
    """Carries out one event that keeps the cluster at two to five nodes, and describes it."""
    nodes = cluster.live()
    node = draw.choice([*nodes, cluster.nodes[cluster.leader()]])
    node = node if node.is_running() else nodes[0]
    name = f"n{cluster.nodes.index(node)}"
    members = [member for member in node.verb("members")["members"] if member["in_ring"]]
    has_other_owner = any(member["name"] != name and not member["draining"] for member in members)
    kinds = ["restart", "restart", "weight"] + ["stop"] * (len(nodes) > 2) + ["join"] * (len(nodes) < 5)
    kind = draw.choice(kinds + ["drain"] * has_other_owner)
    if kind == "restart":
        report = restart(node)
        assert (report["items"], report["closed_connections"]) == ("kept", 0), report
    elif kind == "stop":
        node.process.terminate()
        assert node.process.wait(90) == 0
    elif kind == "join":
        new = add(cluster)
        wait_until(lambda: "serving on" in new.log(), new.log)
    elif kind == "drain":
        command(node, "drain", name)
    else:
        command(node, "weight", name, str(draw.randint(1, 3)))
    return f"{kind} {name}"


@pytest.mark.parametrize("seed", SEEDS)
def test_random_events_during_flushes_and_writes(seed, timing):
    draw, events = random.Random(seed), []
    # With `keep`, the manual promises all items through each of these events.
    flags = ("--wildcard-delete", *KEEP, "--drain-timeout", "60", "--log-format", "text")
    with Cluster([1] * draw.randint(2, 5), *flags) as cluster:
        store_pages(cluster.nodes[0])
        work = [read_page, flush_tags, flush_tags, Writer(b"a"), Writer(b"b")]
        clients = [SteadyClient(cluster, seed * 10 + number, job) for number, job in enumerate(work)]
        for client in clients:
            client.start()
        try:
            for _ in range(EVENTS):
                time.sleep(draw.uniform(0, 0.5))
                events.append(f"{time.strftime('%T')} {run_event(cluster, draw)}")
            await_balance(cluster)
        finally:
            for client in clients:
                client.end()
            print(*events, *(client.longest for client in clients), sep="\n")
            print(*(node.log() for node in cluster.nodes), sep="\n")
        assert [client.failures for client in clients] == [[]] * len(clients)
        assert all(client.rounds > EVENTS for client in clients)
        assert max(client.longest for client in clients)[0] <= timing.pick(idle=3, loaded=9)
        await_pages(cluster.live()[0])


def test_the_leaders_restart_during_flushes_keeps_the_items_of_a_server_list():
    with Cluster([1, 1, 1], "--wildcard-delete", "--placement", "ketama") as cluster:
        leader = cluster.nodes[cluster.leader()]
        store_pages(leader)
        with leader.connect() as connection, ThreadPoolExecutor() as pool:
            assert connection.set(b"tag:1", b"x") == b"STORED"
            restarting = pool.submit(restart, leader)
            while not restarting.done():
                connection.ask_line(b"delete tag:*\r\n")
        assert (restarting.result()["items"], restarting.result()["closed_connections"]) == ("kept", 0)
        await_pages(leader)


def test_a_drained_node_takes_over_when_the_only_voter_stops():
    with Cluster([1, 1]) as cluster:
        store_pages(cluster.nodes[0])
        command(cluster.nodes[0], "drain", "n1")
        assert cluster.nodes[0].stop() == 0
        await_pages(cluster.nodes[1])


def test_a_drained_node_takes_over_when_the_last_two_owners_stop_together():
    with Cluster([1, 1, 1]) as cluster:
        store_pages(cluster.nodes[0])
        command(cluster.nodes[0], "drain", "n0")
        with ThreadPoolExecutor() as pool:
            assert list(pool.map(lambda node: node.stop(), cluster.nodes[1:])) == [0, 0]
        await_pages(cluster.nodes[0])


def test_a_leader_that_is_stopped_just_after_the_clusters_restart_hands_its_keys_over():
    with LastingCluster("--memory-file", None, *KEEP) as cluster:
        wait_until(lambda: sum(m["voter"] for m in cluster.nodes[0].verb("members")["members"]) == 3, "three vote")
        store_pages(cluster.nodes[0])
        cluster.restart_all(signal.SIGKILL)
        leader = cluster.nodes[cluster.leader()]
        assert leader.stop() == 0
        await_pages(cluster.live()[0])
