#!/usr/bin/env python3
"""Measures hot keys of every kind on Kiln and on memcached. It needs root and a C compiler.

    Benchmarks/Scenarios/pool.py [--only TEXT...] [--markdown FILE]

The modules in Benchmarks/hot_keys measure through near nodes. This file measures a cluster without them, and a
memcached pool of the same size. There, control groups limit every server to the same share of one CPU. That makes the
servers the bottleneck, as if each had its own machine, and leaves the rest of this machine to the load generator.
"""

import argparse
import statistics
import sys
from contextlib import ExitStack
from dataclasses import asdict, dataclass, field
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parents[2]
sys.path[:0] = [str(ROOT / "Benchmarks"), str(ROOT / "Tests/Support")]

from applications.fleets import SIZE  # noqa: E402
from blackbox.cluster import Cluster  # noqa: E402
from blackbox.faults import await_balance  # noqa: E402
from blackbox.network import reason_to_skip  # noqa: E402
from blackbox.servers import Server  # noqa: E402
from common.caps import Cap  # noqa: E402
from common.costs import bench  # noqa: E402
from common.page import show_table, write_page  # noqa: E402
from common.plot import write_plot  # noqa: E402
from common.report import arguments, progress  # noqa: E402
from common.targets import Verdict, conclude  # noqa: E402
from common.teaching import teach  # noqa: E402
from hot_keys import cpu, expiry, links  # noqa: E402
from hot_keys.machines import MAX_ITEM_SIZE, Site  # noqa: E402

KEYS, CLIENTS = 20_000, 64
READS = ("--clients", str(CLIENTS), "--ratio", "0:1")
#: The number of keys and their distribution, by column title.
LOADS = {"Zipf 1.3": (KEYS, "zipf:1.3"), "one hot key": (1, "uniform")}
HASHING = "pymemcache"
BASELINE = "memcached, server list"
#: Misses are cheaper than hits, so a run with more of them than this would overstate the rate.
MIN_HIT_RATIO = 0.99
#: The parts that use near nodes, by the first word of their rows' names. Each module has `ROWS`, `measure`, `verdicts`
#: and `section`.
PARTS = {"cpu": cpu, "links": links, "expiry": expiry}
#: The name that selects the part without near nodes.
CAPPED = "capped"

Rates = dict[str, dict[str, float]]


@dataclass(frozen=True)
class Setup:
    """Servers, and how `kiln bench --routing` spreads requests over them."""

    servers: list[str]
    routing: str


@dataclass
class Report:
    """The page's blocks, the figures by row name, and the targets."""

    blocks: list[str] = field(default_factory=list)
    figures: dict[str, Any] = field(default_factory=dict)
    verdicts: list[Verdict] = field(default_factory=list)


def start(stack: ExitStack, nodes: int, percent: int) -> dict[str, Setup]:
    """Starts, fills and limits all servers, and returns the ways to reach them."""
    pool = [stack.enter_context(Server("memcached", "-t", "1")) for _ in range(nodes)]
    default = stack.enter_context(Cluster([1] * nodes))
    await_balance(default)
    listed = stack.enter_context(Cluster([1] * nodes))
    teach(listed, HASHING, KEYS)
    pool_names, default_names, listed_names = (
        [server.name for server in servers] for servers in (pool, default.nodes, listed.nodes)
    )
    for name in [*pool_names, default_names[0], listed_names[0]]:
        bench(name, [*READS, "--key-count", str(KEYS), "--load", "--requests", "100", "--warmup", "0"])
    for number, server in enumerate([*pool, *default.nodes, *listed.nodes]):
        stack.callback(Cap(str(number), server.process.pid, percent).lift)
    return {
        BASELINE: Setup(pool_names, HASHING),
        "Kiln, server list": Setup(listed_names, HASHING),
        "Kiln, one balanced address": Setup(default_names, "sticky"),
    }


def hits_per_second(setup: Setup, keys: int, distribution: str, seconds: int) -> float:
    """Runs one load, after a warmup that is long enough for hot keys to be copied."""
    words = f"--key-count {keys} --keys {distribution} --routing {setup.routing} --time {seconds} --warmup 1.5"
    run = bench(",".join(setup.servers), [*READS, *words.split()])
    if not run["verdict"]["valid"]:
        sys.exit(f"{setup}: {run['verdict']['reasons']}; lower --percent to make the servers the bottleneck")
    reads = next(operation for operation in run["operations"] if operation["operation"] == "get")
    if reads["hit_ratio"] < MIN_HIT_RATIO:
        sys.exit(f"{setup}: hit ratio {reads['hit_ratio']:.3f} although all keys were stored; is the machine busy?")
    return float(reads["requests"] * reads["hit_ratio"] / run["seconds"])


