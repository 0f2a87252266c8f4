"""Runs one test in two ways: with bounds that hold on a loaded machine, and with those of an idle one.

A test that takes the fixture ``timing`` has two cases. ``[loaded]`` checks behaviour and may run next to anything.
``[idle]`` also checks latencies and rates, so it is marked ``timed``.
"""

import re
import urllib.request
from dataclasses import dataclass
from typing import TypeVar

from .cluster import Cluster

Value = TypeVar("Value")


@dataclass(frozen=True)
class Timing:
    """What a test may assume about the machine."""

    is_idle: bool

    def __str__(self) -> str:
        return "idle" if self.is_idle else "loaded"

    def pick(self, *, idle: Value, loaded: Value) -> Value:
        """Returns the value for this case. A ``loaded`` bound should still exclude the timeout of a broken node."""
        return idle if self.is_idle else loaded

    def excuses_misses(self, cluster: Cluster, lost_before: int = 0) -> bool:
        """Returns true if load may have cost a hand-off its items, and the cluster reports such a loss.

        The target of a hand-off starts empty if the source is silent for half a second after the switch.
        """
        return not self.is_idle and lost_hand_offs(cluster) > lost_before


IDLE = Timing(is_idle=True)
LOADED = Timing(is_idle=False)


def lost_hand_offs(cluster: Cluster) -> int:
    """Returns the highest number of hand-offs with lost items that a running node reports."""
    counts = []
    for node in cluster.live():
        with urllib.request.urlopen(f"http://127.0.0.1:{node.http_port}/metrics", timeout=20) as answer:
            metrics = answer.read().decode()
        match = re.search(r'^kiln_handoff_total\{outcome="lost"\} (\d+)', metrics, re.MULTILINE)
        assert match, "the metrics have no count of lost hand-offs"
        counts.append(int(match.group(1)))
    return max(counts)
