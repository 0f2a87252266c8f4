#!/usr/bin/env python3
"""What it costs two nodes that items change hands, and whether writes as fast as they come stop a hand-off.

    Benchmarks/Scenarios/moving.py [--former KILN] [--markdown FILE]

First a full node gets a neighbour, which takes half of its items: processor time of both, and how long it took. With `--former`, clients'
latency is compared too. Then clients do nothing but write, as fast as they are answered, while a third node joins and leaves: the
stream of changes has to slow them down, and no hand-off may be called off.
"""

import json
import os
import signal
import statistics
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
from common.page import show_table, write_page  # noqa: E402
from common.report import add_former_option, arguments, in_turn  # noqa: E402
from common.targets import at_least, at_most, conclude  # noqa: E402

VALUE_BYTES = 1000
LOADED_KEYS = 600_000
RATES = (2_000, 10_000, 40_000)


def bench(nodes: list[Node], keys: int, *words: str) -> subprocess.Popen[str]:
    servers = ",".join(node.name for node in nodes)
    command = [os.environ.get("KILN_BENCH", str(kiln_binary())), "bench", "load", "--server", servers, "--key-count", str(keys), "--ratio", "1:0"]
    command += ["--value-size", str(VALUE_BYTES), "--warmup", "0", "--quiet", "-o", "json", *words]
    return subprocess.Popen(command, stdout=subprocess.PIPE, text=True)


def is_balanced(cluster: Cluster) -> bool:
    if len(cluster.nodes[0].verb("members")["members"]) < len(cluster.nodes):
        return False
    answer = cluster.nodes[0].verb("rebalance")
    return not answer["hand_offs"] and answer["remaining_share"] == 0


def move(keys: int, size: int, rate: int = 0) -> dict[str, float]:
    """Moves half of a node's items to another one, while clients read at ``rate``."""
    memory = keys * (size + 50) // 900_000 + 64
    with Cluster([1, 0], "-m", str(memory), "--after-outage", "keep") as cluster:
        source, target = cluster.nodes
        bench([source], keys, "--value-size", str(size), "--load", "--requests", "50").communicate()
        before = int(source.statistics()["curr_items"])
        reads = ["--value-size", str(size), "--ratio", "0:1", "--rate", str(rate), "--time", "600"]
        clients = bench(cluster.nodes, keys, *reads) if rate else None
        start, spent = time.monotonic(), [node.cpu_seconds() for node in cluster.nodes]
        source.verb("weight n1 1")
        while not is_balanced(cluster) or int(target.statistics()["curr_items"]) < before / 3:
            time.sleep(0.05)
            assert time.monotonic() - start < 900, "the newcomer does not get its half"
        seconds = time.monotonic() - start
        moved = int(target.statistics()["curr_items"])
        figures = {
            "items_per_s": moved / seconds,
            "gb_per_s": moved * size / seconds / 1e9,
            "source_us": (source.cpu_seconds() - spent[0]) / moved * 1e6,
            "target_us": (target.cpu_seconds() - spent[1]) / moved * 1e6,
        }
        if clients:
            clients.send_signal(signal.SIGINT)
            run = json.loads(clients.communicate(timeout=30)[0])["runs"][-1]
            figures["p99_us"] = run["operations"][0]["latency_ns"]["p99"] / 1e3
        return figures


def compare_under_load(former: str, ours: str, rate: int) -> dict[str, dict[str, float]]:
    """Returns the medians of three hand-offs under load with each of two builds, in turn."""
    runs: dict[str, list[dict[str, float]]] = {"former": [], "ours": []}
    for number in range(3):
        for name, binary in in_turn([("former", former), ("ours", ours)], number):
            os.environ["KILN_BINARY"] = binary
            runs[name].append(move(LOADED_KEYS, 100, rate))
    os.environ["KILN_BINARY"] = ours
    return {name: {key: statistics.median(run[key] for run in some) for key in some[0]} for name, some in runs.items()}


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
    parser = arguments(__doc__.split("\n")[0])
    add_former_option(parser)
    options = parser.parse_args()
    os.environ.setdefault("KILN_BENCH", options.ours)
    small, large, written = move(10_000_000, 100), move(4_000_000, 1_000), write_hard()
    idle = show_table(
        ["values", "items a second", "GB a second", "source, us an item", "target"],
        [[name, f"{one['items_per_s']:,.0f}", f"{one['gb_per_s']:.2f}", f"{one['source_us']:.2f}", f"{one['target_us']:.2f}"]
         for name, one in (("10 million of 100 B", small), ("4 million of 1 kB", large))])
    line = (
        f"During {written['writes']:,} writes, {written['completed']} hand-offs completed and {written['aborted']} were"
        f" cancelled. {written['errors']} writes failed, and the longest took {written['longest_ms']:.1f} ms.")
    print(line)
    verdicts = [
        at_least("values of 100 bytes a second, idle", round(small["items_per_s"]), 500_000),
        at_least("GB a second of 1 kB values, idle", large["gb_per_s"], 0.4),
        at_most("hand-offs cancelled under writes", written["aborted"], 0),
        at_least("hand-offs completed under writes", written["completed"], 1),
    ]
    blocks = ["An idle node with one thread gives half of its items to another one.", idle]
    loaded = {rate: compare_under_load(options.former, options.ours, rate) for rate in RATES} if options.former else {}
    if loaded:
        blocks += [
            f"""The same with {LOADED_KEYS:,} values of 100 B, while clients read from both nodes at a fixed rate. The former
            release is measured in turn, and figures are medians of three runs. The clients share the nodes' cores.""",
            show_table(
                ["reads a second", "items a second", "former release", "p99, us", "former release"],
                [[f"{rate:,}", *(f"{both[name][key]:,.0f}" for key in ("items_per_s", "p99_us") for name in ("ours", "former"))]
                 for rate, both in loaded.items()])]
        verdicts += [
            at_most(f"p99 at {rate:,} reads a second, over the former release's", both["ours"]["p99_us"] / both["former"]["p99_us"], 1)
            for rate, both in loaded.items()]
    blocks.append(f"In another cluster, 30 clients write at full speed to two nodes while a third joins and leaves. {line}")
    write_page(options, "How long does it take to move items?", blocks)
    conclude("moving", options, {"small": small, "large": large, "loaded": loaded, "written": written}, verdicts)


if __name__ == "__main__":
    main()
