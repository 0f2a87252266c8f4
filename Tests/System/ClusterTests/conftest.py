"""The clusters that tests share."""

from collections.abc import Callable, Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from blackbox.cluster import Cluster
from blackbox.network import NetworkCluster, reason_to_skip
from fill_tools import forwarding_cluster_fixture, site_fixture, standalone_node_fixture  # noqa: F401


@pytest.fixture(scope="session")
def five() -> Iterator[Cluster]:
    """Five nodes, the last of which owns no keys."""
    with Cluster([1, 1, 1, 1, 0]) as cluster:
        yield cluster
        for node in cluster.nodes:
            assert node.is_running(), f"a node died: {node.log()[-2000:]}"


@pytest.fixture
def apart(tmp_path: Path) -> Iterator[Callable[..., NetworkCluster]]:
    """Starts clusters of so many nodes, each in a network of its own."""
    reason = reason_to_skip()
    if reason:
        pytest.skip(reason)
    key = tmp_path / "cluster.key"
    key.write_text("0f" * 32)
    key.chmod(0o600)
    with ExitStack() as clusters:
        yield lambda count, *flags: clusters.enter_context(NetworkCluster(count, key, *flags))
