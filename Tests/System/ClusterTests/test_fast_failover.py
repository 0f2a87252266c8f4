"""The fast failover on real processes. Benchmarks/Scenarios/failover.py measures its times."""

import pytest

from blackbox.waiting import wait_until
from test_backups import SESSIONS, fill, keys_of, missing
from test_hiccups import paused

FAST = ("--failover", "fast")


def await_timing(cluster, timing):
    def applies():
        return all(node.verb("failover")["in_force"] == timing for node in cluster.live())

    wait_until(applies, lambda: f"{timing}: {[node.verb('failover') for node in cluster.live()]}", 90)


def test_the_setting_is_shown_and_changed(recommended):
    with recommended() as cluster:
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
    with recommended(3, *FAST, backups=["session:*"], threads=1) as cluster:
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
    with recommended(3, *FAST, backups=backups, threads=2) as cluster:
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
