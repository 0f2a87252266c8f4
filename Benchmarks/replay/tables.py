"""The tables and the text of the result page."""

import argparse
from collections.abc import Mapping, Sequence

from common.page import show_table
from common.plot import write_plot
from common.targets import Verdict, shown

from .caches import MACHINES
from .hot_key import VALUE_BYTES, HotKey
from .loads import Load
from .results import Result
from .verdicts import MAIN_ROUND_TRIP, Results


def time_blocks(options: argparse.Namespace, results: Results) -> list[str]:
    rows = [
        [
            load.title,
            f"{one.measured_round_trip_ms:.2f}",
            *(f"{time:.2f}" for time in (one.median_ms.theirs, one.median_ms.ours)),
            one.median_ms.ratio_text,
            *(f"{time:.2f}" for time in (one.theirs.p99_ms, one.ours.p99_ms, one.ours.p99_ms / one.theirs.p99_ms)),
            f"{one.pages:,}",
        ]
        for load, by_round_trip in results.items()
        for _, one in sorted(by_round_trip.items())
    ]
    columns = ["pages of", "round trip", "median: memcached", "Kiln", "ratio", "p99: memcached", "Kiln", "ratio"]
    bars = {
        load.title: {f"round trip {wanted:g} ms": one.median_ms.ratio for wanted, one in sorted(found.items())}
        for load, found in results.items()
    }
    return [
        """The time that one page waits for its cache, in milliseconds. A ratio above 1 means that Kiln is slower. PHP's
        sessions are here because they suit Kiln badly: every page locks, reads and writes a backed-up session.""",
        write_plot(options, "Kiln's median time per page, with memcached = 1 (less is better)", bars, reference=1),
        show_table([*columns, "pages"], rows),
    ]


def cost_blocks(results: Mapping[Load, Result]) -> list[str]:
    costs = [
        [
            load.title,
            *(f"{side.server_keys:.1f}" for side in (one.theirs, one.ours)),
            *(f"{side.packets:.0f}" for side in (one.theirs, one.ours)),
            *(f"{time:.2f}" for time in (one.cpu_ms.theirs, one.cpu_ms.ours)),
            one.cpu_ms.ratio_text,
        ]
        for load, one in results.items()
    ]
    parts = [
        [
            load.title,
            f"{100 * one.ours.copy_reads / one.ours.reads:.0f} %",
            *(f"{side.reads_ms:.2f}" for side in (one.theirs, one.ours)),
            *(f"{side.writes_ms:.2f}" for side in (one.theirs, one.ours)),
            *(f"{side.connections_ms:.2f}" for side in (one.theirs, one.ours)),
        ]
        for load, one in results.items()
    ]

    def sides(*figures: str) -> list[str]:
        return [column for figure in figures for column in (f"{figure}: memcached", "Kiln")]

    return [
        f"## What a page costs at {MAIN_ROUND_TRIP:g} ms",
        show_table(["pages of", *sides("requests at servers", "packets", "CPU ms"), "ratio"], costs),
        """Requests count each key that a server reads or writes for a client. The packets are all those between the
        machines, so they include Kiln's backups, invalidations, leases and gossip. CPU time is that of the client, the
        near nodes and the servers. It includes their background work, which weighs more at a lower page rate. It leaves
        out the relay, in which the kernel also does most of its work for arriving packets.""",
        show_table(["pages of", "reads from copies", *sides("reads, ms", "writes, ms", "connections, ms")], parts),
        """These times are means. Those of connections are for opening and closing them. Applications that connect anew
        for each page pay memcached a round trip for each server, so Kiln gains less with persistent ones.""",
    ]


def hot_key_blocks(results: Mapping[str, HotKey], round_trip_ms: float, pairs: int) -> list[str]:
    rows = [
        [
            name,
            *(f"{rate:,.0f}" for rate in (one.rate.theirs, one.rate.ours)),
            one.rate.ratio_text,
            *(f"{1e6 * share:,.0f}" for share in (one.their_share, one.our_share)),
        ]
        for name, one in results.items()
    ]
    columns = ["reads a second: memcached", "Kiln", "ratio", "of a million, at the owner: memcached", "Kiln"]
    return [
        "## A hot key",
        show_table(["load", *columns], rows),
        f"""One application machine reads one key of {VALUE_BYTES} bytes with `kiln bench`, without pipelining, over a
        round trip of {round_trip_ms:.2f} ms, in {pairs} pairs of runs. Here a ratio above 1 means that Kiln is faster.
        Nothing has a CPU cap, and the key is not pinned. Kiln's reads use the near node's socket, not its shared
        memory. With 50 connections, the limit is the CPU that the client shares with the servers, or the relay.""",
    ]


def target_blocks(verdicts: Sequence[Verdict]) -> list[str]:
    rows = (f"| {one.figure} | {one.target} | {shown(one.value)} | {one.word} |" for one in verdicts)
    head = ["| figure | wanted | measured | |", "|---|---:|---:|---|"]
    return [f"## Targets at {MAIN_ROUND_TRIP:g} ms, and checks of the method", "\n".join([*head, *rows])]


def method_blocks(options: argparse.Namespace, results: Results) -> list[str]:
    rows = [
        [
            load.title,
            *(f"{count:.1f}" for count in (one.ours.reads, one.ours.writes, one.ours.connections)),
            *(f"{count:,}" for count in (load.pages_per_second, load.recorded_pages, load.warm_up_pages)),
        ]
        for load, by_round_trip in results.items()
        for one in [max(by_round_trip.values(), key=lambda one: one.pages)]
    ]
    columns = ["keys read", "writes", "new connections", "pages a second", "recorded pages", "pages of warm-up"]
    others = f" and {options.other_pairs} at the other round trips" if options.other_pairs else ""
    return [
        "## Method",
        show_table(["a page of", *columns], rows),
        f"""- **The calls** were recorded by `Benchmarks/replay/record_pages.py` from [the applications of `make
        apps`](../README.md#applications), with one server in their list. Those sites are small: MediaWiki has six
        articles, Django never changes its 20 sessions, and WordPress is only its plugin's way of calling. A larger site
        reads fewer keys from copies. Django would read more after a longer warm-up, because near nodes are still
        collecting its 5,000 objects.
        - **The replay** sends both sides the same calls, from C, each page from a random one of {MACHINES} machines. It
        opens connections where the application did, to each server that it needs. Pages do not overlap, so nothing
        queues, and slow pages lower the rate. A page does no work between its calls. A recording that ends is repeated,
        with new names for the keys that it creates. Items expire in real time, so a few reads miss on one side only.
        - **Kiln** has the files of `kiln init`: three nodes with TLS, logins and a cluster key, and a near node on each
        machine's Unix socket. Sessions and WordPress's flush number have backups. **The three memcached** have no
        encryption, and the client hashes its keys to them. Every server has one thread.
        - **The network** is a relay between TUN devices, which delays all packets between the machines' namespaces,
        including those between Kiln's nodes. The round trip is the median of pings after each pair of runs. The relay
        has one CPU, and everything else shares another, so work that real machines do in parallel adds up here.
        - **Both sides run in turn,** for {options.pairs} pairs of {options.seconds:g} s at {MAIN_ROUND_TRIP:g}
        ms{others}. A ratio of medians or CPU times is the median over the pairs,
        with the quartiles in parentheses. A 99th percentile is over all pages, so it rests on few of them.""",
    ]
