"""Runs real applications on three Kiln nodes and on three memcached while servers restart and fail."""

import argparse
import math
import multiprocessing
import os
import shlex
import signal
import sys
from collections.abc import Callable, Collection
from dataclasses import asdict
from pathlib import Path

from blackbox.network import reason_to_skip
from common.report import arguments, finish

from .plays import APPLICATIONS, PLAYS, SERVERS, Job, run
from .records import Round
from .reports import report_on
from .tables import result_page
from .targets import REPEATED_PAUSES
from .ways import WAYS, Near, Way

#: More rounds than this are split between sets of servers, which can run side by side.
#: In four rounds a node is lost at most three times. A node that clients list is kept out of the ring only if it is
#: lost again within 10 s of each of two returns, which takes shorter rounds than the default. Any other node is kept
#: out from its third loss in ten minutes, for 10 s and doubling, and the next round would have to wait for it.
ROUNDS_PER_JOB = 4
#: The most violations of one rule that are printed. The JSON has all of them.
SHOWN_VIOLATIONS = 10


def positive(text: str) -> float:
    if not 0 < float(text) < float("inf"):
        raise argparse.ArgumentTypeError(f"{text} is not a positive number")
    return float(text)


def count(text: str) -> int:
    if not text.isdecimal() or int(text) == 0:
        raise argparse.ArgumentTypeError(f"{text!r} is not a positive whole number")
    return int(text)


def some_of(known: Collection[str]) -> Callable[[str], list[str]]:
    def names(text: str) -> list[str]:
        for name in text.split(","):
            if name not in known:
                raise argparse.ArgumentTypeError(f"{name!r} is none of: {', '.join(known)}")
        return [name for name in known if name in text.split(",")]

    return names


def plays(text: str) -> dict[str, int | None]:
    """Parses `steady,kill:20` into plays and their own numbers of rounds."""
    parts = [word.partition(":") for word in text.split(",")]
    return {some_of(PLAYS)(name)[0]: count(rounds) if colon else None for name, colon, rounds in parts}


def parse_options(words: list[str] | None = None) -> argparse.Namespace:
    parser = arguments(__doc__)
    parser.prog = "scripts/apps"
    add = parser.add_argument
    add("--plays", type=plays, default=",".join(PLAYS), help="the plays; kill:20 sets the rounds of one")
    add("--rounds", type=count, default=2, help="rounds of each play")
    add("--ways", type=some_of(WAYS), default=",".join(WAYS), help="the ways to connect; memcached has only the list")
    add("--names", type=count, default=1, help="names under which clients list HAProxy or the near node")
    add(
        "--near-socket",
        choices=["held", "own"],
        default="held",
        help="held: as by kiln-near.socket, with a restart at once; own: the node opens it, and restarts after 1 s",
    )
    add("--apps", type=some_of(APPLICATIONS), default=",".join(APPLICATIONS), help="the applications")
    add("--servers", type=some_of(SERVERS), default=",".join(SERVERS), help="the kinds of server")
    add("--outage", type=positive, default=5.0, help="seconds for which a server is dead, paused or cut off")
    add("--recovery", type=positive, default=16.0, help="seconds of traffic after that, before clients are reset")
    add("--load", type=positive, default=1.0, help="factor for the applications' page rates")
    add("--jobs", type=count, default=min(4, len(os.sched_getaffinity(0))), help="sets of servers that run in parallel")
    add(
        "--kiln-options",
        type=shlex.split,
        default="",
        help="more options for the nodes, as in --kiln-options='--save-to {directory}/{node}'",
    )
    add("--near-options", type=shlex.split, default="", help="more options for the near node")
    add(
        "--backups",
        choices=["none", "recipes", "all"],
        default="none",
        help="the keys that Kiln backs up; recipes: sessions, rate limits and WordPress's flush number",
    )
    add("--ignore-timeouts", action="store_true", help="do not hold timeouts against Kiln, for a busy machine")
    add("--logs", type=Path, metavar="FOLDER", help="write each round's bad pages and server logs there")
    return parser.parse_args(words)


