"""The result of a run, as figures and as Markdown."""

from dataclasses import dataclass

from .comparisons import LEAST_ROUNDS, Comparison
from .plays import APPLICATIONS, SERVERS
from .records import SLOW_SECONDS, Round

COLUMNS = ("pages", "failed pages", "slow pages", "stale values", "logouts", "origin reads")


@dataclass(frozen=True)
class Row:
    """The totals of one application in one play on one kind of server."""

    play: str
    application: str
    servers: str
    rounds: int
    counts: dict[str, int]
    #: The share of the requests of all applications together.
    forwarded: float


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
        sum(page.is_logout for page in pages),
        sum(page.origin_reads for page in pages),
    )
    forwarded = sum(played.forwarded for played in rounds) / max(1, sum(played.requests for played in rounds))
    by_column = dict(zip(COLUMNS, counts, strict=True))
    return Row(rounds[0].play, application, rounds[0].servers, len(rounds), by_column, forwarded)


def table(rows: list[Row]) -> str:
    """Formats one line for each play and application, with the servers' figures next to each other."""
    groups: dict[tuple[str, str], list[Row]] = {}
    for row in rows:
        groups.setdefault((row.play, row.application), []).append(row)
    lines = [["play", "application", *COLUMNS, "forwarded"]]
    for (play, application), group in groups.items():
        figures = [" / ".join(f"{row.counts[column]:,}" for row in group) for column in COLUMNS]
        forwarded = " / ".join(f"{row.forwarded * 100:.0f} %" for row in group)
        lines.append([f"{play} ({group[0].rounds})", APPLICATIONS[application].title, *figures, forwarded])
    order = " / ".join(dict.fromkeys(SERVERS[row.servers] for row in rows))
    return f"Each cell is {order}, summed over the rounds in parentheses.\n\n{aligned(lines, 2)}"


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


def result_page(tables: str, outage_seconds: float, recovery_seconds: float) -> str:
    return f"""\
# Applications during restarts and outages

{tables}

A killed, paused or cut-off server is out for {outage_seconds:g} s, and clients then have {recovery_seconds:g} s to \
recover. A slow page takes more than {SLOW_SECONDS:g} s.
The applications share the servers, so the forwarded share is that of all their requests.
[The method](../README.md#applications) describes the applications, the plays and the columns.
"""
