"""Reads one key from one application machine as fast as possible, with `kiln bench`."""

from dataclasses import dataclass

from common.costs import bench
from common.pairs import MIN_HIT_RATIO, Comparison
from common.report import in_turn, progress

from .caches import Cache, Site
from .results import compared

#: The options of `kiln bench load` for each row.
LOADS = {
    "one connection": "--clients 1 --ratio 0:1",
    "50 connections": "--clients 50 --ratio 0:1",
    "50 connections, one write for 1,000 reads": "--clients 50 --ratio 1:1000",
}
VALUE_BYTES = 100


@dataclass(frozen=True)
class HotKey:
    """The reads a second, and the share of them that reached the key's owner in Kiln and in memcached."""

    rate: Comparison
    our_share: float
    their_share: float


def read(site: Site, cache: Cache, options: str) -> tuple[int, float]:
    """Returns the number of reads in one run, and their rate."""
    routing = "sticky" if cache.near_nodes else "ketama"
    words = f"--key-prefix hot: --key-count 1 --value-size {VALUE_BYTES} --routing {routing} --warmup 0 {options}"
    with site.network.inside(site.machines[0]):
        run = bench(",".join(cache.addresses(0)), words.split())
    (reads,) = (operation for operation in run["operations"] if operation["operation"] == "get")
    if reads["hit_ratio"] < MIN_HIT_RATIO:
        raise RuntimeError(f"{cache.name} missed the hot key: hit ratio {reads['hit_ratio']}")
    return reads["requests"], run["rate"] * reads["requests"] / run["requests"]


def measure_hot_key(site: Site, pairs: int, seconds: float) -> dict[str, HotKey]:
    for cache in site.caches:
        read(site, cache, "--load --clients 1 --ratio 0:1 --requests 1")
    results = {}
    for name, options in LOADS.items():
        before = [cache.counts() for cache in site.caches]
        runs: list[list[tuple[int, float]]] = [[] for _ in site.caches]
        for pair in range(pairs):
            for cache, found in in_turn(list(zip(site.caches, runs, strict=True)), pair):
                found.append(read(site, cache, f"{options} --time {seconds}"))
        shares = [
            (cache.counts() - earlier)["server_reads"] / sum(reads for reads, _ in found)
            for cache, earlier, found in zip(site.caches, before, runs, strict=True)
        ]
        results[name] = HotKey(compared(*([rate for _, rate in found] for found in runs)), *shares)
        progress(f"hot key, {name}: {results[name].rate.ratio_text}")
    return results
