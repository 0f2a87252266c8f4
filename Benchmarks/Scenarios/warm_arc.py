#!/usr/bin/env python3
"""Many warm keys on one node, none of them hot, and written: arcs follow the load.

    Benchmarks/Scenarios/warm_arc.py [--percent 15] [--seconds 360] [--writes 20] [--markdown FILE]

Five nodes, each with a share of one processor of its own (control groups, so root is needed). Half of all
requests are for 200 keys of one arc, the others for keys all over the ring. Copies don't help, since the keys
are written, too. Every two seconds each node is asked how much it has read and written in its own memory: how
much has the busiest over the mean, when is that at most 1.25 for good, and does anything move afterwards?
"""

import json
import random
import subprocess
import sys
import tempfile
import time
from contextlib import ExitStack
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
sys.path[:0] = [str(ROOT / "Benchmarks"), str(ROOT / "Tests/Support")]

from blackbox.cluster import Cluster  # noqa: E402
from blackbox.servers import kiln_binary  # noqa: E402
from common.page import write_page  # noqa: E402
from common.report import cluster_arguments, progress  # noqa: E402
from common.targets import Verdict, at_most, conclude, holds  # noqa: E402
from crowd import CLIENTS, Cap  # noqa: E402

WARM = 200
WINDOW_SECONDS = 2.0
LIMIT = 1.25


def warm_keys(cluster: Cluster) -> list[str]:
    """Keys of one arc: of that which has 200 first."""
    arcs: dict[int, list[str]] = {}
    for start in range(0, 1_000_000, 50):
        words = " ".join(f"warm:{number}" for number in range(start, start + 50))
        for item in cluster.nodes[0].verb(f"ring locate {words}")["keys"]:
            arc = arcs.setdefault(item["arc"], [])
            arc.append(item["key"])
            if len(arc) == WARM:
                return arc
    raise SystemExit("no arc has so many keys")


def trace(keys: list[str], writes: int, path: Path) -> None:
    """Half of the operations for the warm keys, half for 20,000 others."""
    dice = random.Random(1)
    with path.open("w") as file:
        for _ in range(200_000):
            key = dice.choice(keys) if dice.random() < 0.5 else f"other:{dice.randrange(20_000)}"
            file.write(f"{'set' if dice.randrange(100) < writes else 'get'},{key},100\n")


def operations(cluster: Cluster) -> list[int]:
    """Returns the operations of each node on its own keys, whichever node was asked."""
    numbers = [node.statistics() for node in cluster.nodes]
    return [int(of_node["cmd_get"]) + int(of_node["cmd_set"]) for of_node in numbers]


def load_moves(cluster: Cluster) -> dict[str, dict]:
    """Hand-offs that followed the load lately, as the first node has seen them."""
    return {json.dumps(move): move for move in cluster.nodes[0].verb("rebalance")["load_moves"]}


def smoothed(rows: list[tuple[float, float]]) -> list[tuple[float, float]]:
    """Means of five windows in a row, so that one quiet moment does not count."""
    return [
        (rows[index + 4][0], sum(ratio for _, ratio in rows[index : index + 5]) / 5) for index in range(len(rows) - 4)
    ]


def settled(smooth: list[tuple[float, float]]) -> tuple[float | None, float]:
    """Returns the time at which the load was first even, and the highest ratio after it."""
    first = next((seconds for seconds, ratio in smooth if ratio <= LIMIT), None)
    later = [ratio for seconds, ratio in smooth if first is not None and seconds > first]
    return first, max(later, default=0)


def judge(smooth: list[tuple[float, float]]) -> list[Verdict]:
    """The load becomes even, and stays so."""
    first, later = settled(smooth)
    return [
        holds(f"the busiest node gets down to {LIMIT} of the mean", first is not None),
        at_most("busiest / mean from then on", None if first is None else later, LIMIT),
    ]


def report(smooth: list[tuple[float, float]], moves: list[tuple[float, dict]]) -> str:
    """Describes when the load became even, whether it stayed so, the curve, and the moves."""
    first, later = settled(smooth)
    text = f"The busiest node started at {smooth[0][1]:.2f} times the mean load"
    if first is None:
        text += f", and never got down to {LIMIT}.\n"
    else:
        count = sum(seconds > first for seconds, _ in moves)
        text += (
            f", was at most {LIMIT} after {first:.0f} s, and later at most {later:.2f}."
            f" That took {len(moves) - count} hand-offs, and {count} followed.\n"
        )
    text += "\n| after | busiest / mean |\n|---|---|\n"
    text += "".join(f"| {seconds:.0f} s | {ratio:.2f} |\n" for seconds, ratio in smooth[::5])
    text += "\n| seen after | from | to | arcs | share of the ring | reason |\n|---|---|---|---|---|---|\n"
    for seconds, move in moves:
        text += f"| {seconds:.0f} s | {move['from']} | {move['to']} | {move['arcs']} | {move['share']:.2%} |"
        text += f" {move['because']} |\n"
    return text


def main() -> None:
    parser = cluster_arguments(__doc__.splitlines()[0])
    parser.add_argument("--percent", type=int, default=15, help="of a processor, for each node")
    parser.add_argument("--seconds", type=int, default=360, help="length of the load")
    parser.add_argument("--writes", type=int, default=20, help="of a hundred operations")
    options = parser.parse_args()
    rows: list[tuple[float, float]] = []
    moves: list[tuple[float, dict]] = []
    with ExitStack() as stack:
        cluster = stack.enter_context(Cluster([1] * 5, "-c", "2000"))
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        trace(warm_keys(cluster), options.writes, folder / "trace.csv")
        for number, node in enumerate(cluster.nodes):
            stack.callback(Cap(str(number), node.process.pid, options.percent).lift)
        load = subprocess.Popen(
            [
                *(kiln_binary(), "bench", "load", "--server", ",".join(node.name for node in cluster.nodes)),
                *("--clients", CLIENTS, "--keys", f"trace:{folder}/trace.csv", "--time", str(options.seconds + 20)),
                *("--warmup", "0", "--quiet", "--on-error", "continue"),
            ],
            stdout=subprocess.DEVNULL,
        )
        stack.callback(load.wait)
        stack.callback(load.terminate)
        start = time.monotonic()
        before = operations(cluster)
        known = load_moves(cluster)
        while (elapsed := time.monotonic() - start) < options.seconds:
            time.sleep(WINDOW_SECONDS)
            after = operations(cluster)
            rates = [new - old for new, old in zip(after, before, strict=True)]
            before = after
            ratio = max(rates) * len(rates) / max(sum(rates), 1)
            rows.append((elapsed + WINDOW_SECONDS, ratio))
            present = load_moves(cluster)
            moves += [(rows[-1][0], move) for key, move in present.items() if key not in known]
            known |= present
            progress(f"{rows[-1][0]:5.0f} s: busiest over mean {ratio:.2f}, {len(moves)} hand-offs, {rates}")
    smooth = smoothed(rows)
    text, verdicts = report(smooth, moves), judge(smooth)
    print(text)
    write_page(options, "Many warm keys on one node", [
        f"""Five nodes are each limited to {options.percent} % of a core, and serve {CLIENTS} clients for
        {options.seconds} s. Half of all requests go to {WARM} keys of one arc, and {options.writes} % are writes, so
        copies do not help. Loads are means over ten seconds.""",
        *text.split("\n\n"),
    ])
    conclude("warm_arc", options, {"busiest_over_mean": rows, "hand_offs": moves}, verdicts)


if __name__ == "__main__":
    main()
