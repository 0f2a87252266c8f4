"""`kiln restart` with another executable or other settings, with accounts, and with crashes in the middle."""

import os
import shutil
import signal
import socket
import subprocess
import tempfile
from pathlib import Path

import pytest

from blackbox.cluster import run_kiln
from blackbox.keeping import Keeper, found, store
from blackbox.restarting import InstalledServer, free_port, refusal, restart
from blackbox.servers import Server, kiln_binary
from blackbox.waiting import wait_until
from blackbox.wire import Connection

KEYS = range(5_000)
STEPS = ["checked", "clients-held", "loops-ended", "record-written", "heir-begins", "heir-has-items"]


def account(name: str, password: str, *options: str) -> str:
    words = [kiln_binary(), "auth", "hash", name, *options]
    return subprocess.run(
        words, env={**os.environ, "KILN_PASSWORD": password}, capture_output=True, text=True, check=True
    ).stdout


def test_an_executable_that_was_replaced_by_a_rename_takes_over(tmp_path):
    with InstalledServer(tmp_path) as node, node.connect() as client:
        store(client, "k", "v", KEYS)
        node.install(Path(os.environ.get("KILN_NEWER_BINARY", kiln_binary())), copies=True)
        restart(node)
        assert node.running_executable() == node.executable
        node.install(kiln_binary())
        restart(node)
        assert node.running_executable() == kiln_binary().resolve()
        assert len(found(client, "k", KEYS)) == len(KEYS)


def test_a_failed_check_leaves_the_old_process_serving(tmp_path):
    with InstalledServer(tmp_path) as node, node.connect() as client, socket.create_server(("127.0.0.1", 0)) as taken:
        assert client.set(b"k", b"v") == b"STORED"
        for settings, reason in [
            ("memory-limt = 64\n", "memory-limt"),
            (f"auth-file = {tmp_path}/absent\n", "absent"),
            (f"http-listen = 127.0.0.1:{taken.getsockname()[1]}\n", "in use"),
        ]:
            node.settings.write_text(settings)
            message = refusal(node)
            assert reason in message and "keeps serving" in message
        node.settings.write_text("")
        node.install(Path("/bin/true"))
        assert "cannot take over a running node" in refusal(node)
        node.executable.unlink()
        assert "No such file" in refusal(node)
        assert client.ask_line(b"kiln restart /bin/true\r\n").startswith(b"CLIENT_ERROR kiln: restart: it takes no")
        assert client.get(b"k") == b"v"
        node.install(kiln_binary())
        assert restart(node)["attempt"] == 6


def test_the_files_of_another_node_fail_the_check(tmp_path):
    memory, saved = tmp_path / "memory", tmp_path / "saved"
    with Server("kiln", "-e", str(memory), "--save-to", str(saved)), InstalledServer(tmp_path) as node:
        for settings in (f"memory-file = {memory}\n", f"save-to = {saved}\n"):
            node.settings.write_text(settings)
            assert "another process uses" in refusal(node)


@pytest.mark.skipif("KILN_FORMER_BINARY" not in os.environ, reason="needs an executable of the previous release")
def test_the_previous_release_hands_over_its_items_and_connections(tmp_path):
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("KILN_BINARY", os.environ["KILN_FORMER_BINARY"])
        former = InstalledServer(tmp_path)
    with former as node, node.connect() as client:
        assert node.running_executable() == Path(os.environ["KILN_FORMER_BINARY"]).resolve()
        assert client.set(b"kept", b"value") == b"STORED"
        node.install(kiln_binary())
        restart(node)
        assert node.running_executable() == kiln_binary().resolve()
        assert client.get(b"kept") == b"value"


def test_a_program_without_restarts_in_place_cannot_take_over(tmp_path):
    script = tmp_path / "former"
    script.write_text("#!/bin/sh\necho 'kiln: there is no command restart.' >&2\nexit 64\n")
    script.chmod(0o755)
    with InstalledServer(tmp_path) as node:
        node.install(script)
        assert "cannot take over a running node (it says: there is no command restart.)" in refusal(node)


def test_items_survive_changes_of_the_memory_settings(tmp_path):
    file = tmp_path / "memory"
    with InstalledServer(tmp_path, "threads = 1\nmemory-limit = 256\n") as node, node.connect() as client:
        for number, (settings, items) in enumerate(
            [
                ("threads = 1\nmemory-limit = 512\n", "kept"),
                ("threads = 8\nmemory-limit = 32\n", "reloaded"),
                (f"threads = 2\nmemory-file = {file}\n", "reloaded"),
                (f"threads = 2\nmemory-file = {file}\n", "kept"),
                ("threads = 2\n", "reloaded"),
                (f"threads = 2\nmemory-file = {file}\nsave-to = {tmp_path}/saved\n", "reloaded"),
            ]
        ):
            store(client, "k", f"value{number}", KEYS)
            node.settings.write_text(settings)
            assert restart(node)["items"] == items, settings
            wait_until(lambda: client.statistics()["curr_items"] == str(len(KEYS)), "the items are loaded")
            assert list(found(client, "k", KEYS).values()) == [b"value%d" % number] * len(KEYS)
            if number == 0:
                assert client.statistics()["limit_maxbytes"] == str(512 << 20)


