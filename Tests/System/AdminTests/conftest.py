"""The cluster that the tests of this folder share."""

from collections.abc import Iterator

import pytest

from blackbox.cluster import Cluster, Node, run_kiln


class Trio(Cluster):
    """The first node has a flash file, so that every metric exists."""

    def launch(self, number: int, flags: list[str]) -> Node:
        return Node(*flags, "--flash", f"{self.directory}/flash:16m") if number == 0 else Node(*flags)


@pytest.fixture(scope="session")
def trio() -> Iterator[Cluster]:
    with Trio([1, 1, 1], threads=2) as cluster:
        # Traffic through one node would otherwise raise the warning about unprotected keys.
        assert run_kiln("after-outage", "keep", "--server", cluster.nodes[0].name).returncode == 0
        yield cluster
        for node in cluster.nodes:
            assert node.is_running(), f"a node died: {node.log()[-2000:]}"
