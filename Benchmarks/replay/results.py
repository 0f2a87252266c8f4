"""Reduces the runs of both caches to the figures of one load at one round trip."""

import statistics
from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass

from common.pairs import Comparison

from .recording import READS
from .runs import Run


def compared(ours: Sequence[float], theirs: Sequence[float]) -> Comparison:
    """Compares one figure over pairs of runs."""
    ratios = [one / other for one, other in zip(ours, theirs, strict=True)]
    quartiles = statistics.quantiles(ratios, method="inclusive") if len(ratios) > 1 else ratios * 3
    return Comparison(statistics.median(ours), statistics.median(theirs), *quartiles)


@dataclass(frozen=True)
class Totals:
    """One cache's figures over all its runs. Except for the percentile, they are means for one page."""

    p99_ms: float
    #: The time for opening and closing connections, for reads, and for all other calls.
    connections_ms: float
    reads_ms: float
    writes_ms: float
    #: The keys that a page reads and writes, and the connections that it closes, counted once for all servers.
    reads: float
    writes: float
    connections: float
    #: The keys that the servers read and wrote for clients.
    server_keys: float
    copy_reads: float
    packets: float
    #: The reads that hit although the plan had a miss, or the reverse.
    unplanned_results: float

    @classmethod
    def of(cls, runs: Sequence[Run], counts: Counter[str]) -> "Totals":
        times = sorted(time for run in runs for time in run.page_ms)
        calls = [timed for run in runs for page in run.pages for timed in page]
        reads = [timed for timed in calls if timed.call.command in READS]
        closes = [timed for timed in calls if timed.call.command == "close"]
        writes = [timed for timed in calls if timed.call.command not in (*READS, "close")]
        sums = {
            "connections_ms": (sum(one.connecting_ns for one in calls) + sum(one.ns for one in closes)) / 1e6,
            "reads_ms": sum(one.ns - one.connecting_ns for one in reads) / 1e6,
            "writes_ms": sum(one.ns - one.connecting_ns for one in writes) / 1e6,
            "reads": sum(len(one.call.items) for one in reads),
            "writes": len(writes),
            "connections": len(closes),
            "server_keys": counts["server_reads"] + counts["server_writes"],
            "copy_reads": counts["copy_reads"],
            "packets": sum(run.packets for run in runs),
            "unplanned_results": sum(one.unplanned_results for one in reads),
        }
        return cls(times[len(times) * 99 // 100], **{name: total / len(times) for name, total in sums.items()})


@dataclass(frozen=True)
class Result:
    """One load at one round trip."""

    pairs: int
    pages: int
    measured_round_trip_ms: float
    median_ms: Comparison
    cpu_ms: Comparison
    ours: Totals
    theirs: Totals

    @classmethod
    def of(cls, runs: Sequence[Sequence[Run]], counts: Sequence[Counter[str]], round_trips: list[float]) -> "Result":
        """Takes the runs and the counts of Kiln and then of memcached."""
        return cls(
            len(runs[0]),
            sum(len(run.pages) for run in runs[0]),
            statistics.median(round_trips),
            compared(*([statistics.median(run.page_ms) for run in side] for side in runs)),
            compared(*([run.cpu_seconds * 1e3 / len(run.pages) for run in side] for side in runs)),
            *map(Totals.of, runs, counts),
        )
