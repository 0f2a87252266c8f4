"""The share of local reads of a hot key that expires every second."""

from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass

from blackbox.recommended import NearService
from common.costs import bench
from common.page import show_table
from common.report import progress
from common.targets import Verdict, at_least

from .cpu import CONNECTIONS
from .machines import MACHINES, Site

READS_PER_SECOND = 2000
WARM_UP_SECONDS = 2


@dataclass(frozen=True)
class Row:
    name: str
    ttl: int
    min_local_percent: float


ROWS = [Row("TTL of 1 s", 1, 95)]


@dataclass(frozen=True)
class Result:
    local_percent: float


def local_reads(site: Site) -> int:
    counters = [near.statistics("cluster") for near in site.near_nodes]
    return sum(int(numbers["cluster_copy_reads"]) for numbers in counters)


def read(site: Site, row: Row, seconds: int) -> int:
    """Reads the key on all machines, stores it after each miss, and returns the number of reads."""

    def read_at(near: NearService) -> int:
        words = f"--fill --ratio 0:1 --key-prefix ticker: --key-count 1 --ttl {row.ttl} --seed {near.number}"
        words += f" --clients {CONNECTIONS // MACHINES} --rate {READS_PER_SECOND // MACHINES} --time {seconds}"
        operations = bench(near.name, [*words.split(), "--warmup", "0"])["operations"]
        return int(next(one["requests"] for one in operations if one["operation"] == "get"))

    with ThreadPoolExecutor(MACHINES) as threads:
        return sum(threads.map(read_at, site.near_nodes))


def measure(site: Site, row: Row, seconds: int) -> Result:
    read(site, row, WARM_UP_SECONDS)
    before = local_reads(site)
    reads = read(site, row, seconds)
    result = Result(100 * (local_reads(site) - before) / reads)
    progress(f"{row.name}: {result.local_percent:.1f} % of the reads are local")
    return result


def verdicts(row: Row, result: Result) -> list[Verdict]:
    return [at_least(f"{row.name}: local reads, %", result.local_percent, row.min_local_percent)]


def section(results: dict[Row, Result], seconds: int) -> list[str]:
    lines = [
        [row.name, "0 %", f"{result.local_percent:.1f} %", f"{row.min_local_percent:g} %"]
        for row, result in results.items()
    ]
    return [
        "## A key that expires every second",
        f"""{CONNECTIONS} connections on {MACHINES} machines read one key {READS_PER_SECOND:,} times a second in all,
        for {seconds} s. A client that misses stores the key again. A read is local if its machine's copy answers it,
        which cannot happen with memcached.""",
        show_table(["local reads", "memcached", "Kiln", "target"], lines),
    ]
