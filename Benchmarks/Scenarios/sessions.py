#!/usr/bin/env python3
"""Sessions in a large cluster, when all machines stop, a disk fails, or one machine stalls before another is lost.

It needs root, about 8 GiB of memory and 4 GiB of disk.
"""

import argparse
import os
import resource
import subprocess
import sys
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from unittest import mock

sys.path.insert(0, str(Path(__file__).resolve().parents[1]))
sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "Tests/Support"))
from blackbox.cluster import Node
from blackbox.pausing import pause, resume
from blackbox.recommended import RecommendedCluster
from blackbox.slow_disks import adjustable_disks, delay_syncs
from blackbox.wire import ServerClosed
from common.costs import bench
from common.page import show_table, write_page
from common.report import add_former_option, arguments, progress
from common.targets import Verdict, at_most, conclude

PREFIX, VALUE_BYTES = "memc.sess.key.", 100
#: The memory of an item with its share of the index, and some room.
ITEM_BYTES = 190
#: The number of sessions that a client reads all the time, evenly spread over all of them.
WATCHED = 2_000
SLOW_SYNC_SECONDS = 2.0


@dataclass
class Night:
    """The outcome of a stop and start of all machines."""

    stop_seconds: float
    #: The time from the start until the last watched session that returns at all has been served.
    start_seconds: float
    #: The reads of watched sessions that got a miss or an error.
    failed_reads: int
    lost: int


