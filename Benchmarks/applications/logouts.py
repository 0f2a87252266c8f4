"""Counts the Django sessions that restarts and crashes end, on memcached and on Kiln with and without backups."""

import sys
from dataclasses import asdict

from blackbox.network import reason_to_skip
from common.page import show_table, write_page
from common.report import arguments
from common.targets import at_most, conclude

from .__main__ import count, parse_options, plan, play_all, positive
from .tables import row_of

#: The values of `--servers`, `--ways` and `--backups`, by title.
SETUPS = {
    "memcached, server list": ("memcached", "list", "none"),
    "Kiln, server list": ("kiln", "list", "none"),
    "Kiln, near node, backups": ("kiln", "near", "recipes"),
}
FAULTS = {"in-place": "rolling restarts", "kill": "crashes"}
COLUMNS = ("logouts", "pages", "failed pages", "slow pages", "stale values", "origin reads")


def main() -> None:
    parser = arguments(__doc__)
    parser.prog = "scripts/apps django"
    parser.add_argument("--rounds", type=count, default=2, help="rounds of each fault")
    parser.add_argument("--recovery", type=positive, default=16.0, help="seconds of traffic after a fault")
    parser.add_argument("--jobs", type=count, default=6, help="sets of servers that run side by side")
    options = parser.parse_args()
    if reason := reason_to_skip():
        sys.exit(f"scripts/apps cannot run here: {reason}")
    shared = f"--apps django --plays {','.join(FAULTS)} --rounds {options.rounds} --recovery {options.recovery}".split()
    jobs = [
        job
        for servers, way, backups in SETUPS.values()
        for job in plan(parse_options([*shared, "--servers", servers, "--ways", way, "--backups", backups]))
    ]
    rounds = play_all(jobs, options.jobs)

    rows, verdicts = {}, []
    for play, fault in FAULTS.items():
        for title, (servers, way, backups) in SETUPS.items():
            name = f"{fault}: {title}"
            chosen = [one for one in rounds if (one.play, one.servers, one.way) == (play, servers, way)]
            rows[name] = row_of(chosen, "django")
            if servers == "kiln" and (play == "in-place" or backups != "none"):
                verdicts.append(at_most(f"{name}: logouts", rows[name].counts["logouts"], 0))
    lines = [[name, *(f"{row.counts[column]:,}" for column in COLUMNS)] for name, row in rows.items()]
    table = show_table(["fault and servers", *COLUMNS], lines)
    method = f"""A Django site keeps its sessions and articles on three servers. Each row is the sum of
        {options.rounds} rounds. Kiln restarts in place, and memcached is stopped and started. A crashed server is
        started again after {jobs[0].outage_seconds:g} s. [The method](../README.md#applications) describes the site
        and the columns. Pauses, network outages and other applications are measured [without](apps.md) and
        [with](apps_backups.md) backups."""
    write_page(options, "Do Django's users stay logged in through restarts and crashes?", [table, method])
    conclude("django", options, {name: asdict(row) for name, row in rows.items()}, verdicts)


if __name__ == "__main__":
    main()
