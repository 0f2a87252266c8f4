#!/usr/bin/env python3
"""Kiln, memcached and Redis side by side under the same load, each in turn.

CPU per request, latency and resident memory. Each server runs alone on core 0 with one thread, the
generator on core 1; every round starts the servers anew. Kiln and memcached are loaded by `kiln
bench`, Redis, which speaks another protocol, by its own redis-benchmark with the same connections,
pipeline, keys and values: its closed-loop rows compare, its latencies come from another tool's
clock, and its open-loop cells are empty because redis-benchmark has no open loop.
"""

import statistics
import sys
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1]))
sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "Tests/Support"))
from common import generator
from common.costs import GENERATOR_CPUS, KINDS, SERVER_CPUS, pinned
from common.generator import Load
from common.redis import KEY_BYTES, RedisServer
from common.report import arguments, finish, progress

MEMORY_MB = 1024

FIGURES = [("rps", "requests/s", 0), ("srv_us/req", "CPU/request us", 2), ("p50_us", "p50 us", 0),
           ("p99_us", "p99 us", 0)]


def cases(options):
    """The loads by name; all of them read, because redis-benchmark cannot mix."""
    base = {"keys": options.keys}
    return {
        "closed loop, depth 1": Load(**base),
        "closed loop, depth 16": Load(depth=16, **base),
        f"open loop, {options.rate}/s": Load(rate=options.rate, **base),
    }


def measure_memcached_like(kind, options):
    """One round of a server that speaks memcached's protocol: figures by case, and memory."""
    with pinned(kind, MEMORY_MB) as server:
        empty = server.status("VmRSS")
        loads = cases(options)
        generator.store(server, Load(keys=options.keys))
        found = {name: generator.measure(server, load, options.seconds)
                 for name, load in loads.items()}
        return found, (empty, server.status("VmRSS"))


def measure_redis(options):
    """One round of Redis; nothing for the open loop."""
    with RedisServer(MEMORY_MB, SERVER_CPUS) as server:
        empty = server.status("VmRSS")
        server.store(options.keys, Load().value_bytes)
        found = {name: server.measure(load, options.seconds, GENERATOR_CPUS)
                 for name, load in cases(options).items() if load.rate is None}
        return found, (empty, server.status("VmRSS"))


def medians(rounds):
    """The median of each figure over the rounds: {case: {figure: value}} and memory in KiB."""
    found = {}
    for name in rounds[0][0]:
        found[name] = {figure: statistics.median(one[0][name][figure] for one in rounds)
                       for figure in rounds[0][0][name]}
    memory = [statistics.median(one[1][index] for one in rounds) for index in (0, 1)]
    return found, memory


def ratio(value, base) -> str:
    """A figure over memcached's."""
    return f"{value / base:.2f}" if base else "-"


def markdown(options, results) -> str:
    """The table, and what it was measured on."""
    base, base_memory = results["memcached"]
    head = ["load", "server"] + [title for _, title, _ in FIGURES]
    lines = [f"| {' | '.join(head + ['CPU, memcached = 1'])} |",
             "|---|---|" + "---:|" * (len(FIGURES) + 1)]
    for name in cases(options):
        for label, (found, _) in results.items():
            if name not in found:
                continue
            cells = [f"{found[name][figure]:,.{digits}f}" for figure, _, digits in FIGURES]
            cells.append(ratio(found[name]["srv_us/req"], base[name]["srv_us/req"]))
            lines.append(f"| {name} | {label} | {' | '.join(cells)} |")
    lines += ["", f"| memory with {options.keys:,} items | resident MiB | growth MiB | "
              "bytes per item | growth, memcached = 1 | resident, memcached = 1 |", "|---|---:|---:|---:|---:|---:|"]
    for label, (_, (empty, full)) in results.items():
        grown, base_grown = full - empty, base_memory[1] - base_memory[0]
        lines.append(f"| {label} | {full / 1024:,.1f} | {grown / 1024:,.1f} | "
                     f"{grown * 1024 / options.keys:,.0f} | {ratio(grown, base_grown)} | "
                     f"{ratio(full, base_memory[1])} |")
    return "\n".join(lines) + "\n"


def main():
    parser = arguments(__doc__.splitlines()[0])
    parser.add_argument("--rounds", type=int, default=3, help="times that each server is measured")
    parser.add_argument("--seconds", type=float, default=5, help="length of one measurement")
    parser.add_argument("--keys", type=int, default=1_000_000, help="keys, all of them stored")
    parser.add_argument("--rate", type=int, default=40_000, help="requests a second of the open loop")
    options = parser.parse_args()
    rounds = {kind: [] for kind in (*KINDS, "redis")}
    for number in range(options.rounds):
        progress(f"round {number + 1}/{options.rounds}")
        for kind in KINDS:
            rounds[kind].append(measure_memcached_like(kind, options))
        rounds["redis"].append(measure_redis(options))
    results = {label: medians(one) for label, one in rounds.items()}
    text = markdown(options, results)
    about = ("Each server runs one thread on its own core, and the load generator runs on another. 50\n"
             f"connections read {options.keys:,} keys of {KEY_BYTES} bytes with 100-byte values; depth is the"
             f" pipeline length.\nEach figure is the median of {options.rounds} runs of {options.seconds:g} s."
             " `kiln bench` loads Kiln and memcached. Redis is loaded by\nredis-benchmark, which has no open"
             " loop, and whose latencies are only roughly comparable.\n")
    print(f"{text}\n{about}")
    if options.markdown:
        options.markdown.write_text(f"# How does one node compare with memcached and Redis?\n\n{text}\n{about}")
    finish("side_by_side", options, {
        "servers": [{"server": label, "cases": found, "empty_kib": memory[0],
                     "loaded_kib": memory[1], "rounds": rounds[label]}
                    for label, (found, memory) in results.items()]}, True)


if __name__ == "__main__":
    main()
