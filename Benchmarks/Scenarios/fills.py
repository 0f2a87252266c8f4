#!/usr/bin/env python3
"""Counts the database queries and stale values of unchanged applications, on memcached and on Kiln. It needs root."""

import asyncio
import copy
import subprocess
import sys
from collections.abc import Iterator, Sequence
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
sys.path[:0] = [str(ROOT / "Benchmarks"), str(ROOT / "Tests/Support")]

from applications.fleets import PORT, SIZE, NetworkMemcached  # noqa: E402
from blackbox.faults import await_balance  # noqa: E402
from blackbox.network import reason_to_skip  # noqa: E402
from blackbox.recommended import RecommendedCluster  # noqa: E402
from common.page import show_table, write_page  # noqa: E402
from common.report import arguments, progress  # noqa: E402
from common.targets import at_most, conclude  # noqa: E402
from stampedes import events  # noqa: E402
from stampedes.application import DRIVERS, Application, Library, Machine, running  # noqa: E402
from stampedes.events import Event, absence, churn, deletes, edits, expiries, new_keys  # noqa: E402

MACHINES = 4
CLIENTS = 96
#: Real clients have a process each, so there are fewer.
WORKERS = 24
#: Debian's Python has Debian's Django.
DJANGO = ("/usr/bin/python3", str(DRIVERS / "django_pages.py"))
LIBRARIES = {
    "Django, `get` and `set`": Library((*DJANGO, "get"), ":1:"),
    "Django, `get_or_set`": Library((*DJANGO, "get_or_set"), ":1:"),
    "Rails, `fetch`": Library(("ruby", str(DRIVERS / "rails_pages.rb"))),
    "PHP, `get` and `set`": Library(("php", str(DRIVERS / "php_pages.php"))),
}


@dataclass(frozen=True)
class Row:
    """An event in an application, and the highest figure that meets the target."""

    name: str
    event: Event
    application: Application
    limit: float | None = None

    def shown(self, figure: float | None) -> str:
        if figure is None:
            return "none"
        return f"{figure:.0f} %" if self.event is edits else f"{figure:.1f}{' %' * (self.event in (absence, churn))}"


PROTOCOL_ROWS = [
    Row("queries for an expiry, 50 ms each", expiries, Application("page:front", 0.05, CLIENTS, ttl=3), 1.5),
    Row("queries for an expiry, 1 s each", expiries, Application("report:sales", 1, CLIENTS, ttl=6), 2),
    Row("queries for a delete", deletes, Application("item:17", 0.05, CLIENTS), 2),
    Row("queries for a delete, `get` of 3 keys", deletes, Application("menu:1", 0.05, CLIENTS, other_keys=" a b"), 2),
    Row("queries for a delete, filled by `add`", deletes, Application("tree:1", 0.05, CLIENTS, verb="add"), 2),
    Row("queries for a new key", new_keys, Application("story", 0.05, CLIENTS), 2),
    Row("stale after two edits, 4 clients", edits, Application("price:9", 0.1, 4), 0),
    Row("stale after two edits, 24 clients, filled by `add`", edits, Application("stock:9", 0.1, 24, verb="add"), 0),
    Row("stale after two edits, 4 clients, queries of 0.6 s", edits, Application("offer:9", 0.6, 4), 0),
    Row("slow reads of a page that is never stored", absence, Application("article:1", 0.01, CLIENTS), 3),
    Row("slow reads of a key that is always being deleted", churn, Application("ticker:1", 0.2, CLIENTS), 3),
]
UNCHANGED_ROWS = [
    Row("queries for a delete, 1 s each", deletes, Application("chart:1", 1, CLIENTS)),
    Row(
        "stale after two edits by the reader's own process, 1 client",
        edits,
        Application("rate:9", 0.1, 1, edits_in_same_process=True),
    ),
]


def library_rows() -> Iterator[Row]:
    # Each row's key has its own pattern, so that no row profits from what Kiln has learned in another.
    for letter, (name, library) in zip("abcd", LIBRARIES.items(), strict=True):
        expiring = Application(f"{letter}page:1", 0.05, WORKERS, ttl=3, library=library)
        deleted = Application(f"{letter}item:1", 0.05, WORKERS, library=library)
        edited = Application(f"{letter}price:1", 0.1, MACHINES, library=library)
        yield Row(f"{name}: queries for an expiry", expiries, expiring, 2)
        yield Row(f"{name}: queries for a delete", deletes, deleted, 2)
        yield Row(f"{name}: stale after two edits, 4 workers", edits, edited, 0)


@dataclass(frozen=True)
class Result:
    memcached: float
    kiln: float
    library_version: str


