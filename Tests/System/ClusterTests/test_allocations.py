"""An event loop answers a hit, and forwards a get, without a heap allocation."""

import struct
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from blackbox import binary
from blackbox.cluster import Cluster, Node
from blackbox.servers import REPOSITORY, kiln_binary

VALUE = b"v" * 100
ROUNDS = 1000
#: A loop's periodic work may allocate a little. One allocation for each request or pipeline is far above this.
ALLOWED_PER_ROUND = 0.2


class CountedCluster(Cluster):
    """Two nodes, whose event loops' allocations are counted."""

    def __init__(self, library: Path):
        self.library = library
        super().__init__([1, 1], "--hot-keys", "off", disks=False)

    def launch(self, number: int, flags: list[str]) -> Node:
        with pytest.MonkeyPatch.context() as patch:
            patch.setenv("LD_PRELOAD", str(self.library))
            patch.setenv("COUNT_MALLOC_FILE", str(self.directory / f"counts{number}"))
            patch.setenv("COUNT_MALLOC_THREADS", "kiln-loop")
            return Node(*flags)

    def allocations(self) -> int:
        """Calls of malloc, calloc, realloc and memalign on both nodes."""
        return sum(sum(struct.unpack_from("4Q", (self.directory / f"counts{n}").read_bytes())) for n in range(2))


@pytest.fixture(scope="module")
def counted(tmp_path_factory: pytest.TempPathFactory) -> Iterator[CountedCluster]:
    record = kiln_binary().parent.parent / "optimised-modules"
    if record.exists() and record.read_text() == "core\n":
        pytest.skip("an unoptimised node allocates: run `scripts/build-tests kiln` first")
    library = tmp_path_factory.mktemp("allocations") / "count_malloc.so"
    source = REPOSITORY / "Tests/Support/count_malloc.c"
    subprocess.run(["cc", "-O2", "-shared", "-fPIC", "-fno-builtin", "-o", library, source], check=True)
    with CountedCluster(library) as cluster:
        yield cluster


def allocations_per_round(cluster: CountedCluster, owner: int, protocol: str, depth: int) -> float:
    owners = cluster.owners([f"key{number}" for number in range(50)])
    key = next(key.encode() for key in owners if owners[key] == owner)
    request, end = {
        "get": (b"get %b\r\n" % key, VALUE + b"\r\nEND\r\n"),
        "mg": (b"mg %b v\r\n" % key, VALUE + b"\r\n"),
        "binary": (binary.request(binary.GET, key), VALUE),
        "stats": (b"stats\r\n", b"END\r\n"),
    }[protocol]
    with cluster.nodes[0].connect() as connection:
        assert connection.set(key, VALUE) == b"STORED"
    with cluster.nodes[0].connect() as connection:

        def read(rounds: int) -> int:
            before = cluster.allocations()
            for _ in range(rounds):
                connection.send(request * depth)
                for _ in range(depth):
                    connection.read_until(end)
            return cluster.allocations() - before

        read(ROUNDS // 10)  # Buffers grow to their final size.
        return read(ROUNDS) / ROUNDS


def test_the_counter_sees_a_command_that_allocates(counted: CountedCluster) -> None:
    assert allocations_per_round(counted, 0, "stats", 1) >= 1


@pytest.mark.parametrize("depth", [1, 16])
@pytest.mark.parametrize("protocol", ["get", "mg", "binary"])
def test_a_hit_allocates_nothing(counted: CountedCluster, protocol: str, depth: int) -> None:
    assert allocations_per_round(counted, 0, protocol, depth) < ALLOWED_PER_ROUND


@pytest.mark.parametrize("depth", [1, 16])
def test_a_forwarded_get_allocates_nothing(counted: CountedCluster, depth: int) -> None:
    assert allocations_per_round(counted, 1, "get", depth) < ALLOWED_PER_ROUND
