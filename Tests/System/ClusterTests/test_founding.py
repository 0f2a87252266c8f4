"""A cluster of real nodes while it is founded, and while it shuts down."""

import time
from pathlib import Path

import pytest

from blackbox.cluster import Cluster, Node
from blackbox.near import NearNode
from blackbox.waiting import wait_until


def stores_everything(node: Node) -> bool:
    with node.connect() as connection:
        return all(connection.ask_line(b"set key%d 0 0 1\r\nx\r\n" % n) == b"STORED" for n in range(30))


class FormingCluster(Cluster):
    """Three nodes that are handed over as soon as the first one's table lists them all."""

    def await_ring(self, count: int) -> float:
        deadline = time.monotonic() + 60
        while sum(member["in_ring"] for member in self.nodes[0].verb("members")["members"]) < count:
            assert time.monotonic() < deadline, self.nodes[0].log()
        return 0.0


@pytest.mark.parametrize("victim", [0, 2])
def test_two_nodes_serve_after_a_kill_right_after_the_third_has_joined(victim: int) -> None:
    with FormingCluster([1, 1, 1]) as cluster:
        cluster.nodes[victim].kill()
        wait_until(lambda: stores_everything(cluster.nodes[1]), "two of three nodes accept writes", 30)


def test_the_last_owner_stops_without_waiting_for_a_near_node(tmp_path: Path) -> None:
    with Cluster([1]) as cluster, NearNode(cluster.nodes[0].name, tmp_path / "near.sock"):
        owner = cluster.nodes[0]
        owner.process.terminate()
        # A node that waits for the cluster to let it go gives up after 8 s.
        assert owner.process.wait(timeout=6) == 0
