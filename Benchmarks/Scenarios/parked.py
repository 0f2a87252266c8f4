#!/usr/bin/env python3
"""How long requests wait while arcs change hands: three nodes, then four, then three again.

    Benchmarks/Scenarios/parked.py [--rounds 3] [--rate 4000] [--markdown FILE]

Between the last command that the former owner of an arc executes and the first of the new one, commands that may change an
item wait at the node that their client talks to, and are sent again. `cluster_longest_resent_us` is the longest such wait.
Clients of all three nodes write 30 % of what they ask.
"""

import json
import signal
import subprocess
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
sys.path[:0] = [str(ROOT / "Benchmarks"), str(ROOT / "Tests/Support")]

from blackbox.cluster import Cluster, Node  # noqa: E402
from blackbox.faults import add, await_balance  # noqa: E402
from blackbox.servers import kiln_binary  # noqa: E402
from blackbox.waiting import wait_until  # noqa: E402
from common.page import write_page  # noqa: E402
from common.report import cluster_arguments, progress  # noqa: E402
from common.targets import at_most, conclude  # noqa: E402

KEYS = "100000"
#: The longest that a request may wait.
LIMIT_MS = 100.0


def load(nodes: list[Node], rate: int) -> subprocess.Popen[str]:
    """Clients that go on until they are told to end."""
    words = ["--clients", "30", "--routing", "any", "--keys", "zipf:0.99", "--key-count", KEYS, "--ratio", "3:7"]
    words += ["--value-size", "500", "--load", "--warmup", "0", "--rate", str(rate), "--time", "600", "--quiet"]
    servers = ",".join(node.name for node in nodes)
    return subprocess.Popen(
        [str(kiln_binary()), "bench", "load", "--server", servers, *words, "-o", "json"],
        stdout=subprocess.PIPE, text=True,
    )


def waits(nodes: list[Node]) -> tuple[int, float]:
    """Returns the number of requests that were resent since the last call, and the longest wait in milliseconds."""
    figures = [node.statistics("cluster") for node in nodes]
    for node in nodes:
        with node.connect() as connection:
            assert connection.ask_line(b"stats reset\r\n") == b"RESET"
    longest = max(int(figure["cluster_longest_resent_us"]) for figure in figures) / 1000
    return sum(int(figure["cluster_resent_requests"]) for figure in figures), longest


def go_through(rate: int) -> list[dict]:
    """One more node, and one less: what waited meanwhile."""
    rows = []
    with Cluster([1, 1, 1]) as cluster:
        await_balance(cluster)
        clients = load(cluster.nodes[:3], rate)
        try:
            wait_until(
                lambda: int(cluster.nodes[0].statistics()["cmd_get"]) > 1000, "all keys are stored", 60
            )
            waits(cluster.nodes)
            newcomer = add(cluster)
            await_balance(cluster)
            rows.append(dict(zip(("resent", "longest_ms"), waits(cluster.nodes[:3]), strict=True), what="3 to 4"))
            newcomer.stop()
            await_balance(cluster)
            rows.append(dict(zip(("resent", "longest_ms"), waits(cluster.nodes[:3]), strict=True), what="4 to 3"))
        finally:
            clients.send_signal(signal.SIGINT)
            report = json.loads(clients.communicate(timeout=30)[0])
        for operation in report["runs"][0]["operations"]:
            latency = operation["latency_ns"]
            counts = {name: operation[name] for name in ("requests", "hits", "errors")}
            times = {name: latency[name] for name in ("p50", "p99", "max")}
            progress(f"{operation['operation']}: {counts}, nanoseconds: {times}")
    return rows


def main() -> None:
    parser = cluster_arguments(__doc__.split("\n")[0])
    parser.add_argument("--rounds", type=int, default=3, help="times that a node comes and goes")
    parser.add_argument("--rate", type=int, default=4000, help="requests a second")
    options = parser.parse_args()
    lines = ["| nodes | requests that waited | longest wait |", "|---|---:|---:|"]
    rows = []
    for _ in range(options.rounds):
        for row in go_through(options.rate):
            rows.append(row)
            lines.append(f"| {row['what']} | {row['resent']} | {row['longest_ms']:.1f} ms |")
            progress(lines[-1])
    print("\n".join(lines))
    verdicts = [at_most("longest wait of a request, in ms", max(row["longest_ms"] for row in rows), LIMIT_MS)]
    write_page(options, "Requests that wait during a hand-off", [
        f"""Requests that had to wait between the old and the new owner, while a fourth node joins and leaves. Each of
        the {options.rounds} runs has a new cluster and {options.rate:,} requests a second, of which 30 % are writes.""",
        "\n".join(lines),
    ])
    conclude("parked", options, rows, verdicts)


if __name__ == "__main__":
    main()
