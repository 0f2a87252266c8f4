"""The CPU time that the cache machines spend on a request for one hot key."""

import statistics
import sys
import time
from dataclasses import dataclass

from common.costs import cpu_seconds
from common.page import show_table
from common.report import progress
from common.targets import Verdict, at_most

from .machines import BACKED_UP, MACHINES, SMALL_BYTES, Cache, Load, Site

CONNECTIONS = 96
SECONDS = 1.0
#: Misses and errors are cheaper than hits, so a run with more of them than this would understate the cost.
MAX_FAILED_SHARE = 0.01
SMALL = b"v" * SMALL_BYTES


@dataclass(frozen=True)
class Row:
    """A load on one key. The limits are ratios to memcached."""

    name: str
    key: str
    cpu_limit: float
    command: str = "get {}"
    write_share: float = 0
    #: The key's first value, or None if it is absent.
    value: bytes | None = SMALL
    p99_limit: float | None = None

    @property
    def hit_share(self) -> float:
        """The expected share of replies with a value."""
        return 0 if self.value is None or self.command.startswith("incr") else 1 - self.write_share


ROWS = [
    Row("read", "read:1", 0.025),
    Row("read, absent", "absent:1", 0.04, value=None),
    Row("read, 0.1 % written", "rare:1", 0.05, write_share=0.001),
    Row("read, 10 % written", "often:1", 0.25, write_share=0.1),
    Row("`set`", "written:1", 0.34, write_share=1),
    Row("`incr`", "counter:1", 0.32, "incr {} 1", value=b"0"),
    Row("`incr`, backed up", f"{BACKED_UP}counter", 0.5, "incr {} 1", value=b"0"),
    Row("`gat`", "touched:1", 0.29, "gat 600 {}"),
    Row("500 kB, 1 % written", "large:1", 0.2, write_share=0.01, value=b"v" * 500_000, p99_limit=1),
]


@dataclass(frozen=True)
class Sample:
    servers_us: float
    near_nodes_us: float
    p99_seconds: float


@dataclass(frozen=True)
class Result:
    """Medians over pairs of runs. All but the first are ratios of Kiln to memcached."""

    memcached_us: float
    servers: float
    with_near_nodes: float
    p99: float


def sample(site: Site, cache: Cache, row: Row) -> Sample:
    def cpu_times_at(moment: float) -> tuple[float, float, float]:
        time.sleep(max(0, moment - time.monotonic()))
        servers = sum(cpu_seconds(server.process.pid) for server in cache.servers)
        return time.monotonic(), servers, sum(cpu_seconds(near.process.pid) for near in site.near_nodes)

    commands, size = [row.command.format(row.key)], len(row.value or b"")
    loads = [
        Load(machine, CONNECTIONS // MACHINES, commands, 0, row.write_share, row.key, size)
        for machine in range(MACHINES)
    ]
    with site.running(cache, loads, SECONDS) as run:
        before, after = cpu_times_at(run.start), cpu_times_at(run.end)
        outcomes = run.outcomes()
    elapsed, servers, near_nodes = (late - early for early, late in zip(before, after, strict=True))
    replies, hits = sum(outcome.replies for outcome in outcomes), sum(outcome.hits for outcome in outcomes)
    errors = sum(outcome.errors for outcome in outcomes)
    # Writes are chosen at random, so their number varies.
    deviation = (replies * row.write_share * (1 - row.write_share)) ** 0.5
    if errors >= MAX_FAILED_SHARE * replies or hits < (row.hit_share - MAX_FAILED_SHARE) * replies - 4 * deviation:
        sys.exit(f"{row.name}: {cache.entry.kind} had {hits} hits and {errors} errors in {replies} replies")
    requests = replies * elapsed / SECONDS
    return Sample(1e6 * servers / requests, 1e6 * near_nodes / requests, max(one.p99_seconds for one in outcomes))


def measure(site: Site, row: Row, pair_count: int) -> Result:
    if row.value is not None:
        for cache in (site.memcached, site.kiln):
            cache.store({row.key: row.value})
    pairs = [(sample(site, site.memcached, row), sample(site, site.kiln, row)) for _ in range(pair_count)]
    result = Result(
        statistics.median(theirs.servers_us for theirs, _ in pairs),
        statistics.median(ours.servers_us / theirs.servers_us for theirs, ours in pairs),
        statistics.median((ours.servers_us + ours.near_nodes_us) / theirs.servers_us for theirs, ours in pairs),
        statistics.median(ours.p99_seconds / theirs.p99_seconds for theirs, ours in pairs),
    )
    progress(f"{row.name}: {result.servers:.3f} of memcached's CPU time")
    return result


def verdicts(row: Row, result: Result) -> list[Verdict]:
    latency = [] if row.p99_limit is None else [at_most(f"{row.name}: p99", result.p99, row.p99_limit)]
    return [at_most(f"{row.name}: CPU time", result.servers, row.cpu_limit), *latency]


def section(results: dict[Row, Result], pair_count: int) -> list[str]:
    lines = [
        [
            *(row.name, f"{result.memcached_us:.1f} µs", f"{result.servers:.3f}", f"{row.cpu_limit:g}"),
            f"{result.with_near_nodes:.2f}",
            f"{result.p99:.2f}" + ("" if row.p99_limit is None else f" (target {row.p99_limit:g})"),
        ]
        for row, result in results.items()
    ]
    return [
        "## CPU time for a request",
        f"""{CONNECTIONS} connections on {MACHINES} machines use one key as fast as they can, without pipelining. Its
        value has {SMALL_BYTES} bytes unless the row says otherwise. Kiln's figures are ratios with memcached = 1, and
        lower ones are better.""",
        show_table(["load", "memcached", "Kiln's cache nodes", "target", "with near nodes", "p99 latency"], lines),
        f"""The cache nodes' figure includes the idle work of all of them. **With near nodes** adds the CPU time that
        Kiln takes on the application machines. The latency is that of the slowest machine, and includes waiting for a
        CPU, because the load saturates the host. Each figure is the median of {pair_count} pairs of runs of
        {SECONDS:g} s.""",
    ]
