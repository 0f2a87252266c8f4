#!/usr/bin/env python3
"""A crowd on few keys: Kiln's copies beside client-side hashing and beside copies without coherence.

    Benchmarks/Scenarios/crowd.py [--percent 15] [--seconds 4] [--rounds 3] [--markdown FILE]

Five nodes of Kiln and five of memcached, each with a share of one processor of its own (control
groups, so root is needed), loaded in turn by the same clients: 64, each with its own connection to
one server, or to a random one for each request; and, for memcached, to the one that owns the key,
as clients of a pool do. Kiln's clients, too, go to the owner for once: what forwarding costs is the
difference to the other two. memcached's sticky clients find every key on every server: the load is
spread perfectly, and nothing keeps the copies equal. The best of the rounds counts.
"""

import argparse
import json
import os
import subprocess
import sys
from contextlib import ExitStack, suppress
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
sys.path[:0] = [str(ROOT / "Benchmarks"), str(ROOT / "Tests/Support")]

from blackbox.cluster import Cluster  # noqa: E402
from blackbox.servers import Server, kiln_binary  # noqa: E402
from common.page import write_page  # noqa: E402
from common.report import cluster_arguments, progress  # noqa: E402
from common.targets import Verdict, at_least, conclude  # noqa: E402

NODES = 5
CLIENTS = "64"
PERIOD_MICROSECONDS = 20_000
# Name, keys, law, pipeline depths.
LOADS = [
    ("one key", 1, "uniform", (1, 16)),
    ("Zipf 1.3 over 20,000 keys", 20_000, "zipf:1.3", (1,)),
]
# Load, depth, ratio, and its lowest allowed value.
TARGETS = [
    ("one key", 1, "sticky / hashed", 4.0),
    ("one key", 1, "sticky / sticky", 1.0),
    ("one key", 1, "any / any", 0.9),
    ("one key", 16, "sticky / hashed", 4.0),
    ("Zipf 1.3 over 20,000 keys", 1, "sticky / hashed", 1.2),
]
# Kiln's way, and memcached's that it is divided by.
RATIOS = [("sticky", "hashed"), ("any", "hashed"), ("sticky", "sticky"), ("any", "sticky"), ("any", "any")]
LEGEND = """\
- `hashed`: clients send each key to the one server that owns it.
- `sticky`, `any`: each client stays with one server, or picks a random one per request. For memcached, every server
  then has its own copy of each key, and nothing keeps the copies consistent.
- `owner`: clients use Kiln's routing table (`kiln bench --routing owner`).
"""


class Cap:
    """Gives a process a share of one processor, until it is lifted."""

    def __init__(self, name: str, pid: int, percent: int):
        quota = PERIOD_MICROSECONDS * percent // 100
        old = Path("/sys/fs/cgroup/cpu")
        self.group = (old if old.is_dir() else Path("/sys/fs/cgroup")) / f"crowd-{os.getpid()}-{name}"
        self.pid = pid
        self.group.mkdir()
        if old.is_dir():
            (self.group / "cpu.cfs_period_us").write_text(str(PERIOD_MICROSECONDS))
            (self.group / "cpu.cfs_quota_us").write_text(str(quota))
        else:
            (self.group / "cpu.max").write_text(f"{quota} {PERIOD_MICROSECONDS}")
        (self.group / "cgroup.procs").write_text(str(pid))

    def lift(self) -> None:
        with suppress(ProcessLookupError):
            (self.group.parent / "cgroup.procs").write_text(str(self.pid))
        self.group.rmdir()


def bench(servers: list[str], *words: str) -> dict:
    done = subprocess.run(
        [
            kiln_binary(), "bench", "load", "--server", ",".join(servers), "--clients", CLIENTS,
            "--ratio", "0:1", "--quiet", "-o", "json", *words,
        ],
        capture_output=True, text=True, check=False,
    )
    # Exit code 1 with results: the generator had no processor left, which all sides share.
    if done.returncode not in (0, 1) or not done.stdout:
        sys.exit(f"kiln bench: exit {done.returncode}\n{done.stderr}")
    return json.loads(done.stdout)["runs"][-1]


def rate(servers: list[str], keys: int, law: str, depth: int, routing: str, seconds: int) -> float:
    run = bench(
        servers, "--key-count", str(keys), "--keys", law, "--pipeline", str(depth),
        "--routing", routing, "--time", str(seconds), "--warmup", "1",
    )
    reads = next(o for o in run["operations"] if o["operation"] == "get")
    # Misses are cheaper than hits, and would overstate the rate.
    return reads["requests"] * reads["hit_ratio"] / run["seconds"]


