"""A node that stops in order does not drop the deletes that its soft answers have promised."""

from blackbox.cluster import KEEP, Cluster
from blackbox.pausing import pause, resume
from blackbox.waiting import wait_until
from test_soft_answers import assert_gone, refuse_sets, stored_on


def test_a_stopping_node_gives_errors_and_delivers_what_it_owes():
    with Cluster([1, 0, 0], "--voters", "1") as cluster:
        (owner, home, other), keys = cluster.nodes, stored_on(cluster, 0)
        pause(owner.process)
        try:
            refused = refuse_sets(home, keys[:20])
            with home.connect() as connection:
                home.process.terminate()
                wait_until(lambda: connection.set(keys[20], b"new").startswith(b"SERVER_ERROR"), "soft answers end")
        finally:
            resume(owner.process)
        assert refused == keys[:20] and home.process.wait(30) == 0
        assert "owed deletes could not" not in home.log()
        with other.connect() as connection:
            wait_until(lambda: connection.get(keys[21]) == b"old", "the owner serves its items")
            assert [key for key in refused if connection.get(key)] == []


def test_undelivered_deletes_are_sent_after_the_next_start():
    with Cluster([1, 0], "--voters", "1", "--drain-timeout", "0", *KEEP, threads=2) as cluster:
        (owner, home), keys = cluster.nodes, stored_on(cluster, 0)
        pause(owner.process)
        try:
            # The two connections belong to different event loops.
            refused = refuse_sets(home, keys[:10]) + refuse_sets(home, keys[10:20])
            home.process.terminate()
            assert home.process.wait(30) == 0
        finally:
            resume(owner.process)
        assert refused == keys[:20]
        assert "the node sends them if it starts again" in home.log() and '"deletes":"20"' in home.log()
        cluster.restart(1)
        cluster.await_ring(2)
        assert_gone(cluster, cluster.nodes[1], refused, keys[20:])
        wait_until(lambda: not any((cluster.directory / "n1").glob("owed-deletes*")), "the files are removed")


def test_a_node_without_a_data_directory_says_that_its_deletes_are_lost():
    with Cluster([1, 0], "--voters", "1", "--drain-timeout", "0", disks=False) as cluster:
        (owner, home), keys = cluster.nodes, stored_on(cluster, 0)
        owner.kill()
        assert refuse_sets(home, keys[:3]) == keys[:3]
        home.process.terminate()
        assert home.process.wait(30) == 0
        assert "they are lost" in home.log() and "flush_all" in home.log()
