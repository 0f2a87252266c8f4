"""The fast failover on real processes. Benchmarks/Scenarios/failover.py measures its times."""

import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from types import SimpleNamespace

import pytest

from blackbox.relay import Relay
from blackbox.waiting import wait_until
from test_backups import SESSIONS, assert_no_increment_lost, counting, fill, keys_of, missing
from test_hiccups import paused


def await_timing(cluster, timing):
    def applies():
        return all(node.verb("failover")["in_force"] == timing for node in cluster.live())

    wait_until(applies, lambda: f"{timing}: {[node.verb('failover') for node in cluster.live()]}", 90)


def test_the_setting_is_shown_and_changed(recommended):
    with recommended(3, "--failover", "patient") as cluster:
        node = cluster.nodes[0]
        assert node.verb("members")["failover"] == {"setting": "patient", "in_force": "patient", "reason": None}
        assert "now set to fast" in node.run("failover", "fast").stdout
        await_timing(cluster, "fast")
        wait_until(lambda: node.run("failover").stdout.split() == ["failover", "fast"], "no reason is shown", 90)
        cluster.nodes[2].stop()
        reason = "fast, but patient for now, because fewer than three voters are serving"
        wait_until(lambda: reason in node.run("members").stdout, "the reason is shown")


@pytest.mark.timed
@pytest.mark.parametrize("blocks_datagrams", [False, True])
def test_a_silent_owner_is_removed_early_and_no_session_is_lost(recommended, blocks_datagrams):
    with recommended(backups=["session:*"], threads=1) as cluster:
        near, victim = cluster.add_near_node(), cluster.leader()
        fill(near, SESSIONS)
        if blocks_datagrams:
            cluster.network.block_datagrams()
        await_timing(cluster, "fast")
        survivor = cluster.nodes[(victim + 1) % 3]
        with paused(cluster.nodes[victim]):
            wait_until(lambda: f"n{victim} was removed" in survivor.log(), "the owner is removed")
            assert f"n{victim} was removed: silent" in survivor.log()
            assert missing(near, SESSIONS) == []
        cluster.await_ring(3)
        assert missing(near, SESSIONS) == []


@pytest.mark.timed
@pytest.mark.parametrize("backups", [["session:*"], []])
def test_a_paused_owner_returns_with_only_the_changed_keys(recommended, backups):
    with recommended(backups=backups, threads=2) as cluster:
        near, victim = cluster.add_near_node(), cluster.leader()
        keys = keys_of(cluster, victim, SESSIONS + [b"page:%d" % number for number in range(300)])
        deleted, survivor = keys[::3], cluster.nodes[(victim + 1) % 3]
        fill(near, keys)
        await_timing(cluster, "fast")
        with paused(cluster.nodes[victim]), near.connect() as client:
            wait_until(lambda: f"n{victim} was removed" in survivor.log(), "the owner is removed")
            assert {client.ask_line(b"delete %b\r\n" % key) for key in deleted} <= {b"DELETED", b"NOT_FOUND"}
        wait_until(lambda: "after only the changed keys" in survivor.log(), "the return is quick")
        wait_until(lambda: missing(near, keys) == deleted, "the other items are back")
        if not backups:
            return
        cluster.await_backups()
        cluster.power_off(victim)
        sessions = [key for key in keys if key in SESSIONS]
        wait_until(lambda: missing(near, sessions) == [key for key in deleted if key in SESSIONS], "the backups hold")


@pytest.mark.timed
def test_switching_the_timing_under_load_loses_nothing(recommended):
    with recommended(backups=["session:*", "rate:*"]) as cluster:
        near, keys = cluster.add_near_node(), SESSIONS + [b"page:%d" % number for number in range(300)]
        fill(near, keys)
        with counting(near, [b"rate:%d" % number for number in range(6)]) as replies:
            for number, timing in enumerate(["patient", "fast"] * 3):
                assert cluster.nodes[number % 3].run("failover", timing).returncode == 0
                await_timing(cluster, timing)
                assert missing(near, keys) == []
            cluster.nodes[0].verb("failover patient")
            cluster.power_off(2)
            assert missing(near, SESSIONS) == []
        assert_no_increment_lost(replies, unknown_limit=0)


