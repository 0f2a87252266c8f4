#!/usr/bin/env python3
"""Runs both parts of `kiln bench near`, and writes their tables as one result."""

import re
import subprocess
import sys
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1]))
sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "Tests/Support"))
from common.page import write_page
from common.report import arguments, finish

RUNS = (("--keys", "1000000", "--zipf", "0.99", "--machines", "5"), ("--writes",))


def without_targets(output: str) -> str:
    """Keeps the figure of each verdict, as in `ok  473 ms with a stopped holder (at most 600 ms)`."""
    return re.sub(r"(?m)^(?:ok|MISSED) +(.*?)(?: \([^()]*\))?$", r"\1", output)


def main() -> None:
    options = arguments(__doc__).parse_args()
    parts, is_met = [], True
    for words in RUNS:
        done = subprocess.run([options.ours, "bench", "near", *words], stdout=subprocess.PIPE, text=True, check=False)
        if not done.stdout:
            sys.exit(done.returncode or 1)
        parts.append(f"```\n$ kiln bench near {' '.join(words)}\n{done.stdout}```\n")
        is_met = is_met and done.returncode == 0
    text = "\n".join(parts)
    print(text)
    method = "Nodes and clients share the machine. [bench.md](../../docs/reference/bench.md#near-nodes) has the method."
    write_page(options, "How many reads stay local, and what do writes pay?", [method, *map(without_targets, parts)])
    finish("near_share", options, {}, is_met)


if __name__ == "__main__":
    main()
