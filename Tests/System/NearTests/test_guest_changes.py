"""Near nodes that are no members, while they or their owners stop, restart, join and are replaced."""

import shutil
import signal
import time
from contextlib import ExitStack

import pytest

from blackbox.cluster import Cluster, Node
from blackbox.guests import PATIENCE_SECONDS, Guest, Link, SecureCluster, ask, key_of_each_owner, store
from blackbox.pausing import pause, resume
from blackbox.restarting import refusal, restart
from blackbox.waiting import wait_until


@pytest.mark.parametrize(("name", "limit"), [("SIGSTOP", 0.6), ("SIGKILL", 0.6), ("SIGTERM", 0.1)])
def test_writes_wait_briefly_for_a_near_node_that_ends(owner, timing, name, limit):
    with Guest(owner.name) as guest:
        keys = [f"{guest.name}:{number}" for number in range(20)]
        for key in keys:
            guest.hold(owner, key, b"old")
        guest.process.send_signal(signal.Signals[name])
        for key in keys:
            began = time.monotonic()
            store(owner, key, b"new")
            assert time.monotonic() - began < timing.pick(idle=limit, loaded=30)
            assert guest.copy(key) is None
            # Spread the writes over the steps of a stop.
            time.sleep(0.01)
        if name == "SIGSTOP":
            resume(guest.process)
            assert b"old" not in map(guest.get, keys)


def test_a_flush_waits_for_the_copies_of_a_paused_near_node(owner):
    with Guest(owner.name) as guest:
        guest.hold(owner, "flushed", b"old")
        pause(guest.process)
        assert ask(owner, b"flush_all") == b"OK"
        assert guest.copy("flushed") is None


def test_its_restart_in_place_keeps_connections_and_refuses_a_wrong_password(tmp_path, timing):
    with SecureCluster(tmp_path, 1, {"shop": "prefix=shop:"}) as cluster, cluster.guest("shop", "-t", "2") as guest:
        guest.hold(guest, "shop:kept", b"old")
        with guest.connect() as client:
            assert client.ask_line(b"mn\r\n") == b"MN"
            restart(str(guest.path))
            store(cluster.nodes[0], "shop:kept", b"new")
            assert guest.copy("shop:kept") is None
            assert client.get(b"shop:kept") in timing.pick(idle=[b"new"], loaded=[b"new", None])
            wait_until(lambda: client.ask_line(b"mg other\r\n").startswith(b"CLIENT_ERROR"), "the prefix applies")
        # The check passes if the cluster does not answer in 2 s.
        if timing.is_idle:
            cluster.password.write_text("mistyped\n")
            assert "password" in refusal(str(guest.path))
        guest.detach()
        guest.hold(guest, "shop:next", b"1")


def test_it_follows_owners_that_join_restart_and_die():
    with Cluster([1, 1]) as cluster, Guest(cluster.nodes[0].name) as guest:

        def join():
            cluster.weights.append(1)
            cluster.nodes.append(cluster._start(2))
            cluster.await_ring(3)

        def lose_the_given_address():
            wait_until(lambda: len(cluster.nodes[0].verb("raft")["voters"]) == 3, "three voters", PATIENCE_SECONDS)
            cluster.nodes[0].kill()
            cluster.await_ring(2)

        for step, change in enumerate([join, lambda: restart(cluster.nodes[1]), lose_the_given_address]):
            keys = [f"step{step}:{number}" for number in range(20)]
            for key in keys:
                guest.hold(guest, key, b"old")
            change()
            for key in keys:
                store(cluster.nodes[1], key, b"new")
                assert b"old" not in (guest.copy(key), guest.get(key))
        for key in key_of_each_owner(cluster, "last"):
            guest.hold(guest, key, b"1")
        assert ask(guest, b"flush_all") == b"OK"


