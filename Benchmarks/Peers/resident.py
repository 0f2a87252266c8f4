#!/usr/bin/env python3
"""The resident memory of whole processes: full nodes, a million small items, and a near node with copies.

Measure a release build: other builds link Swift's runtime dynamically and have more code.
"""

import sys
import tempfile
import time
from pathlib import Path
from statistics import median

sys.path.insert(0, str(Path(__file__).resolve().parents[1]))
sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "Tests/Support"))
from blackbox.cluster import Cluster
from blackbox.near import NearNode
from blackbox.servers import Server, process_status
from blackbox.wire import Connection
from common.builds import compare_builds
from common.report import add_former_option, arguments, progress
from common.targets import at_most, conclude

MEMORY_MIB = 64
OVERHEAD_TARGET_MIB = 16
RATIO_TARGET = 0.78
BATCH_BYTES = 1 << 19
#: Longer than a server needs to grow its index or to release buffers.
SETTLE_SECONDS = 2.0
#: The values of 1,000 bytes that fill a node twice, and those that a near node reads.
FILLING_ITEMS, NEAR_ITEMS = 2 * MEMORY_MIB * 1024, 40_000
SMALL_ITEMS = "standalone node with small items"


def store(server: Server, items: int, value_bytes: int) -> None:
    """Sets items with keys of 16 bytes, and waits until the server has settled."""
    tail = b" 0 0 %d\r\n%b\r\n" % (value_bytes, b"v" * value_bytes)
    step = BATCH_BYTES // len(tail)
    with server.connect(60) as client:
        for first in range(0, items, step):
            numbers = range(first, min(first + step, items))
            client.send(b"".join(b"set key:%012d%b" % (number, tail) for number in numbers))
            if errors := [line for line in client.barrier() if line != b"STORED"]:
                sys.exit(f"{len(errors)} sets failed, the first: {errors[0]!r}")
    time.sleep(SETTLE_SECONDS)


def full_node(executable: str, threads: int) -> int:
    with Server("kiln", "-m", str(MEMORY_MIB), "-t", str(threads), program=[executable]) as node:
        store(node, FILLING_ITEMS, 1000)
        return node.status("VmRSS")


def full_member(executable: str, threads: int) -> int:
    """Returns the resident memory of the largest of three members."""
    with Cluster([1, 1, 1], "-m", str(MEMORY_MIB), threads=threads, program=[executable]) as cluster:
        store(cluster.nodes[0], 3 * FILLING_ITEMS, 1000)
        return max(node.status("VmRSS") for node in cluster.nodes)


def near_node(executable: str) -> int:
    with Cluster([1], "-m", "256", program=[executable]) as cluster, tempfile.TemporaryDirectory() as folder:
        owner, path = cluster.nodes[0], Path(folder) / "near.sock"
        store(owner, NEAR_ITEMS, 1000)
        with NearNode(owner.name, path, program=[executable]) as near, Connection(str(path)) as client:
            # The second read of a key makes its copy.
            for first in 2 * list(range(0, NEAR_ITEMS, 50)):
                client.ask(b"get%b\r\n" % b"".join(b" key:%012d" % (first + n) for n in range(50)), b"END\r\n")
            time.sleep(SETTLE_SECONDS)
            return process_status(near.process.pid, "VmRSS")


def small_items(server: Server, items: int) -> int:
    """Returns the resident memory of a new server once it holds `items` values of 100 bytes, and stops it."""
    with server:
        store(server, items, 100)
        if int(server.statistics()["curr_items"]) != items:
            sys.exit(f"{server.kind} did not keep all items")
        return server.status("VmRSS")


def main() -> None:
    parser = arguments(__doc__)
    add_former_option(parser)
    parser.add_argument("--items", type=int, default=1_000_000, help="the small items")
    parser.add_argument("--threads", type=int, nargs="+", default=[1, 4], help="-t of the full nodes")
    options = parser.parse_args()
    roomy = ("-m", "1024", "-t", "1")

    def measure(executable: str) -> dict[str, float]:
        progress(executable)
        return {
            **{f"full standalone node, -t {count}": full_node(executable, count) for count in options.threads},
            **{f"full member, -t {count}": full_member(executable, count) for count in options.threads},
            # A young node drops its unused code once a second, so one reading can be 2 MiB off.
            SMALL_ITEMS: median(
                small_items(Server("kiln", *roomy, program=[executable]), options.items) for _ in range(5)
            ),
            f"near node with {NEAR_ITEMS:,} copies": near_node(executable),
        }

    figures, verdicts = compare_builds("resident KiB", options, measure)
    largest = max(size for name, size in figures["ours"].items() if name.startswith("full"))
    peer = small_items(Server("memcached", *roomy), options.items)
    verdicts += [
        at_most(f"MiB beyond -m {MEMORY_MIB}, at most", largest / 1024 - MEMORY_MIB, OVERHEAD_TARGET_MIB),
        at_most(f"{SMALL_ITEMS}, ours / memcached", figures["ours"][SMALL_ITEMS] / peer, RATIO_TARGET),
    ]
    conclude("resident", options, figures, verdicts)


if __name__ == "__main__":
    main()
