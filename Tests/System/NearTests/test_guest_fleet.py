"""No near node can slow the others for long, and the status of every owner knows how each one fares."""

import signal
import socket
import ssl
import time
from contextlib import ExitStack, suppress

from blackbox.cluster import Cluster, run_kiln
from blackbox.guests import PASSWORD, PATIENCE_SECONDS, Guest, SecureCluster, store, write_secret
from blackbox.occupying import occupy
from blackbox.pausing import pause, resume
from blackbox.restarting import restart
from blackbox.status import await_finding, findings
from blackbox.waiting import wait_until
from blackbox.wire import Connection
from pages import metrics


def statistic(node, name):
    with node.connect() as connection:
        return int(connection.statistics()[name])


def cpu_seconds(node):
    with node.connect() as connection:
        statistics = connection.statistics()
        return float(statistics["rusage_user"]) + float(statistics["rusage_system"])


def await_metric(node, line):
    wait_until(lambda: f"{line}\n" in node.metrics(), line, PATIENCE_SECONDS)


def test_every_owner_reports_a_login_that_one_refuses(recommended):
    with recommended(2) as cluster:
        near, strict = cluster.add_near_node(), cluster.nodes[1]
        users = strict.machine.settings.with_name("users")
        accounts = users.read_text()
        users.write_text("".join(line for line in accounts.splitlines(True) if not line.startswith("app:")))
        strict.process.send_signal(signal.SIGHUP)
        for node in cluster.nodes:
            await_finding(node, "warning near-nodes: Logins are refused for", "web1 (", "accounts file of n1.")
        assert not any("firewall" in text for text in findings(cluster.nodes[0]))

        def read():
            with near.connect() as client:
                for number in range(20):
                    client.get(b"key%d" % number)

        # Only the other owner gets the near node's reports.
        await_finding(strict, "warning near-nodes", "of the requests failed on", meanwhile=read)
        await_metric(strict, 'kiln_status_level{topic="near-nodes"} 1')
        await_metric(strict, 'kiln_near_nodes{state="refused"} 1')
        users.write_text(accounts)
        strict.process.send_signal(signal.SIGHUP)
        for node in cluster.nodes:
            await_finding(node, "ok near-nodes: No connected near node reports a problem.")


def test_an_owner_reports_a_near_node_that_cannot_reach_it(recommended):
    with recommended(2) as cluster:
        machine = cluster.add_near_machine("web1")
        cluster.network.cut([machine.number], [0])
        cluster.start_near_node(machine).await_serving()
        await_finding(cluster.nodes[0], "warning near-nodes", "web1 cannot reach n0")


def test_a_wrong_password_is_tried_seldom_and_a_new_one_at_once(tmp_path):
    password = write_secret(tmp_path / "own", "open barley")
    with (
        SecureCluster(tmp_path, 1, {}) as cluster,
        cluster.guest("root", "--password-file", password, waits=False) as guest,
    ):
        owner = cluster.nodes[0]

        def rests():
            before = statistic(owner, "auth_errors")
            time.sleep(3)
            return 0 < before == statistic(owner, "auth_errors")

        wait_until(rests, "the attempts are seconds apart", PATIENCE_SECONDS)
        await_finding(owner, f"Logins are refused for {guest.name} (127.0.0.1)")
        password.write_text(PASSWORD)
        guest.await_socket()
        await_finding(owner, "ok near-nodes")


def test_a_refused_login_is_hashed_once_and_forgotten_at_a_reload(tmp_path):
    with SecureCluster(tmp_path, 1, {}) as cluster:
        owner = cluster.nodes[0]

        def cost(logins):
            with Connection(owner.address, PATIENCE_SECONDS, context=cluster.authority.context()) as connection:
                before = cpu_seconds(owner)
                for login in logins:
                    assert connection.set(b"login", login.encode()) == b"CLIENT_ERROR authentication failure"
                return cpu_seconds(owner) - before

        different = cost([f"shop wrong{number}" for number in range(12)])
        assert cost([f"shop {PASSWORD}"] * 12) < different / 2
        cluster.set_accounts({"shop": ""})
        cluster.log_in("shop").close()


