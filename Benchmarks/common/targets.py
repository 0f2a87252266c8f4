"""Targets: what a figure has to reach, and how that is shown. A script ends with 1 when it misses one."""

from dataclasses import asdict, dataclass

from .report import finish, table


@dataclass(frozen=True)
class Verdict:
    """One figure beside its target."""

    figure: str
    # A number, or whether something holds; `None` where it could not be measured.
    value: float | bool | None
    target: str
    is_reached: bool

    @property
    def word(self) -> str:
        """The result in a word."""
        return "ok" if self.is_reached else "MISSED"


def at_least(figure, value, bound) -> Verdict:
    """The figure has to be as high as that."""
    is_reached = value is not None and value >= bound
    return Verdict(figure, value, f">= {shown(bound)}", is_reached)


def at_most(figure, value, bound) -> Verdict:
    """The figure may be as high as that."""
    is_reached = value is not None and value <= bound
    return Verdict(figure, value, f"<= {shown(bound)}", is_reached)


def holds(figure, truth) -> Verdict:
    """Something that is so, or is not."""
    return Verdict(figure, bool(truth), "yes", bool(truth))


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
    finish(name, options, {"figures": figures, "targets": [asdict(one) for one in verdicts]},
           all(one.is_reached for one in verdicts))
