#!/usr/bin/env python3
"""Misses and CPU time at equal `-m` on generated workloads, and how much of `-m` values of one size fill.

Each workload is written to a trace file, which `kiln bench` replays against a new Kiln and a new memcached.
The first quarter of each workload is a warm-up, and is not counted.
"""

import argparse
import os
import random
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any

sys.path.insert(0, str(Path(__file__).resolve().parents[1]))
sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "Tests/Support"))
from blackbox.servers import Server
from common.costs import KINDS, cpu_seconds
from common.page import show_table, write_page
from common.report import arguments, progress
from common.targets import at_least, conclude, holds
from common.traces import CREDITS, TRACES, read_keys, reads
from common.workloads import Row, Workload, popular, spread, zipf

MEMORY_MIB = 64
FILL_MEMORY_MIB = 256
FILL_TARGET = 0.85
FILL_SIZES = (100, 1_000, 15_400, 16_400, 40_000, 140_000, 270_000, 1_000_000)
# What the manual counts for an item besides its key and value.
ITEM_OVERHEAD_BYTES = 35
# Kiln may have this many more misses per read than memcached.
MISS_TOLERANCE = 0.01
#: The most requests that are replayed of a public trace.
TRACE_REQUESTS = 1_000_000


def scans(rng: random.Random) -> Iterator[Row]:
    """Popular keys, interrupted by reads of keys that never return."""
    for step, key in enumerate(zipf(rng, 200_000, 600_000)):
        yield "get", (1_000_000 + step if step % 200_000 >= 150_000 else key), 1000, 0


def moving(rng: random.Random) -> Iterator[Row]:
    """Popularity that keeps moving on to new keys, as with news."""
    for step in range(600_000):
        yield "get", 1_000_000 + step // 4 - int(rng.expovariate(1 / 8_000)), 2000, 0


def read_later(rng: random.Random) -> Iterator[Row]:
    """Each key is written, and read once after 16 to 32 MB more were written, as sessions are."""
    count = 500_000
    events = [(float(key), "set", key) for key in range(count)]
    events += [(key + rng.uniform(16_000, 32_000), "get", key) for key in range(count - 32_000)]
    return ((operation, key, 1000, 0) for _, operation, key in sorted(events))


def many_ttls(rng: random.Random) -> Iterator[Row]:
    """Popular keys with times to live from ten minutes to thirty days."""
    return (("get", key, 1000, spread(key, 600, 2_592_000)) for key in zipf(rng, 300_000, 600_000))


def overwrites(rng: random.Random) -> Iterator[Row]:
    """Popular keys, of which every second request writes a value of another size."""
    for key in zipf(rng, 200_000, 600_000):
        yield rng.choice(("get", "set")), key, rng.randrange(200, 2000), 0


def changing_sizes(rng: random.Random) -> Iterator[Row]:
    """Small values, then other keys with large values."""
    yield from popular(2_000_000, 700_000, 100, 100)(rng)
    yield from (("get", 2_000_000 + key, 10_000, 0) for key in zipf(rng, 20_000, 200_000))


WORKLOADS: dict[str, Workload] = {
    "popular": popular(200_000, 600_000, 1000, 1000),
    "scans": scans,
    "moving": moving,
    "read-later": read_later,
    "many-ttls": many_ttls,
    "overwrites": overwrites,
    "changing-sizes": changing_sizes,
    "100B-to-1MB": popular(10_000, 60_000, 100, 1_000_000),
    "140kB": popular(2_000, 20_000, 140_000, 140_000),
    "100kB-to-1MB": popular(600, 10_000, 100_000, 1_000_000),
}
LEGEND = """\
- `popular`: values of 1,000 bytes, with a Zipf distribution of exponent 0.9. The workloads named after sizes are the
  same with values of those sizes.
- `scans`: popular keys, interrupted by reads of keys that never return.
- `moving`: popularity keeps moving on to new keys, as with news.
- `read-later`: each key is written, and read once after 16 to 32 MB more were written, as sessions are.
- `many-ttls`: popular keys with TTLs from ten minutes to thirty days.
- `overwrites`: half of the requests write a value of another size.
- `changing-sizes`: small values, then other keys with large values.
"""


def replay(kind: str, traces: list[Path], options: argparse.Namespace) -> tuple[float, float]:
    """Replays traces against a new server; returns the misses per read and the CPU seconds of the last."""
    with Server(kind, "-m", str(MEMORY_MIB), "-t", str(options.threads)) as server:
        command = [os.environ.get("KILN_BENCH", options.ours), "bench", "--server", server.name]
        command += ["--fill", "--clients", "4", "--pipeline", "16", "--trace"]
        for trace in traces:
            before, started = server.statistics(), cpu_seconds(server.process.pid)
            done = subprocess.run([*command, str(trace)], capture_output=True, text=True, check=False)
            after = server.statistics()
            gets, misses = (int(after[name]) - int(before[name]) for name in ("cmd_get", "get_misses"))
            if not gets:
                sys.exit(f"kiln bench failed: {done.stderr}")
        return misses / gets, cpu_seconds(server.process.pid) - started


