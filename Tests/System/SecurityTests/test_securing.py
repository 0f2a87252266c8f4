"""The way from no protection to the cluster key, logins and TLS, as docs/operating/securing.md describes it."""

import re
import signal
import urllib.error
import urllib.request

import pytest

from blackbox.cluster import run_kiln
from blackbox.exits import has_succeeded
from blackbox.near import NearNode
from blackbox.restarting import InstalledCluster, InstalledServer, refusal, restart
from blackbox.servers import LOGIN, REPOSITORY
from blackbox.waiting import wait_until
from blackbox.wire import Connection
from test_first_key import Application
from test_key_rotation import write

UNKNOWN = b"CLIENT_ERROR unauthenticated"
WRONG = b"CLIENT_ERROR authentication failure"
USER, PASSWORD = LOGIN.decode().split(" ")


@pytest.fixture
def lines(tmp_path, users, identity):
    """The settings of the page's first step, with this test's files."""
    write(tmp_path / "cluster.key", "07" * 32)
    files = {"cluster.key": tmp_path / "cluster.key", "users": users, "node.pem": identity[0], "node.key": identity[1]}
    block = re.findall(r"```\n(.*?)```", (REPOSITORY / "docs/operating/securing.md").read_text(), re.DOTALL)[0]
    return re.sub(r"/etc/kiln/(\S+)", lambda name: str(files[name[1]]), block).splitlines(keepends=True)


def required(lines):
    return [line for line in lines if "-mode" not in line]


def listed(node):
    """The entries of `stats security` that were seen within the last second."""
    statistics = node.statistics("security")
    return {name for name, age in statistics.items() if name.startswith("no_") and int(age) <= 1}


def reload(node, settings, **modes):
    node.settings.write_text("".join(settings))
    node.process.send_signal(signal.SIGHUP)
    wait_until(lambda: modes.items() <= node.statistics("security").items(), node.log)


@pytest.mark.timed  # A reply that takes 0.4 s becomes a miss, and a restart that takes 2 s counts as a crash.
def test_a_loaded_cluster_follows_the_page(tmp_path, lines, authority, monkeypatch):
    path, near_settings = tmp_path / "near.sock", tmp_path / "near.conf"
    near_settings.touch()
    write(tmp_path / "password", PASSWORD)
    flags = ("--config", near_settings, "--node-name", "near", "--near-memory", "8")
    with InstalledCluster([1, 1, 1], "--insecure") as cluster, NearNode(cluster.nodes[0].name, path, *flags):
        nodes = cluster.nodes

        def connectors():
            return [*(node.connect for node in nodes), lambda: Connection(str(path))]

        applications = [Application(name, connectors()) for name in (b"early", b"late")]

        def work():
            for application in applications:
                application.await_rounds()

        def await_list(*entries):
            wait_until(lambda: all(listed(node) == set(entries) for node in nodes), lambda: str(listed(nodes[0])))
            work()

        for application in applications:
            application.start()
        try:
            work()
            for node in nodes:
                node.settings.write_text("".join(lines))
            done = run_kiln("restart", "--all", "--server", nodes[0].name, timeout=300)
            assert done.returncode == 0, done.stdout + done.stderr
            old_clients = ("no_login:127.0.0.1", "no_tls:127.0.0.1")
            await_list(*old_clients)

            for node in nodes:
                node.context, node.login = authority.context(), LOGIN
            applications[0].connectors = connectors()
            work()
            await_list(*old_clients)
            applications[1].connectors = connectors()
            work()
            await_list(*old_clients)
            near_settings.write_text(
                f"account = {USER}\npassword-file = {tmp_path / 'password'}\nca-file = {authority.certificate}\n"
            )
            restart(str(path))
            await_list()

            for node in nodes:
                reload(node, required(lines), peer_tls_mode="require", auth_mode="require", tls_mode="require")
                work()
        finally:
            for application in applications:
                application.is_done = True
                application.join(60)
        assert [application.failure for application in applications] == [None, None]
        monkeypatch.setenv("KILN_PASSWORD", PASSWORD)
        for node in nodes:
            assert not re.search(r"is dead|has left", node.log()), node.log()
            access = ("--server", node.name, "--ca-file", str(authority.certificate))
            assert run_kiln("stats", "security", *access, "--user", USER).returncode == 0
            assert "requires a login" in run_kiln("stats", *access).stderr
            assert run_kiln("stats", "--server", node.name, "--user", USER).returncode != 0
            with node.connect() as connection:
                assert connection.get(b"login") is None


def test_a_restart_that_would_cut_a_node_off_is_refused(tmp_path, lines):
    write(tmp_path / "other.key", "08" * 32)
    other_key = [f"cluster-key-file = {tmp_path / 'other.key'}\n", lines[1]]
    with InstalledCluster([1, 1]) as cluster:
        first, second = cluster.nodes

        def is_refused(node, settings):
            node.settings.write_text("".join(settings))
            return "would cut this node off from n" in refusal(node)

        assert is_refused(first, lines[:1]), "the other node has no key"
        assert is_refused(first, lines[:4]), "accounts without `insecure` need the key on all nodes"
        first.settings.write_text("".join(lines[:2]))
        restart(first)
        assert is_refused(second, other_key)
        second.settings.write_text(lines[0])
        restart(second)
        assert is_refused(first, []), "the other node requires the key"
        cluster.await_ring(2)


