"""Large values that are rewritten while three machines read them, on links of 1 Gbit/s."""

import sys
from dataclasses import dataclass

from common.page import show_table
from common.report import progress
from common.targets import Verdict, at_least, at_most

from .machines import BACKED_UP, GRACE_SECONDS, MACHINES, SMALL_BYTES, Cache, Load, Site

#: The last machine writes, and the others read.
READERS = range(MACHINES - 1)
CONNECTIONS = 24
OTHER_READS_PER_SECOND = 200
MAX_COPIES = 1.2
WARM_UP_SECONDS = 1
#: Enough for each machine to get a copy, and too few to fill a link with the largest value.
WARM_UP_READS_PER_SECOND = 15


@dataclass(frozen=True)
class Row:
    name: str
    key: str
    value_bytes: int
    writes_per_second: int
    #: The sum over all machines.
    reads_per_second: int


ROWS = [
    Row("500 kB, 10 writes and 600 reads a second", "catalogue:1", 500_000, 10, 600),
    Row("500 kB, 10 writes and 600 reads a second, backed up", f"{BACKED_UP}catalogue", 500_000, 10, 600),
    Row("5 MB, 1 write and 30 reads a second", "sitemap:1", 5_000_000, 1, 30),
]


@dataclass(frozen=True)
class Figures:
    served_percent: float
    #: On the machine that has received the most.
    copies_per_version: float
    other_p99_ms: float
    #: Writes that were not acknowledged, and reads of other keys that got no value.
    others_unserved: int

    def cells(self) -> list[str]:
        return [
            *(f"{self.served_percent:.1f} %", f"{self.copies_per_version:.2f}"),
            *(f"{self.other_p99_ms:,.1f} ms", f"{self.others_unserved:,}"),
        ]


@dataclass(frozen=True)
class Result:
    memcached: Figures
    kiln: Figures


def readers(row: Row, reads_per_second: float) -> list[Load]:
    rate = reads_per_second / len(READERS)
    return [
        Load(machine, CONNECTIONS, [f"get {row.key}"], rate, delay_seconds=(machine + 0.5) / reads_per_second)
        for machine in READERS
    ]


def play(site: Site, cache: Cache, row: Row, other_keys: list[str], seconds: int) -> Figures:
    cache.store({row.key: b"v" * row.value_bytes, **dict.fromkeys(other_keys, b"v" * SMALL_BYTES)})
    with site.running(cache, readers(row, WARM_UP_READS_PER_SECOND), WARM_UP_SECONDS) as run:
        run.outcomes()
    writer = Load(MACHINES - 1, 1, (), row.writes_per_second, 1, row.key, row.value_bytes)
    bystander = Load(READERS[0], CONNECTIONS, [f"get {key}" for key in other_keys], OTHER_READS_PER_SECOND)
    before = [site.received_bytes(machine) for machine in READERS]
    with site.running(cache, [writer, bystander, *readers(row, row.reads_per_second)], seconds) as run:
        writes, others, *reads = run.outcomes()
    received = max(site.received_bytes(machine) - before[machine] for machine in READERS)
    versions = writes.replies - writes.errors
    if versions <= 0:
        sys.exit(f"{row.name}: {cache.entry.kind} has acknowledged no write")
    unserved = row.writes_per_second * seconds - versions + len(other_keys) - others.hits
    served = sum(outcome.hits for outcome in reads) / (row.reads_per_second * seconds)
    return Figures(100 * served, received / row.value_bytes / versions, others.p99_seconds * 1000, unserved)


def measure(site: Site, row: Row, seconds: int) -> Result:
    # A near node copies a key on its second read, so each row has keys that no machine has read.
    other_keys = site.neighbours(row.key, f"other:{ROWS.index(row)}:", OTHER_READS_PER_SECOND * seconds)
    with site.limited_links("1gbit"):
        result = Result(*(play(site, cache, row, other_keys, seconds) for cache in (site.memcached, site.kiln)))
    progress(f"{row.name}: memcached {', '.join(result.memcached.cells())}; Kiln {', '.join(result.kiln.cells())}")
    return result


def verdicts(row: Row, result: Result) -> list[Verdict]:
    return [
        at_least(f"{row.name}: reads served, %", result.kiln.served_percent, 100),
        at_most(f"{row.name}: copies of a version", result.kiln.copies_per_version, MAX_COPIES),
        at_most(f"{row.name}: other keys' p99, ms", result.kiln.other_p99_ms, result.memcached.other_p99_ms),
        at_most(f"{row.name}: others unserved", result.kiln.others_unserved, 0),
    ]


def section(results: dict[Row, Result], seconds: int) -> list[str]:
    lines = []
    for row, result in results.items():
        lines += [[f"{row.name}: memcached", *result.memcached.cells()], [f"{row.name}: Kiln", *result.kiln.cells()]]
    lines.append(["target for Kiln", "100 %", str(MAX_COPIES), "memcached's", "0"])
    columns = ["load and cache", "reads served", "copies of a version", "other keys' p99", "others unserved"]
    return [
        "## Large values on links of 1 Gbit/s",
        f"""One machine rewrites a value, and {len(READERS)} others read it, each with {CONNECTIONS} connections. The
        rate of reads is their sum, and sending the value for each read would need more than the link has.""",
        show_table(columns, lines),
        f"""- **Reads served** are those that got the value by {GRACE_SECONDS} s after the end of the run, which lasts
        {seconds} s. Requests are due at a fixed rate, however slow the cache is.
        - **Copies of a version** are all bytes that the busiest reading machine receives, divided by the value's size
        and by the number of writes.
        - **Other keys** have {SMALL_BYTES} bytes and the same owner. Another process on a reading machine reads
        {OTHER_READS_PER_SECOND} of them a second, each only once, so that every read goes to the owner.
        - **Others unserved** counts the writes, and the reads of other keys, that failed or got no reply in that time.
        - `tc tbf` limits what each cache machine sends, with a queue of 20 ms.""",
    ]
