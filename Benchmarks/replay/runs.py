"""Replays pages on one cache with replayer.c, and collects what that took."""

import subprocess
from collections.abc import Sequence
from dataclasses import dataclass

from .caches import Cache, Site
from .plan import PlannedPage
from .recording import READS, Call


@dataclass(frozen=True)
class TimedCall:
    """A call and the replayer's measurements of it."""

    call: Call
    ns: int
    #: The part of `ns` in which connections were opened.
    connecting_ns: int
    #: The number of servers that the call was sent to.
    requests: int
    hits: int

    @property
    def unplanned_results(self) -> int:
        """The difference between a read's hits and those of the plan, which knows no expiry."""
        planned = sum(size is not None for _, size in self.call.items)
        return abs(self.hits - planned) if self.call.command in READS else 0


@dataclass(frozen=True)
class Run:
    """Some pages on one cache."""

    pages: list[list[TimedCall]]
    #: The CPU time of the client, the near nodes and the servers.
    cpu_seconds: float
    packets: int

    @property
    def page_ms(self) -> list[float]:
        return [sum(call.ns for call in page) / 1e6 for page in self.pages]


def parse_output(pages: Sequence[PlannedPage], output: str) -> tuple[list[list[TimedCall]], float]:
    """Returns the calls of each page with their measurements, and the replayer's CPU time in seconds."""
    *lines, cpu_ns = output.splitlines()
    if len(lines) != (calls := sum(len(page.calls) for page in pages)):
        raise ValueError(f"the replayer reported {len(lines)} of {calls} calls")
    numbers = (map(int, line.split()) for line in lines)
    return [[TimedCall(call, *next(numbers)) for call in page.calls] for page in pages], int(cpu_ns) / 1e9


def replay(site: Site, cache: Cache, pages: Sequence[PlannedPage], pages_per_second: float = 0) -> Run:
    """Replays the pages at this rate, or by default without pauses."""
    machines = [
        ",".join([f"/run/netns/{site.network.names[place]}", *cache.addresses(machine)])
        for machine, place in enumerate(site.machines)
    ]
    command, text = [str(site.replayer), str(pages_per_second), *machines], "".join(map(str, pages))
    cpu_seconds, packets = cache.cpu_seconds(), site.relay.packets()
    output = subprocess.run(command, input=text, stdout=subprocess.PIPE, text=True, check=True).stdout
    cpu_seconds, packets = cache.cpu_seconds() - cpu_seconds, site.relay.packets() - packets
    timed, client_seconds = parse_output(pages, output)
    return Run(timed, cpu_seconds + client_seconds, packets)
