#!/usr/bin/env python3
"""The time until a lost node's keys are written again, and the longest command meanwhile. Needs root.

Each fault gets a fresh cluster of three from `kiln init`, with backups of sessions and a near node. Every other fault
hits the leader. Clients of the near node count in a session, store a page and delete a key, all of the lost node.
Then one cluster's nodes stall in turn for 0.4 s, while a client reads the other nodes' keys. Last, a node with many
items, half of them sessions, pauses for 3 s.
"""

import argparse
import itertools
import math
import random
import signal
import sys
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1]))
sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "Tests/Support"))
from blackbox.cluster import Node
from blackbox.pausing import pause, resume
from blackbox.recommended import RecommendedCluster
from blackbox.waiting import wait_until
from common.page import show_table, write_page
from common.report import arguments, progress
from common.targets import at_most, conclude, holds

STALL_SECONDS, PAUSE_SECONDS = 0.4, 3.0
#: The time for which the clients go on after a fault; the patient failover needs most of it.
WATCH_SECONDS = {"fast": 1.5, "patient": 4.0}


@dataclass
class Call:
    began: float
    ended: float
    reply: bytes


def kill(cluster: RecommendedCluster, victim: int) -> None:
    cluster.nodes[victim].kill()


def hang(cluster: RecommendedCluster, victim: int) -> None:
    pause(cluster.nodes[victim].process)


def cut(cluster: RecommendedCluster, victim: int) -> None:
    cluster.network.interrupt(victim, 10_000)


FAULTS: dict[str, Callable[[RecommendedCluster, int], None]] = {"kill": kill, "pause": hang, "cut": cut}


def start(timing: str, memory: int = 64) -> RecommendedCluster:
    cluster = RecommendedCluster(3, "--failover", timing, backups=["session:*"], threads=1, memory=memory)
    try:
        wait_until(lambda: all(node.verb("failover")["in_force"] == timing for node in cluster.nodes), timing)
    except BaseException:
        cluster.stop()
        raise
    return cluster


def keys_of(cluster: RecommendedCluster, owner: int, prefix: str) -> list[bytes]:
    owners = cluster.owners([f"{prefix}{number}" for number in range(100)])
    return [key.encode() for key, found in owners.items() if found == owner]


def repeat(near: Node, request: bytes, done: threading.Event) -> list[Call]:
    calls = []
    with near.connect() as client:
        while not done.wait(0.005):
            began = time.monotonic()
            reply = client.ask_line(request)
            calls.append(Call(began, time.monotonic(), reply))
    return calls


def measure(timing: str, fault: str, hits_leader: bool) -> tuple[float, float]:
    """Returns the seconds until a write of the lost node's keys is served, and those of the longest command."""
    with start(timing) as cluster:
        near, victim = cluster.add_near_node(), (cluster.leader() + (0 if hits_leader else 1)) % 3
        session, (page, lock, *_) = keys_of(cluster, victim, "session:")[0], keys_of(cluster, victim, "page:")
        with near.connect() as client:
            assert client.set(session, b"0") == b"STORED"
        requests = [b"incr %b 1\r\n" % session, b"set %b 0 0 4\r\ntext\r\n" % page, b"delete %b\r\n" % lock]
        done = threading.Event()
        with ThreadPoolExecutor(len(requests)) as pool:
            jobs = [pool.submit(repeat, near, request, done) for request in requests]
            try:
                time.sleep(0.3 + random.random() / 10)
                struck = time.monotonic()
                FAULTS[fault](cluster, victim)
                time.sleep(WATCH_SECONDS[timing])
            finally:
                done.set()
        counts, stores, deletes = (job.result() for job in jobs)
    assert [call.reply for call in counts] == [b"%d" % (count + 1) for count in range(len(counts))], "a count is wrong"
    assert {call.reply for call in stores + deletes} <= {b"STORED", b"NOT_STORED", b"NOT_FOUND"}, "an error"
    # A reply that was on its way at the fault is not the next owner's.
    served = [call.ended for call in counts if call.ended > struck + 0.2]
    return min(served, default=math.inf) - struck, max(call.ended - call.began for call in counts + stores + deletes)


