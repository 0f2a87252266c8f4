#!/usr/bin/env python3
"""The costs of `kiln near HOST`, next to those of another build's `kiln near --join`.

    Benchmarks/Scenarios/near_costs.py --former PROGRAM [--ours PROGRAM] [--near-nodes 100]

It measures the time from a near node's start to its first hit, the CPU time of three owners with idle near nodes, and
an owner's instructions for a forwarded read (callgrind).
"""

import argparse
import os
import statistics
import sys
import tempfile
import time
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
sys.path[:0] = [str(ROOT / "Benchmarks"), str(ROOT / "Tests/Support")]

from instructions import VALUE, WARM_UP, Counted, per_request  # noqa: E402

from blackbox.cluster import Cluster, Node  # noqa: E402
from blackbox.guests import Guest, store  # noqa: E402
from blackbox.near import accepts  # noqa: E402
from blackbox.waiting import wait_until  # noqa: E402
from common.report import cluster_arguments, progress, table  # noqa: E402
from common.targets import at_most, conclude  # noqa: E402

FIRST_HIT = "first hit, ms"
FIRST_COPY = "first hit in shared memory, ms"
IDLE_CPU = "an owner's CPU with idle near nodes, ms/s"
INSTRUCTIONS = "the owner's instructions for a forwarded read"
#: The highest ratios to 0.3.0.
TARGETS = {FIRST_HIT: 0.5, IDLE_CPU: 0.5, INSTRUCTIONS: 1.03}
#: Periodic work is subtracted by time, so a single count can be wrong by a tenth on a busy machine.
ROUNDS = 7

#: Returns the argument of `kiln near` that leads to a node.
Way = Callable[[Node], str]


def first_hits(owner: Node, way: Way) -> tuple[float, float]:
    """Returns the milliseconds until a new near node has a hit on its socket, and in its shared memory."""
    began = time.monotonic()
    with Guest(way(owner), waits=False) as near:

        def time_of(condition: Callable[[], object]) -> float:
            while not condition():
                assert time.monotonic() < began + 30, near.log()
                time.sleep(0.001)
            return (time.monotonic() - began) * 1e3

        hit = time_of(lambda: accepts(near.path) and near.get("key"))
        copy = time_of(lambda: near.get("key") and near.copy("key"))
        near.process.terminate()
        near.process.wait(30)
        return hit, copy


def idle_cpu(cluster: Cluster, way: Way, count: int, seconds: float) -> float:
    """Returns an owner's mean milliseconds of CPU a second, with near nodes that have each read one key."""

    def nanoseconds() -> int:
        files = (file for node in cluster.nodes for file in Path(f"/proc/{node.process.pid}/task").glob("*/schedstat"))
        return sum(int(file.read_text().split()[0]) for file in files)

    def use(near: Guest) -> None:
        near.await_socket()
        wait_until(lambda: near.get("key") and near.copy("key"), near.log, 60)

    with ExitStack() as stack:
        for near in [stack.enter_context(Guest(way(cluster.nodes[0]), waits=False)) for _ in range(count)]:
            use(near)
        # Let gossip about the arrivals, and the reports of those reads, come to an end.
        time.sleep(seconds)
        before = nanoseconds()
        time.sleep(seconds)
        return (nanoseconds() - before) / 1e6 / seconds / len(cluster.nodes)


def forwarded_read(program: Path, way: Way, requests: int) -> float:
    """Returns the owner's instructions for a key that is read once, and therefore gets no copy."""
    with tempfile.TemporaryDirectory(prefix="kiln-near-costs-") as folder:
        counted = Counted(program, Path(folder))
        with counted.use():
            cluster = Cluster([1])
        owner, keys = cluster.nodes[0], [b"key%d" % number for number in range(ROUNDS * (WARM_UP + requests))]
        with cluster, owner.connect() as writer, Guest(way(owner)) as near, near.connect() as reader:
            for key in keys:
                assert writer.set(key, VALUE) == b"STORED"
            near.hold(owner, "key", VALUE)

            def read(count: int) -> None:
                hits = sum(reader.get(keys.pop()) == VALUE for _ in range(count))
                assert hits >= 0.998 * count, f"{hits} hits in {count} reads: the machine is too busy"

            return statistics.median(per_request(counted, [owner], requests, read) for _ in range(ROUNDS))


def measure(program: Path, way: Way, options: argparse.Namespace) -> dict[str, float]:
    os.environ["KILN_BINARY"] = str(program)
    with Cluster([1, 1, 1]) as cluster:
        store(cluster.nodes[0], "key", VALUE)
        hits, copies = zip(*(first_hits(cluster.nodes[0], way) for _ in range(options.starts)), strict=True)
        figures = {FIRST_HIT: statistics.median(hits), FIRST_COPY: statistics.median(copies)}
        figures[IDLE_CPU] = idle_cpu(cluster, way, options.near_nodes, options.seconds)
    progress(f"{program}: {figures}")
    return figures | {INSTRUCTIONS: forwarded_read(program, way, options.requests)}


def main() -> None:
    parser = cluster_arguments(__doc__)
    parser.add_argument("--former", type=Path, required=True, help="the build whose near nodes are members")
    parser.add_argument("--starts", type=int, default=9, help="near nodes whose first hit is timed")
    parser.add_argument("--near-nodes", type=int, default=100, help="idle near nodes")
    parser.add_argument("--seconds", type=float, default=12, help="time to settle, and then to measure CPU")
    parser.add_argument("--requests", type=int, default=4_000, help="reads whose instructions are counted")
    options = parser.parse_args()
    former = measure(options.former.resolve(), lambda node: f"--join={node.peer}", options)
    ours = measure(Path(options.ours).resolve(), lambda node: node.name, options)
    rows = [[name, f"{former[name]:.1f}", f"{ours[name]:.1f}", f"{ours[name] / former[name]:.3f}"] for name in ours]
    table(["", "former", "ours", "ratio"], rows)
    verdicts = [at_most(f"{name}: ratio", ours[name] / former[name], limit) for name, limit in TARGETS.items()]
    conclude("near_costs", options, {"former": former, "ours": ours}, verdicts)


if __name__ == "__main__":
    main()