def test_a_crash_is_named_without_a_warning_and_a_stop_or_restart_is_not():
    with Cluster([1]) as cluster, ExitStack() as stack:
        owner = cluster.nodes[0]
        stopped, restarted, crashed = (stack.enter_context(Guest(owner.name)) for _ in range(3))
        stopped.process.terminate()
        stopped.process.wait(PATIENCE_SECONDS)
        restart(str(restarted.path))
        crashed.process.kill()
        await_finding(owner, f"ok near-nodes: The connection was lost to {crashed.name} (127.0.0.1).")
        with Guest(owner.name, "--node-name", crashed.name):
            assert metrics(owner)['kiln_near_nodes{state="vanished"}'] == 0


def test_a_near_nodes_own_connection_limit_is_reported():
    with Cluster([1]) as cluster, Guest(cluster.nodes[0].name, "-c", "20") as guest, ExitStack() as stack:
        stack.enter_context(occupy(20, guest.connect))
        await_finding(cluster.nodes[0], f"warning near-nodes: The connection limit is nearly reached on {guest.name}")


def test_an_owner_has_room_for_a_fleet_and_says_when_it_is_full(tmp_path):
    with Cluster([1]) as cluster:
        assert statistic(cluster.nodes[0], "max_connections") > 2_048
    with SecureCluster(tmp_path, 1, {}, "-c", "8") as cluster, ExitStack() as stack:
        owner = cluster.nodes[0]
        stack.enter_context(occupy(8, lambda: cluster.log_in("root")))
        with cluster.guest("root", waits=False) as guest:
            guest.await_log("perhaps at its connection limit")
            assert "all 8 are in use: raise -c" in owner.log()
            done = run_kiln("status", "--server", owner.name, "--ca-file", str(cluster.authority.certificate))
            assert "connection limit" in done.stderr


def test_an_owner_skips_the_handshakes_of_clients_that_have_gone(tmp_path):
    with SecureCluster(tmp_path, 1, {}) as cluster:
        owner, hello = cluster.nodes[0], ssl.MemoryBIO()
        with suppress(ssl.SSLWantReadError):
            cluster.authority.context().wrap_bio(ssl.MemoryBIO(), hello, server_hostname="127.0.0.1").do_handshake()
        pause(owner.process)
        try:
            client = socket.create_connection(owner.address, PATIENCE_SECONDS)
            client.sendall(hello.read())
            client.shutdown(socket.SHUT_WR)
        finally:
            resume(owner.process)
        with client, suppress(ConnectionResetError):
            assert client.recv(1) == b""


def test_a_throttled_near_node_is_banned_alone_and_gets_copies_again():
    with Cluster([1]) as cluster, ExitStack() as stack:
        owner = cluster.nodes[0]
        slow, twin = (stack.enter_context(Guest(owner.name, "--node-name", "web")) for _ in range(2))
        keys = [f"key{number}" for number in range(12)]

        def is_banned():
            for key in keys:
                slow.hold(owner, key, b"old")
            # A quick acknowledgement shows the owner that the machine is not far away.
            store(owner, keys[0], b"new")
            with owner.connect() as writer:
                for key in keys[1:-1]:
                    pause(slow.process)
                    writer.send(b"delete %b\r\n" % key.encode())
                    time.sleep(0.08)
                    resume(slow.process)
                    writer.read_line()
                    time.sleep(0.02)
            time.sleep(1.5)
            return "writes have waited too long for web (127.0.0.1)" in owner.log()

        wait_until(is_banned, owner.log, PATIENCE_SECONDS)
        await_finding(owner, "ok near-nodes: Copies are withheld from web (127.0.0.1).")
        assert slow.copy(keys[-1]) is None
        twin.hold(owner, "other", b"1")
        assert metrics(owner)['kiln_near_nodes{state="banned"}'] == 1
        slow.hold(owner, "again", b"1")
