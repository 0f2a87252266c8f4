#!/usr/bin/env python3
"""What it costs two nodes that a gigabyte of items changes hands, and whether writes as fast as they come stop a hand-off.

    Benchmarks/Scenarios/moving.py [--gigabytes 1] [--markdown FILE]

First a full node gets a neighbour, which takes half of its items: processor time of both, and how long it took. Nobody asks them
for anything meanwhile. Then clients do nothing but write, as fast as they are answered, while a third node joins and leaves: the
stream of changes has to slow them down, and no hand-off may be called off.
"""

import json
import signal
import subprocess
import sys
import time
import urllib.request
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
sys.path[:0] = [str(ROOT / "Benchmarks"), str(ROOT / "Tests/Support")]

from blackbox.cluster import Cluster, Node  # noqa: E402
from blackbox.faults import add, await_balance  # noqa: E402
from blackbox.servers import kiln_binary  # noqa: E402
from blackbox.waiting import wait_until  # noqa: E402
from common.page import write_page  # noqa: E402
from common.report import cluster_arguments  # noqa: E402
from common.targets import at_least, at_most, conclude  # noqa: E402

VALUE_BYTES = 1000
#: Of a core, on either side.
SHARE_LIMIT = 0.20


def bench(nodes: list[Node], keys: int, *words: str) -> subprocess.Popen[str]:
    servers = ",".join(node.name for node in nodes)
    command = [str(kiln_binary()), "bench", "load", "--server", servers, "--key-count", str(keys), "--ratio", "1:0"]
    command += ["--value-size", str(VALUE_BYTES), "--warmup", "0", "--quiet", "-o", "json", *words]
    return subprocess.Popen(command, stdout=subprocess.PIPE, text=True)


def is_balanced(cluster: Cluster) -> bool:
    if len(cluster.nodes[0].verb("members")["members"]) < len(cluster.nodes):
        return False
    answer = cluster.nodes[0].verb("rebalance")
    return not answer["hand_offs"] and answer["remaining_share"] == 0


def move(gigabytes: float) -> dict[str, float]:
    """Half of a node's items go to another one."""
    keys = int(2 * gigabytes * 1e9 / VALUE_BYTES)
    memory = int(2 * gigabytes * 1500) + 256
    with Cluster([1], "-m", str(memory)) as cluster:
        source = cluster.nodes[0]
        bench([source], keys, "--load", "--time", "0.5").communicate()
        before = int(source.statistics()["curr_items"])
        start, spent = time.monotonic(), source.cpu_seconds()
        target = add(cluster)
        wait_until(
            lambda: is_balanced(cluster) and int(target.statistics()["curr_items"]) > before / 3,
            "the newcomer has its half", 900,
        )
        seconds = time.monotonic() - start
        moved = int(target.statistics()["curr_items"])
        return {
            "items": before,
            "moved_gb": moved * VALUE_BYTES / 1e9,
            "seconds": seconds,
            "source_share": (source.cpu_seconds() - spent) / seconds,
            "target_share": target.cpu_seconds() / seconds,
        }


def hand_offs(nodes: list[Node]) -> dict[str, int]:
    """Counts the hand-offs by outcome, as all nodes have reported them."""
    ended = {"completed": 0, "aborted": 0}
    for node in nodes:
        with urllib.request.urlopen(f"http://127.0.0.1:{node.http_port}/metrics", timeout=10) as answer:
            for line in answer.read().decode().splitlines():
                for outcome in ended:
                    if line.startswith("kiln_handoff_total") and f'"{outcome}"' in line:
                        ended[outcome] = max(ended[outcome], int(float(line.split()[-1])))
    return ended


def write_hard() -> dict[str, float]:
    """Nothing but writes while a node comes and goes."""
    with Cluster([1, 1]) as cluster:
        await_balance(cluster)
        clients = bench(cluster.nodes, 20_000, "--clients", "30", "--routing", "any", "--time", "600")
        time.sleep(2)
        newcomer = add(cluster)
        await_balance(cluster)
        newcomer.process.send_signal(signal.SIGTERM)
        newcomer.process.wait(30)
        await_balance(cluster)
        clients.send_signal(signal.SIGINT)
        run = json.loads(clients.communicate(timeout=30)[0])["runs"][-1]
        ended = hand_offs(cluster.live())
        longest = max(operation["latency_ns"]["max"] for operation in run["operations"])
        return {**ended, "writes": run["requests"], "errors": run["errors"], "longest_ms": longest / 1e6}


def main() -> None:
    parser = cluster_arguments(__doc__.split("\n")[0])
    parser.add_argument("--gigabytes", type=float, default=1, help="that change hands")
    options = parser.parse_args()
    moved, written = move(options.gigabytes), write_hard()
    lines = [
        f"{moved['moved_gb']:.2f} GB moved in {moved['seconds']:.1f} s, or {moved['seconds'] / moved['moved_gb']:.1f} s per GB."
        f" That took {moved['source_share']:.1%} of a core at the source and {moved['target_share']:.1%} at the target.",
        f"During {written['writes']:,} writes, {written['completed']} hand-offs completed and {written['aborted']} were"
        f" cancelled. {written['errors']} writes failed, and the longest took {written['longest_ms']:.1f} ms.",
    ]
    print("\n".join(lines))
    verdicts = [
        at_most("share of a core that moving takes, on the busier node",
                max(moved["source_share"], moved["target_share"]), SHARE_LIMIT),
        at_most("hand-offs cancelled under writes", written["aborted"], 0),
        at_least("hand-offs completed under writes", written["completed"], 1),
    ]
    write_page(options, "The cost of moving items", [
        f"""A second node joins an idle node that holds {moved['items']:,} values of {VALUE_BYTES:,} bytes, and takes
        half of them. {lines[0]}""",
        f"In another cluster, 30 clients write at full speed to two nodes while a third joins and leaves. {lines[1]}",
    ], verdicts)
    conclude("moving", options, {"moved": moved, "written": written}, verdicts)


if __name__ == "__main__":
    main()
