#!/usr/bin/env python3
"""CPU time and page faults for values from 1 kB to 1 MB, local and forwarded, next to memcached."""

import statistics
import sys
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1]))
sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "Tests/Support"))
from blackbox.cluster import Cluster
from blackbox.servers import Server
from common.costs import GENERATOR_CPUS, SERVER_CPUS, Costs, pinned, run_load
from common.page import show_table, write_page
from common.plot import write_plot
from common.report import arguments, in_turn, progress
from common.targets import at_most, conclude

MEMORY_MB = 512
CLIENTS, WARMING_SECONDS = 8, 1.5
SIZES = (1_000, 10_000, 60_000, 100_000, 300_000, 1_000_000)
#: The bytes of all keys of one size, which is more than a CPU's caches hold.
DATA_BYTES = 200_000_000
#: Sizes whose logarithms are evenly spread from 1 kB to 1 MB.
MIXED_SIZES = ",".join(str(round(1_000 * 10 ** (step / 10))) for step in range(31))
LOCAL_LIMIT, FORWARDED_LIMIT, FAULT_LIMIT = 1.0, 2.5, 0.05


@dataclass(frozen=True)
class Case:
    name: str
    size: str
    keys: int
    ratio: str
    #: True if the keys do not fit in memory.
    evicts: bool = False


def cases() -> list[Case]:
    sized = [
        Case(f"{verb} {size // 1_000:,} kB", str(size), min(DATA_BYTES // size, 50_000), ratio)
        for size in SIZES
        for verb, ratio in (("set", "1:0"), ("get", "0:1"))
    ]
    return [*sized, Case("mixed sizes, full cache, 30 % sets", MIXED_SIZES, 8_000, "3:7", evicts=True)]


def start(stack: ExitStack) -> dict[str, list[Server]]:
    """Starts the servers of each way; clients connect to the first."""
    pair = Cluster([1, 0], "-m", str(MEMORY_MB), "--hot-keys", "off", disks=False, cpus=SERVER_CPUS)
    owner, entry = stack.enter_context(pair).nodes
    peer, local = (stack.enter_context(pinned(kind, MEMORY_MB)) for kind in ("memcached", "kiln"))
    return {"peer": [peer], "local": [local], "forwarded": [entry, owner]}


def measure(servers: list[Server], case: Case, seconds: float) -> Costs:
    words = ["--value-size", case.size, "--key-count", str(case.keys), "--clients", str(CLIENTS), "--ratio", case.ratio]
    words += ["--keys", "uniform", "--time", str(seconds), "--warmup", "0"]
    return run_load(servers, words, GENERATOR_CPUS)


def store(servers: list[Server], case: Case) -> None:
    """Stores the keys of a case twice, so that all memory has been used before."""
    words = ["--value-size", case.size, "--key-count", str(case.keys), "--clients", str(CLIENTS), "--ratio", "1:0"]
    run_load(servers, [*words, "--load", "--warmup", "0", "--requests", str(case.keys)], GENERATOR_CPUS)


def main() -> None:
    parser = arguments(__doc__)
    parser.add_argument("--pairs", type=int, default=5, help="times that the servers are measured, in turn")
    parser.add_argument("--seconds", type=float, default=1.0, help="measured time for each server in each round")
    parser.add_argument("--only", default="", help="measure only the cases with this in their name")
    options = parser.parse_args()
    rows, verdicts, figures = [], [], {}
    chosen = [case for case in cases() if options.only in case.name]
    for size in dict.fromkeys(case.size for case in chosen):
        # memcached moves memory between sizes only slowly, so each size gets new servers.
        with ExitStack() as stack:
            ways = start(stack)
            group = [case for case in chosen if case.size == size]
            for servers in ways.values():
                store(servers, group[0])
            for case in group:
                progress(case.name)
                found: dict[str, list[Costs]] = {way: [] for way in ways}
                for pair in range(options.pairs):
                    for way in in_turn(list(ways), pair):
                        found[way].append(measure(ways[way], case, options.seconds))
                local, forwarded = (
                    statistics.median(a.cpu_us / b.cpu_us for a, b in zip(found[way], found["peer"], strict=True))
                    for way in ("local", "forwarded")
                )
                # A node frees its buffers while the others take their turns, so warm it up again.
                measure(ways["forwarded"], case, WARMING_SECONDS)
                faults = measure(ways["forwarded"], case, options.seconds).faults
                peer = statistics.median(costs.cpu_us for costs in found["peer"])
                rows.append([case.name, f"{peer:.1f}", f"{local:.2f}", f"{forwarded:.2f}", f"{faults:.2f}"])
                figures[case.name] = {"peer_us": peer, "local": local, "forwarded": forwarded, "faults": faults}
    text = show_table(["load", "memcached, us", "local", "forwarded", "page faults, forwarded"], rows)
    fixed = [figures[case.name] for case in chosen if not case.evicts]
    verdicts += [
        at_most("the highest local ratio", max(one["local"] for one in figures.values()), LOCAL_LIMIT),
        at_most("the highest forwarded ratio", max(one["forwarded"] for one in figures.values()), FORWARDED_LIMIT),
        at_most(
            "the most page faults for a forwarded request of one size",
            max((one["faults"] for one in fixed), default=0),
            FAULT_LIMIT,
        ),
    ]
    method = f"""Each server has one thread and `-m {MEMORY_MB}`, and all share one core. {CLIENTS} clients run on
        another core. The ratios are Kiln's CPU time for a request over memcached's; a forwarded request counts both
        the entry node and the owner. Figures are medians of {options.pairs} rounds of {options.seconds:g} s, in which
        the servers take turns. The mixed sizes are spread evenly on a logarithmic scale from 1 kB to 1 MB."""
    ratios = {name: {way: one[way] for way in ("local", "forwarded")} for name, one in figures.items()}
    plot = write_plot(options, "CPU time per request, memcached = 1 (less is better)", ratios, reference=1)
    write_page(options, "What do forwarding and large values cost?", [method, plot, text])
    conclude("large_values", options, figures, verdicts)


if __name__ == "__main__":
    main()
