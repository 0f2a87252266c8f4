"""All machines from `kiln init` stop in order, and any majority starts again with every session."""

import itertools
import resource
import time

import pytest

from blackbox.waiting import wait_until
from test_backups import SESSIONS, fill, missing
from test_sessions import store


def voters(node):
    return sorted(node.verb("raft")["voters"])


def stop_all(cluster, gap):
    """Stops n0, n1 and n2 in that order."""
    for node in cluster.nodes:
        node.process.terminate()
        time.sleep(gap)
    assert [node.process.wait(60) for node in cluster.nodes] == [0] * 3


def log_out(node, keys):
    with node.connect() as client:
        assert {client.ask_line(b"delete %b\r\n" % key) for key in keys} == {b"DELETED"}


def read_when_served(node, key):
    """Repeats a read while it gets errors, and returns its first hit or miss."""

    def served():
        with node.connect(timeout=70) as client:
            reply = client.ask_line(b"mg %b\r\n" % key)
        return None if reply.startswith(b"SERVER_ERROR") else reply

    return wait_until(served, f"{key} is served", 60)


def spend_a_night(recommended, gap, absent, late):
    """`absent` starts `late` seconds after the others serve."""
    with recommended(backups=["session:*"], threads=1) as cluster:
        near, (before, between) = cluster.add_near_node(), (SESSIONS[:20], SESSIONS[20:40])
        fill(near, SESSIONS)
        log_out(near, before)
        stop_all(cluster, gap)
        for number in range(3):
            if number != absent:
                cluster.restart(number)
        assert {read_when_served(near, key) for key in SESSIONS[20:]} == {b"HD"}
        cluster.await_ring(2)
        assert missing(near, SESSIONS) == before
        log_out(near, between)
        time.sleep(late)
        cluster.restart(absent)
        cluster.await_ring(3)
        cluster.await_backups()
        assert missing(near, SESSIONS) == before + between
        assert voters(cluster.nodes[absent]) == ["n0", "n1", "n2"]


@pytest.mark.parametrize(("gap", "absent"), [(0, 1), (0.3, 2), (4, 2)])
def test_two_of_three_machines_start_with_all_sessions(recommended, gap, absent):
    spend_a_night(recommended, gap, absent, late=0)


@pytest.mark.timed
@pytest.mark.parametrize(("gap", "absent"), list(itertools.product([0, 10], range(3))))
def test_any_two_machines_start_with_all_sessions_a_minute_before_the_third(recommended, gap, absent):
    spend_a_night(recommended, gap, absent, late=60)


def test_a_node_that_has_saved_only_a_part_loses_no_session(recommended):
    sessions = [b"session:%d:%b" % (number, b"x" * 200) for number in range(12_000)]
    with recommended(backups=["session:*"], threads=1) as cluster:
        near, cramped = cluster.add_near_node(), cluster.nodes[1]
        fill(near, [*sessions, b"page"])
        resource.prlimit(cramped.process.pid, resource.RLIMIT_FSIZE, (5 << 19, 5 << 19))
        stop_all(cluster, 0)
        assert "some backed-up items were not saved" in cramped.log()
        for number in range(3):
            cluster.restart(number)
        assert missing(near, [*sessions, b"page"]) == [b"page"]


def test_a_partial_file_is_used_if_the_backup_node_had_no_room(recommended):
    sessions = [b"session:%d" % number for number in range(14_000)]
    with recommended(backups=["session:*"], threads=1, memory=16) as cluster:
        near = cluster.add_near_node()

        def found():
            with near.connect(timeout=70) as client:
                return sum(client.ask_line(b"mg %b\r\n" % key) == b"HD" for key in sessions)

        store(near, sessions, b"s" * 2000)
        wait_until(lambda: cluster.nodes[1].verb("backup")["protected_share"] < 0.4, "most copies are gone")
        before = found()
        room = int(cluster.nodes[1].statistics()["bytes"]) * 95 // 100
        resource.prlimit(cluster.nodes[1].process.pid, resource.RLIMIT_FSIZE, (room, room))
        stop_all(cluster, 0)
        assert "some backed-up items were not saved" in cluster.nodes[1].log()
        for number in range(3):
            cluster.restart(number)
        assert found() > 0.9 * before


def test_a_node_that_starts_without_a_majority_saves_its_items_again(recommended):
    with recommended(backups=["session:*"], threads=1) as cluster:
        fill(cluster.nodes[0], SESSIONS)
        for node in cluster.nodes:
            assert node.stop() == 0
        # Without a majority, a node's table lists only the founder.
        for number in (1, 2):
            cluster.restart(number)
            assert cluster.nodes[number].stop() == 0
            assert (cluster.machines[f"n{number}"].state / "data/items").exists()
        for number in (0, 1):
            cluster.restart(number)
        cluster.await_ring(2)
        assert missing(cluster.nodes[0], SESSIONS) == []


def test_a_stopped_node_keeps_its_vote_until_it_is_forgotten(recommended):
    with recommended(threads=1) as cluster:
        assert cluster.nodes[0].stop() == 0
        cluster.await_ring(2)
        assert voters(cluster.nodes[2]) == ["n0", "n1", "n2"]

        # The last node names the two others, although it has never met them since its own restart.
        assert [cluster.nodes[number].stop() for number in (1, 2)] == [0, 0]
        cluster.restart(2)
        wait_until(lambda: sorted(cluster.nodes[2].verb("members")["silent_voters"]) == ["n0", "n1"], "both are named")

        cluster.restart(1)
        cluster.await_ring(2)
        done = cluster.nodes[1].run("forget", "n0")
        assert done.returncode == 0, done.stderr
        wait_until(lambda: len(voters(cluster.nodes[1])) == 1, "two nodes have one voter")
