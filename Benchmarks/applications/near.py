"""Runs the Django site through a near node, and counts the reads that shared memory answers. Nothing is pinned."""

import argparse
import os
import random
import subprocess
import sys
import tempfile
import time
import zipfile
from collections import Counter
from contextlib import ExitStack, closing
from pathlib import Path

from blackbox.network import reason_to_skip
from blackbox.region import Client
from blackbox.servers import REPOSITORY
from common.report import arguments, finish, progress, verdict

from .__main__ import count, positive
from .fleets import KilnFleet
from .records import Page
from .sites import Django
from .traffic import Browser, visiting
from .ways import Near

#: The node adds up the reads from shared memory four times a second.
COUNTING_SECONDS = 1.0


class NearDjango(Django):
    """The same site with Kiln's backend, which is its only change."""

    #: A page reads its objects and its session.
    reads_per_page = Django.objects_per_page + 1

    def __init__(self, directory: Path, objects: int) -> None:
        super().__init__(directory)
        self.objects = objects
        self.read_pages: list[Page] = []

    def read(self, browser: Browser, page: Page, chance: random.Random) -> str | None:
        self.read_pages.append(page)
        return super().read(browser, page, chance)

    def serve(self, reads: int, rate: float, seed: str) -> tuple[list[Page], int]:
        """Requests pages until they have made at least `reads` reads, and returns the pages and their reads."""
        pages: list[Page] = []
        self.read_pages = []
        load = rate / (self.reads_per_page * (1 - self.write_share) * self.pages_per_second)
        with visiting([self], load, seed, pages):
            # Twice the pages are enough unless they fail before they read anything.
            while len(self.read_pages) * self.reads_per_page < reads and len(pages) * self.reads_per_page < 2 * reads:
                time.sleep(0.1)
        return pages, len(self.read_pages) * self.reads_per_page


def use_near_backend(directory: Path, socket: Path) -> None:
    """Builds the Python package, and sets the variables that make the site use it."""
    environment = {**os.environ, "PYTHONPATH": ""}
    command: list[Path] = [REPOSITORY / "scripts/wheel", directory]
    subprocess.run(command, check=True, env=environment, stdout=subprocess.DEVNULL)
    (wheel,) = directory.glob("kiln_near-*.whl")
    zipfile.ZipFile(wheel).extractall(directory / "packages")
    os.environ["PYTHONPATH"] = str(directory / "packages")
    os.environ["CACHE_BACKEND"] = "kiln_near.django.NearCache"
    os.environ["KILN_NEAR"] = str(socket)


def counters(socket: Path) -> Counter[str]:
    """Returns the near node's counts of reads, once they include all reads so far."""
    time.sleep(COUNTING_SECONDS)
    with Client(socket) as client:
        lines = client.ask(b"stats cluster\r\n", b"END\r\n").decode().splitlines()[:-1]
    values = dict(line.split(" ", 2)[1:] for line in lines)
    return Counter({name: int(values[f"cluster_{name}_reads"]) for name in ("near", "copy", "forwarded")})


def measure(options: argparse.Namespace) -> dict[str, float]:
    with ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="kiln-apps-")))
        way = Near(holds_socket=True)
        fleet = stack.enter_context(closing(KilnFleet(way.init_options, [])))
        stack.enter_context(fleet.network.inside())
        fleet.await_health()
        way.start(fleet, directory, stack)
        socket = way.path
        use_near_backend(directory, socket)
        site = NearDjango(directory / "django", options.objects)
        stack.callback(site.stop)
        site.start()
        site.begin_round(0)
        progress(f"warming up with {options.warm_up} reads")
        earlier, _ = site.serve(options.warm_up, options.rate, "warm-up")
        progress(f"measuring {options.reads} reads")
        before, began = counters(socket), time.monotonic()
        pages, reads = site.serve(options.reads, options.rate, "measurement")
        seconds = time.monotonic() - began
        counted = counters(socket) - before
    return {
        "reads": reads,
        "reads_per_second": reads / seconds,
        "shared_memory_share": counted["near"] / max(1, reads),
        "socket_share": counted["copy"] / max(1, reads),
        "forwarded_share": counted["forwarded"] / max(1, reads),
        "stale_values": sum(page.stale_values for page in earlier + pages),
        "bad_pages": sum(bool(page.failure) or page.is_logout for page in earlier + pages),
    }


def main() -> None:
    parser = arguments(__doc__)
    parser.prog = "scripts/apps near"
    add = parser.add_argument
    add("--objects", type=count, default=Django.objects, help="objects of the site")
    add("--rate", type=positive, default=200.0, help="reads a second")
    add("--warm-up", type=count, default=30_000, help="reads before the measurement")
    add("--reads", type=count, default=12_000, help="measured reads")
    add("--min-share", type=positive, default=80.0, help="percentage of reads that must come from shared memory")
    options = parser.parse_args()
    if reason := reason_to_skip():
        sys.exit(f"scripts/apps cannot run here: {reason}")
    found = measure(options)
    rows = [
        ("reads a second", f"{found['reads_per_second']:.0f}", None),
        (
            f"from shared memory (at least {options.min_share:g} %)",
            f"{found['shared_memory_share'] * 100:.1f} %",
            found["shared_memory_share"] * 100 >= options.min_share,
        ),
        ("from a copy, through the socket", f"{found['socket_share'] * 100:.1f} %", None),
        ("from the key's owner", f"{found['forwarded_share'] * 100:.1f} %", None),
        ("stale values", f"{found['stale_values']}", found["stale_values"] == 0),
        ("failed pages and logouts", f"{found['bad_pages']}", found["bad_pages"] == 0),
    ]
    table = "| reads of the site | | |\n|---|---:|---|\n"
    table += "".join(f"| {name} | {value} | {verdict(is_met)} |\n" for name, value, is_met in rows)
    print(table)
    if options.markdown:
        about = (
            f"The Django site of `make apps` has {options.objects:,} objects (Zipf 0.99), sessions and 1 % writes.\n"
            f"Nothing is pinned. The shares are of {found['reads']:,} reads, after a warm-up of {options.warm_up:,}"
            " at the same rate.\n"
        )
        options.markdown.write_text(f"# Django through a near node\n\n{table}\n{about}")
    finish("near_django", options, found, all(is_met is not False for _, _, is_met in rows))


if __name__ == "__main__":
    main()
