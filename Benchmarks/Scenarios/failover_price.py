#!/usr/bin/env python3
"""The price of the fast failover: false alarms on a stalling or overloaded machine, and idle CPU time. Needs root.

stalls    One node of three stalls for 0.8 s every 5 s.
overload  A fast and a patient cluster run at the same time, beside busy loops.
idle      The CPU time of a follower of three, and of the witnesses of 100 owners.

The clusters of three come from `kiln init`, and their clients use a near node.
"""

import argparse
import itertools
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1]))
sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "Tests/Support"))
from failover import start

from blackbox.cluster import Cluster, Node
from blackbox.pausing import pause, resume
from blackbox.waiting import wait_until
from common.report import cluster_arguments, progress
from common.servers import free_port
from common.targets import Verdict, at_most, conclude, holds

SESSIONS, PAGES = ([b"%b:%d" % (kind, number) for number in range(1_000)] for kind in (b"session", b"page"))
STALL_SECONDS, STALL_INTERVAL_SECONDS, IDLE_SECONDS = 0.8, 5.0, 30.0
#: The limit of `--bootstrap-expect`.
MOST_FOUNDERS = 64


@dataclass
class Tally:
    requests: int = 0
    #: The requests that failed or missed.
    failures: int = 0
    lost_sessions: int = 0


def visit(near: Node, done: threading.Event) -> Tally:
    """Counts in each session and reads each page in turn. A page that misses is stored again; a session is not."""
    tally, counts = Tally(), dict.fromkeys(SESSIONS, 0)
    with near.connect(timeout=60) as client:
        for session, page in itertools.cycle(zip(SESSIONS, PAGES, strict=True)):
            if done.wait(0.002):
                break
            reply = client.ask_line(b"incr %b 1\r\n" % session)
            if reply.isdigit():
                tally.lost_sessions += int(reply) <= counts[session]
                counts[session] = int(reply)
            outcomes = [reply.isdigit(), client.get(page) is not None]
            if not outcomes[-1]:
                outcomes.append(client.set(page, b"0") == b"STORED")
            tally.requests += len(outcomes)
            tally.failures += outcomes.count(False)
        tally.lost_sessions += sum(int(client.get(key) or -1) < count for key, count in counts.items())
    return tally


@contextmanager
def visited(timing: str, tallies: dict[str, Tally]) -> Iterator[Cluster]:
    """Runs a cluster under load, and adds its client's tally at the end."""
    with start(timing) as cluster, ThreadPoolExecutor(1) as pool:
        near, done = cluster.add_near_node(), threading.Event()
        with near.connect() as client:
            assert {client.set(key, b"0") for key in SESSIONS + PAGES} == {b"STORED"}
        visits = pool.submit(visit, near, done)
        try:
            yield cluster
            cluster.await_ring(3)
        finally:
            done.set()
        tallies[timing] = visits.result()
        progress(f"{timing}: {tallies[timing]}, {removals(cluster)} removals")


def removals(cluster: Cluster) -> int:
    return max(node.log().count("was removed") for node in cluster.nodes)


def stalls(options: argparse.Namespace) -> list[Verdict]:
    tallies: dict[str, Tally] = {}
    with visited("fast", tallies) as cluster:
        process, end = cluster.nodes[(cluster.leader() + 1) % 3].process, time.monotonic() + options.stall_seconds
        while time.monotonic() < end:
            pause(process)
            time.sleep(STALL_SECONDS)
            resume(process)
            time.sleep(STALL_INTERVAL_SECONDS - STALL_SECONDS)
        removed = removals(cluster)
    return [at_most("stalls: removals", removed, 1), at_most("stalls: lost sessions", tallies["fast"].lost_sessions, 0)]


def overload(options: argparse.Namespace) -> list[Verdict]:
    tallies: dict[str, Tally] = {}
    with visited("fast", tallies), visited("patient", tallies), ExitStack() as loops:
        for _ in range(options.busy_loops):
            loops.callback(loops.enter_context(subprocess.Popen(["sh", "-c", "while :; do :; done"])).kill)
        time.sleep(options.overload_seconds)
    fast, patient = (100 * tallies[name].failures / tallies[name].requests for name in ("fast", "patient"))
    return [
        at_most("overload: lost sessions", tallies["fast"].lost_sessions, 0),
        at_most(f"overload: % of requests that fail or miss (patient: {patient:.3f})", fast, max(0.1, 2 * patient)),
    ]


