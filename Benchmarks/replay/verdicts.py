"""The targets of the benchmark of pages, and the conditions under which its figures count."""

from collections.abc import Mapping

from common.targets import Verdict, at_least, at_most

from .loads import LOADS, Load
from .results import Result

#: Each load's results by their round trip in milliseconds.
Results = Mapping[Load, Mapping[float, Result]]

#: The round trip of the targets, in milliseconds: about that within one zone of a cloud.
MAIN_ROUND_TRIP = 0.25
#: Kiln's median time per page over memcached's: the limit for two applications, and the one for the third.
GAIN, LOSS = 0.5, 1.2
MIN_PAIRS = 15
#: The share by which a measured round trip may differ from the intended one.
ROUND_TRIP_TOLERANCE = 0.2
#: The share of reads whose result may differ from the plan. Items with a short expiry cause a few.
MAX_UNPLANNED_SHARE = 0.02


def targets(ratios: Mapping[str, float]) -> list[Verdict]:
    """Judges the ratios of the three applications. The highest one has the looser limit."""
    *better, worst = sorted(ratios, key=ratios.__getitem__)
    return [
        at_most(f"{title}: median time per page / memcached's", ratios[title], LOSS if title == worst else GAIN)
        for title in (*better, worst)
    ]


def judge(results: Results) -> list[Verdict]:
    """Returns the checks of the method, and the targets if all applications ran at their round trip."""
    rows = [(wanted, one) for by_round_trip in results.values() for wanted, one in by_round_trip.items()]
    if not rows:
        return []
    deviation = max(abs(one.measured_round_trip_ms / wanted - 1) for wanted, one in rows)
    sides = [side for _, one in rows for side in (one.ours, one.theirs) if side.reads]
    unplanned = max((side.unplanned_results / side.reads for side in sides), default=0)
    verdicts = [
        at_most("largest relative error of a round trip", deviation, ROUND_TRIP_TOLERANCE),
        at_most("largest share of reads with an unplanned result", unplanned, MAX_UNPLANNED_SHARE),
    ]
    applications = [load for load in LOADS.values() if load.has_target]
    if all(MAIN_ROUND_TRIP in results.get(load, {}) for load in applications):
        main = {load.title: results[load][MAIN_ROUND_TRIP] for load in applications}
        verdicts.append(at_least("pairs of runs", min(one.pairs for one in main.values()), MIN_PAIRS))
        verdicts += targets({title: one.median_ms.ratio for title, one in main.items()})
    return verdicts
