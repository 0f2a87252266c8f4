#!/usr/bin/env python3
"""Twice as many requests as nodes can serve: they go on answering in time, and stay in their cluster.

    Benchmarks/Scenarios/overload.py [--percent 30] [--seconds 6] [--limit 100] [--markdown FILE]

Three nodes, each with a share of one processor of its own (control groups, so root is needed). First clients ask as
fast as they are answered: that is the peak. Then eight times as many connections ask at twice that rate, whatever is
answered. What is answered in time then has to be at least 80 % of the peak, nobody may be suspected, and the
coordinator stays the same.

In time is what comes within `--limit` milliseconds of its request: whoever waits longer has given up, and the work was
for nothing. That counts from the moment of sending, since most of what is due finds no free connection and never
reaches a node. The load generator shares the machine: as late as it sends what it could have sent it may read answers,
too, so as much is allowed on top.
"""

import sys
import time
from contextlib import ExitStack
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
sys.path[:0] = [str(ROOT / "Benchmarks"), str(ROOT / "Tests/Support")]

from blackbox.cluster import Cluster  # noqa: E402
from blackbox.faults import await_balance  # noqa: E402
from common.report import cluster_arguments  # noqa: E402
from common.targets import Verdict, at_least, at_most, conclude  # noqa: E402
from crowd import CLIENTS, Cap, bench  # noqa: E402

KEYS = "20000"
MORE_CLIENTS = "512"
GOODPUT = 0.8


def goodput(run: dict, limit_ms: float) -> dict[str, float]:
    """Returns the answers a second, and how many of them were in time."""
    lag = run["generator"]["lag_p99_ns"]
    times = [entry for one in run["operations"] for entry in one["latency_from_send_ns"]["histogram"]]
    in_time = sum(count for nanoseconds, count in times if nanoseconds <= limit_ms * 1e6 + lag)
    return {
        "answered": run["requests"] / run["seconds"],
        "in_time": in_time / run["seconds"],
        "errors": run["errors"],
        "generator_late_ms": lag / 1e6,
    }


def news(cluster: Cluster) -> list[str]:
    events = cluster.nodes[0].verb("events")["events"]
    return [event["text"] for event in events if any(word in event["text"] for word in ("suspect", "dead", "is the leader"))]


def table(peak: dict[str, float], overload: dict[str, float]) -> str:
    """Both runs below each other."""
    lines = [
        "| load | asked for | answered | in time | errors | the generator was late by, p99 |",
        "|---|---:|---:|---:|---:|---:|",
    ]
    rows = [
        (f"{CLIENTS} clients, as fast as they are answered", "", peak),
        (f"{MORE_CLIENTS} clients at twice that rate", f"{2 * peak['in_time']:,.0f}/s", overload),
    ]
    for name, asked, found in rows:
        # Nothing is due at a time where the next request follows the answer.
        late = f"{found['generator_late_ms']:.1f} ms" if asked else ""
        lines.append(
            f"| {name} | {asked} | {found['answered']:,.0f}/s | {found['in_time']:,.0f}/s | {found['errors']:,}"
            f" | {late} |"
        )
    return "\n".join(lines) + "\n"


def judge(peak: dict[str, float], overload: dict[str, float], noticed: list[str]) -> list[Verdict]:
    """Goodput, and the peace of the cluster."""
    return [
        at_least("answered in time, as a part of the peak", overload["in_time"] / peak["in_time"], GOODPUT),
        at_most("suspicions, deaths and new coordinators", len(noticed), 0),
    ]


def main() -> None:
    parser = cluster_arguments(__doc__.split("\n")[0])
    parser.add_argument("--percent", type=int, default=30, help="of a processor, for each node")
    parser.add_argument("--seconds", type=int, default=6, help="length of a measurement")
    parser.add_argument("--limit", type=float, default=100, help="milliseconds within which an answer counts")
    options = parser.parse_args()
    with ExitStack() as stack:
        cluster = stack.enter_context(Cluster([1, 1, 1], "-c", "2000"))
        await_balance(cluster)
        names = [node.name for node in cluster.nodes]
        bench(names[:1], "--key-count", KEYS, "--load", "--requests", "100", "--warmup", "0")
        for number, node in enumerate(cluster.nodes):
            stack.callback(Cap(f"overload-{number}", node.process.pid, options.percent).lift)
        time.sleep(2)
        words = ["--key-count", KEYS, "--time", str(options.seconds), "--warmup", "1"]
        peak = goodput(bench(names, *words), options.limit)
        before = news(cluster)
        words += ["--clients", MORE_CLIENTS, "--rate", str(int(2 * peak["in_time"])), "--on-error", "continue"]
        overload = goodput(bench(names, *words), options.limit)
        noticed = news(cluster)[len(before) :]
    text, verdicts = table(peak, overload), judge(peak, overload, noticed)
    print(text, *noticed, sep="\n")
    if options.markdown:
        options.markdown.write_text(
            "# Twice as many requests as three nodes can serve\n\nMade by `Benchmarks/Scenarios/overload.py` on"
            f" {time.strftime('%d %B %Y')}: {options.percent} % of a processor for each node, reads of {int(KEYS):,}"
            f" keys, {options.seconds} s each. In time is what is answered within {options.limit:g} ms of being sent,"
            f" and as much more as the load generator was late itself.\n\n{text}"
        )
    conclude("overload", options, {"peak": peak, "overload": overload, "noticed": noticed}, verdicts)


if __name__ == "__main__":
    main()
