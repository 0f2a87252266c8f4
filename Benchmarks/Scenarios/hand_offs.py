#!/usr/bin/env python3
"""Nodes kill themselves (-9) at every point of a hand-off, while clients judge all they read.

    Benchmarks/Scenarios/hand_offs.py [--rounds 10] [--points source-stops,leader-ends] [--markdown FILE]

At each point whoever comes there first ends: the source, the target or the leader of four real nodes. The rest must have one
owner for every key, and finish or call off the hand-off by themselves; then the dead node comes back, and the hand-offs that
this makes lead to the next point. Three deaths to a cluster: a node that dies often is kept out for longer each time.

Only a build for tests ends itself: name it with --ours, `.build-tests/release/kiln` after `scripts/build-tests`.
"""

import statistics
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
sys.path[:0] = [str(ROOT / "Benchmarks"), str(ROOT / "Tests/Support")]

from blackbox.faults import POINTS, go_through  # noqa: E402
from common.page import write_page  # noqa: E402
from common.report import cluster_arguments, progress  # noqa: E402
from common.targets import conclude  # noqa: E402


#: Deaths of one cluster.
DEATHS = 3


def main() -> None:
    parser = cluster_arguments(__doc__.split("\n")[0])
    parser.add_argument("--rounds", type=int, default=1, help="deaths at each point")
    parser.add_argument("--points", default=",".join(POINTS), help="with commas between them")
    options = parser.parse_args()
    points = options.points.split(",")
    taken: dict[str, list[float]] = {point: [] for point in points}
    for start in list(range(0, len(points), DEATHS)) * options.rounds:
        for point, seconds in go_through(points[start : start + DEATHS]).items():
            taken[point].append(seconds)
            progress(f"{point}: one ring again after {seconds:.1f} s")
    lines = ["| node and point | deaths | ring recovered, median | longest |", "|---|---|---|---|"]
    for point, seconds in taken.items():
        lines.append(f"| {point} | {len(seconds)} | {statistics.median(seconds):.1f} s | {max(seconds):.1f} s |")
    print("\n".join(lines))
    write_page(options, "Deaths during a hand-off", [
        """One of four nodes under load is killed (`kill -9`) at each point of a hand-off. No read was stale, and every
        hand-off finished or was cancelled without intervention. The nodes are a test build, which is optimised, has
        assertions, and can kill itself at these points.""",
        "\n".join(lines),
    ])
    # All requirements were asserted during the run, so there are no verdicts.
    conclude("hand_offs", options, taken, [])


if __name__ == "__main__":
    main()