def start_servers(stack: ExitStack) -> tuple[list[Machine], list[Machine]]:
    """Returns the application machines as memcached's clients, and as Kiln's."""
    cluster = stack.enter_context(RecommendedCluster(SIZE, backups=None, threads=1))
    await_balance(cluster)
    network, near_nodes = cluster.network, [cluster.add_near_node() for _ in range(MACHINES)]
    memcached = stack.enter_context(NetworkMemcached(network, network.add_node(), 64))
    return (
        [Machine(network, near.number, f"{memcached.loopback}:{PORT}") for near in near_nodes],
        [Machine(network, near.number, near.name) for near in near_nodes],
    )


async def measure(row: Row, sides: Sequence[Sequence[Machine]]) -> Result:
    """Runs a row against both caches at the same time."""

    async def play(application: Application, machines: Sequence[Machine]) -> float:
        async with running(application, machines) as editor:
            return await row.event(application, editor)

    applications = [copy.deepcopy(row.application) for _ in sides]
    theirs, ours = await asyncio.gather(*map(play, applications, sides))
    progress(f"{row.name}: {row.shown(theirs)}, {row.shown(ours)}")
    return Result(theirs, ours, applications[0].library_version)


def table(rows: Sequence[Row], results: dict[str, Result]) -> str:
    lines = [
        [row.name, row.shown(result.memcached), row.shown(result.kiln), row.shown(row.limit)]
        for row in rows
        if (result := results.get(row.name))
    ]
    return show_table(["figure", "memcached", "Kiln", "target"], lines) if lines else ""


def page(results: dict[str, Result]) -> list[str]:
    versions = dict.fromkeys(result.library_version for result in results.values() if result.library_version)
    return [
        f"""{CLIENTS} clients on {MACHINES} machines read one popular key. On a miss, a client queries its database and
        stores the result. Neither the clients nor the servers have any setting for this. Lower figures are better.""",
        table(PROTOCOL_ROWS, results),
        "## Real clients",
        f"""{WORKERS} worker processes use each library with its default settings: {"; ".join(versions)}. Django and
        PHP open a connection for each page.""",
        table(list(library_rows()), results),
        "## What remains as with memcached",
        table(UNCHANGED_ROWS, results),
        """- A fill that takes longer than the 0.4 s that clients may wait is protected only by an early refresh before
        its expiry. After a delete, or if the key is filled by `add`, every client still queries the database.
        - A delete from the filler's own process (on a Unix socket) or address (on TCP) does not discard the fill,
        because both may be steps of one request. The race between the threads of one process therefore remains, and so
        does that between clients behind one balancer.
        - While a key's owner is being replaced, its misses are not protected. This page does not measure that.
        - Kiln protects a pattern of keys only after it has seen one fill, and never protects backed-up keys.
        [The manual](../../docs/using/fill-leases.md#what-remains-as-with-memcached) lists all cases.""",
        "## Method",
        f"""Kiln has the files of `kiln init`: {SIZE} cache nodes, and a near node on each application machine.
        memcached is one server that the clients ask directly. Every machine is a network namespace, and both caches are
        measured at the same time. A client pauses for 20 to 60 ms between pages. The database is simulated: a query
        returns the row as it was at the query's start, in 100 bytes, and its duration varies by 20 %.""",
        f"""- **Queries** take 50 ms unless the row says otherwise. A figure is the mean of {events.EXPIRIES} expiries,
        or of {events.ROUNDS} deletes or new keys.
        - **Stale after two edits** is the share of rounds that leave the older row cached. Another process changes the
        row twice, {events.EDIT_GAP_SECONDS * 1000:.0f} ms apart, and deletes the key each time. There are
        {events.EDITS} rounds with queries of 100 ms, or {events.SLOW_EDITS} with slower ones.
        - **Slow reads** take over {events.SLOW_READ_SECONDS * 1000:.0f} ms. They are counted for 5 s, starting 3 s
        after the key's last successful fill, and show that waiting does no harm where it cannot help.""",
        f"The first {events.WARM_UP_ROUNDS} rounds of each row are not counted, because Kiln learns from them.",
    ]


def main() -> None:
    parser = arguments(__doc__)
    parser.add_argument("--only", default="", metavar="TEXT", help="run only the rows whose names contain this")
    options = parser.parse_args()
    rows = [row for row in (*PROTOCOL_ROWS, *library_rows(), *UNCHANGED_ROWS) if options.only in row.name]
    if not rows:
        parser.error(f"no row's name contains {options.only!r}")
    subprocess.run([ROOT / "scripts/setup", "fills"], stdout=sys.stderr, check=True)
    if reason := reason_to_skip():
        sys.exit(f"this benchmark cannot run here: {reason}")
    with ExitStack() as stack:
        sides = start_servers(stack)
        results = {row.name: asyncio.run(measure(row, sides)) for row in rows}
    write_page(options, "How many database queries does a miss cause, and how often is a fill stale?", page(results))
    verdicts = [at_most(row.name, results[row.name].kiln, row.limit) for row in rows if row.limit is not None]
    conclude("fills", options, {name: vars(result) for name, result in results.items()}, verdicts)


if __name__ == "__main__":
    main()
