"""What the tests of near clients are built of."""

import ctypes
import os
import subprocess
import sys
import zipfile
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from blackbox.cluster import Cluster, Node
from blackbox.servers import REPOSITORY
from blackbox.waiting import wait_until
from near_tools import NO_NODE, TOY, Near, Region, ServingNearNode, compile_c, load_near, load_toys


@pytest.fixture(scope="session")
def built(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The C library, as `make install` has it, and the writer of regions."""
    folder = tmp_path_factory.mktemp("near")
    subprocess.run([REPOSITORY / "scripts/near-library", folder], check=True, timeout=60)
    compile_c(folder / "toy.so", "-shared", "-fPIC", TOY)
    return folder


@pytest.fixture(scope="session")
def toys(built: Path) -> ctypes.CDLL:
    return load_toys(built / "toy.so")


@pytest.fixture
def region(toys: ctypes.CDLL) -> Region:
    return Region(toys)


@pytest.fixture
def attach(built: Path) -> Iterator[Callable[..., Near]]:
    """Opens handles of the C library, and closes them after the test."""
    library, opened = load_near(built / "libkilnnear.so.0"), []

    def attach(*arguments: Path | bytes, is_answered: bool = True) -> Near:
        near = Near(library, *arguments)
        opened.append(near)
        # Opening waits only 0.1 s for the node's answer, which a busy machine can exceed.
        if is_answered:
            wait_until(lambda: near.state() != NO_NODE, "the node has answered")
        return near

    yield attach
    for near in opened:
        near.close()


@pytest.fixture(scope="session")
def package(tmp_path_factory: pytest.TempPathFactory) -> None:
    """Lets tests import the Python package, out of the wheel that a release has."""
    folder = tmp_path_factory.mktemp("wheel")
    subprocess.run([REPOSITORY / "scripts/wheel", folder], check=True, timeout=120, env={**os.environ, "PYTHONPATH": ""})
    (wheel,) = folder.glob("kiln_near-*.whl")
    zipfile.ZipFile(wheel).extractall(folder / "site")
    sys.path.insert(0, str(folder / "site"))


@pytest.fixture(scope="session")
def site_packages(package: None) -> Path:
    """The directory from which other processes can import the Python package."""
    import kiln_near

    return Path(kiln_near.__file__).parents[1]


@pytest.fixture(scope="module")
def owner() -> Iterator[Node]:
    """The only node of a cluster that owns keys."""
    with Cluster([1]) as cluster:
        yield cluster.nodes[0]


@pytest.fixture(scope="module")
def near(owner: Node, tmp_path_factory: pytest.TempPathFactory) -> Iterator[ServingNearNode]:
    """A near node in the cluster of `owner`."""
    with ServingNearNode(owner, tmp_path_factory.mktemp("near") / "near.sock") as node:
        yield node
