"""A crowd on many keys of one range: the range gets replicas, and nobody ever reads an old value."""

from collections.abc import Iterator

import pytest

from blackbox.cluster import Cluster, run_kiln
from blackbox.waiting import wait_until
from test_hot_copies import copy_reads, crowd, read, store, value

#: Each of them is asked for too seldom to be copied by itself.
KEYS = [f"m{number:03}" for number in range(200)]


def copies(cluster: Cluster, key: str) -> list[str]:
    return cluster.nodes[0].verb(f"ring locate {key}")["keys"][0]["copies"]


def all_copy_reads(cluster: Cluster) -> int:
    return sum(copy_reads(node) for node in cluster.nodes)


@pytest.fixture
def ranges(tmp_path) -> Iterator[Cluster]:
    """Three nodes, and three ranges that stay where they are."""
    splits = tmp_path / "splits"
    splits.write_text("m\nn\n")
    flags = ["--placement", "range", "--range-splits", str(splits)]
    with Cluster([1, 1, 1], *flags) as cluster:
        # Ranges are balanced by their items, so the test's first writes could move its range.
        done = run_kiln("rebalance", "pause", "--server", cluster.nodes[0].name)
        assert done.returncode == 0, done.stderr
        cluster.await_ring(3)
        yield cluster


def test_a_hot_range_is_served_by_its_replicas(ranges: Cluster) -> None:
    cluster = ranges
    for key in KEYS:
        assert store(cluster.nodes[0], b"one", key) == b"STORED\r\n"
    assert copies(cluster, KEYS[0]) == []
    owner = cluster.owner(KEYS[0])
    with crowd(cluster, *KEYS):
        wait_until(lambda: copies(cluster, KEYS[0]), "the range has replicas")
        before = all_copy_reads(cluster)
        wait_until(lambda: all_copy_reads(cluster) > before + 2_000, "replicas answer")
        # Each write is visible everywhere at once, however often there are writes.
        for turn in range(20):
            for key in KEYS[:10]:
                text = b"turn %d" % turn
                assert store(cluster.nodes[turn % 3], text, key) == b"STORED\r\n"
                for node in cluster.nodes:
                    assert read(node, key) == value(text, key)
    assert f"n{owner}" not in copies(cluster, KEYS[0])
    events = [event["text"] for event in cluster.nodes[0].verb("events")["events"]]
    assert any("is replicated on" in text for text in events), events
    # Its owner dies: the range is somebody else's, and nothing of before comes back.
    cluster.nodes[owner].kill()
    rest = cluster.live()

    def written() -> bool:
        return store(rest[0], b"after", KEYS[0]) == b"STORED\r\n"

    wait_until(written, "the range has an owner")
    for node in rest:
        assert read(node, KEYS[0]) == value(b"after", KEYS[0])
        for key in KEYS[1:]:
            assert read(node, key) == b"END\r\n"
