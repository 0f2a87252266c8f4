"""What a cluster forgets when an address was down, for clients that hash and for clients that do not."""

import json
import signal
import zlib

import pylibmc
import pytest

from blackbox.cluster import KEEP, Cluster, run_kiln
from blackbox.faults import await_removal
from blackbox.lasting import LastingCluster
from blackbox.pausing import pause, resume
from blackbox.servers import Server
from blackbox.waiting import wait_until

KEYS = [f"key:{number}" for number in range(300)]
VICTIM = 1


class ListedCluster(LastingCluster):
    """Three nodes with memory files, which restart at their addresses."""

    def __init__(self, *flags):
        self.more_flags = list(flags)
        super().__init__("--memory-file", None)

    def launch(self, number, flags):
        return super().launch(number, flags + self.more_flags)


def ketama_homes(cluster):
    """Returns the number of the node at which libmemcached asks for each key."""
    client = pylibmc.Client([node.name for node in cluster.nodes], behaviors={"ketama_weighted": True})
    return {key: client.hash(key) for key in KEYS}


def store(node, keys):
    with node.connect() as connection:
        for key in keys:
            wait_until(lambda k=key: connection.set(k.encode(), b"old") == b"STORED", "the key is stored")


def hits(node, keys):
    with node.connect() as connection:
        return [key for key in keys if connection.get(key.encode()) is not None]


def forgettings(node):
    return [event["text"] for event in node.verb("events")["events"] if "discarded" in event["text"]]


def await_closing(node, count=1):
    wait_until(lambda: sum("no longer takes" in text for text in forgettings(node)) == count, "the address closes")
    epoch = node.verb("members")["epoch"]
    wait_until(lambda: int(node.statistics("cluster")["cluster_settled_epoch"]) >= epoch, "the table is in use")


def stop(node, by):
    node.process.send_signal(by)
    node.process.wait(30)


def check_outages(cluster, homes):
    """Stops an address in order and by a crash. It must lose its items both times, as memcached does, and no others."""
    own = [key for key in KEYS if homes[key] == VICTIM]
    others = [key for key in KEYS if key not in own]
    neighbour = cluster.nodes[2]
    for count, by in enumerate((signal.SIGTERM, signal.SIGKILL), 1):
        for number, node in enumerate(cluster.nodes):
            store(node, [key for key in KEYS if homes[key] == number])
        stop(cluster.nodes[VICTIM], by)
        await_closing(neighbour, count)
        assert hits(neighbour, own) == [], "a client that fails over reads what it could not delete"
        store(neighbour, own[::2])
        cluster.restart(VICTIM)
        assert hits(cluster.nodes[VICTIM], own) == [], "the address answers before it has forgotten"
        cluster.await_ring(3)
        assert hits(cluster.nodes[VICTIM], own) == []
        for key in others:
            assert hits(cluster.nodes[homes[key]], [key]) == [key]
    assert len(forgettings(neighbour)) == 4
    first = forgettings(neighbour)[0]
    assert first.endswith(" no longer takes clients: discarded its items (see `kiln after-outage`)")
    assert first in neighbour.log()


def test_under_ketama_an_address_comes_back_empty():
    with ListedCluster("--placement", "ketama") as cluster:
        check_outages(cluster, ketama_homes(cluster))


def test_an_address_of_followed_clients_comes_back_empty(monkeypatch):
    monkeypatch.setenv("UNSAFE_FOR_TESTS_ONLY_KILN", "follow-quickly")
    with ListedCluster("--client-hash", "crc32-mod-3") as cluster:
        homes = {key: zlib.crc32(key.encode()) % 3 for key in KEYS}

        def is_followed():
            for number, node in enumerate(cluster.nodes):
                hits(node, [key for key in KEYS if homes[key] == number])
            return cluster.owners(KEYS) == homes

        wait_until(is_followed, "every key is where the client asks for it", 120)
        cluster.await_ring(3)
        check_outages(cluster, homes)


