"""Watches a cluster under traffic until it follows its clients."""

import time
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

from blackbox.cluster import Cluster

from .clients import Client

FORWARDED_LIMIT = 0.05
#: The share of forwarded keys is measured over this many looks, one a second.
WINDOW_LOOKS = 6


@dataclass
class Observation:
    """The state of a cluster when the watch ended. Times are in seconds since it began."""

    #: The time at which `kiln clients` first named all the libraries.
    named_after: float | None = None
    #: The time at which few enough keys were forwarded and no crossing was in progress.
    one_hop_after: float | None = None
    forwarded: float = 1.0
    #: The last answer of `kiln clients`.
    report: dict[str, Any] | None = None


def clients_report(cluster: Cluster) -> dict[str, Any]:
    """Returns the answer to `kiln clients`, from the node that has run longest."""
    return cluster.live()[0].verb("clients")


def _key_counts(cluster: Cluster) -> tuple[int, int]:
    numbers = [node.statistics("cluster") for node in cluster.live()]
    keys, forwarded = (sum(int(one[f"cluster_{name}_keys"]) for one in numbers) for name in ("client", "forwarded"))
    return keys, forwarded


def watch(
    cluster: Cluster, clients: Sequence[Client], seconds: float, *, until: str = "one hop", since: float | None = None
) -> Observation:
    """Looks at the cluster once a second, until the clients take `one hop`, are `named`, or the time is `over`."""
    seen, start = Observation(), since or time.monotonic()
    counts = [_key_counts(cluster)]
    while time.monotonic() - start < seconds:
        time.sleep(1)
        for client in clients:
            client.check()
        seen.report = clients_report(cluster)
        named = {name for rule in seen.report["rules"] for name in rule["libraries"]}
        if seen.named_after is None and all(client.library.title in named for client in clients):
            seen.named_after = time.monotonic() - start
        counts = [*counts[-WINDOW_LOOKS:], _key_counts(cluster)]
        keys, forwarded = (last - first for first, last in zip(counts[0], counts[-1], strict=True))
        seen.forwarded = forwarded / keys if keys else 1.0
        if len(counts) <= WINDOW_LOOKS:
            continue
        if until == "named" and seen.named_after is not None:
            break
        if until == "one hop" and seen.forwarded < FORWARDED_LIMIT and seen.report["state"] != "crossing":
            seen.one_hop_after = time.monotonic() - start
            break
    return seen
