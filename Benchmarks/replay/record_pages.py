#!/usr/bin/env python3
"""Records the cache calls of the applications' pages for Scenarios/pages.py.

It needs root, and the packages and the Python of `scripts/setup apps`. Each application gets one memcached behind a
proxy, so that a read of several keys is one call. Its users request one page at a time, without pauses.
"""

import argparse
import os
import random
import sys
import tempfile
import threading
import time
from contextlib import ExitStack, closing
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
sys.path[:1] = [str(ROOT / "Benchmarks"), str(ROOT / "Tests/Support")]

from applications.__main__ import some_of  # noqa: E402
from applications.fleets import NetworkMemcached  # noqa: E402
from applications.traffic import Application  # noqa: E402
from blackbox.network import Network, reason_to_skip  # noqa: E402
from common.report import progress  # noqa: E402
from replay.loads import LOADS, Load  # noqa: E402
from replay.proxy import RecordingProxy  # noqa: E402
from replay.recording import Page, write_recording  # noqa: E402


def visit(application: Application, chance: random.Random) -> None:
    """Requests one page as a random user, and fails unless it is correct."""
    page = application.unrecorded_page()
    application.visit(chance.choice(chance.choice(application.browsers)), page, chance)
    if page.errors or page.stale_values or page.is_logout:
        raise RuntimeError(f"{application.title} delivered a bad page: {page}")


def record(load: Load) -> list[Page]:
    with ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="kiln-pages-")))
        # PHP's sessions make the same calls in the binary protocol, which is their default. The proxy reads only text.
        (directory / "text.ini").write_text("memcached.sess_binary_protocol = Off\n")
        os.environ["PHP_INI_SCAN_DIR"] = f":{directory}"
        network = stack.enter_context(closing(Network(1)))
        stack.enter_context(network.inside())
        memcached = stack.enter_context(NetworkMemcached(network, 0, memory=64))
        proxy = stack.enter_context(RecordingProxy(memcached.address))
        threading.Thread(target=proxy.serve_forever, daemon=True).start()
        stack.callback(proxy.shutdown)
        application = load.application(directory / "site", [proxy.name])
        stack.callback(application.stop)
        application.start()
        proxy.allows_pipelines = True
        application.begin_round(0)
        proxy.allows_pipelines = False
        chance = random.Random(application.name)
        pages: list[Page] = []
        start = time.monotonic() + load.settling_seconds
        while len(pages) < load.recorded_pages:
            is_recorded = time.monotonic() >= start
            visit(application, chance)
            page = proxy.take_page(awaits_close=not load.is_persistent)
            if is_recorded:
                pages.append(page)
        return pages


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--loads", type=some_of(LOADS), default=",".join(LOADS), help=f"some of: {', '.join(LOADS)}")
    options = parser.parse_args()
    if reason := reason_to_skip():
        sys.exit(f"cannot record here: {reason}")
    for load in map(LOADS.__getitem__, options.loads):
        pages = record(load)
        write_recording(load.file, pages)
        progress(f"wrote {len(pages)} pages with {sum(map(len, pages))} calls to {load.file}")


if __name__ == "__main__":
    main()
