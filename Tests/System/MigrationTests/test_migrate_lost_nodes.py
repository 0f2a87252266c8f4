"""`kiln migrate` while a Kiln node is away and may come back with its items."""

import os
import shutil
import signal

import pytest

from blackbox.cluster import Cluster
from blackbox.keeping import Keeper
from blackbox.migration import Item, Migration, write_items
from blackbox.network import NetworkCluster, reason_to_skip
from blackbox.pausing import pause, resume
from blackbox.rollout import PoolClient
from blackbox.servers import Server
from blackbox.waiting import wait_until
from test_crossings import SWITCHES, await_following

KEYS = [b"k%d" % n for n in range(300)]
DELETED, KEPT = KEYS[:200], KEYS[200:]


def delete(side):
    for key in DELETED:
        assert side.ask(b"delete", key) == b"DELETED"


def owned_by_others(cluster):
    """Returns the unchanged keys that n2 does not own. Its own are copied again only if the journal was elsewhere."""
    return {key.encode() for key, owner in cluster.owners([key.decode() for key in KEPT]).items() if owner != 2}


def assert_nothing_returns(cluster, survivors):
    wait_until(lambda: len(owned_by_others(cluster)) < len(KEPT), "the node gets its keys back", 90)
    cluster.await_ring(3)
    assert survivors <= set(PoolClient(cluster.nodes[:1]).read(KEYS)) <= set(KEPT)


def test_a_hung_node_brings_back_no_stale_copy(pool, stack):
    cluster = stack.enter_context(Cluster([1, 1, 1]))
    old, survivors = PoolClient(pool), owned_by_others(cluster)
    old.write(dict.fromkeys(KEYS, Item(b"old")))
    run = stack.enter_context(Migration(pool, cluster.nodes[0], "--quiet-time", "1"))
    run.await_phase("safe")
    pause(cluster.nodes[2].process)
    delete(old)
    run.await_phase("reconnecting", "listing", "copying", "following")
    run.await_message("reconnecting")
    run.await_phase("safe", seconds=90)
    assert run.interrupt() == 0
    resume(cluster.nodes[2].process)
    assert_nothing_returns(cluster, survivors)


def test_a_memory_file_brings_back_no_stale_copy_even_after_kiln_forget(pool, stack):
    keeping = ("--memory-file", "{directory}/memory-{node}", "--after-outage", "keep")
    cluster = stack.enter_context(Cluster([1, 1, 1], *keeping))
    old, survivors = PoolClient(pool), owned_by_others(cluster)
    old.write(dict.fromkeys(KEYS, Item(b"old")))
    first = stack.enter_context(Migration(pool, cluster.nodes[0], "--once"))
    assert first.wait() == 0, first.errors
    cluster.nodes[2].kill()
    wait_until(lambda: cluster.nodes[0].statistics("cluster")["cluster_members"] == "2", "its removal", 60)
    cluster.nodes[0].verb("forget n2")
    delete(old)
    again = stack.enter_context(Migration(pool, cluster.nodes[0], "--once", "--delete-existing"))
    assert again.wait() == 0, again.errors
    # Only the memory file comes back, because the data directory is banned.
    shutil.rmtree(cluster.directory / "n2")
    cluster.restart(2)
    assert_nothing_returns(cluster, survivors)


def test_copying_continues_after_a_write_of_the_command_was_sent_to_a_lost_node(stack, tmp_path):
    """The command still reaches the node, so it keeps writing its journal through another one."""
    if reason := reason_to_skip():
        pytest.skip(reason)
    key_file = tmp_path / "key"
    key_file.touch(0o600)
    key_file.write_text(os.urandom(32).hex())
    cluster = stack.enter_context(NetworkCluster(3, key_file))
    stack.enter_context(cluster.network.inside())
    pool = [stack.enter_context(Server("memcached", "-t", "1"))]
    PoolClient(pool).write(dict.fromkeys(KEYS, Item(b"old")))
    run = stack.enter_context(Migration(pool, cluster.nodes[0], "--quiet-time", "600"))
    run.await_phase("following")
    cluster.network.cut([2], [0, 1])
    run.await_message("reconnecting")

    def is_copied_again():
        assert "may have written" not in run.errors and "has stopped" not in run.errors, run.errors
        return len(PoolClient(cluster.nodes[:1]).read(KEYS)) == len(KEYS)

    wait_until(is_copied_again, lambda: run.errors, 90)


def test_a_dump_lists_the_items_that_a_node_is_still_loading(tmp_path):
    keeper = Keeper("--save-to", str(tmp_path / "items"))
    try:
        with keeper.server.connect() as connection:
            write_items(connection, dict.fromkeys((b"%d" % n for n in range(30_000)), Item(b"x" * 1_000)))
        keeper.end(signal.SIGTERM)
        keeper.restart()
        with keeper.server.connect(timeout=60) as connection:
            lines = connection.ask(b"lru_crawler metadump hash\r\n", b"END\r\n").splitlines()
        assert len({line.split()[0] for line in lines if line.startswith(b"key=")}) == 30_000
    finally:
        keeper.server.stop()


def test_a_crossing_after_a_failover_costs_no_items(pool, stack, monkeypatch):
    """The crossing gives a new CAS to all items that are older than the failover."""
    monkeypatch.setenv(SWITCHES, "follow-quickly,forgive-at-once")
    cluster = stack.enter_context(Cluster([1, 1, 1, 1]))
    old = PoolClient(pool)
    old.write(dict.fromkeys(KEYS, Item(b"old")))
    first = stack.enter_context(Migration(pool, cluster.nodes[0], "--once"))
    assert first.wait() == 0, first.errors
    with cluster.nodes.pop() as lost:
        lost.kill()
    cluster.await_ring(3)
    run = stack.enter_context(Migration(pool, cluster.nodes[0], "--quiet-time", "4"))
    run.await_phase("safe")
    await_following(cluster, 3)
    # A write to the pool starts another last pass.
    reports = run.output.count('"following"')
    old.write({b"other": Item(b"new")})
    wait_until(lambda: run.output.count('"following"') > reports, "the write is noticed")
    run.await_phase("safe")
    assert len(old.read(KEYS)) == len(KEYS), run.errors
    assert len(PoolClient(cluster.nodes[:1]).read(KEYS)) > len(KEYS) / 2, run.errors