def test_a_node_without_the_key_is_shut_out_by_a_reload(lines):
    with InstalledCluster([1, 0]) as cluster:
        owner, keyless = cluster.nodes
        owner.settings.write_text("".join(lines[:2]))
        restart(owner)
        assert owner.statistics("security")["peer_tls_mode"] == "open"
        with keyless.connect() as connection:
            wait_until(lambda: connection.set(b"k", b"v") == b"STORED", keyless.log)
            wait_until(lambda: listed(owner) == {"no_peer_tls:n1"}, "the node is listed")
            reload(owner, lines[:1], peer_tls_mode="require")
            wait_until(lambda: not listed(owner), "its links are closed")
            assert connection.get(b"k") is None


@pytest.fixture
def lenient(tmp_path, lines):
    with InstalledServer(tmp_path, "".join(lines[2:]), "-m", "64", "-t", "1") as server:
        yield server


def test_no_login_is_stored(lenient):
    attempts = [
        (b"login 0 0", LOGIN, b"STORED"),
        (b"_ _ _", LOGIN, b"STORED"),
        (b"x 0 0", LOGIN, b"STORED"),
        (b"x 0 0", b"bob wrong", WRONG),
        (b"auth 0 0", b"mistyped se:cret", WRONG),
    ]
    for line, value, reply in attempts:
        with lenient.connect() as connection:
            assert connection.ask_line(b"set %b %d\r\n%b\r\n" % (line, len(value), value)) == reply, line
            assert connection.ask_line(b"get x\r\n") == (b"END" if reply == b"STORED" else UNKNOWN)
    assert lenient.statistics()["total_items"] == "0"
    with lenient.connect() as connection:
        assert connection.set(b"x", b"hello world") == connection.set(b"y", b"bob is here") == b"STORED"
        assert (connection.get(b"x"), connection.get(b"y")) == (b"hello world", b"bob is here")


def test_kiln_logs_in_while_that_is_optional(lenient, monkeypatch):
    monkeypatch.setenv("KILN_PASSWORD", "wrong")
    assert "the password is wrong" in run_kiln("stats", "--server", lenient.name, "--user", USER).stderr
    monkeypatch.setenv("KILN_PASSWORD", PASSWORD)
    bench = ("bench", "load", "--time", "0.2", "--key-count", "10", "--clients", "1", "--protocol", "binary")
    for words in (("stats",), bench):
        before = int(lenient.statistics()["auth_cmds"])
        assert has_succeeded(run_kiln(*words, "--server", lenient.name, "--user", USER))
        assert int(lenient.statistics()["auth_cmds"]) > before


def test_connections_survive_a_restart_and_only_old_ones_end_with_the_transition(lenient, lines, authority):
    def status():
        try:
            with urllib.request.urlopen(f"http://127.0.0.1:{lenient.http_port}/metrics", timeout=20) as reply:
                return reply.status
        except urllib.error.HTTPError as error:
            return error.code

    with lenient.connect() as anonymous, lenient.connect() as plain:
        assert anonymous.set(b"k", b"v") == plain.set(b"login", LOGIN) == b"STORED"
        restart(lenient)
        assert anonymous.get(b"k") == plain.get(b"k") == b"v" and status() == 200
        lenient.context, lenient.login = authority.context(), LOGIN
        with lenient.connect() as secure:
            reload(lenient, [line for line in lines[2:] if "auth-mode" not in line], auth_mode="require")
            assert anonymous.read_to_end() == b"" and plain.get(b"k") == b"v" and status() == 401
            reload(lenient, required(lines[2:]), tls_mode="require")
            assert plain.read_to_end() == b"" and secure.get(b"k") == b"v"
            reload(lenient, lines[2:], auth_mode="prefer", tls_mode="prefer")
    with Connection(lenient.address) as again:
        assert again.get(b"k") == b"v"


def test_a_reload_does_not_open_a_protected_node(tmp_path, lines):
    with InstalledServer(tmp_path, lines[2], "-m", "64", "-t", "1", login=LOGIN) as server:
        reload(server, lines[2:4])
        wait_until(lambda: "prefer needs a restart" in server.log(), server.log)
        assert server.statistics("security")["auth_mode"] == "require"


def test_optional_protection_counts_as_none(tmp_path, lines, authority):
    for settings in (lines[2:4], [*lines[4:], f"tls-ca = {authority.certificate}\n"]):
        (tmp_path / "kiln.conf").write_text("".join(["listen = 0.0.0.0\n", *settings]))
        done = run_kiln("config", "check", str(tmp_path / "kiln.conf"))
        assert done.returncode == 78 and "keep --insecure" in done.stderr, done.stderr


def test_the_list_keeps_the_most_recent_clients(lenient):
    for number in range(300):
        with Connection(lenient.address, source=f"127.0.{1 + number // 200}.{1 + number % 200}") as connection:
            assert connection.get(b"k") is None
    wait_until(lambda: "no_tls:127.0.2.100" in lenient.statistics("security"), "the last client is listed")
    assert sum(name.startswith("no_") for name in lenient.statistics("security")) == 256
    with lenient.connect() as connection:
        assert connection.ask_line(b"stats reset\r\n") == b"RESET"
    assert len(lenient.statistics("security")) < 10
