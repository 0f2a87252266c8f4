#!/usr/bin/env python3
"""The cache's time in real pages over a delayed network: Kiln from `kiln init` next to memcached, and a hot key.

It needs root, two CPUs and a C compiler. Benchmarks/replay has its parts and the recorded pages.
"""

import argparse
import sys
import tempfile
from contextlib import ExitStack
from dataclasses import asdict
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
sys.path[:0] = [str(ROOT / "Benchmarks"), str(ROOT / "Tests/Support")]

from applications.__main__ import count, positive, some_of  # noqa: E402
from blackbox.network import reason_to_skip  # noqa: E402
from common.page import write_page  # noqa: E402
from common.report import arguments  # noqa: E402
from common.targets import conclude  # noqa: E402
from replay import tables  # noqa: E402
from replay.caches import Site  # noqa: E402
from replay.hot_key import measure_hot_key  # noqa: E402
from replay.loads import LOADS  # noqa: E402
from replay.measuring import measure_load  # noqa: E402
from replay.verdicts import MAIN_ROUND_TRIP, MIN_PAIRS, judge  # noqa: E402

HOT_KEY = "hot-key"
#: In milliseconds: about one rack, and two zones.
OTHER_ROUND_TRIPS = (0.1, 1.0)
HOT_KEY_SECONDS = 0.25


def parse_options() -> argparse.Namespace:
    parser = arguments(__doc__)
    add, names = parser.add_argument, [*LOADS, HOT_KEY]
    add("--loads", type=some_of(names), default=",".join(names), help="the loads")
    add("--pairs", type=count, default=MIN_PAIRS, help=f"pairs of runs at a round trip of {MAIN_ROUND_TRIP} ms")
    add("--other-pairs", type=int, default=5, help="pairs of runs at each other round trip; 0 skips those")
    add("--seconds", type=positive, default=1.2, help="length of one run of pages")
    options = parser.parse_args()
    if options.other_pairs < 0:
        parser.error("--other-pairs must not be negative")
    return options


def main() -> None:
    options = parse_options()
    if reason := reason_to_skip():
        sys.exit(f"this benchmark cannot run here: {reason}")
    pairs = {MAIN_ROUND_TRIP: options.pairs}
    if options.other_pairs:
        pairs |= dict.fromkeys(OTHER_ROUND_TRIPS, options.other_pairs)
    loads, hot_key = [load for name, load in LOADS.items() if name in options.loads], {}
    with ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="kiln-pages-")))
        site = Site([pattern for load in LOADS.values() for pattern in load.backed_up], directory, stack)
        results = {load: measure_load(site, load, pairs, options.seconds) for load in loads}
        site.set_round_trip(MAIN_ROUND_TRIP)
        round_trip_ms = site.round_trip_ms()
        if HOT_KEY in options.loads:
            hot_key = measure_hot_key(site, options.pairs, HOT_KEY_SECONDS)

    verdicts, blocks = judge(results), []
    if results:
        blocks += tables.time_blocks(options, results)
        blocks += tables.cost_blocks({load: found[MAIN_ROUND_TRIP] for load, found in results.items()})
    if hot_key:
        blocks += tables.hot_key_blocks(hot_key, round_trip_ms, options.pairs)
    if results:
        blocks += [*tables.target_blocks(verdicts), *tables.method_blocks(options, results)]
    write_page(options, "How long does a page wait for its cache?", blocks)
    figures = {load.title: {key: asdict(one) for key, one in found.items()} for load, found in results.items()}
    conclude("pages", options, {**figures, "hot key": {name: asdict(one) for name, one in hot_key.items()}}, verdicts)


if __name__ == "__main__":
    main()
