"""A near node finds the right cluster without help, and answers at once while it has none."""

import shutil
import socket
import subprocess
import time
from contextlib import ExitStack

import pytest

from blackbox.certificates import Authority
from blackbox.cluster import Cluster, run_kiln
from blackbox.guests import PASSWORD, PATIENCE_SECONDS, Guest, SecureCluster, store, write_secret
from blackbox.near import NearNode, accepts
from blackbox.pausing import pause, resume
from blackbox.waiting import wait_until
from blackbox.wire import Connection


def assert_has_no_cache(connection):
    assert connection.get(b"session:1") is None
    for request in (b"set session:1 0 0 1\r\n1", b"delete session:1", b"flush_all", b"ml job"):
        assert connection.ask_line(request + b"\r\n").startswith(b"SERVER_ERROR"), request


def await_status(path, *texts):
    def status():
        return " ".join(run_kiln("status", "--server", str(path)).stdout.split())

    wait_until(lambda: all(text in status() for text in texts), status, PATIENCE_SECONDS)


def test_it_starts_in_an_outage_and_after_its_listed_node_is_retired(recommended):
    with recommended(1) as cluster:
        machine = cluster.add_near_machine("web1")
        cluster.nodes[0].kill()
        near = cluster.start_near_node(machine)
        with near.connect(timeout=PATIENCE_SECONDS) as connection:
            assert_has_no_cache(connection)
            assert "serving on" not in near.log()
            cluster.restart(0)
            wait_until(lambda: connection.set(b"key", b"1") == b"STORED", near.log, PATIENCE_SECONDS)

        file = machine.state / "near-cluster"
        alone = wait_until(lambda: file.exists() and file.read_bytes(), near.log, PATIENCE_SECONDS)
        cluster.weights.append(1)
        cluster.nodes.append(cluster._start(1))
        cluster.await_ring(2)
        wait_until(lambda: file.read_bytes() != alone, "the new member is remembered", PATIENCE_SECONDS)
        assert cluster.nodes[0].run("leave", timeout=PATIENCE_SECONDS).returncode == 0
        cluster.nodes[0].process.wait(PATIENCE_SECONDS)
        await_status(near.path, "WARNING", "too few members", cluster.network.address(0))

        near.kill()
        cluster.start_near_node(machine).await_serving()


@pytest.mark.parametrize("lacks", ["route", "name"])
def test_it_answers_at_once_without_a_network(recommended, lacks):
    with recommended(1) as cluster:
        machine = cluster.add_near_machine("web1")
        link = ["ip", "-n", cluster.network.names[machine.number], "link", "set", "eth0"]
        subprocess.run([*link, "down"], check=True)
        near = cluster.start_near_node(machine, *(["--servers", "cache1.invalid"] if lacks == "name" else []))
        wait_until(lambda: "listening on" in near.log(), near.log, PATIENCE_SECONDS)
        began = time.monotonic()
        with near.connect(timeout=PATIENCE_SECONDS) as connection:
            assert connection.get(b"key") is None
            # A read that waited for the first table would take at least a second.
            assert time.monotonic() - began < 1
            if lacks == "route":
                subprocess.run([*link, "up"], check=True)
                wait_until(lambda: connection.set(b"key", b"1") == b"STORED", near.log, PATIENCE_SECONDS)


def test_it_answers_while_its_server_is_silent(tmp_path):
    path = tmp_path / "near.sock"
    with (
        socket.create_server(("127.0.0.1", 0)) as silent,
        NearNode(f"127.0.0.1:{silent.getsockname()[1]}", path, awaits_serving=False),
    ):
        wait_until(lambda: accepts(path), "the socket opens", PATIENCE_SECONDS)
        with Connection(str(path), PATIENCE_SECONDS) as connection:
            assert_has_no_cache(connection)


def test_it_reads_a_refused_authority_and_password_again(tmp_path):
    password = write_secret(tmp_path / "own", "open barley\n")
    with SecureCluster(tmp_path, 1, {}) as cluster:
        trusted = shutil.copy(Authority(tmp_path, "other").certificate, tmp_path / "trusted.pem")
        flags = ("--password-file", password, "--ca-file", trusted)
        with cluster.guest("root", *flags, waits=False) as guest:
            guest.await_log("TLS failed")
            trusted.write_text("half a file")
            guest.await_log("keeping the refused")
            shutil.copy(cluster.authority.certificate, trusted)
            await_status(guest.path, "refuses the account or its password")
            password.write_text(PASSWORD)
            guest.await_socket()
            guest.hold(guest, "key", b"1")


def test_it_uses_the_cluster_that_most_servers_name_and_stays_with_it(owner, tmp_path):
    state = ("--data-dir", tmp_path / "state")
    file = tmp_path / "state/near-cluster"
    store(owner, "which", b"staging")
    with Cluster([1, 1]) as production, ExitStack() as stack:
        servers = ",".join(node.name for node in (owner, *production.nodes))

        def for_production(action):
            for node in production.nodes:
                action(node.process)

        def uses_production(guest):
            store(production.nodes[0], "which", b"production")
            return guest.get("which") == b"production"

        stack.callback(for_production, resume)
        file.parent.mkdir()
        file.write_bytes(b"\xff" * 40)
        running = stack.enter_context(Guest(servers, *state))
        assert "near-cluster is damaged" in running.log()
        wait_until(lambda: uses_production(running), running.log, PATIENCE_SECONDS)
        await_status(running.path, "WARNING", "another cluster", owner.name)
        running.await_log("lists a node of another cluster")
        wait_until(lambda: file.read_bytes() != b"\xff" * 40, "the file is replaced", PATIENCE_SECONDS)

        for_production(pause)
        rebooted = stack.enter_context(Guest(servers, *state, waits=False))
        # This machine has no way to know better.
        new = stack.enter_context(Guest(servers))
        assert new.get("which") in (b"staging", None)
        rebooted.await_log(f"{owner.name}: it belongs to another cluster")
        wait_until(lambda: accepts(rebooted.path), "the socket opens", PATIENCE_SECONDS)
        assert rebooted.get("which") is None

        for_production(resume)
        for guest in (new, rebooted, running):
            wait_until(lambda g=guest: uses_production(g), guest.log, PATIENCE_SECONDS)
        assert "restarting" in new.log() and "restarting" not in running.log() + rebooted.log()
