"""Compares two sets of servers in many short pairs of runs, with all servers on one CPU and the load on another.

Single runs differ by a fifth on a virtual machine. Neighbouring runs share most of that noise, so a result is the
median of the pairs' ratios.
"""

import itertools
import os
import statistics
import sys
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from .costs import bench
from .report import in_turn

#: Misses are cheaper than hits, so a run with more of them than this would flatter its servers.
MIN_HIT_RATIO = 0.99
#: Each run draws other keys, so that no cache in front of the servers can remember them.
_SEEDS = itertools.count(2)


def cpus() -> tuple[int, int]:
    """Returns the CPUs of the servers and of the load generator."""
    allowed = sorted(os.sched_getaffinity(0))
    if len(allowed) < 2:
        sys.exit("this benchmark needs two CPUs")
    return allowed[0], allowed[-1]


@dataclass(frozen=True)
class Run:
    """The figures of one run."""

    rate: float
    median_us: float
    cpu_us: float


@dataclass(frozen=True)
class Side:
    """The addresses that clients use, the processes that serve them, `kiln bench --routing`, and its other flags."""

    addresses: Sequence[str]
    pids: Sequence[int]
    routing: str = "sticky"
    flags: Sequence[str] = ()

    def pin(self) -> None:
        """Moves every thread of the servers to their CPU."""
        for pid in self.pids:
            for thread in Path(f"/proc/{pid}/task").iterdir():
                os.sched_setaffinity(int(thread.name), {cpus()[0]})

    def store(self, keys: str) -> None:
        """Stores once each key that these options of `kiln bench load` describe."""
        words = f"--routing {self.routing} {keys} --load --clients 4 --requests 4 --warmup 0"
        bench(",".join(self.addresses), [*words.split(), *self.flags])

    def run(self, load: str, seconds: float) -> Run:
        """Sends the load that these options of `kiln bench load` describe."""
        words = f"{load} --routing {self.routing} --seed {next(_SEEDS)} --warmup 0.1 --time {seconds}".split()
        words += [*self.flags, "--server-pid", ",".join(map(str, self.pids))]
        run = bench(",".join(self.addresses), words, {cpus()[1]})
        commonest = max(run["operations"], key=lambda operation: operation["requests"])
        if commonest["operation"] != "set" and commonest["hit_ratio"] < MIN_HIT_RATIO:
            sys.exit(f"hit ratio {commonest['hit_ratio']:.3f} although all keys were stored; is the machine busy?")
        return Run(run["rate"], commonest["latency_ns"]["p50"] / 1e3, run["server_cpu_s_per_request"] * 1e6)


@dataclass(frozen=True)
class Comparison:
    """The medians of one figure on both sides, and the quartiles of the pairs' ratios."""

    ours: float
    theirs: float
    low: float
    ratio: float
    high: float

    @property
    def ratio_text(self) -> str:
        return f"{self.ratio:.2f} ({self.low:.2f} to {self.high:.2f})"


def compare(ours: Side, theirs: Side, load: str, pairs: int, seconds: float) -> dict[str, Comparison]:
    """Runs a load on both sides in turn, and compares each figure of `Run`."""
    runs: tuple[list[Run], list[Run]] = ([], [])
    for pair in range(pairs):
        for side, found in in_turn([(ours, runs[0]), (theirs, runs[1])], pair):
            found.append(side.run(load, seconds))

    def of(figure: str) -> Comparison:
        own, other = ([getattr(run, figure) for run in found] for found in runs)
        ratios = [one / two for one, two in zip(own, other, strict=True)]
        quartiles = statistics.quantiles(ratios, method="inclusive") if pairs > 1 else ratios * 3
        return Comparison(statistics.median(own), statistics.median(other), *quartiles)

    return {figure: of(figure) for figure in vars(runs[0][0])}


def method(pairs: int, seconds: float) -> str:
    """Describes the method for a result's page."""
    return f"""All servers have one thread and share one CPU without caps; `kiln bench` has another. Both sides run in
        turn, for {pairs} pairs of {seconds} s. A ratio is the median over the pairs, with the quartiles in
        parentheses."""