def stop_on_first_signal() -> None:
    """Makes a job's process exit on SIGINT or SIGTERM, without letting the pool's own SIGTERM interrupt its cleanup."""
    signals = (signal.SIGINT, signal.SIGTERM)

    def stop(received: int, frame: object) -> None:
        for number in signals:
            signal.signal(number, signal.SIG_IGN)
        sys.exit(128 + received)

    for number in signals:
        signal.signal(number, stop)


def split(play: str, rounds: int) -> list[range]:
    """Divides the rounds of a play between as few sets of servers as possible."""
    if play == "pause-again":
        size = REPEATED_PAUSES
        rounds = size * math.ceil(rounds / size)
    else:
        size = math.ceil(rounds / math.ceil(rounds / ROUNDS_PER_JOB))
    return [range(first, min(first + size, rounds)) for first in range(0, rounds, size)]


def plan(options: argparse.Namespace) -> list[Job]:
    return [
        Job(
            servers=servers,
            way=way,
            play=play,
            rounds=rounds,
            applications=options.apps,
            load=options.load,
            outage_seconds=options.outage,
            recovery_seconds=options.recovery,
            kiln_flags=options.kiln_options,
            backups=options.backups,
            names=options.names,
            holds_near_socket=options.near_socket == "held",
            near_flags=options.near_options,
            logs=options.logs,
        )
        for play, own_rounds in options.plays.items()
        for rounds in split(play, own_rounds or options.rounds)
        for way in options.ways
        for servers in options.servers
        if (servers == "kiln" or way == Way.name) and (play != "near-kill" or way == Near.name)
    ]


def play_all(jobs: list[Job], processes: int) -> list[Round]:
    # Each job has a process to itself, because it enters a network namespace and sets variables.
    with multiprocessing.get_context("fork").Pool(min(processes, len(jobs)), stop_on_first_signal) as pool:
        longest_first = sorted(jobs, key=lambda job: -len(job.rounds))
        played = [one for rounds in pool.imap_unordered(run, longest_first) for one in rounds]
        # An idle worker can miss the SIGTERM that ends the block, and would then be awaited forever.
        pool.close()
        pool.join()
    return sorted(played, key=lambda one: (list(PLAYS).index(one.play), one.servers, one.number))


def main() -> None:
    options = parse_options()
    if reason := reason_to_skip():
        sys.exit(f"scripts/apps cannot run here: {reason}")
    if not (jobs := plan(options)):
        sys.exit("scripts/apps has nothing to run: memcached needs --ways list, and near-kill needs --ways near")
    rounds = play_all(jobs, options.jobs)
    control = [played for played in rounds if played.servers == "memcached"]
    reports = [
        report_on(chosen, options.apps, options.load, options.ignore_timeouts, () if way == Way.name else control)
        for way in options.ways
        if (chosen := [played for played in rounds if played.way == way])
    ]
    print("\n\n".join(report.tables for report in reports))
    not_judged = [report.named(text) for report in reports for text in report.not_judged]
    if not_judged:
        print("\nNOT JUDGED:", *not_judged, sep="\n  ")
    missed = {title: found for report in reports for title, found in report.missed.items()}
    for title, found in missed.items():
        print(f"\nMISSED: {title}", *found[:SHOWN_VIOLATIONS], sep="\n  ")
    if options.markdown:
        tables = "\n\n".join(report.results for report in reports)
        options.markdown.write_text(result_page(tables, options.outage, options.recovery, options.backups != "none"))
    results = {
        "rows": [asdict(row) for report in reports for row in report.rows],
        "violations": {report.named(title): found for report in reports for title, found in report.violations.items()},
        "comparisons": [asdict(one) for report in reports for one in report.comparisons],
        "targets": [asdict(one) for report in reports for one in report.targets],
        "not_judged": not_judged,
    }
    finish("apps", options, results, not missed)


if __name__ == "__main__":
    main()