class Site:
    """Three cache machines and a near node, as `kiln init` sets them up."""

    def __init__(self, options: argparse.Namespace) -> None:
        self.items: int = options.items
        self.sessions: int = options.sessions
        memory = 64 + (self.items + 3 * self.sessions) * ITEM_BYTES // 3 // 2**20
        self.cluster = RecommendedCluster(3, backups=None, threads=1, memory=memory)
        self.near = self.cluster.add_near_node()

    def fill(self) -> None:
        for prefix, count in (("page:", self.items), (PREFIX, self.sessions)):
            words = f"--key-count {count} --requests {count} --value-size {VALUE_BYTES} --keys sequential --warmup 0"
            bench(
                self.near.name, ["--key-prefix", prefix, *words.split(), "--ratio=1:0", "--clients=1", "--pipeline=512"]
            )
        self.cluster.await_backups()

    def count_lost(self) -> int:
        found = 0
        with self.near.connect(timeout=70) as client:
            for start in range(0, self.sessions, 500):
                keys = " ".join(f"{PREFIX}{number}" for number in range(start, min(start + 500, self.sessions)))
                found += client.ask(f"get {keys}\r\n".encode(), b"END\r\n").count(b"VALUE ")
        return self.sessions - found

    def read_watched(self) -> list[bool]:
        """Returns for each watched session whether a read finds it."""
        numbers = range(0, self.sessions, max(1, self.sessions // WATCHED))
        with self.near.connect(timeout=70) as client:
            client.send("".join(f"mg {PREFIX}{number}\r\n" for number in numbers).encode())
            return [client.read_line() == b"HD" for _ in numbers]

    def spend_night(self, hamper: Callable[["Site"], None] = lambda _: None) -> Night:
        """Stops all machines after `hamper` has changed one, and starts them with cold disks."""
        passes: list[tuple[float, list[bool]]] = []
        done = threading.Event()

        def watch() -> None:
            while not done.wait(0.05):
                found = self.read_watched()
                passes.append((time.monotonic(), found))

        hamper(self)
        reader, stopping = threading.Thread(target=watch), time.monotonic()
        reader.start()
        for node in self.cluster.nodes:
            node.process.terminate()
        assert [node.process.wait(300) for node in self.cluster.nodes] == [0] * 3
        stopped = time.monotonic()
        for machine in (self.cluster.machines[f"n{number}"] for number in range(3)):
            machine.unit.empty_store()
            delay_syncs(machine, 0)
            for file in machine.state.glob("data/items"):
                with file.open("rb") as saved:
                    os.posix_fadvise(saved.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
        started = time.monotonic()
        for number in range(3):
            self.cluster.restart(number)
        self.cluster.await_ring(3)
        self.cluster.await_backups()
        done.set()
        reader.join()
        served = next(at for at, found in passes if at > started and sum(found) >= sum(passes[-1][1]))
        failed = sum(found.count(False) for _, found in passes)
        return Night(stopped - stopping, served - started, failed, self.count_lost())

    def stall_and_kill(self) -> int:
        """Stalls a backup node for 0.9 s, kills its owner 2 s later, and returns the lost sessions."""
        owner = self.cluster.nodes[0].verb("backup")["owners"][0]
        lost, stalled = (int(owner[role][1:]) for role in ("name", "backup_node"))
        stall(self.cluster.nodes[stalled], 0.9)
        time.sleep(2)
        self.cluster.power_off(lost)
        self.cluster.await_ring(2)
        return self.count_lost()


def stall(node: Node, seconds: float) -> None:
    pause(node.process)
    time.sleep(seconds)
    resume(node.process)


def fill_disk(site: Site) -> None:
    """Covers one node's data directory with a file system that has no room, for that process alone."""
    mount = ["mount", "-t", "tmpfs", "-o", "size=4k", "full", str(site.cluster.machines["n1"].state / "data")]
    subprocess.run(["nsenter", "--mount", f"--target={site.cluster.nodes[1].process.pid}", *mount], check=True)


def slow_disk(site: Site) -> None:
    delay_syncs(site.cluster.machines["n1"], SLOW_SYNC_SECONDS)


def cut_file(site: Site) -> None:
    """Lets one node write about half of its sessions."""
    resource.prlimit(site.cluster.nodes[1].process.pid, resource.RLIMIT_FSIZE, (site.sessions * 50,) * 2)


def outage_with_slow_disks(event: str) -> float:
    """Returns the seconds from an event until the last request that fails or takes over 0.5 s."""
    with RecommendedCluster(3, backups=None, threads=1) as cluster:
        near, leader = cluster.add_near_node(), cluster.leader()
        for number in range(3):
            delay_syncs(cluster.machines[f"n{number}"], SLOW_SYNC_SECONDS)
        if event == "a flush":
            flusher = near.connect()
            flusher.send(b"flush_all\r\n")
        else:
            stall(cluster.nodes[leader if "leader" in event else (leader + 1) % 3], float(event.split()[-2]))
        began = last_failure = time.monotonic()
        number = 0
        while (asked := time.monotonic()) < began + 25:
            number += 1
            key = f"{PREFIX if number % 2 else 'page:'}{number}".encode()
            try:
                with near.connect(timeout=0.5) as client:
                    is_served = client.set(key, b"x") == b"STORED" and client.get(key) == b"x"
            except (TimeoutError, ServerClosed):
                is_served = False
            last_failure = last_failure if is_served else asked
            time.sleep(0.02)
        return last_failure - began


def main() -> None:
    parser = arguments(__doc__.splitlines()[0])
    add_former_option(parser)
    parser.add_argument("--items", type=int, default=20_000_000, help="the items without a backup")
    parser.add_argument("--sessions", type=int, default=3_000_000, help="the sessions")
    parser.add_argument("--plays", nargs="+", choices=["stops", "disks"], default=["stops", "disks"])
    options = parser.parse_args()
    blocks: list[str] = []
    verdicts: list[Verdict] = []
    with adjustable_disks():
        if "stops" in options.plays:
            blocks += measure_stops(options, verdicts)
        if "disks" in options.plays:
            blocks += measure_slow_disks(verdicts)
    write_page(options, "Sessions through stops and slow disks", blocks)
    conclude("sessions", options, {}, verdicts)


def measure_stops(options: argparse.Namespace, verdicts: list[Verdict]) -> list[str]:
    nights: dict[str, Night] = {}
    if options.former:
        progress("the former release")
        with mock.patch.dict(os.environ, KILN_BINARY=options.former), (site := Site(options)).cluster:
            site.fill()
            former = nights["former release"] = site.spend_night()
    hampers = {
        "no fault": lambda _: None,
        "one disk full": fill_disk,
        "one disk slow": slow_disk,
        "one file cut": cut_file,
    }
    with (site := Site(options)).cluster:
        for name, hamper in hampers.items():
            progress(name)
            site.fill()
            night = nights[name] = site.spend_night(hamper)
            verdicts.append(at_most(f"sessions lost, and reads failed: {name}", night.lost + night.failed_reads, 0))
        progress("a stall and a kill")
        site.fill()
        lost = site.stall_and_kill()
    verdicts.append(at_most("sessions lost by a kill after a stall", lost, 0))
    if options.former:
        ratio = nights["no fault"].start_seconds / former.start_seconds
        verdicts.append(at_most("time until all sessions are served, over the former release's", ratio, 0.5))
    rows = [
        [name, f"{night.stop_seconds:.1f}", f"{night.start_seconds:.1f}", f"{night.failed_reads:,}", f"{night.lost:,}"]
        for name, night in nights.items()
    ]
    return [
        f"""Three nodes from `kiln init`, with one thread each, hold {options.items:,} items and {options.sessions:,}
        sessions of {VALUE_BYTES} bytes. All stop together, and start with none of their files in the page cache.
        A client of a near node reads {WATCHED:,} of the sessions all the time. Each sync of the slow disk takes
        {SLOW_SYNC_SECONDS:.0f} s.""",
        show_table(["", "stop, s", "until all are served, s", "reads that miss or fail", "sessions lost"], rows),
        f"A node stalls for 0.9 s, and 2 s later the node that it backs up is killed. That loses {lost:,} sessions.",
    ]


def measure_slow_disks(verdicts: list[Verdict]) -> list[str]:
    pauses = [f"the {role} pauses for {seconds} s" for role in ("leader", "next node") for seconds in (1, 3)]
    rows = []
    for event in [*pauses, "a flush"]:
        progress(event)
        seconds = outage_with_slow_disks(event)
        rows.append([event, f"{seconds:.1f}"])
        verdicts.append(at_most(f"seconds until normal service after {event}", seconds, 10))
    return [
        f"""**Slow disks.** Every sync takes {SLOW_SYNC_SECONDS:.0f} s on all nodes of an empty cluster. For 25 s
        after an event, a client of a near node writes and reads sessions and other keys.""",
        show_table(["event", "last request that fails or takes 0.5 s, s"], rows),
    ]


if __name__ == "__main__":
    main()