def test_a_write_that_a_paused_owner_missed_removes_the_old_value():
    with Cluster([1]) as cluster, Guest(cluster.nodes[0].name) as guest, guest.connect() as client:
        guest.hold(guest, "owed", b"old")
        pause(cluster.nodes[0].process)
        reply = client.set(b"owed", b"new")
        resume(cluster.nodes[0].process)
        assert reply.startswith((b"NOT_STORED", b"SERVER_ERROR"))
        assert b"old" not in (guest.copy("owed"), guest.get("owed"))
        wait_until(lambda: guest.count("owed_deletes") == 0, "the delete is delivered", PATIENCE_SECONDS)
        assert guest.get("owed") != b"old"


def test_a_killed_near_node_without_a_state_directory_leaves_its_deletes_next_to_its_socket():
    with Cluster([1]) as cluster, Guest(cluster.nodes[0].name) as guest, guest.connect() as client:
        owner = cluster.nodes[0]
        store(owner, "owed", b"old")
        pause(owner.process)
        try:
            assert client.get(b"owed") is None
            assert client.set(b"owed", b"new") == b"NOT_STORED"
            guest.process.kill()
            guest.process.wait()
        finally:
            resume(owner.process)
        with Guest(owner.name, "-s", guest.path), owner.connect() as reader:
            wait_until(lambda: reader.get(b"owed") is None, "the delete is delivered", PATIENCE_SECONDS)


@pytest.mark.timed
def test_locks_avoid_an_owner_that_hangs():
    with Cluster([1, 1, 1]) as cluster, ExitStack() as stack:
        clients = [stack.enter_context(stack.enter_context(Guest(cluster.nodes[0].name)).connect()) for _ in range(8)]
        for number, client in enumerate(clients):
            assert client.ask_line(b"ml before%d W5000\r\n" % number).startswith(b"HD")
        pause(cluster.nodes[cluster.leader() - 1].process)
        # By then two renewals are unanswered.
        time.sleep(0.7)
        for number, client in enumerate(clients):
            began = time.monotonic()
            assert client.ask_line(b"ml after%d\r\n" % number).startswith(b"HD")
            assert time.monotonic() - began < 0.5


@pytest.mark.timed
@pytest.mark.parametrize("restarted", ["owner", "near-node"])
def test_a_wait_for_a_lock_outlasts_a_restart_in_place(restarted):
    with Cluster([1]) as cluster, Guest(cluster.nodes[0].name) as guest, guest.connect() as waiter:
        token = ask(guest, b"ml job T600").removeprefix(b"HD c")
        waiter.send(b"ml job W60000\r\n")
        restart(cluster.nodes[0] if restarted == "owner" else str(guest.path))
        assert ask(guest, b"mu job C" + token) == b"HD"
        assert waiter.read_line().startswith(b"HD c")


@pytest.mark.timed
def test_idle_links_outlast_the_timeouts_for_clients_and_silent_links():
    with Cluster([1], "--idle-timeout", "2") as cluster, Guest(cluster.nodes[0].name, "-t", "2") as guest:
        guest.hold(guest, "kept", b"1")
        with Link(cluster.nodes[0].connect(timeout=30)) as silent:
            before = int(cluster.nodes[0].statistics()["total_connections"])
            silent.connection.read_to_end()
        assert int(cluster.nodes[0].statistics()["total_connections"]) == before + 1
        assert guest.copy("kept") == b"1"


def test_it_follows_a_cluster_that_is_founded_again(tmp_path):
    flags = ["-t", "1", "--data-dir", str(tmp_path / "data"), "--peer-listen", "127.0.94.1:0"]
    # No other test takes a port of this address while it is closed.
    with Node(*flags, loopback="127.0.94.1") as old, Guest(old.name) as guest, guest.connect() as client:
        # The new cluster's epochs are lower than those that the near node has seen.
        for _ in range(5):
            assert ask(guest, b"flush_all") == b"OK"
        guest.hold(guest, "copied", b"old")
        old.kill()
        shutil.rmtree(tmp_path / "data")
        with Node(*flags, "-p", str(old.port), loopback=old.loopback) as new:
            wait_until(lambda: client.set(b"probe", b"1") == b"STORED", guest.log, PATIENCE_SECONDS)
            assert "another cluster" in guest.log()
            assert (guest.copy("copied"), client.get(b"copied")) == (None, None)
            guest.detach()
            guest.hold(new, "copied", b"new")
