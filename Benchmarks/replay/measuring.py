"""Replays one load on both caches in turn, at each round trip."""

import itertools
from collections.abc import Iterator, Mapping

from common.report import in_turn, progress

from .caches import MACHINES, Site
from .loads import Load
from .plan import PlannedPage, loading_page, plan
from .recording import read_recording
from .results import Result
from .runs import Run, replay


def warm_up(site: Site, load: Load) -> Iterator[PlannedPage]:
    """Stores the load's items, replays its first pages without a delay, and returns the pages after them."""
    recording = read_recording(load.file)
    pages = plan(recording, MACHINES)
    first = list(itertools.islice(pages, load.warm_up_pages))
    site.relay.set_delay(0)
    # Kiln comes last, because near nodes drop their copies after 45 s without a request.
    for cache in (site.memcached, site.kiln):
        replay(site, cache, [loading_page(recording), *first])
    return pages


def measure_pairs(site: Site, load: Load, pages: Iterator[PlannedPage], pairs: int, seconds: float) -> Result:
    """Gives both caches the same pages in each pair, and measures the round trip after it."""
    before = [cache.counts() for cache in site.caches]
    runs: list[list[Run]] = [[] for _ in site.caches]
    round_trips = []
    for pair in range(pairs):
        chosen = list(itertools.islice(pages, max(1, round(seconds * load.pages_per_second))))
        for cache, found in in_turn(list(zip(site.caches, runs, strict=True)), pair):
            found.append(replay(site, cache, chosen, load.pages_per_second))
        round_trips.append(site.round_trip_ms())
    counts = [cache.counts() - earlier for cache, earlier in zip(site.caches, before, strict=True)]
    return Result.of(runs, counts, round_trips)


def measure_load(site: Site, load: Load, pairs: Mapping[float, int], seconds: float) -> dict[float, Result]:
    """Measures the given number of pairs at each round trip, in milliseconds."""
    pages, results = warm_up(site, load), {}
    for round_trip, count in pairs.items():
        site.set_round_trip(round_trip)
        results[round_trip] = measure_pairs(site, load, pages, count, seconds)
        progress(f"{load.title}, {round_trip:g} ms: {results[round_trip].median_ms.ratio_text}")
    return results
