"""Runs real applications on three Kiln nodes and on three memcached while servers restart and fail."""

import argparse
import multiprocessing
import shlex
import signal
import sys
from collections.abc import Callable, Collection
from dataclasses import asdict
from pathlib import Path

from blackbox.network import reason_to_skip
from common.report import cluster_arguments, finish

from .comparisons import compare
from .plays import APPLICATIONS, PLAYS, SERVERS, Job, run
from .records import Round
from .tables import comparison_table, loss_table, result_page, rule_table, summarise, table
from .verdicts import RULES

#: More rounds than this are split between sets of servers, which can run side by side.
#: In four rounds a node dies at most three times. A fourth death would put it on probation for 80 seconds.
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


def parse_options() -> argparse.Namespace:
    parser = cluster_arguments(__doc__)
    parser.prog = "scripts/apps"
    add = parser.add_argument
    add("--plays", type=plays, default=",".join(PLAYS), help="the plays; kill:20 sets the rounds of one")
    add("--rounds", type=count, default=2, help="rounds of each play")
    add("--apps", type=some_of(APPLICATIONS), default=",".join(APPLICATIONS), help="the applications")
    add("--servers", type=some_of(SERVERS), default=",".join(SERVERS), help="the kinds of server")
    add("--outage", type=positive, default=5.0, help="seconds for which a server is dead, paused or cut off")
    add("--recovery", type=positive, default=16.0, help="seconds of traffic after that, before clients are reset")
    add("--load", type=positive, default=1.0, help="factor for the applications' page rates")
    add("--jobs", type=count, default=4, help="sets of servers that run side by side")
    add(
        "--kiln-options",
        type=shlex.split,
        default="",
        help="more options for the nodes, as in --kiln-options='--memory-file {directory}/{node}'",
    )
    add("--ignore-timeouts", action="store_true", help="do not hold timeouts against Kiln, for a busy machine")
    add("--logs", type=Path, metavar="FOLDER", help="write each round's bad pages and server logs there")
    return parser.parse_args()


def stop_on_first_signal() -> None:
    """Makes a job's process exit on SIGINT or SIGTERM, without letting the pool's own SIGTERM interrupt its cleanup."""
    signals = (signal.SIGINT, signal.SIGTERM)

    def stop(received: int, frame: object) -> None:
        for number in signals:
            signal.signal(number, signal.SIG_IGN)
        sys.exit(128 + received)

    for number in signals:
        signal.signal(number, stop)


def play_all(options: argparse.Namespace) -> list[Round]:
    jobs = []
    for play, own_rounds in options.plays.items():
        rounds = range(own_rounds or options.rounds)
        jobs += [
            Job(
                servers=servers,
                play=play,
                rounds=rounds[first : first + ROUNDS_PER_JOB],
                applications=options.apps,
                load=options.load,
                outage_seconds=options.outage,
                recovery_seconds=options.recovery,
                kiln_flags=options.kiln_options,
                logs=options.logs,
            )
            for first in rounds[::ROUNDS_PER_JOB]
            for servers in options.servers
        ]
    # Each job needs a process to itself, because network namespaces are named after the process.
    with multiprocessing.get_context("fork").Pool(min(options.jobs, len(jobs)), stop_on_first_signal) as pool:
        longest_first = sorted(jobs, key=lambda job: -len(job.rounds))
        played = [one for rounds in pool.imap_unordered(run, longest_first) for one in rounds]
    return sorted(played, key=lambda one: (list(PLAYS).index(one.play), one.number))


def main() -> None:
    options = parse_options()
    if reason := reason_to_skip():
        sys.exit(f"scripts/apps cannot run here: {reason}")
    if options.logs:
        options.logs.mkdir(parents=True, exist_ok=True)
    rounds = play_all(options)
    rows = summarise(rounds, options.apps)
    violations = {
        rule.title: {servers: rule.violations(rounds, servers, options.ignore_timeouts) for servers in options.servers}
        for rule in RULES
        if rule.application in (None, *options.apps) and options.plays.keys() & rule.plays
    }
    tables = f"{table(rows)}\n\n{rule_table(violations)}" if violations else table(rows)
    if "django" in options.apps:
        tables += f"\n\n{loss_table(rounds)}"
    comparisons = compare(rounds, options.apps, options.load)
    tables += f"\n\n{comparison_table(comparisons)}"
    print(tables)
    missed = {title: found["kiln"] for title, found in violations.items() if found.get("kiln")}
    missed |= {one.title: [one.figures] for one in comparisons if one.is_missed}
    for title, found in missed.items():
        print(f"\nMISSED: {title}", *found[:SHOWN_VIOLATIONS], sep="\n  ")
    if options.markdown:
        options.markdown.write_text(result_page(tables, options.outage, options.recovery))
    results = {"rows": list(map(asdict, rows)), "violations": violations, "comparisons": list(map(asdict, comparisons))}
    finish("apps", options, results, not missed)


if __name__ == "__main__":
    main()
