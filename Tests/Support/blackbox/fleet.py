"""A fleet of light near nodes, each with an address of its own, at a cluster from `kiln init`."""

import ipaddress
import itertools
import json
import os
import re
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Self

from .cluster import Node
from .recommended import READY_SECONDS, RecommendedCluster, Service
from .waiting import wait_until
from .wire import Connection

ADDRESSES = ipaddress.ip_network("10.79.0.0/16")
#: The handshakes of an undisturbed start, at each owner: one to ask for the table, and one for each link.
NECESSARY_HANDSHAKES = 3


def metric(owner: Node, series: str) -> float:
    """Returns the value of one series of an owner's metrics."""
    assert isinstance(owner, Service)
    match = re.search(rf"(?m)^{re.escape(series)} (\S+)$", owner.metrics())
    assert match, f"there is no metric {series}"
    return float(match[1])


def accepted_connections(owner: Node) -> int:
    """Returns the connections that an owner has accepted, which is the most handshakes that it can have begun."""
    return int(owner.statistics()["total_connections"])


class Fleet:
    """One process of `light_guests`, with the settings of the applications' folder. It runs on the last core."""

    def __init__(self, cluster: RecommendedCluster):
        self.size = 0
        self.machine = cluster.add_near_machine("fleet", holds_socket=False)
        self._cluster, self._hosts = cluster, ADDRESSES.hosts()
        network, number = cluster.network, self.machine.number
        inside = ["ip", "netns", "exec", network.names[number]]
        subprocess.run([*inside, "ip", "route", "add", "local", str(ADDRESSES), "dev", "lo"], check=True)
        for name in network.names[: len(cluster.nodes)]:
            route = ["route", "add", str(ADDRESSES), "via", network.address(number)]
            subprocess.run(["ip", "-n", name, *route], check=True)
        self.process = subprocess.Popen(
            [*inside, sys.executable, "-m", "blackbox.light_guests", self.machine.settings],
            cwd=Path(__file__).parents[1],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
        )
        # The scheduler would put it on the core of the owners that wake it.
        os.sched_setaffinity(self.process.pid, {max(os.sched_getaffinity(0))})
        self._order()

    def _order(self, **order: object) -> dict[str, Any]:
        assert self.process.stdin and self.process.stdout
        print(json.dumps(order), file=self.process.stdin, flush=True)
        line = self.process.stdout.readline()
        assert line, "the light near nodes have ended"
        state: dict[str, Any] = json.loads(line)
        return state

    def start(self, count: int) -> None:
        """Starts this many more near nodes at once."""
        self.size += count
        self._order(start=[str(host) for host in itertools.islice(self._hosts, count)])

    def await_serving(self, since: float) -> float:
        """Waits until all near nodes serve, and returns the seconds from `since` until then."""

        def all_serve() -> bool:
            # Each question takes time from the near nodes.
            time.sleep(self.size / 5_000)
            return bool(self._order()["serving"] == self.size)

        wait_until(all_serve, lambda: f"all serve: {self._order()}", READY_SECONDS)
        return time.monotonic() - since

    def set_dormant(self, is_dormant: bool) -> None:
        """Makes all near nodes behave as if they had read nothing for a minute, or ends that."""
        self._order(dormant=is_dormant)

    def report_keys(self, is_on: bool) -> None:
        """Turns the reports on the keys that are read on or off; without them, the process has more time to spare."""
        self._order(reports_keys=is_on)

    def hold(self, key: str) -> None:
        """Waits until all near nodes have a copy of a key. They hold one key at a time, until it is written."""
        owner = self._cluster.nodes[self._cluster.owner(key)].address

        def all_hold() -> bool:
            self._order(fetch=key, owner=owner)
            time.sleep(0.3)
            return self.holders() == self.size

        wait_until(all_hold, lambda: f"all hold {key}: {self._order()}", READY_SECONDS)

    def holders(self) -> int:
        return int(self._order()["holding"])

    def failures(self) -> dict[str, int]:
        """Returns the number of connections that were closed for each reason."""
        return dict(self._order()["failures"])

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.process.kill()
        self.process.communicate()


@dataclass(frozen=True)
class Start:
    """What the start of a fleet has cost the owners, and the clients that they already had."""

    seconds: float
    #: The handshakes for each machine, at the owner that had the most.
    handshakes: float
    lost_leases: int
    #: The requests of those clients, the wrong replies among them, and the longest wait for a reply.
    requests: int
    errors: list[str]
    longest_seconds: float


def _use(client: Connection, name: str, ends: threading.Event) -> list[tuple[float, str]]:
    """Writes and reads keys of all owners, and returns each request's time and what was wrong with its reply."""
    outcomes = []
    for number in itertools.takewhile(lambda _: not ends.wait(0.02), itertools.count()):
        key, value, is_write = f"{name}{number // 2 % 20}".encode(), b"%d" % (number // 2), number % 2 == 0
        began = time.monotonic()
        reply, wanted = (client.set(key, value), b"STORED") if is_write else (client.get(key), value)
        outcomes.append((time.monotonic() - began, "" if reply == wanted else f"{name}: {reply!r} for {wanted!r}"))
    return outcomes


def start_at_once(cluster: RecommendedCluster, fleet: Fleet, count: int, near: Node) -> Start:
    """Starts light near nodes, while one client uses the real near node `near` and another uses an owner."""

    def lost_leases() -> int:
        return sum(int(metric(owner, "kiln_serve_leases_lost_total")) for owner in cluster.nodes)

    ends = threading.Event()
    with near.connect() as indirect, cluster.nodes[0].connect() as direct, ThreadPoolExecutor(2) as pool:
        lost, accepted = lost_leases(), [accepted_connections(owner) for owner in cluster.nodes]
        users = [pool.submit(_use, indirect, "near", ends), pool.submit(_use, direct, "direct", ends)]
        try:
            began = time.monotonic()
            fleet.start(count)
            seconds = fleet.await_serving(began)
            # Some machines may still be asking for the table.
            time.sleep(2)
        finally:
            ends.set()
        outcomes = [outcome for user in users for outcome in user.result()]
    # The count includes the connection that asks for it.
    most = max(accepted_connections(owner) - 1 - before for owner, before in zip(cluster.nodes, accepted, strict=True))
    errors = [error for _, error in outcomes if error]
    return Start(seconds, most / count, lost_leases() - lost, len(outcomes), errors, max(outcomes)[0])
