"""`kiln backup` counts the items that have a second copy, and a restart in place leaves them where they are."""

import threading

import pytest

from blackbox.waiting import wait_until
from test_backups import SESSIONS, backup, fill, keys_of, missing, protect


def counts(node):
    return {one["prefix"]: (one["items"], one["copies"]) for one in node.verb("backup")["counts"]}


def test_each_prefix_shows_its_items_even_if_it_matches_none(recommended):
    with recommended() as cluster:
        node = cluster.nodes[0]
        fill(node, [*SESSIONS, b"row:1"])
        shown = backup(node, "session:*", "sesion:*", "--wait").stdout
        assert "120 of session:*, 120 with a backup" in shown and "none match sesion:*" in shown


def test_items_that_the_backup_node_refuses_are_not_protected(recommended):
    class Unequal(recommended):
        def launch(self, number, flags):
            return super().launch(number, [*flags, "-I", "2m" if number == 0 else "1m"])

    with Unequal(2, backups=["session:*"]) as cluster:
        node = cluster.nodes[0]
        keys = keys_of(cluster, 0, SESSIONS)[:4]
        fill(node, keys)
        with node.connect() as client:
            assert client.set(keys[0], b"x" * 1_500_000) == b"STORED"
        wait_until(lambda: counts(node) == {"session:*": (4, 3)}, lambda: f"one copy is missing: {counts(node)}")
        waited = backup(node, "--wait")
        assert waited.returncode == 1 and "only 75 % of the keys are protected: n1 had no room" in waited.stderr
        state = node.verb("backup")
        assert (state["is_protected"], round(state["protected_share"], 2)) == (False, 0.75)
        assert "n1 had no room for 1 of n0's items" in backup(node).stdout
        wait_until(lambda: "do not fit on n1" in str(node.verb("status")), "the status names the node")
        fill(node, keys)
        wait_until(lambda: node.verb("backup")["is_protected"], "the smaller value has a copy")


# On a busy machine a restart may take over 2 s, and then counts as a crash.
@pytest.mark.timed
def test_restarts_in_place_send_no_item_again(recommended):
    # A restart closes TLS connections, and the watcher must keep its own.
    with recommended(backups=["session:*"], init=["--trusted-network"]) as cluster:
        node = cluster.nodes[0]
        fill(node, SESSIONS)
        protect(node)
        shares, done = set(), threading.Event()

        def watch():
            while not done.wait(0.01):
                shares.add(node.verb("backup")["protected_share"])

        watcher = threading.Thread(target=watch)
        watcher.start()
        result = node.run("restart", "--all", timeout=150)
        done.set()
        watcher.join()
        assert result.returncode == 0, result.stderr
        protect(node)
        assert shares == {1}
        assert [one.statistics("cluster")["cluster_backups_sent"] for one in cluster.nodes] == ["0"] * 3
        cluster.nodes[1].kill()
        assert missing(node, SESSIONS) == []
