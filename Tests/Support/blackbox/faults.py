"""Nodes that end themselves in the middle of a hand-off."""

import os
import shutil
import tempfile
from pathlib import Path

from .cluster import Cluster, Node
from .judging import judging_clients
from .waiting import wait_until

#: `FaultPoint` in the sources says what each of them means.
POINTS = [
    "source-begins",
    "source-sends",
    "source-goes-on",
    "source-caught-up",
    "source-switches",
    "source-stops",
    "source-ends",
    "target-begins",
    "target-ready",
    "target-applies",
    "target-switches",
    "target-complete",
    "leader-begins",
    "leader-switches",
    "leader-ends",
]


def await_balance(cluster: Cluster) -> None:
    """Waits until all nodes that run are members, and every arc is where it should be."""
    cluster.await_ring(len(cluster.live()))

    def balanced() -> bool:
        answers = [node.verb("rebalance") for node in cluster.live()]
        return all(answer["hand_offs"] == [] and answer["remaining_share"] == 0 for answer in answers)

    wait_until(balanced, lambda: f"balance: {[node.log()[-1500:] for node in cluster.live()]}", 60)
    cluster.await_ring(len(cluster.live()))


def add(cluster: Cluster) -> Node:
    """One more node."""
    cluster.weights.append(1)
    cluster.nodes.append(cluster._start(len(cluster.nodes)))
    return cluster.nodes[-1]


class FaultyCluster(Cluster):
    """Nodes that end themselves at points of a hand-off: whoever comes there first."""

    def __init__(self, weights: list[int]):
        self.points = Path(tempfile.mkdtemp(prefix="kiln-faults-"))
        os.environ["KILN_FAULT_POINTS"] = str(self.points)
        super().__init__(weights)

    def arm(self, point: str) -> None:
        (self.points / point).touch()

    def fallen(self) -> list[int]:
        """The numbers of nodes that have ended."""
        return [number for number, node in enumerate(self.nodes) if not node.is_running()]

    def stop(self) -> None:
        os.environ.pop("KILN_FAULT_POINTS", None)
        super().stop()
        shutil.rmtree(self.points, ignore_errors=True)


def await_removal(cluster: Cluster, name: str) -> None:
    """Waits until no node sees this one in the ring any more, and the others make one."""

    def removed() -> bool:
        answers = [node.verb("members")["members"] for node in cluster.live()]
        return not any(member["in_ring"] for members in answers for member in members if member["name"] == name)

    wait_until(removed, f"{name} is out of the ring", 40)
    cluster.await_ring(len(cluster.live()))


def fill(cluster: Cluster) -> None:
    """Enough items for several messages of each stream; those of a dead node are stored again."""
    with cluster.live()[0].connect() as connection:
        connection.send(b"".join(b"set old-%d 0 0 300\r\n%b\r\n" % (n, b"x" * 300) for n in range(4000)))
        for _ in range(4000):
            connection.read_line()


def go_through(points: list[str]) -> None:
    """Lets a node die at each of the points; its return makes the hand-offs of the next."""
    with FaultyCluster([1, 1, 1]) as cluster:
        await_balance(cluster)
        fill(cluster)
        with judging_clients(cluster, 2):
            cluster.arm(points[0])
            add(cluster)
            for place, point in enumerate(points):
                number = wait_until(cluster.fallen, f"a node ends at {point}", 40)[0]
                await_removal(cluster, f"n{number}")
                fill(cluster)
                if place + 1 < len(points):
                    cluster.arm(points[place + 1])
                cluster.restart(number)
            await_balance(cluster)