def test_listeners_are_added_replaced_and_removed(tmp_path):
    port = free_port()
    with InstalledServer(tmp_path) as node, node.connect() as client:
        pages = node.http_port
        node.settings.write_text(f"http-listen = 127.0.0.1:{port}\n")
        restart(node)
        # The new process serves clients before it writes the ports file.
        wait_until(lambda: node.http_port == port, "the new port in the ports file")
        with socket.socket() as probe:
            assert probe.connect_ex(("127.0.0.1", pages)) != 0
        # The old socket is in the way of one with another name for the same address.
        node.settings.write_text(f"http-listen = localhost:{port}\n")
        restart(node)
        with Connection(("127.0.0.1", port)) as browser:
            assert browser.ask_line(b"GET /metrics HTTP/1.1\r\nHost: localhost\r\n\r\n").endswith(b"200 OK")
        assert client.ask_line(b"mn\r\n") == b"MN"


def test_logins_carry_on_unless_the_account_has_changed(tmp_path, monkeypatch):
    users = tmp_path / "users"
    root, shop = account("root", "secret", "--rights", "all"), account("shop", "secret", "--prefix", "shop:")
    users.write_text(f"{root}{shop}plain:secret\nchanged:secret\nremoved:secret\n")
    users.chmod(0o600)
    monkeypatch.setenv("KILN_PASSWORD", "secret")
    with Server("kiln", "-Y", str(users), login=b"root secret") as node:
        clients = {name: Connection(node.address) for name in ("shop", "plain", "changed", "removed")}
        for name, client in clients.items():
            assert client.set(b"login", name.encode() + b" secret") == b"STORED"
        assert run_kiln("restart", "--server", node.name, "--user", "shop").returncode == 1
        users.write_text(f"{root}{shop}plain:secret\nchanged:other\n")
        assert restart(node, "--user", "root")["closed_connections"] == 2
        restart(node, "--user", "plain")
        assert clients["changed"].read_to_end() == clients["removed"].read_to_end() == b""
        assert clients["plain"].set(b"k", b"v") == clients["shop"].set(b"shop:k", b"v") == b"STORED"
        assert clients["shop"].ask_line(b"get k\r\n").startswith(b"CLIENT_ERROR")
        for client in clients.values():
            client.close()


def test_a_user_without_the_admin_right_may_not_restart(tmp_path, monkeypatch):
    users = tmp_path / "users"
    users.write_text(account("viewer", "secret", "--rights", "read,stats"))
    users.chmod(0o600)
    monkeypatch.setenv("KILN_PASSWORD", "secret")
    with Server("kiln", "-Y", str(users), login=b"viewer secret") as node:
        assert "restart is for administrators" in refusal(node, "--user", "viewer")


def test_a_node_that_gave_up_root_keeps_its_user():
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        folder.chmod(0o755)
        executable, settings, port = folder / "kiln", folder / "kiln.conf", free_port()
        shutil.copy(kiln_binary(), executable)
        settings.write_text("threads = 1\n")
        # Only root can write the pid file.
        words = [executable, "-u", "nobody", "-d", "-p", str(port), "-P", folder / "pid", "--config", settings]
        with (folder / "log").open("wb") as log, subprocess.Popen(words, stderr=log) as process:
            try:
                wait_until(lambda: "serving on" in (folder / "log").read_text(), "the node serves")
                with Connection(("127.0.0.1", port)) as client:
                    assert client.set(b"k", b"v") == b"STORED"
                    restart(f"127.0.0.1:{port}")
                    assert "Uid:\t65534\t65534" in Path(f"/proc/{process.pid}/status").read_text()
                    assert "pid file" not in (folder / "log").read_text()
                    settings.chmod(0o600)
                    done = run_kiln("restart", "--server", f"127.0.0.1:{port}")
                    assert done.returncode == 1 and "Permission denied" in done.stderr
                    assert client.get(b"k") == b"v"
            finally:
                process.terminate()


@pytest.mark.parametrize("step", STEPS)
def test_a_kill_at_any_step_leaves_nothing_stale(step, tmp_path, monkeypatch):
    monkeypatch.setenv("KILN_FAULT_POINTS", str(tmp_path))
    keeper = Keeper("-e", str(tmp_path / "memory"), "--save-to", str(tmp_path / "saved"))
    try:
        with keeper.server.connect() as client:
            store(client, "k", "old", KEYS)
            store(client, "k", "newer", KEYS)
            assert client.ask_line(b"delete k0\r\n") == b"DELETED"
        (tmp_path / f"restart-{step}").touch()
        assert "no longer accepts connections" in refusal(keeper.server)
        assert keeper.server.process.wait(20) == -signal.SIGKILL
        keeper.restart()
        with keeper.server.connect() as client:
            wait_until(lambda: client.statistics()["curr_items"] == str(len(KEYS) - 1), "the items are loaded")
            assert found(client, "k", KEYS) == {f"k{number}": b"newer" for number in KEYS[1:]}
    finally:
        keeper.server.stop()


def test_a_memory_file_whose_items_have_moved_on_is_not_used_again(tmp_path):
    file = tmp_path / "memory"
    with InstalledServer(tmp_path, f"memory-file = {file}\n") as node, node.connect() as client:
        store(client, "k", "old", KEYS)
        node.settings.write_text("")
        restart(node)
        store(client, "k", "new", KEYS)
    with Server("kiln", "-e", str(file)) as node, node.connect() as client:
        assert "the cache starts empty" in node.log()
        assert found(client, "k", KEYS) == {}
