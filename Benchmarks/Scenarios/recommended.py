#!/usr/bin/env python3
"""Single requests in the set-up of `kiln init`, next to three memcached that clients ask directly. It needs root."""

import argparse
import sys
from contextlib import ExitStack
from dataclasses import asdict, dataclass
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
sys.path[:0] = [str(ROOT / "Benchmarks"), str(ROOT / "Tests/Support")]

from applications.fleets import ADDRESSES, SIZE, MemcachedFleet  # noqa: E402
from blackbox.faults import await_balance  # noqa: E402
from blackbox.network import Network, reason_to_skip  # noqa: E402
from blackbox.recommended import RecommendedCluster  # noqa: E402
from common.page import show_table, write_page  # noqa: E402
from common.pairs import Comparison, Side, compare, method  # noqa: E402
from common.report import arguments, progress  # noqa: E402
from common.targets import at_most, conclude  # noqa: E402

MEMORY_MIB = 1024
#: The keys that are stored first, as options of `kiln bench`.
SMALL = "--key-prefix u: --key-count 1000000"
FEW = "--key-prefix u: --key-count 100"
SESSIONS = "--key-prefix session: --key-count 50000 --value-size 1000"
LARGE = "--key-prefix big: --key-count 3000 --value-size 100000"


@dataclass(frozen=True)
class Row:
    """A load, the figure that is compared, and the highest ratio that meets the target."""

    name: str
    load: str
    figure: str
    limit: float


ROWS = (
    Row("latency: get with a copy", f"{FEW} --clients 1 --ratio 0:1", "median_us", 0.7),
    Row("latency: get without a copy", f"{SMALL} --clients 1 --ratio 0:1", "median_us", 2.3),
    Row("latency: set of a backed-up 1 kB session", f"{SESSIONS} --clients 1 --ratio 1:0", "median_us", 4.5),
    Row("CPU time: get without a copy, 50 connections", f"{SMALL} --ratio 0:1", "cpu_us", 1.1),
    Row("CPU time: Zipf 0.99 with 2 % writes, 50 connections", f"{SMALL} --keys zipf:0.99 --ratio 1:49", "cpu_us", 1.0),
    Row("CPU time: sessions, half of them writes, 50 connections", f"{SESSIONS} --ratio 1:1", "cpu_us", 1.8),
    Row("CPU time: get of 100 kB, 8 connections", f"{LARGE} --clients 8 --ratio 0:1", "cpu_us", 3.8),
)


def start_kiln(stack: ExitStack) -> Side:
    cluster = RecommendedCluster(SIZE, backups=["session:*"], threads=1, memory=MEMORY_MIB)
    stack.callback(cluster.stop)
    await_balance(cluster)
    near = cluster.add_near_node()
    return Side([near.name], [node.process.pid for node in (near, *cluster.nodes)])


def start_memcached(stack: ExitStack) -> tuple[Side, Network]:
    fleet = MemcachedFleet(MEMORY_MIB)
    stack.callback(fleet.close)
    return Side(ADDRESSES, [server.process.pid for server in fleet.servers], "pymemcache"), fleet.network


def measure(options: argparse.Namespace, rows: list[Row]) -> dict[Row, Comparison]:
    found = {}
    with ExitStack() as stack:
        ours, (theirs, network) = start_kiln(stack), start_memcached(stack)
        # The client gets a machine of its own, so that its packets take the same way as the near node's.
        stack.enter_context(network.inside(network.add_node()))
        for side in (ours, theirs):
            for keys in (SMALL, SESSIONS, LARGE):
                side.store(keys)
            side.pin()
        for row in rows:
            found[row] = compare(ours, theirs, row.load, options.pairs, options.seconds)[row.figure]
            progress(f"{row.name}: {found[row].ours:.1f} µs, {found[row].theirs:.1f} µs, {found[row].ratio_text}")
    return found


def main() -> None:
    parser = arguments(__doc__)
    parser.add_argument("--pairs", type=int, default=15, help="pairs of runs for each load")
    parser.add_argument("--seconds", type=float, default=0.4, help="length of one run")
    parser.add_argument("--only", default="", metavar="TEXT", help="run only the loads whose names contain this")
    options = parser.parse_args()
    rows = [row for row in ROWS if options.only in row.name]
    if not rows:
        parser.error(f"no load's name contains {options.only!r}")
    if reason := reason_to_skip():
        sys.exit(f"this benchmark cannot run here: {reason}")
    found = measure(options, rows)
    table = [
        [row.name, f"{one.theirs:.1f} µs", f"{one.ours:.1f} µs", one.ratio_text, f"{row.limit}"]
        for row, one in found.items()
    ]
    blocks = [
        show_table(["load", "memcached", "Kiln", "ratio", "target"], table),
        "A ratio above 1 means that Kiln is slower, and one above its target means that the target is not met.",
        """Kiln has the files of `kiln init`: three nodes with TLS, logins, a cluster key and memory files, and a near
        node on a Unix socket. Sessions have a backup. The three memcached have no encryption, and the client hashes its
        keys to them. Every server has its own network namespace. The network adds no delay, so a copy saves almost
        nothing here; [the benchmark of pages](pages.md) has a delay.""",
        """Latency is the median on one connection. CPU time is that of all servers for one request, with the near node.
        The loads without a copy read 1,000,000 uniform keys with 100-byte values, and the large values fill 300 MB. The
        near node keeps some of those too, and the figures include the cost and the gain. Kiln's steps from node to
        node stay on one CPU, so they wait for each other but never for a sleeping CPU.""",
        method(options.pairs, options.seconds),
    ]
    write_page(options, "What does one request cost in the recommended set-up?", blocks)
    verdicts = [at_most(f"{row.name} / memcached's", one.ratio, row.limit) for row, one in found.items()]
    conclude("recommended", options, {row.name: asdict(one) for row, one in found.items()}, verdicts)


if __name__ == "__main__":
    main()