def proxy_links(cluster, stack):
    """Puts a TCP proxy in front of each node's peer port, and returns once all of them are in use."""
    # A node that reconnects last could be removed early, and would then get the patient failover for ten minutes.
    cluster.nodes[0].verb("failover patient")
    await_timing(cluster, "patient")
    used = set()
    for number, node in enumerate(cluster.nodes):
        peer = SimpleNamespace(address=(node.address[0], node.peer_port))
        with cluster.network.inside(number):
            relay = stack.enter_context(Relay([peer], lambda data, number=number: used.add(number) or data))
        cluster.network.redirect_links(number, relay.name)
    # The refusals break the direct connections.
    for number in range(3):
        cluster.network.reject([number], [(number + 1) % 3])
    wait_until(lambda: all("no leader" in node.log() for node in cluster.nodes), "the links are broken")
    cluster.network.heal()
    cluster.network.block_datagrams()
    wait_until(lambda: len(used) == 3, "every proxy is in use")
    cluster.await_ring(3)
    cluster.nodes[0].verb("failover fast")


@pytest.mark.timed
@pytest.mark.parametrize("path", ["direct", "without datagrams", "through proxies"])
def test_an_owner_that_seems_dead_to_its_peers_serves_no_stale_value(recommended, path):
    with recommended(threads=1) as cluster, ExitStack() as stack, ThreadPoolExecutor() as pool:
        if path == "without datagrams":
            cluster.network.block_datagrams()
        elif path == "through proxies":
            proxy_links(cluster, stack)
        await_timing(cluster, "fast")
        victim = cluster.leader()
        others = [number for number in range(3) if number != victim]
        key = keys_of(cluster, victim, SESSIONS)[0]
        reader, writer = (stack.enter_context(cluster.nodes[number].connect()) for number in (victim, others[0]))

        def read_until_a_miss():
            """Returns the time at which the last hit was asked for."""
            last, end = None, time.monotonic() + 20
            while (asked := time.monotonic()) < end and reader.get(key) == b"old":
                last = asked
            return last

        wait_until(lambda: writer.set(key, b"old") == b"STORED" and reader.get(key) == b"old", "the owner serves")
        last_hit = pool.submit(read_until_a_miss)
        cluster.network.reject([victim], others)
        wait_until(lambda: writer.set(key, b"new") == b"STORED", "the next owner serves")
        stored = time.monotonic()
        assert last_hit.result() < stored
        assert f"n{victim} was removed: silent" in cluster.nodes[others[0]].log()


@pytest.mark.timed
def test_a_stalled_backup_node_stays_while_its_owner_is_lost(recommended):
    with recommended(5, backups=["session:*"], threads=1) as cluster:
        leader = cluster.leader()
        node = cluster.nodes[leader]
        fill(node, SESSIONS)
        await_timing(cluster, "fast")
        backups = {int(owner["name"][1:]): int(owner["backup_node"][1:]) for owner in node.verb("backup")["owners"]}
        # A pair that backs each other up is spared for another reason.
        pairs = sorted(backups.items(), key=lambda pair: backups[pair[1]] == pair[0])
        lost, stalled = next(pair for pair in pairs if leader not in pair)
        with paused(cluster.nodes[stalled]):
            time.sleep(0.1)
            cluster.power_off(lost)
            time.sleep(0.65)
        cluster.await_ring(4)
        assert missing(node, SESSIONS) == []


def overfill_a_backup_node(cluster):
    """Gives n1 too little memory for the sessions that it backs up, and returns their owner."""
    cluster.flags = ("-m", "32")
    cluster.restart(1)
    cluster.await_ring(3)
    cluster.await_backups()
    node = cluster.nodes[0]
    owner = next(int(owner["name"][1:]) for owner in node.verb("backup")["owners"] if owner["backup_node"] == "n1")
    with node.connect() as client:
        for key in keys_of(cluster, owner, [b"session:%d" % number for number in range(900)]):
            assert client.set(key, b"x" * 200_000) == b"STORED"
    return owner


@pytest.mark.timed
@pytest.mark.parametrize("obstacle", ["rebalancing is paused", "are not complete"])
def test_a_stalled_owner_stays_if_its_removal_would_cost_items(recommended, obstacle):
    with recommended(backups=["session:*"], threads=1, memory=256) as cluster:
        node = cluster.nodes[0]
        await_timing(cluster, "fast")
        if obstacle == "rebalancing is paused":
            assert node.run("rebalance", "pause").returncode == 0
            victim = (cluster.leader() + 1) % 3
        else:
            victim = overfill_a_backup_node(cluster)
        wait_until(lambda: obstacle in (node.verb("failover")["reason"] or ""), "the reason is shown")
        removals = node.log().count("was removed")
        with paused(cluster.nodes[victim]):
            time.sleep(0.8)
        cluster.await_ring(3)
        assert node.log().count("was removed") == removals
