"""The result of a run, as figures and as Markdown."""

from collections import Counter
from dataclasses import dataclass

from common.report import verdict

from .comparisons import LEAST_ROUNDS, Comparison
from .plays import APPLICATIONS, SERVERS, STALL_SECONDS
from .records import SLOW_SECONDS, Round
from .targets import Target

COLUMNS = (
    *("pages", "failed pages", "slow pages", "stale values", "stale objects"),
    *("logouts", "counter resets", "origin reads"),
)
#: The commands over which a client gives up a server, as the tables group them.
CAUSES = ("set", "delete", "other")


@dataclass(frozen=True)
class Row:
    """The totals of one application in one play on one kind of server."""

    way: str
    play: str
    application: str
    servers: str
    rounds: int
    counts: dict[str, int]
    #: The share of the requests of all applications together.
    forwarded: float
    #: The number of times that the client gave up a server, by `CAUSES`.
    given_up: dict[str, int]


def summarise(rounds: list[Round], applications: list[str]) -> list[Row]:
    rows = []
    for play in dict.fromkeys(played.play for played in rounds):
        for application in applications:
            for servers in SERVERS:
                if chosen := [played for played in rounds if (played.play, played.servers) == (play, servers)]:
                    rows.append(row_of(chosen, application))
    return rows


def row_of(rounds: list[Round], application: str) -> Row:
    pages = [page for played in rounds for page in played.pages_of(application)]
    counts = (
        len(pages),
        sum(bool(page.failure) for page in pages),
        sum(page.is_slow for page in pages),
        sum(page.stale_values for page in pages),
        sum(played.stale_objects.get(application, 0) for played in rounds),
        sum(page.is_logout for page in pages),
        sum(page.is_counter_reset for page in pages),
        sum(page.origin_reads for page in pages),
    )
    forwarded = sum(played.forwarded for played in rounds) / max(1, sum(played.requests for played in rounds))
    by_column = dict(zip(COLUMNS, counts, strict=True))
    commands = [error.command for page in pages for error in page.errors if error.gave_up]
    causes = Counter(command if command in CAUSES else "other" for command in commands)
    first, given_up = rounds[0], {cause: causes[cause] for cause in CAUSES}
    return Row(first.way, first.play, application, first.servers, len(rounds), by_column, forwarded, given_up)


def side_by_side(rows: list[Row]) -> dict[tuple[str, str], list[Row]]:
    """Groups the rows of all kinds of server by play and application."""
    groups: dict[tuple[str, str], list[Row]] = {}
    for row in rows:
        groups.setdefault((row.play, row.application), []).append(row)
    return groups


def table(rows: list[Row]) -> str:
    """Formats one line for each play and application, with the servers' figures next to each other."""
    lines = [["play", "application", *COLUMNS, "forwarded"]]
    for (play, application), group in side_by_side(rows).items():
        figures = [" / ".join(f"{row.counts[column]:,}" for row in group) for column in COLUMNS]
        forwarded = " / ".join(f"{row.forwarded * 100:.0f} %" for row in group)
        lines.append([f"{play} ({group[0].rounds})", APPLICATIONS[application].title, *figures, forwarded])
    order = " / ".join(dict.fromkeys(SERVERS[row.servers] for row in rows))
    return f"Each cell is {order}, summed over the rounds in parentheses.\n\n{aligned(lines, 2)}"


def given_up_table(rows: list[Row]) -> str:
    """Formats how often each client gave up a server, except for the clients that never did."""
    lines = [["play", "client that gave up an address", *(f"over {cause}" for cause in CAUSES)]]
    for (play, application), group in side_by_side(rows).items():
        if any(any(row.given_up.values()) for row in group):
            figures = [" / ".join(str(row.given_up[cause]) for row in group) for cause in CAUSES]
            lines.append([f"{play} ({group[0].rounds})", APPLICATIONS[application].title, *figures])
    return aligned(lines, 2) if lines[1:] else "No client gave up an address."


