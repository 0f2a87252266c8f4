"""Reads what `kiln status` says that the loss of a machine costs, and then loses the worst one."""

import re
from dataclasses import dataclass

import pytest

from blackbox.cluster import Cluster, Node
from blackbox.status import await_finding
from blackbox.waiting import wait_until

ITEMS = [f"item:{number}" for number in range(10_000)]
SESSIONS = [f"session:{number}" for number in range(300)]
#: The stated share is one of all possible keys. The test's keys differ from it by 0.5 % as a rule.
SAMPLING_ERROR = 0.025


@dataclass
class Shape:
    weights: list[int]
    statement: str
    flags: tuple[str, ...] = ()
    #: A letter for each node's machine.
    zones: str = ""


SHAPES = {
    "three": Shape([1, 1, 1], "at most"),
    "five": Shape([1] * 5, "at most"),
    "unequal": Shape([1, 4, 1], "at most"),
    "ketama": Shape([1, 1, 1], "at most", ("--placement", "ketama")),
    "two on a machine": Shape([1] * 4, "at most", zones="abcc"),
    "forget": Shape([1, 1, 1], "can empty the cache", ("--after-outage", "forget")),
    "sessions backed up": Shape([1, 1, 1], "Backups protect session:*", ("--backup", "session:*")),
    "all backed up": Shape([1] * 4, "Backups protect all keys", ("--backup", "*"), zones="abcc"),
    "two machines": Shape([1, 1, 1], "would stop the cluster", zones="aab"),
    "one voter": Shape([1, 1, 1], "would stop the cluster", ("--voters", "1")),
}


def successes(node: Node, command: str, keys: list[str]) -> int:
    with node.connect() as connection:
        total = 0
        for start in range(0, len(keys), 500):
            batch = keys[start : start + 500]
            connection.send("".join(command % key for key in batch).encode())
            total += sum(connection.read_line() == b"HD" for _ in batch)
        return total


def worst_machine(cluster: Cluster, shape: Shape) -> list[int]:
    """Finds it without the status: it has a majority of the voters, or else most keys."""
    zones = shape.zones or "abcde"[: len(shape.weights)]
    machines = [[number for number, zone in enumerate(zones) if zone == name] for name in sorted(set(zones))]
    voters, owners = cluster.nodes[0].verb("raft")["voters"], list(cluster.owners(ITEMS).values())

    def harm(machine: list[int]) -> tuple[bool, int]:
        return 2 * sum(f"n{number}" in voters for number in machine) >= len(voters), sum(map(owners.count, machine))

    return max(machines, key=harm)


@pytest.mark.parametrize("shape", SHAPES.values(), ids=list(SHAPES))
def test_the_stated_cost_is_true(shape: Shape) -> None:
    flags = [("--zone", zone) for zone in shape.zones]
    with Cluster(shape.weights, *shape.flags, own_flags=lambda n: flags[n] if flags else ()) as cluster:
        keys = ITEMS + SESSIONS
        wait_until(lambda: successes(cluster.nodes[0], "ms %s 1\r\nx\r\n", keys) == len(keys), "all are stored")
        statement = await_finding(cluster.nodes[0], "resilience", shape.statement)
        for number in worst_machine(cluster, shape):
            cluster.nodes[number].kill()
        survivor = cluster.live()[0]
        if "would stop" in statement:
            await_finding(survivor, "critical serving", "majority")
            assert successes(survivor, "mg %s\r\n", ITEMS) == 0
            return
        wait_until(lambda: len(survivor.verb("ring")["members"]) == len(cluster.live()), "the removal", 60)
        cluster.await_ring(len(cluster.live()))
        if "can empty" in statement:
            wait_until(lambda: successes(survivor, "mg %s\r\n", ITEMS) == 0, "the cache is empty")
            return
        lost = 1 - successes(survivor, "mg %s\r\n", ITEMS) / len(ITEMS)
        print(f"{lost:.1%} lost; {statement}")
        if stated := re.search(r"at most (\d+) %", statement):
            assert -0.01 - SAMPLING_ERROR < lost - int(stated[1]) / 100 < SAMPLING_ERROR
        else:
            assert lost == 0
        if "Backups protect" in statement:
            assert successes(survivor, "mg %s\r\n", SESSIONS) == len(SESSIONS)
