"""Checks that the loss of one cache machine causes no ban, stale value or logout behind a near node."""

import sys
from collections import Counter
from dataclasses import asdict, replace

from blackbox.network import reason_to_skip
from common.page import show_table, write_page
from common.report import arguments
from common.targets import at_most, conclude

from .__main__ import count, parse_options, plan, play_all
from .plays import APPLICATIONS, Job
from .tables import Row, row_of

#: The plays of each failover. The later pauses of `pause-again` get the patient one although the setting is `fast`.
PLAYS = {"fast": "kill,pause,cut,pause-again", "patient": "kill,pause,cut"}
#: The counts that must be 0.
JUDGED = ("bans", "stale values", "stale objects", "logouts")
COLUMNS = ("pages", *JUDGED, "counter resets", "failed pages")


def jobs_of(failover: str, words: list[str]) -> list[Job]:
    shared = f"--servers kiln --ways near --backups recipes --recovery 4 --plays {PLAYS[failover]}".split()
    jobs = []
    for job in plan(parse_options([*shared, *words])):
        # A second fault on the same servers could get the patient failover.
        is_split = failover == "fast" and job.play != "pause-again"
        parts = [range(number, number + 1) for number in job.rounds] if is_split else [job.rounds]
        jobs += [replace(job, rounds=rounds, failover=failover) for rounds in parts]
    return jobs


def totals(rows: list[Row]) -> Counter[str]:
    return sum((Counter(row.counts | {"bans": sum(row.given_up.values())}) for row in rows), Counter())


def lines_of(name: str, rows: list[Row]) -> list[list[object]]:
    """Returns a line with the totals of a play, and one for each application that it harmed."""
    groups = {name: totals(rows)}
    for row in rows:
        if any(totals([row])[column] for column in COLUMNS[1:]):
            groups[f"- {APPLICATIONS[row.application].title}"] = totals([row])
    return [[title, *(counts[column] for column in COLUMNS)] for title, counts in groups.items()]


def main() -> None:
    parser = arguments(f"{__doc__} Other options, such as --rounds and --logs, are those of scripts/apps.")
    parser.prog = "scripts/apps failover"
    parser.add_argument("--jobs", type=count, default=5, help="sets of servers that run side by side")
    options, words = parser.parse_known_args()
    if reason := reason_to_skip():
        sys.exit(f"scripts/apps cannot run here: {reason}")
    jobs = [job for failover in PLAYS for job in jobs_of(failover, words)]
    rounds = play_all(jobs, options.jobs)

    plays = {}
    for failover, play in dict.fromkeys((job.failover, job.play) for job in jobs):
        chosen = [one for one in rounds if (one.failover, one.play) == (failover, play)]
        plays[f"{failover}: {play} ({len(chosen)})"] = [row_of(chosen, name) for name in jobs[0].applications]
    lines = [line for name, rows in plays.items() for line in lines_of(name, rows)]
    table = show_table(["failover and play", *COLUMNS], lines)
    write_page(options, "What do applications behind a near node see when a cache machine is lost?", [table])
    found = totals([row for rows in plays.values() for row in rows])
    figures = {name: [asdict(row) for row in rows] for name, rows in plays.items()}
    conclude("failover", options, figures, [at_most(column, found[column], 0) for column in JUDGED])


if __name__ == "__main__":
    main()