def stall(timing: str, count: int) -> tuple[int, int]:
    """Returns the removals, and the misses on the other nodes' keys."""
    with start(timing) as cluster, cluster.add_near_node().connect() as client:
        keys = [keys_of(cluster, owner, "page:")[:5] for owner in range(3)]
        assert {client.set(key, b"text") for key in itertools.chain(*keys)} == {b"STORED"}
        misses = 0
        for number in range(count):
            process = cluster.nodes[number % 3].process
            others = keys[(number + 1) % 3] + keys[(number + 2) % 3]
            began = time.monotonic()
            waking = threading.Timer(STALL_SECONDS, process.send_signal, [signal.SIGCONT])
            process.send_signal(signal.SIGSTOP)
            waking.start()
            while time.monotonic() < began + STALL_SECONDS + 0.25:
                misses += sum(client.get(key) is None for key in others)
                time.sleep(0.01)
            waking.join()
        return cluster.nodes[0].log().count("was removed"), misses


def wake(timing: str, items: int) -> float:
    """Returns the seconds from the waking of a node with that many items until a sample of them hits."""
    with start(timing, memory=64 + items // 2_000) as cluster:
        near, victim = cluster.add_near_node(), (cluster.leader() + 1) % 3
        with near.connect(timeout=120) as client:
            for first in range(0, 3 * items // 2, 5_000):
                keys = (b"%b:%d" % (kind, n) for n in range(first, first + 5_000) for kind in (b"session", b"page"))
                client.send(b"".join(b"set %b 0 0 4 noreply\r\ntext\r\n" % key for key in keys))
                assert client.ask_line(b"mn\r\n") == b"MN"
            cluster.await_backups()
            sample = keys_of(cluster, victim, "session:") + keys_of(cluster, victim, "page:")
            assert all(client.get(key) for key in sample), "the items do not fit"
            pause(cluster.nodes[victim].process)
            time.sleep(PAUSE_SECONDS)
            resume(cluster.nodes[victim].process)
            woke = time.monotonic()
            while not all(client.get(key) for key in sample):
                if time.monotonic() > woke + 60:
                    return math.inf
                time.sleep(0.01)
            return time.monotonic() - woke


def method(options: argparse.Namespace) -> str:
    return f"""Each row has {options.faults} faults under the {options.timing} failover, and every other one hits the
        leader. A node gets `kill -9`, is paused with SIGSTOP, or is cut off from the network. Each fault has a new
        cluster of three from `kiln init`, with TLS, logins, backups of sessions and a near node. Three clients of the
        near node increment a session, store a page and delete a key, all owned by the lost node. The time runs from
        the fault until the next owner has incremented the session. The run fails if a count is wrong or a client gets
        an error. The network adds no delay.
        [Some failovers take longer](../../docs/using/outages.md#the-fast-failover)."""


def main() -> None:
    """Measures, prints the times, and exits with 1 if a target of the fast failover is missed."""
    parser = arguments(__doc__)
    parser.add_argument("--timing", choices=list(WATCH_SECONDS), default="fast", help="the cluster's failover")
    parser.add_argument("--faults", type=int, default=50, help="faults of each kind")
    parser.add_argument("--stalls", type=int, default=1_000, help="stalls of 0.4 s")
    parser.add_argument("--items", type=int, nargs="*", default=[1_000_000, 5_000_000], help="of the paused node")
    options = parser.parse_args()
    results: dict[str, dict[str, float]] = {}
    for fault in FAULTS if options.faults else ():
        times, waits = [], []
        for number in range(options.faults):
            seconds, longest = measure(options.timing, fault, hits_leader=number % 2 == 0)
            progress(f"{fault} {number}: served after {seconds:.3f} s, longest command {longest:.3f} s")
            times.append(seconds)
            waits.append(longest)
        times.sort()
        usual, most = times[len(times) // 2], times[math.ceil(0.95 * len(times)) - 1]
        results[fault] = {"median": usual, "95 %": most, "all": times[-1], "longest command": max(waits)}
    rows = [[fault, *(f"{seconds:.2f}" for seconds in found.values())] for fault, found in results.items()]
    table = show_table(["seconds until a write is served", "median", "95 %", "all", "longest command"], rows)
    write_page(options, "How soon do writes work again after a node is lost?", [table, method(options)])
    limits = {"95 %": 0.7, "all": 0.9, "longest command": 0.9} if options.timing == "fast" else {}
    verdicts = [at_most(f"{fault}: {name}", results[fault][name], limits[name]) for fault in results for name in limits]
    if options.stalls:
        removals, misses = stall(options.timing, options.stalls)
        figure = f"{options.stalls:,} stalls: {removals} removals, {misses} misses"
        verdicts.append(holds(figure, removals + misses == 0))
    for items in options.items:
        results[f"{items:,} items"] = {"return": (seconds := wake(options.timing, items))}
        verdicts.append(at_most(f"{items:,} items: seconds until they hit", seconds, 0.5 if limits else math.inf))
    conclude("failover", options, results, verdicts)


if __name__ == "__main__":
    main()