def compare(name: str, workload: Workload, options: argparse.Namespace) -> dict[str, Any]:
    """Replays one workload against both servers."""
    progress(name)
    rows = [f"{op},key:{key},{size},{ttl}\n" for op, key, size, ttl in workload(random.Random(options.seed))]
    with tempfile.TemporaryDirectory() as folder:
        traces = [Path(folder) / "warm-up.csv", Path(folder) / "counted.csv"]
        for trace, part in zip(traces, (rows[: len(rows) // 4], rows[len(rows) // 4 :]), strict=True):
            trace.write_text("op,key,size,ttl\n" + "".join(part))
        (ours, our_cpu), (peer, peer_cpu) = (replay(kind, traces, options) for kind in KINDS)
    passed = ours <= peer + MISS_TOLERANCE
    return {"name": name, "ours": ours, "peer": peer, "cpu": our_cpu / peer_cpu, "passed": passed}


def fill(kind: str, value_bytes: int, threads: int) -> float:
    """Returns the share of the memory limit that values of one size take after more were written than fit."""
    tail = b" 0 0 %d noreply\r\n%b\r\n" % (value_bytes, b"v" * value_bytes)
    item_bytes = len("key:00000000") + value_bytes + ITEM_OVERHEAD_BYTES
    count, step = (FILL_MEMORY_MIB << 20) * 5 // 4 // item_bytes, max(1, (1 << 19) // len(tail))
    with Server(kind, "-m", str(FILL_MEMORY_MIB), "-t", str(threads)) as server, server.connect() as client:
        for first in range(0, count, step):
            client.send(b"".join(b"set key:%08d%b" % (number, tail) for number in range(first, first + step)))
        client.barrier()
        return int(client.statistics()["curr_items"]) * item_bytes / (FILL_MEMORY_MIB << 20)


def main() -> None:
    """Measures, prints both tables, and exits with 1 if a target is missed."""
    parser = arguments(__doc__.splitlines()[0])
    parser.add_argument("--workloads", nargs="*", choices=list(WORKLOADS), default=list(WORKLOADS))
    parser.add_argument("--sizes", nargs="*", type=int, default=FILL_SIZES, help="value sizes that fill the memory")
    parser.add_argument("--threads", type=int, default=4, help="-t of both servers")
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--traces", type=Path, help=f"also replay {', '.join(TRACES)} from this folder")
    options = parser.parse_args()
    workloads = {name: WORKLOADS[name] for name in options.workloads}
    for name, size in TRACES.items() if options.traces else ():
        workloads[Path(name).stem] = reads(read_keys(options.traces, name)[:TRACE_REQUESTS], size)
    misses = [compare(name, workload, options) for name, workload in workloads.items()]
    miss_table = show_table(
        [f"misses at -m {MEMORY_MIB}", "Kiln", "memcached", "CPU, Kiln / memcached"],
        [[r["name"], f"{r['ours']:.1%}", f"{r['peer']:.1%}", f"{r['cpu']:.2f}"] for r in misses],
    )
    fills: list[dict[str, Any]] = []
    for size in options.sizes:
        ours, peer = (fill(kind, size, options.threads) for kind in KINDS)
        fills.append({"name": f"{size:,} bytes", "ours": ours, "peer": peer})
    print()
    fill_table = show_table(
        [f"share of -m {FILL_MEMORY_MIB} filled", "Kiln", "memcached"],
        [[r["name"], f"{r['ours']:.0%}", f"{r['peer']:.0%}"] for r in fills],
    )
    blocks = [
        f"""`kiln bench` replays each generated workload against new servers with `-t {options.threads}`, and stores
        each key that it misses. The first quarter is a warm-up, and is not counted.""",
        miss_table,
        LEGEND + (CREDITS if options.traces else ""),
        f"""The next table shows how much of the limit holds items, after more values of one size were written than
        fit. An item counts as its key, its value and {ITEM_OVERHEAD_BYTES} bytes.""",
        fill_table,
    ]
    write_page(options, "Does the same memory give more hits than in memcached?", blocks)
    limit = f"at most {MISS_TOLERANCE * 100:g} point more misses than memcached"
    verdicts = [holds(f"{r['name']}: {limit}", r["passed"]) for r in misses]
    verdicts += [at_least(f"{r['name']}: share filled", r["ours"], FILL_TARGET) for r in fills]
    conclude("miss_ratio", options, misses + fills, verdicts)


if __name__ == "__main__":
    main()
