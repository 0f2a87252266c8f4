"""What an application behind a near node sees of ordinary faults, in the setup of `kiln init`.

A test of a fault that Kiln still has ends with `pytest.fail`, so that only this last check may fail as expected.
"""

import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pytest

from blackbox.pausing import pause
from blackbox.waiting import wait_until
from test_backups import SESSIONS, fill, keys_of, missing

#: The timeout that the manual recommends for clients of a near node.
CLIENT_TIMEOUT_SECONDS = 4


def known_fault(reason):
    return pytest.mark.xfail(reason=reason, raises=pytest.fail.Exception, strict=True)


def test_the_setup_has_tls_logins_guests_and_memory_files(recommended):
    with recommended(1) as cluster:
        near, owner = cluster.add_near_node(), cluster.nodes[0]
        settings = owner.statistics("settings")
        assert settings["ssl_enabled"] == "yes" and settings["auth_enabled_ascii"].endswith("/users")
        assert [member["name"] for member in owner.verb("members")["members"]] == ["n0"]
        fill(near, SESSIONS)
        cluster.crash(0)
        wait_until(lambda: missing(near, SESSIONS) == [], "the memory file has kept the items", 60)
        cluster.power_off(0)
        cluster.restart(0)
        cluster.await_ring(1)
        assert missing(cluster.nodes[0], SESSIONS) == SESSIONS


@known_fault("a node that restarts with its memory file has no receipts")
def test_increments_in_flight_count_once_when_the_unit_restarts_a_crashed_node(recommended, timing):
    with recommended(backups=["session:*"]) as cluster:
        near = cluster.add_near_node()
        for victim in range(3):
            keys = keys_of(cluster, victim, SESSIONS)[:12]
            assert keys
            with ExitStack() as stack:
                clients = {key: stack.enter_context(near.connect()) for key in keys}
                assert {client.set(key, b"40") for key, client in clients.items()} == {b"STORED"}
                pause(cluster.nodes[victim].process)
                for key, client in clients.items():
                    client.send(b"incr %b 1\r\n" % key)
                time.sleep(0.1)  # The near node forwards the increments.
                # After the unit's delay, a busy machine may not have the node back before it is replaced.
                cluster.crash(victim, delay=timing.pick(idle=None, loaded=0))
                replies = [client.read_line() for client in clients.values()]
                cluster.await_ring(3)
                cluster.await_backups()
                counts = [client.get(key) for key, client in clients.items()]
            if not replies == counts == [b"41"] * len(keys):
                pytest.fail(f"the replies are {set(replies)}, and the counters {set(counts)}")


@known_fault("an owner that is cut off from its peers holds its replies after its lease has ended")
def test_a_session_write_ends_within_the_recommended_timeout_when_its_owner_is_cut_off(recommended):
    def write(key):
        """Saves a session until its owner is replaced, and returns each reply with its wait."""
        results = []
        with near.connect() as client:
            while not done.wait(0.05):
                began = time.monotonic()
                results.append((client.set(key, b"new"), time.monotonic() - began))
        return results

    with recommended(backups=["session:*"]) as cluster:
        near = cluster.add_near_node()
        for victim in range(3):
            keys, done = keys_of(cluster, victim, SESSIONS)[:8], threading.Event()
            survivor = cluster.nodes[(victim + 1) % 3]
            with ThreadPoolExecutor(len(keys)) as pool:
                writers = [pool.submit(write, key) for key in keys]
                try:
                    cluster.network.cut([victim], [number for number in range(3) if number != victim])
                    wait_until(lambda node=survivor: len(node.verb("ring")["members"]) == 2, "the owner is replaced")
                finally:
                    done.set()
            replies, waits = zip(*(result for writer in writers for result in writer.result()), strict=True)
            if set(replies) != {b"STORED"} or max(waits) >= CLIENT_TIMEOUT_SECONDS:
                pytest.fail(f"the longest write took {max(waits):.2f} s, and the replies are {set(replies)}")
            cluster.network.heal()
            cluster.await_ring(3)
            cluster.await_backups()
