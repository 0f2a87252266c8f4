"""Measures this build and an earlier one in turn, and compares their costs."""

import argparse
from collections.abc import Callable

from .report import table
from .targets import Verdict, at_most

#: The highest ratio of a cost to the former build's that meets the target.
LIMIT = 1.01

Figures = dict[str, float]


def compare_builds(
    unit: str, options: argparse.Namespace, measure: Callable[[str], Figures]
) -> tuple[dict[str, Figures], list[Verdict]]:
    """Measures `--ours`, and `--former` if that is set, and prints a table of their figures."""
    ours = measure(options.ours)
    if not options.former:
        table([unit, "ours"], [[name, f"{figure:,.0f}"] for name, figure in ours.items()])
        return {"ours": ours}, []
    former = measure(options.former)
    table([unit, "former", "ours"], [[name, f"{former[name]:,.0f}", f"{ours[name]:,.0f}"] for name in ours])
    verdicts = [at_most(f"{name}, ours / former", ours[name] / former[name], LIMIT) for name in ours]
    return {"ours": ours, "former": former}, verdicts
