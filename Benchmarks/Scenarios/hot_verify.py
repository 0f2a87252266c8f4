#!/usr/bin/env python3
"""Reads of hot keys while the nodes that own and hold them are stopped and killed.

    Benchmarks/Scenarios/hot_verify.py [--reads 10000000] [--seconds 60] [--markdown FILE]

Five real nodes with disks and a cluster key; `kiln bench verify` reads and writes ten keys, five
percent of the operations are writes, and checks every value. Meanwhile one node after another is
stopped for a while (SIGSTOP) or killed (-9) and started again. Runs follow one another until so many
reads were checked, three of the first kind to one of the second:

- spared: clients use the two nodes that are spared; what they wait for is the cluster's doing
- anywhere: clients use all nodes, every node has its turn; a client of a stopped node waits with it
"""

import itertools
import json
import signal
import socket
import subprocess
import sys
import time
from dataclasses import asdict, dataclass, field
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
sys.path[:0] = [str(ROOT / "Benchmarks"), str(ROOT / "Tests/Support")]

from blackbox.cluster import ERRORS, Cluster  # noqa: E402
from blackbox.servers import kiln_binary  # noqa: E402
from common.page import write_page  # noqa: E402
from common.report import cluster_arguments, progress  # noqa: E402
from common.targets import Verdict, at_least, at_most, conclude  # noqa: E402

NODES = 5
SPARED = 2
#: What is done to a node: the signal, and for how long it is out.
FAULTS = [
    ("SIGSTOP, 0.3 s", signal.SIGSTOP, 0.3),
    ("SIGSTOP, 1.5 s", signal.SIGSTOP, 1.5),
    ("kill -9", signal.SIGKILL, 3.0),
    ("SIGSTOP, 6 s", signal.SIGSTOP, 6.0),
]
#: Between two faults: the node is back, and keys are copied again.
PAUSE_SECONDS = 1.5
#: Of writes that were acknowledged, where the client's own node was neither stopped nor killed.
LONGEST_WRITE_MS = 600


@dataclass
class Part:
    """The results of one part, over all its runs."""

    reads: int = 0
    misses: int = 0
    writes: int = 0
    refused: int = 0
    violations: int = 0
    copy_reads: int = 0
    rounds: int = 0
    suspended: int = 0
    seconds: float = 0.0
    faults: dict[str, int] = field(default_factory=dict)
    #: Of each run: median, p99, p99.9 and longest, in milliseconds.
    writes_took: list[list[float]] = field(default_factory=list)
    refusals_took: list[list[float]] = field(default_factory=list)


def free_ports(count: int) -> list[int]:
    sockets = [socket.create_server(("127.0.0.1", 0)) for _ in range(count)]
    ports = [one.getsockname()[1] for one in sockets]
    for one in sockets:
        one.close()
    return ports


def counters(cluster: Cluster) -> list[int]:
    names = ["copy_reads", "copy_rounds", "copy_rounds_suspended"]
    found = [node.statistics("cluster") for node in cluster.live()]
    return [sum(int(one[f"cluster_{name}"]) for one in found) for name in names]


def disturb(cluster: Cluster, victim: int, fault: tuple[str, signal.Signals, float]) -> None:
    """Takes a node out, and back in."""
    _, what, seconds = fault
    node = cluster.nodes[victim]
    if what == signal.SIGKILL:
        node.kill()
        time.sleep(seconds)
        cluster.restart(victim)
    else:
        node.process.send_signal(what)
        time.sleep(seconds)
        node.process.send_signal(signal.SIGCONT)


def run(part: Part, spares: bool, seconds: int, seed: int) -> None:
    ports = dict(enumerate(free_ports(NODES)))
    # With soft answers a write can wait for a takeover, which would hide the waits for copies that the target is about.
    with Cluster([1] * NODES, *(ERRORS if spares else ()), client_ports=ports) as cluster:
        used = cluster.nodes[:SPARED] if spares else cluster.nodes
        victims = itertools.cycle(range(SPARED, NODES) if spares else range(NODES))
        check = subprocess.Popen(
            [
                *(str(kiln_binary()), "bench", "verify", "--server"),
                ",".join(node.name for node in used),
                *("--clients", "32", "--key-count", "10", "--time", str(seconds)),
                *("--sets", "4", "--deletes", "0.5", "--cas", "0.5", "--seed", str(seed)),
                *("--quiet", "-o", "json", *(["--sticky"] if spares else [])),
            ],
            stdout=subprocess.PIPE,
            text=True,
        )
        end = time.monotonic() + seconds
        time.sleep(3)
        for fault in itertools.cycle(FAULTS):
            if time.monotonic() + fault[2] + PAUSE_SECONDS + 3 > end:
                break
            disturb(cluster, next(victims), fault)
            part.faults[fault[0]] = part.faults.get(fault[0], 0) + 1
            time.sleep(PAUSE_SECONDS)
        output, _ = check.communicate(timeout=120)
        copy_reads, rounds, suspended = counters(cluster)
    report = json.loads(output)
    part.reads += report["hits"]
    part.misses += report["misses"]
    part.writes += report["writes"] + report["conditional_writes"]
    part.refused += report["unknown_writes"]
    part.violations += len(report["violations"])
    part.copy_reads += copy_reads
    part.rounds += rounds
    part.suspended += suspended
    part.seconds += report["seconds"]
    for name, runs in [("write_latency", part.writes_took), ("refusal_latency", part.refusals_took)]:
        took = report[name]
        if took["count"]:
            keys = ["p50_ns", "p99_ns", "p99_9_ns", "longest_ns"]
            runs.append([took[key] / 1e6 for key in keys])
    if report["violations"] or report["error"]:
        print(json.dumps(report, indent=1)[:4000], file=sys.stderr)


