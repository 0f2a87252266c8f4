"""The table changes under traffic: what is not lost is not felt, whoever joins, leaves or dies."""

import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager

import pytest

from blackbox.cluster import Cluster, Node
from blackbox.timing import Timing
from blackbox.waiting import wait_until

COUNT = 120


class Writer(threading.Thread):
    """Writes keys of its own through one node, and notes every answer that is not STORED."""

    def __init__(self, node: Node, number: int):
        super().__init__(daemon=True)
        self.node = node
        self.keys = [f"w{number}-{key}" for key in range(COUNT)]
        self.ending = threading.Event()
        self.rounds = 0
        self.refused: dict[str, bytes] = {}
        self.missed: set[str] = set()

    def run(self) -> None:
        with self.node.connect() as connection:
            while not self.ending.is_set():
                # Written one by one, and by many at a time; read as it was written.
                value = b"%d" % self.rounds
                for key in self.keys[::10]:
                    self.note(key, connection.set(key.encode(), value))
                    if connection.get(key.encode()) != value:
                        self.missed.add(key)
                lines = [b"set %b 0 0 1\r\nx\r\n" % key.encode() for key in self.keys]
                connection.send(b"".join(lines))
                for key in self.keys:
                    self.note(key, connection.read_line())
                self.rounds += 1

    def note(self, key: str, answer: bytes) -> None:
        if answer != b"STORED":
            self.refused[key] = answer


@contextmanager
def writers(nodes: list[Node]) -> Iterator[list[Writer]]:
    """One for each node; they have gone on for a while before and after what happens meanwhile."""
    running = [Writer(node, number) for number, node in enumerate(nodes)]
    for writer in running:
        writer.start()

    def go_on() -> None:
        marks = [writer.rounds + 3 for writer in running]
        wait_until(
            lambda: all(w.rounds >= m for w, m in zip(running, marks, strict=True)), "they write"
        )

    go_on()
    yield running
    go_on()
    for writer in running:
        writer.ending.set()
        writer.join()


def resent(cluster: Cluster) -> int:
    """Returns the number of requests that were resent because of a newer table."""
    name = "cluster_resent_requests"
    return sum(int(node.statistics("cluster")[name]) for node in cluster.live())


def is_placed(nodes: list[Node], name: str) -> bool:
    """Returns true if some node still sees a member in the ring."""
    return any(
        member["in_ring"]
        for node in nodes
        for member in node.verb("members")["members"]
        if member["name"] == name
    )


def test_writes_go_on_while_nodes_join_and_leave() -> None:
    with Cluster([1, 1, 1]) as cluster:
        with writers(cluster.nodes[:2]) as running:
            for _ in range(2):
                cluster.nodes[2].stop()
                cluster.restart(2)
                cluster.await_ring(3)
        assert [writer.refused for writer in running] == [{}, {}]
        assert resent(cluster) > 0


@pytest.mark.parametrize("leads", [True, False])
def test_keys_of_the_living_are_not_touched_by_a_death(leads: bool, timing: Timing) -> None:
    with Cluster([1, 1, 1, 1]) as cluster:
        leader = cluster.leader()
        victim = leader if leads else (leader + 1) % 4
        rest = [node for number, node in enumerate(cluster.nodes) if number != victim]
        everything = [f"w{number}-{key}" for number in range(3) for key in range(COUNT)]
        lost = {key for key, owner in cluster.owners(everything).items() if owner == victim}
        with writers(rest) as running:
            cluster.nodes[victim].kill()
            start = time.monotonic()
            wait_until(lambda: not is_placed(rest, f"n{victim}"), "it is out of the ring")
            assert time.monotonic() - start < timing.pick(idle=8, loaded=20)
            cluster.await_ring(3)
        for writer in running:
            assert set(writer.refused) <= lost, writer.refused
            assert writer.missed <= lost, writer.missed
        # A set in flight waits for the next owner and is not refused, but it owes a delete too.
        owed = [int(node.statistics("cluster")["cluster_owed_deletes_total"]) for node in rest]
        assert any(owed), "no write met the death"