@pytest.mark.parametrize("is_drained", [False, True], ids=["stopped", "drained first"])
def test_items_that_will_be_forgotten_move_only_in_an_operators_drain(is_drained):
    """On full nodes they would displace valid items, so that a stop would cost more than on memcached."""
    with ListedCluster("--placement", "ketama") as cluster:
        own = [key for key, number in ketama_homes(cluster).items() if number == VICTIM]
        victim = cluster.nodes[VICTIM]
        store(victim, own)
        if is_drained:
            assert run_kiln("drain", f"n{VICTIM}", "--server", victim.name).returncode == 0
        stop(victim, signal.SIGTERM)
        await_closing(cluster.nodes[0])
        expected = len(own) if is_drained else 0
        wait_until(
            lambda: sum(int(node.statistics()["curr_items"]) for node in cluster.live()) == expected,
            "the other nodes hold only what was drained",
        )
        assert hits(cluster.nodes[0], own) == []


def test_a_node_that_only_stood_still_keeps_its_items():
    with ListedCluster("--placement", "ketama") as cluster:
        store(cluster.nodes[0], KEYS)
        pause(cluster.nodes[VICTIM].process)
        await_closing(cluster.nodes[0])
        resume(cluster.nodes[VICTIM].process)
        cluster.await_ring(3)
        wait_until(lambda: hits(cluster.nodes[0], KEYS) == KEYS, "all items are back")


@pytest.mark.parametrize("flags", [(), ("--placement", "ketama", *KEEP)], ids=["no clients there", "keep"])
def test_other_clusters_restart_warm(flags):
    with ListedCluster(*flags) as cluster:
        store(cluster.nodes[0], KEYS)
        stop(cluster.nodes[VICTIM], signal.SIGKILL)
        await_removal(cluster, f"n{VICTIM}")
        cluster.restart(VICTIM)
        cluster.await_ring(3)
        # The filter of changed keys and a rebalancing to other arcs may each cost a few.
        assert len(hits(cluster.nodes[VICTIM], KEYS)) >= 0.9 * len(KEYS)
        assert forgettings(cluster.nodes[0]) == []


def setting(node):
    answer = json.loads(run_kiln("after-outage", "--server", node.name, "-o", "json").stdout)
    return answer["setting"], answer["in_force"]


def test_forget_flushes_keys_of_unknown_address_and_is_chosen_on_a_live_cluster():
    with ListedCluster("--after-outage", "keep") as cluster:
        first = cluster.nodes[0]
        assert "now forget" in run_kiln("after-outage", "forget", "--server", cluster.nodes[2].name).stdout
        wait_until(lambda: setting(first) == ("forget", "forget"), "all nodes have the setting")
        assert "forget" in run_kiln("after-outage", "--server", first.name).stdout
        with first.connect() as connection:
            assert b"auto|forget|keep" in connection.ask_line(b"kiln after-outage always\r\n")
        cluster.await_ring(3)
        store(first, KEYS)
        stop(cluster.nodes[VICTIM], signal.SIGKILL)
        cluster.restart(VICTIM)
        cluster.await_ring(3)
        assert hits(first, KEYS) == []
        wait_until(lambda: "`kiln after-outage keep`" in cluster.nodes[VICTIM].log(), "the ignored option is reported")


def test_saved_items_make_keep_the_default_only_on_a_standalone_node(tmp_path):
    saving = ("--save-to", str(tmp_path / "items"))
    with Cluster([1], *saving) as cluster:
        assert setting(cluster.nodes[0]) == ("auto", "auto")
    flags = ("--save-to", str(tmp_path / "other"), "--memory-file", str(tmp_path / "memory"))
    with Server("kiln", *flags) as node:
        store(node, KEYS)
        stop(node, signal.SIGKILL)
    with Server("kiln", *flags) as node:
        wait_until(lambda: hits(node, KEYS) == KEYS, "the items are loaded")


@pytest.mark.parametrize("option", ["--memory-file", "--save-to"])
def test_a_standalone_node_that_was_stopped_begins_empty_only_with_forget(option, tmp_path):
    flags = (option, str(tmp_path / "items"))
    with Server("kiln", *flags, "--after-outage", "forget") as node:
        store(node, KEYS)
    with Server("kiln", *flags, "--after-outage", "auto") as node:
        wait_until(lambda: hits(node, KEYS) == KEYS, "the items are loaded")
    with Server("kiln", *flags, "--after-outage", "forget") as node:
        assert "the cache starts empty: --after-outage is forget" in node.log()
        assert hits(node, KEYS) == []
    with Server("kiln", *flags) as node:
        assert hits(node, KEYS) == []
