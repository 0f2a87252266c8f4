#!/usr/bin/env python3
"""Turns the measurements of `kiln-simulate` into tables: elections and membership, or the spread of load.

KILN_SIMULATE names the executable; without it, it is built. The results do not depend on the machine.
"""

import argparse
import os
import re
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

from common.page import show_table, write_page
from common.report import arguments_without_servers, progress
from common.targets import Verdict, at_most, conclude

REPOSITORY = Path(__file__).resolve().parents[1]
#: The highest load over the mean that adaptive copies may leave on a balanced ring, by the number of nodes.
LOAD_TARGETS = {10: 1.10, 50: 1.30}
RINGS = {"as it is": "plain", "evened out": "balanced"}
TIMES = r"p50 (\d+) ms, p99 (\d+) ms, worst (\d+) ms"
CRASH = rf"first suspicion {TIMES}; dead to all {TIMES}; in peace (\d+) messages and (\d+) bytes"
MISTAKES = r"(\d+) healthy members declared dead, (\d+) times in (\d+) s, .* ([\d.]+) per member"

#: Runs the simulator with these arguments, and returns the lines that it prints.
Simulator = Callable[[str], list[str]]


def simulator() -> Simulator:
    program = os.environ.get("KILN_SIMULATE")
    if not program:
        subprocess.run([REPOSITORY / "scripts/build-tests", "kiln-simulate"], stdout=sys.stderr, check=True)
    path = program or REPOSITORY / ".build-tests/release/kiln-simulate"

    def run(words: str) -> list[str]:
        progress(f"kiln-simulate {words}")
        return subprocess.check_output([path, *words.split()], text=True).splitlines()

    return run


def fields(pattern: str, line: str) -> tuple[str, ...]:
    """Returns the groups of a pattern, and exits if the simulator printed something else, such as a failed seed."""
    match = re.search(pattern, line)
    if not match:
        sys.exit(f"unexpected output of kiln-simulate: {line}")
    return match.groups()


def elections(simulate: Simulator, seeds: int) -> list[str]:
    lines = simulate(f"--protocol raft --measure --seeds 1-{seeds} --nodes 3,5,7")
    rows = [fields(rf"(\d+) nodes.*{TIMES}; (\d+) without", line) for line in lines]
    return [
        "## Raft: from a leader's crash to the next leader",
        f"""Heartbeats are 50 ms apart and election timeouts are 300 to 600 ms. Each row is {seeds:,} seeds, with
        clients running.""",
        show_table(["nodes", "p50, ms", "p99", "worst", "seeds without a leader after 10 s"], rows),
    ]


def membership(simulate: Simulator, sizes: list[str]) -> list[str]:
    crashes, mistakes = [], []
    for size in sizes:
        members, seeds = size.split(":")
        crash, closed, *faults = simulate(f"--protocol swim --measure --seeds 1-{seeds} --nodes {members}")
        found, with_links = fields(CRASH, crash), fields(CRASH, closed)
        times = [" / ".join(part) for part in (found[:3], found[3:6], (with_links[2], with_links[5]))]
        crashes.append([members, seeds, *times, ", ".join(found[6:])])
        for line in faults:
            fault, dead, verdicts, seconds, rate = fields(rf"seeds, (.*): {MISTAKES}", line)
            mistakes.append([members, fault, seconds, dead, verdicts, rate])
    crash_columns = ["members", "seeds", "first suspicion: p50 / p99 / worst, ms", "dead to all: p50 / p99 / worst"]
    crash_columns += ["with closed links: first / all, worst", "messages, bytes per member and second"]
    mistake_columns = ["members", "fault", "simulated seconds", "healthy members declared dead", "false verdicts"]
    mistake_columns += ["per member and hour"]
    return [
        "## SWIM: from a crash to the first suspicion, and until all members know",
        """The period is 300 ms and the suspicion timeout 1.0 to 3.0 s (twice that for 1,000 members). Each cluster
        runs until gossip is quiet, then traffic is counted for 5 s, and then one member crashes.""",
        show_table(crash_columns, crashes),
        """The SWIM paper predicts that traffic per member does not grow with the cluster (Das, Gupta and Motivala,
        DSN 2002).""",
        "## SWIM: healthy members declared dead",
        """A false verdict counts once, however many members adopt it. Slow members pause together for the stated
        time, and are not counted themselves. Large clusters are not accurate at 30 % loss: healthy members are
        declared dead, and come back.""",
        show_table(mistake_columns, mistakes),
        """A zero means that none was seen in the simulated time. With 95 % confidence, the whole cluster's rate is then
        below three false verdicts in that time.""",
    ]


def clusters(simulate: Simulator, options: argparse.Namespace) -> list[Verdict]:
    blocks = [
        """The figures come from [`kiln-simulate --measure`](../../docs/internals/simulation.md#measuring),
        and a seed gives the same result on any machine. Time is virtual, with ticks of 10 ms. Links take 100 to
        600 us, and clocks drift by up to 1 %.""",
        *elections(simulate, options.elections),
        *membership(simulate, options.members.split(",")),
    ]
    write_page(options, "Elections and membership in simulated clusters", blocks)
    return []


def load(simulate: Simulator, options: argparse.Namespace) -> list[Verdict]:
    lines = simulate(f"--measure-load --nodes {options.nodes} --seeds 1-{options.rings}")
    columns, _, *cells = ([cell.strip() for cell in line.strip("|").split("|")] for line in lines)
    rows = [[nodes, RINGS[ring], *rest] for nodes, ring, *rest in cells]
    adaptive = columns.index("adaptive")
    verdicts = [
        at_most(f"{nodes} nodes, balanced ring, adaptive copies", max(loads), target)
        for nodes, target in LOAD_TARGETS.items()
        if (loads := [float(row[adaptive]) for row in rows if row[:2] == [str(nodes), "balanced"]])
    ]
    blocks = [
        f"""[`kiln-simulate --measure-load`](../../docs/internals/simulation.md#measuring)
        computes the load from the nodes' real placement and copy rules, without running requests, so the machine
        does not matter. The load has a million keys with a Zipf distribution and 50,000 requests a second per node,
        spread evenly over the nodes. Each cell is the busiest node's load divided by the mean, averaged
        over {options.rings} rings.""",
        """- **none:** only the owner serves a key. **fixed 3:** three nodes serve each hot key. **adaptive:** Kiln's
          policy decides, and copies the number of **hot keys** shown.
        - **balanced** ring: overrides keep each node's share within 5 % of the mean. **plain** ring: 160 points per
          node and no overrides, as when rebalancing is paused.
        - **uniform keys:** the same ring without hot keys, which shows the ring's own imbalance.""",
        show_table(columns, rows),
    ]
    write_page(options, "How evenly copies spread the load", blocks)
    return verdicts


def main() -> None:
    parts = {"clusters": clusters, "load": load}
    parser = arguments_without_servers(__doc__)
    parser.add_argument("part", choices=list(parts))
    parser.add_argument("--elections", type=int, default=1_000, help="clusters: seeds for each size of a Raft group")
    parser.add_argument("--members", default="5:100,8:50,10:50,64:10,1000:1", help="clusters: SWIM's SIZE:SEEDS")
    parser.add_argument("--nodes", default="10,50,200", help="load: the cluster sizes")
    parser.add_argument("--rings", type=int, default=3, help="load: rings of each size")
    options = parser.parse_args()
    conclude(f"simulated_{options.part}", options, {}, parts[options.part](simulator(), options))


if __name__ == "__main__":
    main()