def worst(runs: list[list[float]]) -> str:
    """Of each figure the highest of all runs."""
    if not runs:
        return "none"
    return " / ".join(f"{max(column):.1f}" for column in zip(*runs, strict=True))


def table(parts: dict[str, Part]) -> str:
    lines = [
        "| | " + " | ".join(parts) + " |",
        "|---|" + "---|" * len(parts),
    ]
    rows = {
        "values read and checked": lambda p: f"{p.reads:,}",
        "older than the last acknowledged write": lambda p: f"**{p.violations}**",
        "misses": lambda p: f"{p.misses:,}",
        "answered from copies, by surviving nodes": lambda p: f"{p.copy_reads:,}",
        "writes acknowledged": lambda p: f"{p.writes:,}",
        "latency of acknowledged writes": lambda p: worst(p.writes_took),
        "writes refused, or interrupted": lambda p: f"{p.refused:,}",
        "latency of refused writes": lambda p: worst(p.refusals_took),
        "invalidations (that waited for a lease)": lambda p: f"{p.rounds:,} ({p.suspended:,})",
        "faults": lambda p: ", ".join(f"{count} x {name}" for name, count in p.faults.items()),
        "seconds": lambda p: f"{p.seconds:.0f}",
    }
    for name, cell in rows.items():
        lines.append(f"| {name} | " + " | ".join(cell(part) for part in parts.values()) + " |")
    lines += ["", "The longest times in `anywhere` are those of the faults, so only those of `spared` have a target."]
    return "\n".join(lines) + "\n"


def judge(parts: dict[str, Part]) -> list[Verdict]:
    """Reads of all clients; how long writes took, of clients whose own node was spared."""
    return [
        at_most("reads older than the last acknowledged write", sum(p.violations for p in parts.values()), 0),
        at_most(
            "longest write of clients whose node was spared, in ms",
            max((took[-1] for took in parts["spared"].writes_took), default=None),
            LONGEST_WRITE_MS,
        ),
        # Otherwise the run proves too little.
        at_least("rounds that met a silent holder", sum(p.suspended for p in parts.values()), 1),
    ]


def main() -> None:
    parser = cluster_arguments(__doc__.split("\n")[0])
    parser.add_argument("--reads", type=int, default=10_000_000, help="to check, in all runs together")
    parser.add_argument("--seconds", type=int, default=60, help="of each run")
    options = parser.parse_args()
    parts = {"spared": Part(), "anywhere": Part()}
    for seed in itertools.count(1):
        name = "anywhere" if seed % 4 == 2 else "spared"
        run(parts[name], name == "spared", options.seconds, seed)
        checked = sum(part.reads for part in parts.values())
        progress(f"run {seed}, {name}: {checked:,} reads checked")
        if checked >= options.reads and seed >= 2:
            break
        if any(part.violations for part in parts.values()):
            break
    verdicts = judge(parts)
    text = table(parts)
    print(text)
    write_page(options, "Hot keys while nodes are paused and killed", [
        f"""32 clients of `kiln bench verify` use ten keys on five nodes, with 5 % writes, in runs of
        {options.seconds} s. Times are in milliseconds (median / p99 / p99.9 / longest), each from the worst run.""",
        """- `spared`: faults hit only the three nodes without clients. The cluster has `--outage-answers errors`, so the
        acknowledged writes show the wait for copies. By default, a write to a dead or paused owner
        [can also wait for the takeover](../../docs/reference/soft-answers.md#late-answers).
        - `anywhere`: faults also hit the clients' own nodes. The cluster has the default settings.""",
        text,
    ])
    conclude("hot_verify", options, {name: asdict(part) for name, part in parts.items()}, verdicts)


if __name__ == "__main__":
    main()
