"""Nodes of a cluster whose items outlive their processes: all of them end at once, or one after the other."""

import json
import os
import signal
import subprocess
import time

import pylibmc
import pytest

from blackbox.cluster import KEEP, Cluster, Node
from blackbox.lasting import LastingCluster
from blackbox.servers import kiln_binary
from blackbox.waiting import wait_until

KEYS = [f"item:{number}" for number in range(6_000)]
#: Kills while `kiln bench verify` looks on; the release's figure is made with 50.
KILLS = int(os.environ.get("KILN_TEST_KILLS", "4"))


def fill(cluster: Cluster) -> dict[str, str]:
    """Stores, changes and deletes; returns what is left."""
    client = pylibmc.Client([cluster.nodes[0].name])
    for start in range(0, len(KEYS), 500):
        assert client.set_multi({key: f"old {key}" for key in KEYS[start : start + 500]}) == []
    assert client.set_multi(dict.fromkeys(KEYS[::3], "new")) == []
    assert client.delete_multi(KEYS[1::3])
    return dict.fromkeys(KEYS[::3], "new") | {key: f"old {key}" for key in KEYS[2::3]}


def read(node: Node) -> dict[str, str]:
    client = pylibmc.Client([node.name])
    try:
        return {
            key: value
            for start in range(0, len(KEYS), 500)
            for key, value in client.get_multi(KEYS[start : start + 500]).items()
        }
    except pylibmc.Error:
        return {}


def await_items(node: Node, items: dict[str, str]) -> None:
    wait_until(lambda: items.keys() <= read(node).keys(), lambda: f"{len(read(node))} of {len(items)}: {node.log()}")
    assert read(node).items() <= items.items()


@pytest.mark.parametrize(
    ("option", "folder", "by"),
    [
        ("--memory-file", "/dev/shm", signal.SIGTERM),
        ("--memory-file", "/dev/shm", signal.SIGKILL),
        ("--save-to", None, signal.SIGTERM),
    ],
)
def test_all_items_are_there_when_all_nodes_were_away(option: str, folder: str | None, by: signal.Signals) -> None:
    with LastingCluster(option, folder, *KEEP) as cluster:
        left = fill(cluster)
        cluster.restart_all(by)
        for node in cluster.nodes:
            await_items(node, left)


@pytest.mark.parametrize("is_paused", [False, True])
def test_nodes_that_may_not_hand_off_save_their_items_when_all_stop(is_paused: bool) -> None:
    class Hasty(LastingCluster):
        def launch(self, number: int, flags: list[str]) -> Node:
            return super().launch(number, flags if is_paused else [*flags, "--drain-timeout", "0"])

    with Hasty("--save-to", None, *KEEP) as cluster:
        left = fill(cluster)
        if is_paused:
            for node in cluster.nodes:
                node.verb("rebalance pause")
        cluster.restart_all(signal.SIGTERM)
        for node in cluster.nodes:
            await_items(node, left)


def test_saved_items_and_flushes_survive_a_change_of_threads() -> None:
    class Rethreaded(LastingCluster):
        def launch(self, number: int, flags: list[str]) -> Node:
            return super().launch(number, [*flags, "-t", "3" if number in self.peers else "1"])

    with Rethreaded("--save-to", None, *KEEP) as cluster:
        left = {key: value for key, value in fill(cluster).items() if not key.startswith("item:1")}
        with cluster.nodes[0].connect() as connection:
            assert connection.ask(b"kiln flush item:1*\r\n", b"END\r\n").startswith(b"VALUE ")
        cluster.restart_all(signal.SIGTERM)
        for node in cluster.nodes:
            await_items(node, left)


def test_a_node_that_comes_back_late_keeps_its_items_and_those_of_the_others() -> None:
    with LastingCluster("--memory-file", "/dev/shm", *KEEP) as cluster:
        left = fill(cluster)
        owners = cluster.owners(list(left))
        cluster.end_all(signal.SIGKILL)
        cluster.nodes = [cluster._start(number) for number in range(2)]
        there = [key for key in left if owners[key] < 2]
        node = cluster.nodes[0]
        wait_until(lambda: len(read(node)) >= 0.95 * len(there), lambda: f"{len(read(node))}: {node.log()}")
        wait_until(lambda: "n2 was removed" in node.log(), "others have its keys", 20)
        gone = [key for key in left if owners[key] == 2]
        client = pylibmc.Client([node.name])
        changed = gone[::10]
        for key in changed:
            wait_until(lambda k=key: is_set(client, k), "somebody owns it")
        cluster.nodes.append(cluster._start(2))
        cluster.await_ring(3)
        values = read(node)
        assert values.items() <= (left | dict.fromkeys(changed, "newest")).items()
        assert len(values) >= 0.9 * len(left), node.log()


def is_set(client: pylibmc.Client, key: str) -> bool:
    try:
        return client.set(key, "newest")
    except pylibmc.Error:
        return False


def test_nothing_old_comes_back_over_many_kills() -> None:
    with LastingCluster("--memory-file", "/dev/shm", *KEEP) as cluster:
        names = ",".join(node.name for node in cluster.nodes)
        check = subprocess.Popen(
            [kiln_binary(), "bench", "verify", "--server", names, "--quiet", "-o", "json", "--time", str(KILLS * 3 + 4),
             "--clients", "8"],
            stdout=subprocess.PIPE, text=True,
        )  # fmt: skip
        # The check first deletes its keys, and gives up if it loses a connection during that.
        wait_until(lambda: int(cluster.nodes[0].statistics()["cmd_get"]) > 0, "the check has begun to read", 60)
        for kill in range(KILLS):
            # Each third time all are killed.
            victims = range(3) if kill % 3 == 2 else [kill % 3]
            for number in victims:
                cluster.nodes[number].kill()
            for number in victims:
                cluster.restart(number)
            time.sleep(2)
        output, _ = check.communicate(timeout=KILLS * 3 + 60)
        assert check.returncode == 0, output[-3000:]
        assert json.loads(output)
