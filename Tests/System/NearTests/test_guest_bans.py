"""Owners ban a near node that keeps delaying writes, and no other."""

import itertools
import random
import signal
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from statistics import median

import pytest

from blackbox.cluster import Node
from blackbox.guests import PATIENCE_SECONDS
from blackbox.recommended import RecommendedCluster
from blackbox.status import await_finding
from blackbox.waiting import wait_until
from blackbox.wire import Connection

pytestmark = pytest.mark.timed

BAN = "writes have waited too long for"
KEYS = [b"shared%d" % number for number in range(12)]


@contextmanager
def repeating(step: Callable[[], object]) -> Iterator[None]:
    """Calls `step` again and again in another thread during the block."""
    ends = threading.Event()

    def run() -> None:
        while not ends.is_set():
            step()

    with ThreadPoolExecutor(1) as pool:
        running = pool.submit(run)
        try:
            yield
        finally:
            ends.set()
        running.result()


def read(client: Connection, keys: Sequence[bytes]) -> None:
    client.ask(b"get %b\r\n" % b" ".join(keys), b"END\r\n")


def count(node: Node, name: str) -> int:
    return int(node.statistics("cluster")[f"cluster_{name}"])


def test_one_of_six_that_is_stopped_80_ms_of_every_100_slows_nobody_and_recovers(
    recommended: type[RecommendedCluster],
) -> None:
    with recommended(3) as cluster, ExitStack() as stack:
        *healthy, slow = (cluster.add_near_node() for _ in range(6))
        *clients, slow_client = (stack.enter_context(near.connect()) for near in (*healthy, slow))
        turns, draw = zip(itertools.cycle(KEYS), itertools.cycle(clients)), random.Random(1)

        def write() -> float:
            """Writes a key that all have read. The pauses vary, so that writes fall into every part of a stop."""
            for client in clients:
                read(client, KEYS)
            time.sleep(draw.uniform(0.02, 0.06))
            key, writer = next(turns)
            began = time.monotonic()
            assert writer.set(key, b"value") == b"STORED"
            return time.monotonic() - began

        def writes(seconds: float) -> list[float]:
            end = time.monotonic() + seconds
            return [write() for _ in iter(lambda: time.monotonic() < end, False)]

        def throttle() -> None:
            slow.process.send_signal(signal.SIGSTOP)
            time.sleep(0.08)
            slow.process.send_signal(signal.SIGCONT)
            time.sleep(0.02)

        def reads_all_from_copies() -> bool:
            before = count(slow, "forwarded_keys"), count(slow, "copy_reads")
            time.sleep(0.5)
            return count(slow, "forwarded_keys") == before[0] and count(slow, "copy_reads") > before[1]

        with repeating(lambda: (read(slow_client, KEYS), time.sleep(0.02))):
            writes(3)
            usual = median(writes(10))
            with repeating(throttle):
                first, later = writes(10), writes(20)
                for owner in cluster.nodes:
                    await_finding(owner, "Copies are withheld from web6 (", meanwhile=write)
            print(f"median write: {usual * 1e3:.2f} ms before, {median(later) * 1e3:.2f} ms after 10 s")
            print(f"{sum(wait > 0.02 for wait in later)} of {len(later)} took over 20 ms")
            assert max(first) > 0.04, "no write has waited for the slow machine"
            assert median(later) <= 2 * usual
            wait_until(reads_all_from_copies, "the slow machine has copies again", PATIENCE_SECONDS)
        bans = [line for owner in cluster.nodes for line in owner.log().splitlines() if BAN in line]
        assert bans and all(f"{BAN} web6 (" in line and line.count("web") == 1 for line in bans), bans


@pytest.mark.slow
def test_twenty_minutes_of_ordinary_load_ban_nobody(recommended: type[RecommendedCluster]) -> None:
    keys, draw = [b"key%d" % number for number in range(300)], random.Random(1)
    weights = list(itertools.accumulate(1 / rank for rank in range(1, len(keys) + 1)))
    with recommended(3) as cluster, ExitStack() as stack:
        nears = [cluster.add_near_node() for _ in range(6)]
        clients = [stack.enter_context(near.connect()) for near in nears]
        for key in keys:
            assert clients[0].set(key, b"value") == b"STORED"
        end = time.monotonic() + 20 * 60
        while time.monotonic() < end:
            # One page, which reads twenty keys and sometimes writes one.
            client = draw.choice(clients)
            read(client, draw.choices(keys, cum_weights=weights, k=20))
            if draw.random() < 0.2:
                assert client.set(draw.choices(keys, cum_weights=weights)[0], b"value") == b"STORED"
            time.sleep(draw.expovariate(40))
        rounds = sum(count(owner, "copy_rounds") for owner in cluster.nodes)
        local = min(count(near, "copy_reads") / count(near, "client_keys") for near in nears)
        print(f"{rounds} writes waited for copies; each machine answered at least {local:.0%} of its reads")
        assert rounds > 5_000 and local > 0.5
        assert not [line for owner in cluster.nodes for line in owner.log().splitlines() if BAN in line]
