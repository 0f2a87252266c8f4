#!/usr/bin/env python3
"""A crowd comes to one key: how soon the load is balanced, and what requests take meanwhile.

    Benchmarks/Scenarios/hotspot.py [--percent 15] [--share 80] [--rounds 5] [--markdown FILE]

Five nodes of Kiln and five of memcached, each with a share of one processor of its own (control
groups, so root is needed), loaded in turn by `kiln bench hotspot`: 64 clients read 20,000 keys
evenly; then most requests are for one key; then all is as before. memcached's clients hash, as those
of a pool do. Balanced: of the reads that nodes answer from their own memory the busiest has at most
1.15 of the mean, in three windows of 100 ms in a row.
"""

import json
import statistics
import subprocess
import sys
from contextlib import ExitStack
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
sys.path[:0] = [str(ROOT / "Benchmarks"), str(ROOT / "Tests/Support")]

from blackbox.servers import kiln_binary  # noqa: E402
from common.page import write_page  # noqa: E402
from common.report import cluster_arguments, progress  # noqa: E402
from common.targets import Verdict, at_most, conclude  # noqa: E402
from crowd import CLIENTS, capped  # noqa: E402

KEYS = 20_000
PHASES = "4,6,14"
#: After the crowd has come, in every round.
BALANCED_SECONDS = 1.0


def crowd(servers: list[str], routing: str, share: int) -> dict:
    done = subprocess.run(
        [
            *(kiln_binary(), "bench", "hotspot", "--server", ",".join(servers)),
            *("--clients", CLIENTS, "--key-count", str(KEYS), "--ratio", "0:1", "--routing", routing),
            *("--share", str(share), "--phases", PHASES, "--warmup", "1", "--quiet", "-o", "json"),
        ],
        capture_output=True, text=True, check=False,
    )
    # Exit code 1 with results: the generator had no processor left, which all sides share.
    if done.returncode not in (0, 1) or not done.stdout:
        sys.exit(f"kiln bench: exit {done.returncode}\n{done.stderr}")
    report = json.loads(done.stdout)
    figures = {"balance": report["balance"]}
    for run in report["runs"]:
        reads = next(o for o in run["operations"] if o["operation"] == "get")
        latency = reads["latency_ns"]
        figures[run["phase"]] = {
            "rate": run["rate"], "p50": latency["p50"] / 1e6, "p99": latency["p99"] / 1e6,
        }
    return figures


def middle(rounds: list[dict], phase: str, name: str) -> float:
    return statistics.median(one[phase][name] for one in rounds)


def table(results: dict[str, list[dict]]) -> str:
    lines = [
        "| | phase | requests/s | p50 | p99 | busiest / mean |",
        "|---|---|---:|---:|---:|---:|",
    ]
    for name, rounds in results.items():
        for phase in ("before", "during", "after"):
            ratios = [one["balance"][phase] for one in rounds if one["balance"][phase] is not None]
            ratio = f"{statistics.median(ratios):.2f}" if ratios else "-"
            lines.append(
                f"| {name} | {phase} | {middle(rounds, phase, 'rate'):,.0f} |"
                f" {middle(rounds, phase, 'p50'):.2f} ms | {middle(rounds, phase, 'p99'):.1f} ms | {ratio} |"
            )
    lines.append("")
    for name, rounds in results.items():
        seconds = [one["balance"]["seconds_to_balance"] for one in rounds]
        known = sorted(value for value in seconds if value is not None)
        verdicts = [one["balance"]["verdict"] for one in rounds]
        if known:
            each = ", ".join(f"{value:.2f}" for value in known)
            lines.append(
                f"- {name}: balanced {statistics.median(known):.2f} s after the crowd began (median of"
                f" {len(known)} of {len(rounds)} rounds; each: {each})."
            )
        else:
            lines.append(f"- {name}: not seen to balance in {len(rounds)} rounds ({', '.join(sorted(set(verdicts)))}).")
    return "\n".join(lines) + "\n"


def judge(rounds: list[dict]) -> list[Verdict]:
    """Each round of Kiln's; one that could not be told, or was never balanced, has not shown it."""
    return [
        at_most(f"round {number}, {one['balance']['verdict']}: seconds until balanced",
                one["balance"]["seconds_to_balance"], BALANCED_SECONDS)
        for number, one in enumerate(rounds, 1)
    ]


def main() -> None:
    parser = cluster_arguments(__doc__.splitlines()[0])
    parser.add_argument("--percent", type=int, default=15, help="of a processor, for each server")
    parser.add_argument("--share", type=int, default=80, help="the crowd's part of all requests, in percent")
    parser.add_argument("--rounds", type=int, default=5, help="crowds for each system")
    options = parser.parse_args()
    results: dict[str, list[dict]] = {"Kiln": [], "memcached, hashed": []}
    with ExitStack() as stack:
        ours, theirs = capped(stack, KEYS, options.percent)
        for _ in range(options.rounds):
            results["Kiln"].append(crowd(ours, "sticky", options.share))
            results["memcached, hashed"].append(crowd(theirs, "ketama", options.share))
            progress({name: rounds[-1]["balance"] for name, rounds in results.items()})
    text, verdicts = table(results), judge(results["Kiln"])
    print(text)
    write_page(options, "A flash crowd on one key", [
        f"""Five Kiln nodes and five memcached servers are each limited to {options.percent} % of a core. {CLIENTS}
        clients read {KEYS:,} keys, and for 6 s one key gets {options.share} % of the requests. Each of Kiln's clients
        stays with one node, and memcached's hash the keys. Figures are medians of {options.rounds} runs.""",
        """The load is balanced once the busiest server answers at most 1.15 times the mean from its own memory, in
        three consecutive windows of 100 ms.""",
        text,
    ])
    conclude("hotspot", options, results, verdicts)


if __name__ == "__main__":
    main()
