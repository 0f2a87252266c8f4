#!/usr/bin/env python3
"""Records every figure that the README shows, from one build. It needs root, two cores and an idle machine.

Kiln is built from this checkout. To measure another executable, set KILN_BINARY and pass --commit.
MEMCACHED_BINARY selects the memcached to compare with. If a benchmark fails, its previous page stays and the others
still run. The exit code is 2 if one failed, and 1 if all were recorded but one missed a target.
"""

import argparse
import os
import subprocess
import sys
import time

from record import REPOSITORY, BenchmarkFailed, add_options, choose_programs, output_of, record

#: The command for each page of Benchmarks/Results. The options keep the whole run to under an hour on two cores.
PAGES = {
    "pages": "Benchmarks/Scenarios/pages.py",
    "recommended": "Benchmarks/Scenarios/recommended.py",
    "throughput": "Benchmarks/Scenarios/throughput.py",
    "pool": "Benchmarks/Scenarios/pool.py --pairs 5 --rounds 5 --seconds 2",
    "side_by_side": "Benchmarks/Peers/side_by_side.py --rounds 5 --seconds 1",
    "large_values": "Benchmarks/Peers/large_values.py --pairs 3 --seconds 0.5",
    "near_share": "Benchmarks/Scenarios/near_share.py",
    "fills": "Benchmarks/Scenarios/fills.py",
    "failover": "Benchmarks/Scenarios/failover.py --faults 20 --stalls 0 --items",
    # memcached's stale values vary widely between crashes.
    "django": "scripts/apps django --rounds 10 --jobs 3",
    # This one comes last, because it leaves the machine loaded.
    "fleet": "Benchmarks/Scenarios/fleet.py",
}
RECORDED, MISSED, FAILED = range(3)
OUTCOMES = {RECORDED: "recorded", MISSED: "recorded; missed a target", FAILED: "FAILED; not recorded"}


def time_since(start: float) -> str:
    minutes, seconds = divmod(round(time.monotonic() - start), 60)
    return f"{minutes:2} min {seconds:2} s"


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    add_options(parser)
    parser.add_argument("pages", nargs="*", metavar="PAGE", help=f"record only these, of: {', '.join(PAGES)}")
    options = parser.parse_args()
    if unknown := [name for name in options.pages if name not in PAGES]:
        parser.error(f"{unknown[0]!r} is none of: {', '.join(PAGES)}")

    start = time.monotonic()
    subprocess.run([REPOSITORY / "scripts/setup", "figures"], check=True)
    commit, memcached = choose_programs(parser, options)
    version = output_of(memcached, "-V") if memcached else "a missing memcached"
    if version not in (REPOSITORY / "README.md").read_text(encoding="utf-8"):
        print(f"warning: the README does not compare with {version}; set MEMCACHED_BINARY", file=sys.stderr)
    # With this variable set, no script builds Kiln again.
    os.environ.setdefault("KILN_BINARY", str(REPOSITORY / ".build/release/kiln"))
    summary, worst = [], RECORDED
    for name in options.pages or PAGES:
        print(f"== {name}", flush=True)
        page_start = time.monotonic()
        try:
            status = record(name, PAGES[name].split(), options.directory, commit, memcached)
        except BenchmarkFailed as failure:
            print(failure, file=sys.stderr)
            status = FAILED
        summary.append(f"{name:14}{time_since(page_start)}  {OUTCOMES[status]}")
        worst = max(worst, status)
    print("", *summary, f"{'total':14}{time_since(start)}", sep="\n")
    return worst


if __name__ == "__main__":
    sys.exit(main())
