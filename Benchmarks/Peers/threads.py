#!/usr/bin/env python3
"""CPU time per request with 1 to 16 threads, for one key and for many, Kiln and memcached in turn.

Nothing is pinned. Half of the machine's cores get a load generator each, so a larger machine shows more contention.
"""

import argparse
import os
import statistics
import sys
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1]))
from common.generator import Generator, Load
from common.page import show_table, write_page
from common.report import add_markdown_option, arguments, in_turn, progress
from common.servers import Server
from common.targets import Verdict, at_most, conclude

MANY_KEYS = 10_000
CONNECTIONS = 64
#: Each load's number of keys, its share of writes in percent, and its target as a ratio to memcached.
LOADS: dict[str, tuple[int, int, float | None]] = {
    "many keys": (MANY_KEYS, 0, None),
    "one key": (1, 0, 0.8),
    "one key, 1 % writes": (1, 1, 1.0),
    "one key, 20 % writes": (1, 20, 1.0),
}


@dataclass
class Case:
    """One load at one number of threads, with each round's CPU microseconds per request."""

    threads: int
    depth: int
    load: str
    ours: list[float]
    peer: list[float]


def median_ratio(figures: list[float], bases: list[float]) -> float:
    return statistics.median(figure / base for figure, base in zip(figures, bases, strict=True))


def cpu_per_request(server: Server, case: Case, options: argparse.Namespace) -> float:
    """Loads a server from all generators at once, and returns its CPU microseconds per request."""
    keys, writes, _ = LOADS[case.load]
    connections = max(4, CONNECTIONS // options.generators)
    load = Load(depth=case.depth, connections=connections, keys=keys, write_percent=writes)
    with ThreadPoolExecutor(options.generators) as pool:
        runs = [pool.submit(Generator().measure, server, load, options.seconds) for _ in range(options.generators)]
    # Each generator divides the server's whole CPU time by its own requests.
    return float(1 / sum(1 / run.result()["srv_us/req"] for run in runs))


def measure(threads: int, options: argparse.Namespace) -> list[Case]:
    cases = [Case(threads, depth, load, [], []) for depth in (1, 16) for load in LOADS]
    for number in range(options.rounds):
        progress(f"-t {threads}, round {number + 1}/{options.rounds}")
        with (
            Server("kiln", options.ours, memory_mb=1024, threads=threads) as ours,
            Server("memcached", options.peer, memory_mb=1024, threads=threads) as peer,
        ):
            for server in (ours, peer):
                Generator().store(server, Load(keys=MANY_KEYS).data)
            for case in cases:
                for server, figures in in_turn([(ours, case.ours), (peer, case.peer)], number):
                    figures.append(cpu_per_request(server, case, options))
    return cases


def verdicts(cases: list[Case]) -> list[Verdict]:
    """Compares the worst case of each kind with its target."""
    found = []
    for load, (_, _, target) in LOADS.items():
        if target is not None:
            worst = max(median_ratio(case.ours, case.peer) for case in cases if case.load == load)
            found.append(at_most(f"{load}: highest ratio to memcached", worst, target))
    many, one = ([case.ours for case in cases if case.load == load] for load in ("many keys", "one key"))
    return [*found, at_most("one key: highest ratio to many keys", max(map(median_ratio, one, many)), 1.0)]


def cell(case: Case) -> str:
    return f"{statistics.median(case.ours):.2f} ({median_ratio(case.ours, case.peer):.2f})"


def main() -> None:
    parser = arguments(__doc__.splitlines()[0])
    add_markdown_option(parser)
    parser.add_argument("--threads", type=int, nargs="+", default=[1, 2, 4, 8, 16], help="values of -t")
    parser.add_argument("--rounds", type=int, default=3, help="times that each server is measured")
    parser.add_argument("--seconds", type=float, default=1.0, help="length of one measurement")
    parser.add_argument("--generators", type=int, default=max(1, (os.cpu_count() or 2) // 2), help="load generators")
    options = parser.parse_args()
    cases = [case for threads in options.threads for case in measure(threads, options)]
    rows = [cases[start : start + len(LOADS)] for start in range(0, len(cases), len(LOADS))]
    table = show_table(["-t", "pipeline", *LOADS], [[row[0].threads, row[0].depth, *map(cell, row)] for row in rows])
    method = f"""Figures are Kiln's CPU microseconds per request, and in brackets their ratio to memcached's. Each is
        the median of {options.rounds} runs of {options.seconds:g} s, with new servers that are measured in turn. Values
        have 100 bytes, and "many keys" are {MANY_KEYS:,}. The servers share all cores with the load generators
        ({options.generators}, with {CONNECTIONS} connections in all), so no more threads contend at once than the
        machine has cores."""
    targets = verdicts(cases)
    write_page(options, "Threads and one hot key", [method, table])
    conclude("threads", options, [vars(case) for case in cases], targets)


if __name__ == "__main__":
    main()
