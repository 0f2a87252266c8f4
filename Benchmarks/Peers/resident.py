#!/usr/bin/env python3
"""Resident memory of the whole process: beyond `-m` when full, and with a million small items.

Measure a release build: other builds link Swift's runtime dynamically and have more code.
"""

import argparse
import os
import sys
import time
from pathlib import Path
from typing import Any

sys.path.insert(0, str(Path(__file__).resolve().parents[1]))
sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "Tests/Support"))
from blackbox.cluster import Cluster
from common.client import Client
from common.page import show_table, write_page
from common.report import add_markdown_option, arguments, finish, verdict
from common.servers import Server

MEMORY_MIB = 64
OVERHEAD_TARGET_MIB = 16
RATIO_TARGET = 0.78
BATCH_BYTES = 1 << 19
# Longer than a server needs to grow its index or to release buffers.
SETTLE_SECONDS = 2.0


def store(port: int, items: int, value_bytes: int) -> None:
    """Sets items with keys of 16 bytes, and waits until the server has settled."""
    tail = b" 0 0 %d\r\n%b\r\n" % (value_bytes, b"v" * value_bytes)
    step = BATCH_BYTES // len(tail)
    with Client(port, 60) as client:
        for first in range(0, items, step):
            numbers = range(first, min(first + step, items))
            client.send(b"".join(b"set key:%012d%b" % (number, tail) for number in numbers))
            if errors := [line for line in client.barrier() if not line.startswith(b"STORED")]:
                sys.exit(f"{len(errors)} sets failed, the first: {errors[0]!r}")
    time.sleep(SETTLE_SECONDS)


def overhead_mib(program: str, nodes: int, threads: int) -> float:
    """Returns the resident memory beyond `-m` of a full node; in a cluster, of the largest one."""
    items = 2 * nodes * MEMORY_MIB * 1024
    if nodes == 1:
        with Server("ours", program, memory_mb=MEMORY_MIB, threads=threads) as server:
            store(server.port, items, 1000)
            return float(server.memory_kib() / 1024 - MEMORY_MIB)
    os.environ["KILN_BINARY"] = program
    with Cluster([1] * nodes, "-m", str(MEMORY_MIB), threads=threads) as cluster:
        store(cluster.nodes[0].address[1], items, 1000)
        return float(max(node.status("VmRSS") for node in cluster.nodes) / 1024 - MEMORY_MIB)


def resident_mib(program: str, items: int) -> float:
    """Returns the resident memory of a server that holds `items` values of 100 bytes."""
    with Server(program, program, memory_mb=1024) as server:
        store(server.port, items, 100)
        if int(server.stats()["curr_items"]) != items:
            sys.exit(f"{program} did not keep all items")
        return float(server.memory_kib() / 1024)


def measure(options: argparse.Namespace) -> list[dict[str, Any]]:
    """Returns one result for each kind of full node, and one for the small items."""
    results: list[dict[str, Any]] = []
    for nodes in (1, 3):
        for threads in (1, 4):
            name = f"MiB beyond -m {MEMORY_MIB}: {nodes} node(s), -t {threads}"
            results.append(
                {"name": name, "value": overhead_mib(options.ours, nodes, threads), "target": OVERHEAD_TARGET_MIB}
            )
    ours, peer = (resident_mib(program, options.items) for program in (options.ours, options.peer))
    name = f"{options.items:,} items: {ours:.1f} MiB / memcached's {peer:.1f} MiB"
    results.append({"name": name, "value": ours / peer, "target": RATIO_TARGET})
    return [result | {"passed": result["value"] <= result["target"]} for result in results]


def main() -> None:
    """Measures, prints the table, and exits with 1 if a target is missed."""
    parser = arguments(__doc__.splitlines()[0])
    add_markdown_option(parser)
    parser.add_argument("--items", type=int, default=1_000_000)
    options = parser.parse_args()
    results = measure(options)
    rows = [[one["name"], f"{one['value']:.3f}", f"<= {one['target']}", verdict(one["passed"])] for one in results]
    text = show_table(["resident memory", "result", "target", ""], rows)
    method = f"""Resident memory of the whole process. In the first four rows, nodes are filled with twice as many
        values of 1,000 bytes as fit; of three nodes, the largest counts. The last row is a ratio: each server has one
        thread, and holds {options.items:,} items with keys of 16 bytes and values of 100. With `-m 1024`, Kiln's figure
        includes up to 2.5 MiB for each of its four shards, which it maps ahead of a growing index."""
    write_page(options, "Resident memory", [method, text])
    finish("resident", options, results, all(one["passed"] for one in results))


if __name__ == "__main__":
    main()
