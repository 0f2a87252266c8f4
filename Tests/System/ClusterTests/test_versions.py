"""Versions of a shard that run out: it goes on in another epoch, and none is used twice."""

import pytest

from blackbox.cluster import Cluster
from blackbox.servers import Server
from blackbox.waiting import wait_until
from blackbox.wire import Connection

COUNTER_BITS = 37
KEYS = [b"k%d" % number for number in range(200)]


@pytest.fixture(autouse=True)
def few_versions(monkeypatch: pytest.MonkeyPatch) -> None:
    """Nodes begin a hundred versions before the end of what one epoch is used for."""
    monkeypatch.setenv("UNSAFE_FOR_TESTS_ONLY_KILN", "few-versions")


def write(connection: Connection) -> dict[bytes, int]:
    """Stores every key, and gives what each version became."""
    versions = {}
    for key in KEYS:
        assert connection.set(key, b"x") == b"STORED"
        connection.send(b"gets %b\r\n" % key)
        versions[key] = int(connection.read_until(b"END\r\n").split(b"\r\n")[0].split()[-1])
    return versions


def epochs(versions: dict[bytes, int]) -> set[int]:
    return {version >> COUNTER_BITS for version in versions.values()}


def test_a_node_that_is_alone_takes_the_next_epoch() -> None:
    with Server("kiln", "-t", "2") as server, server.connect() as connection:
        first = last = write(connection)

        def has_moved_on() -> bool:
            nonlocal last
            former, last = last, write(connection)
            assert all(last[key] > former[key] for key in KEYS)
            return min(epochs(last)) > min(epochs(first))

        wait_until(has_moved_on, "every shard has another epoch")


def test_a_cluster_agrees_on_one() -> None:
    with Cluster([1]) as cluster, cluster.nodes[0].connect() as connection:
        node = cluster.nodes[0]
        before = int(node.statistics("cluster")["cluster_epoch"])
        last = write(connection)

        def has_moved_on() -> bool:
            nonlocal last
            former, last = last, write(connection)
            assert all(last[key] > former[key] for key in KEYS)
            return int(node.statistics("cluster")["cluster_epoch"]) > before

        wait_until(has_moved_on, "the table has another epoch", 30)
