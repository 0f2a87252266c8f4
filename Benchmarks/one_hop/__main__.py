"""Checks with real clients that a cluster learns how they hash, and moves its keys there with their items."""

import argparse
import multiprocessing
import sys
import traceback
from dataclasses import replace

from applications.__main__ import count, positive, some_of, stop_on_first_signal
from common.report import arguments, progress
from common.targets import Verdict, conclude, holds, shown

from .clients import KEPT_ITEMS, LIBRARIES, TRAFFIC_KEYS
from .plays import PLAYS, Job


def parse_options() -> argparse.Namespace:
    parser = arguments(__doc__)
    parser.prog = "scripts/one-hop"
    add = parser.add_argument
    add("--plays", type=some_of(PLAYS), default=",".join(PLAYS), help="the plays")
    add("--clients", type=some_of(LIBRARIES), default=",".join(LIBRARIES), help="the client libraries")
    add("--rate", type=count, default=300, help="keys that each client reads in a second")
    add("--items", type=count, default=1_000_000, help="items in the plays failover and grow")
    add("--jobs", type=count, default=6, help="clusters that run side by side")
    add("--patience", type=positive, default=1.0, help="factor for the limits on times, for a busy machine")
    options = parser.parse_args()
    return options


def run(job: Job) -> list[Verdict]:
    """Runs a play. One that fails is reported as a miss, so that the others can finish."""
    play, libraries = PLAYS[job.play]
    title = f"{job.play}, {job.library}" if len(libraries) > 1 else job.play
    try:
        verdicts = play(job)
    except Exception:
        traceback.print_exc()
        verdicts = [holds("the play ran to its end", False)]
    progress(f"{title}: {'ok' if all(verdict.is_reached for verdict in verdicts) else 'MISSED'}")
    return [replace(verdict, figure=f"{title}: {verdict.figure}") for verdict in verdicts]


def page(options: argparse.Namespace, verdicts: list[Verdict]) -> str:
    rows = "".join(f"| {one.figure} | {shown(one.value)} |\n" for one in verdicts)
    return f"""\
# Clusters that follow real clients

Each client has its default settings. It stores {KEPT_ITEMS:,} items, and then reads {options.rate} of {TRAFFIC_KEYS:,}
other keys a second and sets those that miss. Times count from its first request.
[The plays](../README.md#real-clients-in-one-hop) are described with the benchmarks.

| figure | measured |
|---|---:|
{rows}"""


def main() -> None:
    options = parse_options()
    jobs = [
        Job(play, library, options.rate, options.items, options.patience)
        for play in options.plays
        for library in PLAYS[play][1]
        if library in options.clients
    ]
    if not jobs:
        sys.exit("none of these plays uses one of these clients")
    with multiprocessing.get_context("fork").Pool(min(options.jobs, len(jobs)), stop_on_first_signal) as pool:
        verdicts = [verdict for some in pool.imap(run, jobs) for verdict in some]
        # An idle worker can miss the SIGTERM that ends the block, and would then be awaited forever.
        pool.close()
        pool.join()
    if options.markdown:
        options.markdown.write_text(page(options, verdicts))
    conclude("one_hop", options, {}, verdicts)


if __name__ == "__main__":
    main()