def round_table(rounds: list[Round]) -> str:
    """Formats one line for each round with a single victim, with the totals of all applications."""
    lines = [["round", "servers", "victim", "its outage", "seconds", "logouts", "Dalli's users logged out"]]
    lines[0] += ["counter resets", "addresses given up", "stale objects", "origin reads"]
    for played in rounds:
        if len(played.outages) != 1:
            continue
        outage, pages = played.outages[0], played.pages
        figures = (
            played.outage_count,
            f"{outage.ended - outage.began:.2f}",
            sum(page.is_logout for page in pages),
            "{} of {}".format(*played.users_of("ruby")),
            sum(page.is_counter_reset for page in pages),
            sum(error.gave_up for page in pages for error in page.errors),
            sum(played.stale_objects.values()),
            sum(page.origin_reads for page in pages),
        )
        lines.append([f"{played.play} {played.number}", SERVERS[played.servers], outage.victim_name])
        lines[-1] += map(str, figures)
    return aligned(lines, 3) if lines[1:] else ""


def target_table(targets: list[Target]) -> str:
    lines = [["target for Kiln", "measured", "limit", ""]]
    for target in targets:
        result = f"needs {target.least_rounds} rounds" if target.is_met is None else verdict(target.is_met)
        lines.append([target.title, target.measured, target.limit, result])
    return aligned(lines, 4)


def rule_table(violations: dict[str, dict[str, list[str]]]) -> str:
    """Formats the number of violations by rule and kind of server."""
    servers = list(next(iter(violations.values())))
    lines = [["must be 0 on Kiln", *(SERVERS[name] for name in servers)]]
    lines += [[title, *(str(len(found[name])) for name in servers)] for title, found in violations.items()]
    return aligned(lines, 1)


def loss_table(rounds: list[Round]) -> str:
    """Formats the number of Django's articles that were missing from the cache at the end of the rounds."""
    servers = [name for name in SERVERS if any(played.servers == name for played in rounds)]
    lines = [["Django's articles lost", *(SERVERS[name] for name in servers)]]
    for play in dict.fromkeys(played.play for played in rounds):
        lost = [sum(one.lost_items for one in rounds if (one.play, one.servers) == (play, name)) for name in servers]
        lines.append([play, *(f"{count:,}" for count in lost)])
    return aligned(lines, 1)


def comparison_table(comparisons: list[Comparison]) -> str:
    """Formats the comparisons with memcached, except those in which both have a count of 0."""
    if not comparisons:
        return f"Kiln was not compared with memcached: that takes {LEAST_ROUNDS} rounds of a play on both."
    lines = [["compared with memcached, unless both have 0", "Kiln", "memcached", "limit for Kiln"]]
    for one in comparisons:
        if one.kiln or one.memcached:
            lines.append([one.title, f"{one.kiln:,}", f"{one.memcached:,}", f"{one.limit:,}"])
    return aligned(lines, 1)


def aligned(lines: list[list[str]], text_columns: int) -> str:
    """Formats a Markdown table that also reads well in a terminal."""
    widths = [max(map(len, column)) for column in zip(*lines, strict=True)]
    rule = ["-" * width if index < text_columns else "-" * (width - 1) + ":" for index, width in enumerate(widths)]

    def padded(index: int, cell: str) -> str:
        return cell.ljust(widths[index]) if index < text_columns else cell.rjust(widths[index])

    return "\n".join(
        f"| {' | '.join(padded(index, cell) for index, cell in enumerate(line))} |"
        for line in [lines[0], rule, *lines[1:]]
    )


def result_page(tables: str, outage_seconds: float, recovery_seconds: float, has_backups: bool) -> str:
    return f"""\
# What do applications see during {"outages, with backups" if has_backups else "restarts and outages"}?

{tables}

A killed, paused or cut-off server is out for {outage_seconds:g} s, and clients then have {recovery_seconds:g} s to \
recover. A stall lasts {STALL_SECONDS:g} s. A slow page takes more than {SLOW_SECONDS:g} s.
The applications share the servers, so the forwarded share is that of all their requests.
[The method](../README.md#applications) describes the applications, the plays and the columns.
"""
