#!/usr/bin/env python3
"""Instructions of a set on a key that no node holds, while a near node holds other keys and while there is none.

    Benchmarks/Scenarios/near_writes.py [--requests 40000]

callgrind counts the owner's event loop. The sets are pipelined, so that system calls do not hide the cost of the
lookup in the directory. The loop's instructions without requests in the same time are subtracted.
"""

import tempfile
from collections.abc import Callable
from pathlib import Path

from instructions import VALUE, Counted, per_request

# isort: split
from blackbox.cluster import Cluster
from blackbox.near import NearNode
from blackbox.region import Client
from blackbox.waiting import wait_until
from blackbox.wire import Connection
from common.report import cluster_arguments, table
from common.targets import at_most, conclude

KEYS = 5_000
BATCH = 100


def writer(connection: Connection, prefix: bytes) -> Callable[[int], None]:
    """Returns a function that sets keys with this prefix in turn."""

    def write(requests: int) -> None:
        for start in range(0, requests, BATCH):
            keys = [b"%b%d" % (prefix, number % KEYS) for number in range(start, start + BATCH)]
            connection.send(b"".join(b"set %b 0 0 %d\r\n%b\r\n" % (key, len(VALUE), VALUE) for key in keys))
            assert connection.read_exactly(8 * BATCH) == b"STORED\r\n" * BATCH

    return write


def measure(counted: Counted, path: Path, requests: int) -> dict[str, float]:
    """Returns the instructions of a set without and with a near node."""
    with counted.use():
        cluster = Cluster([1], disks=False)
    with cluster, cluster.nodes[0].connect() as connection:
        write = writer(connection, b"written")
        writer(connection, b"held")(KEYS)
        write(KEYS)
        figures = {"no near node": per_request(counted, [cluster.nodes[0]], requests, write)}
        with NearNode(cluster.nodes[0].name, path), Client(path) as client:
            region = client.region()

            def are_held() -> bool:
                missing = [key for number in range(KEYS) if region.get(key := f"held{number}") is None]
                for start in range(0, len(missing), BATCH):
                    client.get(" ".join(missing[start : start + BATCH]))
                return len(missing) < KEYS // 100

            wait_until(are_held, "the near node holds the keys", 120)
            figures[f"{KEYS} other keys held"] = per_request(counted, [cluster.nodes[0]], requests, write)
            assert are_held(), "the near node lost its copies meanwhile; use an idle machine"
            region.close()
    return figures


def main() -> None:
    parser = cluster_arguments(__doc__)
    parser.add_argument("--requests", type=int, default=40_000, help="sets that are counted in each case")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="kiln-near-writes-") as name:
        directory = Path(name)
        figures = measure(Counted(Path(options.ours), directory), directory / "near.sock", options.requests)
    table(["case", "instructions of a set"], [[case, f"{figure:.0f}"] for case, figure in figures.items()])
    alone, held = figures.values()
    conclude("near_writes", options, figures, [at_most("a set beside held keys, by one without", held / alone, 1.03)])


if __name__ == "__main__":
    main()