def measure(options: argparse.Namespace) -> Rates:
    """Returns the median rate by setup and load. Setups alternate, so that drift affects all of them alike."""
    samples: dict[str, dict[str, list[float]]] = {}
    with ExitStack() as stack:
        setups = start(stack, options.nodes, options.percent)
        for load, (keys, distribution) in LOADS.items():
            for _ in range(options.rounds):
                for name, setup in setups.items():
                    rate = hits_per_second(setup, keys, distribution, options.seconds)
                    samples.setdefault(name, {}).setdefault(load, []).append(rate)
                    progress(f"{load}: {name}: {rate:,.0f}/s")
    return {name: {load: statistics.median(rates) for load, rates in loads.items()} for name, loads in samples.items()}


def table(rates: Rates) -> str:
    """Formats each rate with its ratio to the memcached pool's."""
    lines = [
        [name, *(f"{loads[load]:,.0f}/s ({loads[load] / rates[BASELINE][load]:.2f})" for load in LOADS)]
        for name, loads in rates.items()
    ]
    return show_table(["servers and clients", *LOADS], lines)


def add_capped_servers(report: Report, options: argparse.Namespace) -> None:
    """Measures the servers without near nodes, and writes their plot."""
    rates = report.figures[CAPPED] = measure(options)
    by_load = {load: {name: rates[name][load] for name in rates} for load in LOADS}
    report.blocks += [
        "## Reads without near nodes",
        f"Hits per second of {options.nodes} servers, and in parentheses the ratio to the memcached pool.",
        table(rates),
        write_plot(options, "Hits per second (more is better)", by_load, digits=0),
        """- **Server list:** the client hashes each key to a server, as Django's does. The cluster has learnt that
        before the runs, so that server owns the key.
        - **One balanced address:** each connection stays with one node, and connections are spread evenly, as a TCP
        load balancer would spread them. No balancer runs, so its own cost is not included.""",
        f"""All servers run on one machine, each with one thread and limited to {options.percent} % of a CPU.
        {CLIENTS} clients of `kiln bench` read {KEYS:,} keys with 100-byte values, without pipelining.
        Each figure is the median of {options.rounds} runs of {options.seconds} s.""",
        """The caps show whether a hot key overloads one server while others are idle. They also magnify a node's fixed
        CPU cost, so [throughput](throughput.md) is measured without them.""",
    ]


def add_near_nodes(report: Report, options: argparse.Namespace, rows: dict[str, list[Any]]) -> None:
    """Measures these rows of each part."""
    if reason := reason_to_skip():
        sys.exit(f"this benchmark cannot run here: {reason}")
    report.blocks.append(
        f"""Unless a section says otherwise, Kiln has the files of `kiln init`: {SIZE} cache nodes with TLS, and a near
        node on each application machine. memcached is one server that the clients ask directly, without TLS. Each
        cache node and memcached has one thread, and accepts items of {MAX_ITEM_SIZE[:-1]} MiB. Every machine is a
        network namespace on one host, and no setting names a hot key."""
    )
    with ExitStack() as stack:
        site = Site(stack)
        for name, selected in rows.items():
            part = PARTS[name]
            length = options.pairs if part is cpu else options.paced_seconds
            results = {row: part.measure(site, row, length) for row in selected}
            report.blocks += part.section(results, length)
            for row, result in results.items():
                report.figures[f"{name}: {row.name}"] = asdict(result)
                report.verdicts += part.verdicts(row, result)


def main() -> None:
    parser = arguments(__doc__.splitlines()[0])
    parser.add_argument(
        "--only",
        nargs="+",
        default=[""],
        metavar="TEXT",
        help=f"run only the rows whose names contain one of these; a name starts with {', '.join(PARTS)} or {CAPPED},"
        " as in 'links: 5 MB'",
    )
    parser.add_argument("--pairs", type=int, default=5, help="cpu: runs of each cache and row")
    parser.add_argument("--paced-seconds", type=int, default=6, help="links and expiry: length of one run")
    parser.add_argument("--nodes", type=int, default=3, help="capped: servers in the cluster and in the pool")
    parser.add_argument("--percent", type=int, default=10, help="capped: share of a CPU for each server")
    parser.add_argument("--seconds", type=int, default=3, help="capped: length of one run")
    parser.add_argument("--rounds", type=int, default=3, help="capped: runs of each setup and load")
    options = parser.parse_args()

    def is_selected(name: str) -> bool:
        return any(text in name for text in options.only)

    rows = {
        name: selected
        for name, part in PARTS.items()
        if (selected := [row for row in part.ROWS if is_selected(f"{name}: {row.name}")])
    }
    if not rows and not is_selected(CAPPED):
        parser.error(f"no row's name contains {' or '.join(map(repr, options.only))}")
    report = Report()
    if rows:
        add_near_nodes(report, options, rows)
    if is_selected(CAPPED):
        add_capped_servers(report, options)
    write_page(options, "What does a hot key cost?", report.blocks)
    conclude("pool", options, report.figures, report.verdicts)


if __name__ == "__main__":
    main()
