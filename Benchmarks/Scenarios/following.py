#!/usr/bin/env python3
"""A default cluster that has learnt how its clients hash, compared with a memcached pool.

    Benchmarks/Scenarios/following.py [--routing gomemcache] [--percent 15] [--seconds 3] [--rounds 9] [--markdown FILE]

Five nodes and five memcached are each limited to the same share of a CPU (with control groups, so this needs root).
"""

import argparse
import statistics
import sys
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import asdict, dataclass
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
sys.path[:0] = [str(ROOT / "Benchmarks"), str(ROOT / "Tests/Support")]

from crowd import CLIENTS, NODES, Cap, bench  # noqa: E402

from blackbox.cluster import Cluster  # noqa: E402
from blackbox.servers import Server  # noqa: E402
from common.report import cluster_arguments, in_turn, progress  # noqa: E402
from common.targets import Verdict, at_least, at_most, conclude, markdown  # noqa: E402
from common.teaching import teach  # noqa: E402

KEYS = 20_000
HOT_KEY_ROUNDS = 3
#: Misses are cheaper than hits, so a run with more of them than this would overstate the rate.
MIN_HIT_RATIO = 0.99


@dataclass(frozen=True)
class Figures:
    """One run, or the medians of several."""

    rate: float
    median_us: float
    cpu_us: float


def run(servers: Sequence[Server], keys: int, routing: str, seconds: float, warmup: float) -> Figures:
    words = ("--key-count", str(keys), "--routing", routing, "--time", str(seconds), "--warmup", str(warmup))
    result = bench([server.name for server in servers], *words)
    reads = next(operation for operation in result["operations"] if operation["operation"] == "get")
    if reads["hit_ratio"] < MIN_HIT_RATIO:
        sys.exit(f"hit ratio {reads['hit_ratio']:.3f} although all keys were stored; is the machine busy?")
    if not result["verdict"]["valid"]:
        progress(f"the servers may not be the bottleneck ({result['verdict']['reasons']}); try a lower --percent")
    return Figures(result["rate"], reads["latency_ns"]["p50"] / 1e3, result["server_cpu_s_per_request"] * 1e6)


@contextmanager
def limited(servers: Sequence[Server], percent: int) -> Iterator[None]:
    with ExitStack() as stack:
        for number, server in enumerate(servers):
            stack.callback(Cap(str(number), server.process.pid, percent).lift)
        yield


def measure(options: argparse.Namespace) -> dict[str, list[Figures]]:
    """Returns the runs of each setup. The servers alternate, so that drift affects both alike."""
    runs: dict[str, list[Figures]] = {}
    hashing = options.routing
    with ExitStack() as stack:
        cluster = stack.enter_context(Cluster([1] * NODES, "-c", "2000"))
        pool = [stack.enter_context(Server("memcached", "-t", "1", "-c", "2000")) for _ in range(NODES)]
        for servers in (cluster.nodes, pool):
            load = ("--key-count", str(KEYS), "--routing", hashing, "--load", "--requests", "100", "--warmup", "0")
            bench([server.name for server in servers], *load)
        teach(cluster, hashing, KEYS)
        uniform = [("uniform keys, Kiln", cluster.nodes, hashing), ("uniform keys, memcached", pool, hashing)]
        hot = [
            ("one key, memcached", pool, hashing),
            ("one key, Kiln, one node per client", cluster.nodes, "sticky"),
            ("one key, Kiln, any node", cluster.nodes, "any"),
        ]
        for setups, keys, rounds, percent, warmup in (
            (uniform, KEYS, options.rounds, options.percent, 0.3),
            # A hot key needs a second to get its copies.
            (hot, 1, HOT_KEY_ROUNDS, options.hot_percent, 1.0),
        ):
            with limited([*cluster.nodes, *pool], percent):
                for number in range(rounds):
                    for name, servers, routing in in_turn(setups, number):
                        runs.setdefault(name, []).append(run(servers, keys, routing, options.seconds, warmup))
                        progress(f"{name}: {runs[name][-1].rate:,.0f}/s")
    return runs


def judge(runs: dict[str, list[Figures]]) -> list[Verdict]:
    def ratio(ours: str, theirs: str, figure: str) -> float:
        pairs = zip(runs[ours], runs[theirs], strict=True)
        return float(statistics.median(getattr(one, figure) / getattr(other, figure) for one, other in pairs))

    uniform = ("uniform keys, Kiln", "uniform keys, memcached")
    hot = [name for name in runs if name.startswith("one key, Kiln")]
    return [
        at_least("uniform keys: rate / memcached's", ratio(*uniform, "rate"), 1),
        at_most("uniform keys: median latency / memcached's", ratio(*uniform, "median_us"), 1),
        at_most("uniform keys: CPU time per get / memcached's", ratio(*uniform, "cpu_us"), 1),
        *(at_least(f"{name}: rate / memcached's", ratio(name, "one key, memcached", "rate"), 4) for name in hot),
    ]


def table(runs: dict[str, list[Figures]]) -> str:
    lines = ["| load and servers | gets | median latency | servers' CPU time per get |", "|---|---:|---:|---:|"]
    for name, some in runs.items():
        middle = Figures(*(statistics.median(getattr(one, field) for one in some) for field in asdict(some[0])))
        lines.append(f"| {name} | {middle.rate:,.0f}/s | {middle.median_us:.0f} µs | {middle.cpu_us:.2f} µs |")
    return "\n".join(lines) + "\n"


def page(options: argparse.Namespace, runs: dict[str, list[Figures]]) -> str:
    return f"""\
# A cluster that follows its clients, compared with a memcached pool

{table(runs)}
Five Kiln nodes with default settings and five memcached run on one machine, each limited to {options.percent} % of
a CPU ({options.hot_percent} % for one key).
{CLIENTS} clients of `kiln bench` read {KEYS:,} keys with 100-byte values, without pipelining. They hash as
{options.routing} does, except where the table says otherwise, and the cluster has learnt that before the runs.
The figures are medians of {options.rounds} runs of {options.seconds} s ({HOT_KEY_ROUNDS} runs for one key).
The ratios are medians over neighbouring runs.

With one key, five nodes share the work of one memcached, so the ratio would be 5 at equal CPU time per `get`. The
first table's last column shows why it is lower.
{markdown(judge(runs))}"""


def main() -> None:
    parser = cluster_arguments(__doc__.splitlines()[0])
    parser.add_argument("--routing", default="gomemcache", help="the clients' hash, as for kiln bench")
    parser.add_argument("--percent", type=int, default=15, help="share of a CPU for each server")
    parser.add_argument(
        "--hot-percent", type=int, default=5, help="the same for one key; the load generator must outrun five nodes"
    )
    parser.add_argument("--seconds", type=float, default=3, help="length of one run")
    parser.add_argument("--rounds", type=int, default=9, help="runs of each kind of server with uniform keys")
    options = parser.parse_args()
    runs = measure(options)
    print(table(runs))
    if options.markdown:
        options.markdown.write_text(page(options, runs))
    conclude("following", options, {name: [asdict(one) for one in some] for name, some in runs.items()}, judge(runs))


if __name__ == "__main__":
    main()
