#!/usr/bin/env python3
"""Runs `kiln bench resize`, and compares each phase with the time before the fourth node joined."""

import json
import subprocess
import sys
from pathlib import Path
from typing import Any

sys.path.insert(0, str(Path(__file__).resolve().parents[1]))
from common.page import show_table, write_page
from common.report import cluster_arguments, finish

PHASES = {"before": "before", "joining": "a node joins", "joined": "four nodes", "leaving": "it leaves"}


def p99_ms(run: dict[str, Any]) -> float:
    """Returns the 99th percentile of a phase's reads."""
    reads = next(operation for operation in run["operations"] if operation["operation"] == "get")
    return float(reads["latency_ns"]["p99"] / 1e6)


def row(run: dict[str, Any], before: dict[str, Any]) -> list[str]:
    return [
        PHASES.get(run["phase"], run["phase"]),
        f"{100 * run['hit_ratio']:.1f} %",
        f"{100 * (before['hit_ratio'] - run['hit_ratio']):.2f} points",
        f"{p99_ms(run):.2f} ms",
        f"{p99_ms(run) / p99_ms(before):.1f}",
        str(run["errors"]),
    ]


def main() -> None:
    parser = cluster_arguments(__doc__)
    parser.add_argument("--keys", type=int, default=1_000_000, help="items in the cluster")
    parser.add_argument("--rate", type=int, default=2_500, help="requests a second")
    parser.add_argument("--phases", default="8,15,4,15,4", help="seconds of each phase")
    options = parser.parse_args()
    words = (
        f"bench resize --load --key-count {options.keys} --keys zipf:0.99 --ratio 3:7 --value-size 100"
        f" --rate {options.rate} --clients 50 --memory 1024 --phases {options.phases}"
    )
    command = [options.ours, *words.split(), "--quiet", "-o", "json"]
    done = subprocess.run(command, stdout=subprocess.PIPE, text=True, check=False)
    if done.returncode not in (0, 1) or not done.stdout:
        sys.exit(f"kiln bench: exit {done.returncode}")
    runs = json.loads(done.stdout)["runs"]
    rows = [row(run, runs[0]) for run in runs]
    text = show_table(["phase", "hits", "drop in hits", "p99 of reads", "p99 / before", "errors"], rows)
    invalid = [f"- Invalid: {run['phase']}: {reason}." for run in runs for reason in run["verdict"]["reasons"]]
    print("\n".join(invalid))
    blocks = [
        f"""A cluster with {options.keys:,} items grows from three nodes to four and shrinks again, under a load with
        30 % writes. Servers and clients share the machine. The table is from one run of this command:""",
        f"```\nkiln {words}\n```",
        text,
        "\n".join(invalid),
        """On a machine with few CPUs, a higher p99 is mostly time that the processes wait for one. The result is
        meaningful only if the host takes no CPU time from the virtual machine (`steal` in `/proc/stat`).""",
        """Related results: [waiting requests](parked.md), [deaths during a hand-off](hand_offs.md),
        [uneven load](warm_arc.md) and [the CPU cost of moving items](moving.md).""",
    ]
    write_page(options, "A node joins and leaves under load", blocks)
    finish("rebalancing", options, rows, done.returncode == 0)


if __name__ == "__main__":
    main()
