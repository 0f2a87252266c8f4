"""Targets: what a figure has to reach, how that is shown, and what comes of a miss.

A script ends with 1 when it misses one. A miss that is known and not mended is shown with its
reason; it fails a run only where the figure has become worse than it was.
"""

from dataclasses import asdict, dataclass

from .report import finish, table


@dataclass(frozen=True)
class KnownMiss:
    """The reason why a target is missed, and the lowest figure that it explains."""

    reason: str
    floor: float


@dataclass(frozen=True)
class Verdict:
    """One figure beside its target."""

    figure: str
    # A number, or whether something holds; `None` where it could not be measured.
    value: float | bool | None
    target: str
    is_reached: bool
    # The reason why this miss does not fail the run.
    known: str = ""

    @property
    def passes(self) -> bool:
        """True if the run may still end with exit code 0."""
        return self.is_reached or bool(self.known)

    @property
    def word(self) -> str:
        """The result in a word or two."""
        if self.is_reached:
            return "ok"
        return "missed, as known" if self.known else "MISSED"


def at_least(figure, value, bound, known: KnownMiss | None = None) -> Verdict:
    """The figure has to be as high as that."""
    is_reached = value is not None and value >= bound
    is_known = known is not None and value is not None and value >= known.floor
    reason = known.reason if is_known and not is_reached else ""
    return Verdict(figure, value, f">= {shown(bound)}", is_reached, reason)


def at_most(figure, value, bound) -> Verdict:
    """The figure may be as high as that."""
    is_reached = value is not None and value <= bound
    return Verdict(figure, value, f"<= {shown(bound)}", is_reached)


def holds(figure, truth) -> Verdict:
    """Something that is so, or is not."""
    return Verdict(figure, bool(truth), "yes", bool(truth))


def of_deaths(victim, suspected, writable) -> list[Verdict]:
    """Compares the worst of several deaths with the promises in docs/using/guarantees.md."""
    return [
        at_most(f"{victim} killed: seconds until it is suspected", max(suspected), 0.5),
        at_most(f"{victim} killed: seconds until its keys are written again", max(writable), 3.0),
    ]


def shown(value) -> str:
    """A figure for people: three decimals at most, none for whole numbers."""
    if value is None:
        return "unknown"
    if isinstance(value, bool):
        return "yes" if value else "no"
    return f"{value:,.3f}".rstrip("0").rstrip(".")


def conclude(name, options, figures, verdicts):
    """Prints the targets, then the JSON line, and exits 0, or 1 where a target is missed."""
    if verdicts:
        print()
        table(["target", "wanted", "measured", ""],
              [[one.figure, one.target, shown(one.value), one.word] for one in verdicts])
    for one in verdicts:
        if one.known:
            print(f"{one.figure}: {one.known}")
    finish(name, options, {"figures": figures, "targets": [asdict(one) for one in verdicts]},
           all(one.passes for one in verdicts))