def preload(servers: list[str], keys: int) -> None:
    for server in servers:
        bench([server], "--key-count", str(keys), "--load", "--requests", "100", "--warmup", "0")


def capped(stack: ExitStack, keys: int, percent: int, *flags: str) -> tuple[list[str], list[str]]:
    """Kiln's nodes and memcached's, each with the keys and that much of a processor."""
    cluster = stack.enter_context(Cluster([1] * NODES, "-c", "2000", *flags))
    pool = [
        stack.enter_context(Server("memcached", "-t", "1", "-c", "2000")) for _ in range(NODES)
    ]
    ours = [node.name for node in cluster.nodes]
    theirs = [server.name for server in pool]
    preload(ours[:1], keys)
    preload(theirs, keys)
    for number, server in enumerate([*cluster.nodes, *pool]):
        stack.callback(Cap(str(number), server.process.pid, percent).lift)
    return ours, theirs


def measure(options: argparse.Namespace) -> list[tuple[str, int, dict[str, float]]]:
    rows = []
    with ExitStack() as stack:
        # Keys of the smaller loads are among those of the largest.
        ours, theirs = capped(stack, max(keys for _, keys, _, _ in LOADS), options.percent)
        ways = [
            ("memcached, hashed", theirs, "ketama"), ("memcached, sticky", theirs, "sticky"),
            ("memcached, any", theirs, "any"), ("Kiln, sticky", ours, "sticky"),
            ("Kiln, any", ours, "any"), ("Kiln, owner", ours, "owner"),
        ]
        for name, keys, law, depths in LOADS:
            for depth in depths:
                best = {way: 0.0 for way, _, _ in ways}
                for _ in range(options.rounds):
                    for way, servers, routing in ways:
                        found = rate(servers, keys, law, depth, routing, options.seconds)
                        best[way] = max(best[way], found)
                        progress(f"{name}, depth {depth}: {way} {found:,.0f}/s")
                rows.append((name, depth, best))
    return rows


def ratios(best: dict[str, float]) -> dict[str, float]:
    """Kiln's rates over memcached's: a pool of hashing clients, and private copies asked both ways."""
    return {
        f"{ours} / {theirs}": best[f"Kiln, {ours}"] / best[f"memcached, {theirs}"]
        for ours, theirs in RATIOS
    }


def judge(rows: list[tuple[str, int, dict[str, float]]]) -> list[Verdict]:
    """The ratios that have a target."""
    found = {(name, depth): ratios(best) for name, depth, best in rows}
    return [
        at_least(f"{name}, depth {depth}: {ratio}", found[name, depth][ratio], bound)
        for name, depth, ratio, bound in TARGETS
    ]


def table(rows: list[tuple[str, int, dict[str, float]]]) -> str:
    ways = list(rows[0][2])
    names = list(ratios(rows[0][2]))
    lines = [
        "| load | depth | " + " | ".join(ways + names) + " |",
        "|---|---:|" + "---:|" * len(ways + names),
    ]
    for name, depth, best in rows:
        cells = [f"{best[way]:,.0f}/s" for way in ways]
        cells += [f"{ratio:.2f}" for ratio in ratios(best).values()]
        lines.append(f"| {name} | {depth} | " + " | ".join(cells) + " |")
    return "\n".join(lines) + "\n"


def main() -> None:
    parser = cluster_arguments(__doc__.splitlines()[0])
    parser.add_argument("--percent", type=int, default=15, help="of a processor, for each server")
    parser.add_argument("--seconds", type=int, default=4, help="length of a measurement")
    parser.add_argument("--rounds", type=int, default=3, help="measurements of each; the best counts")
    options = parser.parse_args()
    rows = measure(options)
    text, verdicts = table(rows), judge(rows)
    print(text)
    limits = f"are each limited to {options.percent} % of a core"
    runs = f"""Each figure is the hits per second of the best of {options.rounds} runs of {options.seconds} s. Depth is
        the pipeline length, and the ratios are Kiln's rate divided by memcached's."""
    write_page(options, "Hot keys compared with a memcached pool", [
        f"Five Kiln nodes and five memcached servers {limits}, and serve {CLIENTS} clients. {runs}",
        LEGEND,
        text,
    ])
    figures = [{"load": name, "depth": depth, "rates": best, "ratios": ratios(best)} for name, depth, best in rows]
    conclude("crowd", options, figures, verdicts)


if __name__ == "__main__":
    main()