def idle_percent(nodes: Sequence[Node]) -> float:
    """Returns the share of a core that the busiest follower takes, once the cluster has stopped changing."""

    def state() -> tuple[int, str]:
        report = nodes[0].verb("members")
        return report["epoch"], report["leader"]

    def is_steady() -> bool:
        earlier = state()
        time.sleep(IDLE_SECONDS / 2)
        return state() == earlier

    wait_until(is_steady, "the table and the leader stay the same", 120)
    epoch, leader = state()
    before = [node.cpu_seconds() for node in nodes]
    time.sleep(IDLE_SECONDS)
    shares = [100 * (node.cpu_seconds() - first) / IDLE_SECONDS for node, first in zip(nodes, before, strict=True)]
    if state() != (epoch, leader):
        sys.exit("the cluster changed while it should have been idle; is the machine busy?")
    leading = shares.pop(int(leader[1:]))
    progress(f"the leader of {len(nodes)} takes {leading:.1f} % of a core")
    return max(shares)


def start_owners(count: int, stack: ExitStack) -> list[Node]:
    """Starts a large cluster with rebalancing paused, because moving keys among so many saturates a small machine.

    Every member asks the witnesses for its short lease all the same.
    """
    directory, seed = stack.enter_context(tempfile.TemporaryDirectory()), f"127.0.0.1:{free_port()}"
    nodes: list[Node] = []

    def add(*flags: str) -> None:
        name = f"n{len(nodes)}"
        own = ("--node-name", name, "--data-dir", f"{directory}/{name}")
        peer = "127.0.0.1:0" if nodes else seed
        nodes.append(Node("-t", "1", "-m", "16", *own, "--peer-listen", peer, "--join", seed, *flags))
        stack.callback(nodes[-1].stop)
        stack.callback(nodes[-1].kill)

    def are_members() -> bool:
        return sum(member["in_ring"] for member in nodes[0].verb("members")["members"]) == len(nodes)

    for _ in range(min(count, MOST_FOUNDERS)):
        add("--bootstrap-expect", str(min(count, MOST_FOUNDERS)))
    wait_until(are_members, "the founders are members", 120)
    wait_until(lambda: nodes[0].verb("failover")["in_force"] == "fast", "the failover is fast", 120)
    nodes[0].verb("rebalance pause")
    while len(nodes) < count:
        add()
        wait_until(are_members, f"{len(nodes)} nodes are members", 120)
    return nodes


def idle(options: argparse.Namespace) -> list[Verdict]:
    with start("fast") as trio:
        follower = idle_percent(trio.nodes)
    with ExitStack() as stack:
        owners = start_owners(options.owners, stack)
        witness = idle_percent(owners)
        report = owners[0].verb("failover")
    return [
        at_most("idle: % of a core, follower of three", follower, 1),
        at_most(f"idle: % of a core, witness of {options.owners} owners", witness, 5),
        holds("idle: only the pause keeps the failover patient", report["reason"] == "rebalancing is paused"),
    ]


PLAYS = {"stalls": stalls, "overload": overload, "idle": idle}


def main() -> None:
    """Runs the plays, and exits with 1 if a target is missed."""
    parser = cluster_arguments(__doc__)
    parser.add_argument("--plays", nargs="+", choices=list(PLAYS), default=list(PLAYS), help="the plays to run")
    parser.add_argument("--stall-seconds", type=float, default=595, help="the length of the play `stalls`")
    parser.add_argument("--overload-seconds", type=float, default=1_200, help="the length of the play `overload`")
    parser.add_argument("--busy-loops", type=int, default=4, help="processes that only compute")
    parser.add_argument("--owners", type=int, default=100, help="the size of the large idle cluster")
    options = parser.parse_args()
    verdicts = [verdict for name in options.plays for verdict in PLAYS[name](options)]
    conclude("failover-price", options, {verdict.figure: verdict.value for verdict in verdicts}, verdicts)


if __name__ == "__main__":
    main()
