"""The cluster that the tests of this folder share."""

from collections.abc import Iterator

import pytest

from blackbox.cluster import Cluster, run_kiln


@pytest.fixture(scope="session")
def trio() -> Iterator[Cluster]:
    # The first node has a flash file, so that every metric exists.
    flash = ["--flash", "{directory}/flash:16m"]
    with Cluster([1, 1, 1], threads=2, own_flags=lambda n: [] if n else flash) as cluster:
        # Traffic through one node would otherwise raise the warning about unprotected keys.
        assert run_kiln("after-outage", "keep", "--server", cluster.nodes[0].name).returncode == 0
        yield cluster
        for node in cluster.nodes:
            assert node.is_running(), f"a node died: {node.log()[-2000:]}"
