#!/usr/bin/env python3
"""The longest turn of an event loop while eviction passes over a full reserve of backed-up items.

Two nodes store small sessions between other values until the sessions nearly fill the reserve, and then only other
values. Each run gives the longest turn of either node. Both builds run in turn; 0.4.0 evicts the sessions instead.
"""

import os
import statistics
import sys
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1]))
sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "Tests/Support"))
from blackbox.cluster import Cluster, Node
from common.report import cluster_arguments, in_turn, progress, table
from common.targets import at_most, conclude, holds

MEMORY_BYTES = 64 << 20
SESSION_BYTES = 500
#: With their keys and headers, they fill nine tenths of the default reserve. Each node has all of them.
SESSIONS = MEMORY_BYTES // 4 * 9 // 10 // (SESSION_BYTES + 50)
TURNOVERS = 3
#: The bytes that are sent at once; larger batches would make every turn long.
BATCH_BYTES = 32 << 10


def store(node: Node, items: list[tuple[bytes, int]]) -> None:
    """Stores a value of each size under its key."""
    with node.connect() as client:
        batch: list[bytes] = []
        size = 0
        for index, (key, count) in enumerate(items):
            batch.append(b"set %b 0 0 %d\r\n%b\r\n" % (key, count, b"v" * count))
            size += count
            if size >= BATCH_BYTES or index == len(items) - 1:
                client.send(b"".join(batch))
                assert {client.read_line() for _ in batch} == {b"STORED"}
                batch, size = [], 0


def measure(binary: str, page_bytes: int) -> tuple[float, int]:
    """Returns the longest turn in milliseconds, and the evictions of backed-up items."""
    os.environ["KILN_BINARY"] = binary
    with Cluster([1, 1], "--backup", "session:*", "--hot-keys", "off") as cluster:
        pages = 2 * MEMORY_BYTES // page_bytes
        mixed = [(number / SESSIONS, b"session:%d" % number, SESSION_BYTES) for number in range(SESSIONS)]
        mixed += [(number / pages, b"first:%d" % number, page_bytes) for number in range(pages)]
        store(cluster.nodes[0], [(key, count) for _, key, count in sorted(mixed)])
        for node in cluster.nodes:
            with node.connect() as client:
                assert client.ask_line(b"stats reset\r\n") == b"RESET"
        store(cluster.nodes[0], [(b"page:%d" % number, page_bytes) for number in range(TURNOVERS * pages)])
        longest = max(int(node.statistics()["kiln_longest_turn_us"]) for node in cluster.nodes)
        evictions = [int(node.statistics("cluster").get("cluster_backup_evictions", 0)) for node in cluster.nodes]
        return longest / 1000, sum(evictions)


def main() -> None:
    """Measures, prints the medians, and exits with 1 if a target is missed."""
    parser = cluster_arguments(__doc__)
    parser.add_argument("--former", required=True, help="the build that this one is compared with")
    parser.add_argument("--pairs", type=int, default=7, help="times that both builds are measured, in turn")
    options = parser.parse_args()
    results: dict[str, dict[str, float]] = {}
    evictions = 0
    for page_bytes in (1_000, 100_000):
        turns: dict[str, list[float]] = {"former": [], "ours": []}
        for pair in range(options.pairs):
            for name in in_turn(list(turns), pair):
                longest, evicted = measure(getattr(options, name), page_bytes)
                progress(f"{name}, values of {page_bytes} bytes: {longest:.2f} ms")
                turns[name].append(longest)
                evictions += evicted if name == "ours" else 0
        results[f"{page_bytes:,} bytes"] = {name: statistics.median(found) for name, found in turns.items()}
    rows = [[size, f"{turn['former']:.2f}", f"{turn['ours']:.2f}"] for size, turn in results.items()]
    table(["longest turn in ms", "former", "ours"], rows)
    verdicts = [at_most(f"{size}: ours by former", turn["ours"] / turn["former"], 2) for size, turn in results.items()]
    conclude("full_reserve", options, results, [*verdicts, holds("no session is evicted", evictions == 0)])


if __name__ == "__main__":
    main()
