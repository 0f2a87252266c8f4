"""No acknowledged write of a backed-up key is lost with one machine, whatever else the cluster is doing."""

import itertools
import random
import signal
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from threading import Event

import pytest

from blackbox.faults import add
from blackbox.recommended import RecommendedCluster
from blackbox.waiting import wait_until
from test_backups import protect
from test_crossings import SWITCHES, read_by_hash

# On a busy machine a node can stall, which would be a second failure.
pytestmark = pytest.mark.timed

EVENTS = ["join", "drain", "stop", "return", "crossing", "restart"]
KEYS = [b"session:%d" % number for number in range(2_000)]


class FlashCluster(RecommendedCluster):
    def launch(self, number, flags):
        return super().launch(number, [*flags, "-m", "16", "--flash", f"{self.directory}/flash{number}:256m"])


@contextmanager
def repeating(step, count):
    """Calls `step` with a thread's number until the block ends, and raises what it has raised."""
    done = Event()

    def repeat(number):
        while not done.wait(0.002):
            step(number)

    with ThreadPoolExecutor(count) as pool:
        runs = [pool.submit(repeat, number) for number in range(count)]
        try:
            yield
        finally:
            done.set()
        for run in runs:
            run.result()


def epoch(node):
    return node.verb("members")["epoch"]


def begin(event, cluster, subject, entry):
    """Returns when the event has begun."""
    if event == "join":
        add(cluster)
    elif event == "drain":
        entry.verb(f"drain n{subject}")
    elif event == "stop":
        cluster.nodes[subject].process.terminate()
    elif event == "restart":
        cluster.nodes[subject].verb("restart")
    elif event == "return":
        cluster.nodes[subject].kill()
        cluster.await_ring(len(cluster.nodes) - 1)
        protect(entry)
        cluster.restart(subject)
        wait_until(lambda: all(one["in_ring"] for one in entry.verb("members")["members"]), "the node is back")
    else:
        before = epoch(entry)
        wait_until(lambda: read_by_hash(cluster, len(cluster.nodes)) or epoch(entry) > before, "a crossing", 180)


@pytest.mark.parametrize("seed", range(102), ids=lambda seed: f"{EVENTS[seed % 6]}-{seed}")
def test_a_machine_is_killed_during_a_planned_event(recommended, seed, monkeypatch):
    draw = random.Random(seed)
    event, size, has_flash = EVENTS[seed % 6], 3 + seed // 6 % 2 * 2, (seed + seed // 6) % 3 == 2
    monkeypatch.setenv(SWITCHES, "follow-quickly,forgive-at-once")
    kind, flags = FlashCluster if has_flash else recommended, ["--follow", "on" if event == "crossing" else "off"]
    with kind(size, *flags, backups=["session:*"], threads=draw.choice([1, 2])) as cluster:
        first, subject = draw.sample(range(size), 2)
        entry, near = cluster.nodes[first], cluster.add_near_node()
        # The values that each key may have: the acknowledged one, and those of later writes that failed.
        allowed = {key: set() for key in KEYS}
        numbers = itertools.count()

        def write(client, key):
            number = next(numbers)
            is_stored = client.set(key, (b"%d" % number).ljust(5_000 * size if has_flash else 200, b".")) == b"STORED"
            allowed[key] = {number} if is_stored else allowed[key] | {number}

        def check(client, key):
            reply = client.ask_line(b"mg %b v\r\n" % key)
            assert reply.startswith(b"VA"), (key, reply)
            assert int(client.read_line().rstrip(b".")) in allowed[key], key

        with near.connect() as one, entry.connect() as other:

            def step(number):
                write([one, other][number], random.choice(KEYS[number:500:2]))
                check([one, other][number], random.choice(KEYS[number::2]))

            for key in KEYS:
                write(one, key)
            assert protect(entry)["is_protected"], entry.verb("backup")["counts"]
            assert not has_flash or int(entry.statistics()["extstore_objects_written"]) > 0
            with repeating(step, 2):
                begin(event, cluster, subject, entry)
                last = epoch(entry) + draw.randrange(1, 16)
                end = time.monotonic() + draw.uniform(0, 0.5 if event == "restart" else 2)
                while epoch(entry) < last and time.monotonic() < end:
                    time.sleep(0.002)
                others = [number for number in range(len(cluster.nodes)) if number != first]
                cluster.nodes[subject if event in ("stop", "restart") else draw.choice(others)].kill()
                cluster.await_ring(len(cluster.nodes) - 1)
            for key in KEYS:
                check(one, key)


@pytest.mark.parametrize("fault", ["kill", "pause", "cut"])
def test_increments_through_a_near_node_count_once(recommended, fault, monkeypatch):
    monkeypatch.setenv(SWITCHES, "forgive-at-once")
    with recommended(backups=["rate:*"]) as cluster:
        near = cluster.add_near_node()
        clients = [near.connect(timeout=4) for _ in range(12)]
        counted = [0] * len(clients)

        def increment(number):
            counted[number] += 1
            assert clients[number].ask_line(b"incr rate:%d 1\r\n" % number) == b"%d" % counted[number]

        assert {client.set(b"rate:%d" % number, b"0") for number, client in enumerate(clients)} == {b"STORED"}
        for turn in range(20):
            number = turn % 3
            with repeating(increment, len(clients)):
                goal = max(counted) + 3
                wait_until(lambda goal=goal: max(counted) > goal, "the counters run")
                if fault == "cut":
                    cluster.network.isolate(number)
                else:
                    cluster.nodes[number].process.send_signal(signal.SIGKILL if fault == "kill" else signal.SIGSTOP)
                survivor = cluster.nodes[(number + 1) % 3]
                wait_until(lambda node=survivor: len(node.verb("backup")["owners"]) == 2, "the owner is replaced")
                cluster.network.heal()
                if fault == "kill":
                    cluster.nodes[number].kill()
                    cluster.restart(number)
                cluster.nodes[number].process.send_signal(signal.SIGCONT)
                cluster.await_ring(3)
                cluster.await_backups()
        assert [int(client.get(b"rate:%d" % number)) for number, client in enumerate(clients)] == counted
        for client in clients:
            client.close()
