"""What the applications on a near node's machine may do to the cluster."""

import os
import re
import signal
import tempfile
from contextlib import contextmanager
from pathlib import Path

import pytest

from blackbox.cluster import Cluster, run_kiln
from blackbox.guests import write_secret
from blackbox.near import NearNode
from blackbox.restarting import InstalledCluster
from blackbox.waiting import wait_until
from blackbox.wire import Connection

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="only root can connect as another user")
APPLICATION = 65534
CHANGE = b"kiln follow on\r\n"


def connect_as(user, address):
    os.seteuid(user)
    try:
        return Connection(address)
    finally:
        os.seteuid(0)


def is_accepted(connection, command=CHANGE):
    line = connection.ask_line(command)
    if line.startswith(b"VALUE"):
        connection.read_until(b"END\r\n")
        return True
    assert b"is for administrators" in line, line
    return False


@contextmanager
def near_node(owner, settings=""):
    """Yields a near node with its socket's path and its TCP address."""
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        folder.chmod(0o711)
        (folder / "near.conf").write_text(f"ports-file = {folder / 'ports'}\n{settings}")
        flags = ("--config", folder / "near.conf", "-a", "777", "--near-memory", "8", "--node-name", folder.name)
        with NearNode(owner.name, folder / "near.sock", *flags) as near:
            port = int(re.findall(r"client (\d+)", (folder / "ports").read_text())[0])
            yield near, str(folder / "near.sock"), ("127.0.0.1", port)


@pytest.fixture(scope="module")
def folder(tmp_path_factory):
    return tmp_path_factory.mktemp("accounts")


@pytest.fixture(scope="module")
def owner(folder):
    """A node with the administrator's account `boss`, and optional logins."""
    password = str(write_secret(folder / "password", "secret"))
    line = run_kiln("auth", "hash", "boss", "--rights", "all", "--password-file", password).stdout
    users = write_secret(folder / "users", line)
    with Cluster([1], "--auth-file", str(users), "--auth-mode", "prefer", "--insecure") as cluster:
        yield cluster.nodes[0]


@pytest.fixture
def as_boss(folder):
    """The settings of a near node whose own account may do everything, so that only the near node can refuse."""
    return f"account = boss\npassword-file = {folder / 'password'}\n"


def test_an_application_uses_the_cache_but_does_not_administer(owner, as_boss):
    with near_node(owner, as_boss) as (near, path, port):
        for address in (path, port):
            with connect_as(APPLICATION, address) as application, connect_as(0, address) as root:
                assert application.set(b"k", b"v") == b"STORED"
                assert is_accepted(application, b"kiln members\r\n")
                for verb in (b"after-outage keep", b"restart member n0", b"restart", b"drain n0", b"leave"):
                    assert not is_accepted(application, b"kiln %b\r\n" % verb), verb
                for command in (b"verbosity 0", b"cache_memlimit 64", b"refresh_certs"):
                    assert application.ask_line(command + b"\r\n").startswith(b"CLIENT_ERROR"), command
                    assert root.ask_line(command + b"\r\n") == b"OK"
                assert is_accepted(root)
        log = near.log()
        assert f"refused `kiln after-outage keep` from a client at a unix socket (uid {APPLICATION})" in log
        for place in ("a unix socket", "127.0.0.1"):
            assert f"command `kiln follow on` from a client at {place} (uid 0)" in log


def test_a_setting_trusts_all_local_users_as_an_owner_does(owner, as_boss):
    with near_node(owner, f"{as_boss}local-admins = all\n") as (_, path, port):
        for address in (path, port, owner.address):
            with connect_as(APPLICATION, address) as application:
                assert is_accepted(application), address


def test_the_owners_restrictions_hold_on_a_near_node(monkeypatch):
    monkeypatch.setenv("KILN_REDACT_KEYS", "true")
    with InstalledCluster([1]) as cluster:
        monkeypatch.delenv("KILN_REDACT_KEYS")
        owner = cluster.nodes[0]
        with near_node(owner, "wildcard-delete = true\n") as (near, path, _), Connection(path) as connection:

            def allow_flushes(is_allowed):
                owner.settings.write_text(f"disable-flush-all = {not is_allowed}\n")
                owner.process.send_signal(signal.SIGHUP)
                wanted = "yes" if is_allowed else "no"
                wait_until(lambda: connection.statistics("settings")["flush_enabled"] == wanted, near.log)

            assert b"names are redacted" in connection.ask_line(b"kiln usage\r\n")
            assert connection.set(b"secret:1", b"v") == b"STORED"
            # The near node logs this command, although it has no account with which the owner would accept it.
            assert b"lacks the right admin" in connection.ask_line(b"kiln hotkeys pin secret:1 copies=2\r\n")
            owner.verb("hotkeys pin secret:1 copies=2")

            def hot_keys():
                assert all(connection.get(b"secret:1") == b"v" for _ in range(50))
                reply = connection.ask(b"kiln hotkeys\r\n", b"END\r\n")
                assert b"secret" not in reply
                return b'"#' in reply

            wait_until(hot_keys, "the key is listed under a hash")
            assert "hotkeys pin #" in near.log() and "secret" not in near.log()

            allow_flushes(False)
            for command in (b"flush_all", b"flush_all 5", b"kiln flush secret:*", b"delete secret:*"):
                assert connection.ask_line(command + b"\r\n").startswith(b"CLIENT_ERROR"), command
            assert connection.get(b"secret:1") == b"v"
            allow_flushes(True)
            assert connection.ask_line(b"flush_all\r\n") == b"OK"


def test_an_account_needs_the_admin_right(owner, as_boss, tmp_path, monkeypatch):
    monkeypatch.setenv("KILN_PASSWORD", "secret")
    users = tmp_path / "users"
    users.touch(0o600)
    users.write_text("app:secret\n" + run_kiln("auth", "hash", "boss", "--rights", "all").stdout)
    with near_node(owner, f"{as_boss}auth-file = {users}\ninsecure = true\n") as (near, path, _):
        for name in (b"app", b"boss"):
            with connect_as(APPLICATION, path) as connection:
                assert connection.set(b"login", name + b" secret") == b"STORED"
                assert is_accepted(connection) == (name == b"boss")
        assert f"from user boss at a unix socket (uid {APPLICATION})" in near.log()
