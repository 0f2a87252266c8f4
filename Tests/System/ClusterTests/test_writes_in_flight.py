"""Writes of backed-up keys count once, and end within the recommended timeout, whatever happens to their owner."""

import itertools
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pytest

from blackbox.pausing import pause
from blackbox.waiting import wait_until
from test_backups import SESSIONS, fill, keys_of, missing
from test_hiccups import paused


class Application:
    """Counts, saves sessions and takes locks, and checks every reply."""

    def __init__(self):
        self.done = threading.Event()
        self.waits = []
        self.holders = {}

    def ask(self, client, request):
        began = time.monotonic()
        reply = client.ask_line(request)
        self.waits.append(time.monotonic() - began)
        return reply

    def rounds(self):
        return itertools.takewhile(lambda _: not self.done.wait(0.02), itertools.count(1))

    def count(self, client, key):
        assert client.set(key, b"0") == b"STORED"
        for number in self.rounds():
            assert self.ask(client, b"incr %b 1\r\n" % key) == b"%d" % number

    def save(self, client, key):
        for number in self.rounds():
            assert self.ask(client, b"ms %b 6 T600\r\n%06d\r\n" % (key, number)) == b"HD"
            assert client.get(key) == b"%06d" % number

    def lock(self, client, key):
        token = b"%016x" % id(client)
        for _ in self.rounds():
            reply = self.ask(client, b"add %b 0 0 16\r\n%b\r\n" % (key, token))
            if reply == b"NOT_STORED":
                continue
            assert reply == b"STORED" and self.holders.setdefault(key, token) == token
            time.sleep(0.01)
            assert client.get(key) == token
            del self.holders[key]
            assert self.ask(client, b"delete %b\r\n" % key) in (b"DELETED", b"NOT_FOUND")


def await_replacement(cluster, victim):
    survivor = cluster.nodes[(victim + 1) % 3]
    wait_until(lambda: len(survivor.verb("ring")["members"]) == 2, "the owner is replaced")


def kill_and_restart(cluster, victim):
    cluster.crash(victim)
    cluster.await_ring(3)


def kill(cluster, victim):
    cluster.nodes[victim].kill()
    cluster.await_ring(2)


def hang(cluster, victim):
    with paused(cluster.nodes[victim]):
        await_replacement(cluster, victim)
    cluster.await_ring(3)


def cut_from_peers(cluster, victim):
    cluster.network.cut([victim], [number for number in range(3) if number != victim])
    await_replacement(cluster, victim)
    time.sleep(1.5)  # The near nodes still reach it.
    cluster.network.heal()
    cluster.await_ring(3)


@pytest.mark.parametrize("fault", [kill_and_restart, kill, hang, cut_from_peers])
def test_counters_sessions_and_locks_are_exact_through_a_fault(recommended, timing, fault):
    longest = []
    # A node that is lost repeatedly is quarantined, so each fault has its own cluster.
    for number in range(timing.pick(idle=20, loaded=1)):
        with recommended(backups=["session:*"], threads=1) as cluster, ExitStack() as stack:
            webs, victim, app = [cluster.add_near_node() for _ in range(2)], number % 3, Application()
            own, other = (keys_of(cluster, node, SESSIONS) for node in (victim, (victim + 1) % 3))
            jobs = [(app.count, key) for key in (*own[:3], other[0])] + [(app.save, key) for key in (own[3], other[1])]
            jobs += [(app.lock, key) for key in (*own[4:6], other[2]) for _ in range(3)]
            with ThreadPoolExecutor(len(jobs)) as pool:
                running = [
                    pool.submit(work, stack.enter_context(web.connect()), key)
                    for (work, key), web in zip(jobs, itertools.cycle(webs))
                ]
                try:
                    wait_until(lambda app=app: len(app.waits) > 100, "the application runs")
                    fault(cluster, victim)
                finally:
                    app.done.set()
            for job in running:
                job.result()
            longest.append(max(app.waits))
    print("longest waits:", " ".join(f"{wait:.2f}" for wait in sorted(longest)))
    assert max(longest) <= timing.pick(idle=3.5, loaded=10)


def test_increments_in_flight_count_once_and_other_items_return_after_a_crash(recommended):
    pages = [b"page:%d" % number for number in range(60)]
    with recommended(backups=["session:*"]) as cluster, ExitStack() as stack:
        near, victim = cluster.add_near_node(), (cluster.leader() + 1) % 3
        fill(near, pages)
        clients = {key: stack.enter_context(near.connect()) for key in keys_of(cluster, victim, SESSIONS)[:12]}
        assert {client.set(key, b"40") for key, client in clients.items()} == {b"STORED"}
        pause(cluster.nodes[victim].process)
        for key, client in clients.items():
            client.send(b"incr %b 1\r\n" % key)
        time.sleep(0.1)  # The near node forwards the increments.
        # After the unit's delay, a busy machine may not have the node back before it is declared dead.
        cluster.crash(victim, delay=0)
        assert {client.read_line() for client in clients.values()} == {b"41"}
        cluster.await_ring(3)
        assert {client.get(key) for key, client in clients.items()} == {b"41"}
        wait_until(lambda: missing(near, pages) == [], "the memory file's other items are back")


def test_a_delete_whose_reply_is_lost_spares_the_next_lock(recommended):
    with recommended(backups=["session:*"]) as cluster:
        first, second = cluster.add_near_node(), cluster.add_near_node()
        victim = (cluster.leader() + 1) % 3
        key = keys_of(cluster, victim, SESSIONS)[0]
        with first.connect() as releasing, second.connect() as taking:
            assert releasing.set(key, b"first") == b"STORED"
            cluster.network.deafen([first.number], [victim])
            releasing.send(b"delete %b\r\n" % key)
            wait_until(lambda: taking.ask_line(b"add %b 0 0 6\r\nsecond\r\n" % key) == b"STORED", "the lock is free")
            cluster.network.isolate(victim)
            cluster.power_off(victim)
            assert releasing.read_line() in (b"DELETED", b"NOT_FOUND")
            assert taking.get(key) == b"second"
