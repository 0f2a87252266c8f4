"""Collects the figures and verdicts of one way to connect."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from .comparisons import LEAST_ROUNDS, Comparison, can_compare, compare, sides
from .records import Round
from .tables import (
    Row,
    comparison_table,
    given_up_table,
    loss_table,
    round_table,
    rule_table,
    summarise,
    table,
    target_table,
)
from .targets import BACKUP_PLAYS, Target, targets_of
from .verdicts import RULES
from .ways import WAYS, Near


@dataclass(frozen=True)
class Report:
    """The result of all rounds with one way to connect."""

    way: str
    rounds: list[Round]
    rows: list[Row]
    #: The violations by rule and kind of server.
    violations: dict[str, dict[str, list[str]]]
    comparisons: list[Comparison]
    targets: list[Target]
    #: The limits that apply to these plays and were not judged, each with the reason.
    not_judged: list[str]

    def named(self, title: str) -> str:
        return f"{WAYS[self.way].title}: {title}"

    @property
    def missed(self) -> dict[str, list[str]]:
        """Everything that fails the run, with its details."""
        missed = {title: found["kiln"] for title, found in self.violations.items() if found.get("kiln")}
        missed |= {one.title: [one.figures] for one in self.comparisons if one.is_missed}
        missed |= {
            one.title: [f"{one.measured}; the limit is {one.limit}"] for one in self.targets if one.is_met is False
        }
        return {self.named(title): found for title, found in missed.items()}

    @property
    def results(self) -> str:
        """The totals, for the recorded page."""
        title = WAYS[self.way].title
        parts = [f"## {title[0].upper()}{title[1:]}", table(self.rows), given_up_table(self.rows)]
        if any(row.application == "django" for row in self.rows):
            parts.append(loss_table(self.rounds))
        return "\n\n".join(parts)

    @property
    def tables(self) -> str:
        """The totals, each round and the targets, for the terminal."""
        parts = [self.results, round_table(self.rounds)]
        if self.violations:
            parts.append(rule_table(self.violations))
        parts.append(comparison_table(self.comparisons))
        if self.targets:
            parts.append(target_table(self.targets))
        return "\n\n".join(filter(None, parts))


def limits_not_judged(rounds: list[Round], targets: list[Target], ignore_timeouts: bool) -> Iterator[str]:
    for target in targets:
        if target.is_met is None:
            yield f"{target.title}: needs {target.least_rounds} rounds"
    for kiln, memcached in sides(rounds):
        first = kiln[0]
        # memcached has no near node to kill.
        if first.play != "near-kill" and not can_compare(kiln, memcached):
            yield f"{first.play}: the comparisons with memcached: need {LEAST_ROUNDS} rounds on both kinds of server"
        if first.way == Near.name and first.play in BACKUP_PLAYS and first.backups == "none":
            yield f"{first.play}: no logout and no stale value with backups: needs --backups recipes"
    if ignore_timeouts:
        yield "timeouts: --ignore-timeouts is given"


def report_on(
    rounds: list[Round], applications: list[str], load: float, ignore_timeouts: bool, control: Sequence[Round] = ()
) -> Report:
    """Evaluates rounds that all have the same way to connect. `control` has memcached's rounds of another way."""
    way, plays = rounds[0].way, {played.play for played in rounds}
    kinds = dict.fromkeys(played.servers for played in rounds)
    violations = {
        rule.title: {servers: rule.violations(rounds, servers, ignore_timeouts) for servers in kinds}
        for rule in RULES
        if rule.application in (None, *applications) and way in rule.ways and plays.intersection(rule.plays)
    }
    both, targets = [*rounds, *control], list(targets_of(rounds))
    rows, comparisons = summarise(rounds, applications), compare(both, applications, load)
    not_judged = list(limits_not_judged(both, targets, ignore_timeouts))
    return Report(way, rounds, rows, violations, comparisons, targets, not_judged)
