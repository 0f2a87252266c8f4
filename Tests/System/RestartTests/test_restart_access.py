"""`kiln restart` reports the truth although the new settings change how clients reach the node."""

import json
import shutil
from pathlib import Path

from blackbox.cluster import run_kiln
from blackbox.restarting import InstalledCluster, InstalledServer, free_port, restart
from blackbox.servers import LOGIN, kiln_binary
from blackbox.waiting import wait_until
from blackbox.wire import Connection


def test_the_command_follows_the_node(configured, tmp_path, authority, identity, users, monkeypatch):
    monkeypatch.setenv("KILN_PASSWORD", LOGIN.split()[1].decode())
    first, second, path = free_port(), free_port(), str(tmp_path / "socket")
    tls, login = f"tls-cert = {identity[0]}\ntls-key = {identity[1]}\n", f"auth-file = {users}\n"
    trust, user = ("--ca-file", str(authority.certificate)), ("--user", "bob")
    one, two = f"127.0.0.1:{first}", f"127.0.0.1:{second}"
    configured(f"port = {first}\n")
    assert run_kiln("set", "k", "v", "--server", one).returncode == 0
    access = (one,)
    for settings, following in [
        (f"port = {second}\n", (two,)),
        (f"unix-socket = {path}\n", (path,)),
        (f"port = {first}\n{login}", (one, *user)),
        (f"port = {first}\n{tls}", (one, *trust)),
        (f"port = {second}\n{tls}{login}", (two, *trust, *user)),
        (f"port = {second}\n", (two,)),
    ]:
        (tmp_path / "kiln.conf").write_text(settings)
        report = restart(*access)
        [listener] = report["listeners"]
        assert following[0] in (listener["name"], f"{listener['name']}:{listener['port']}")
        assert (listener["tls"], report["accounts"]) == (tls in settings, login in settings)
        assert (report["items"], report["closed_connections"]) == ("kept", 1)
        access = following
        assert run_kiln("get", "k", "--server", *access).stdout.split()[-1] == "v"
    assert f"listens on   {two}\n" in run_kiln("restart", "--server", two).stdout


def test_a_client_that_is_locked_out_gets_the_result_and_nothing_else(tmp_path, users):
    with InstalledServer(tmp_path) as node:
        clients = [node.connect() for _ in range(9)]
        for client in clients:
            client.ask(b"kiln restart status\r\n", b"END\r\n")
        node.settings.write_text(f"auth-file = {users}\n")
        restart(node)
        # Only the latest eight are remembered, and the command was one of them.
        assert clients[0].read_to_end() == clients[1].read_to_end() == b""
        clients[2].send(b"set k 0 0 1\r\nv\r\n")
        assert clients[2].read_to_end() == b""
        assert clients[3].read_to_end() == b""  # A silent client is closed, too.
        for client in clients:
            client.close()


def test_old_socket_and_pid_files_are_removed(configured, tmp_path):
    def settings(name):
        return f"unix-socket = {tmp_path}/{name}.sock\npidfile = {tmp_path}/{name}.pid\n"

    def files():
        return sorted(file.name for file in tmp_path.iterdir() if file.suffix in (".sock", ".pid"))

    process = configured(settings("a"))
    restart(f"{tmp_path}/a.sock")
    assert files() == ["a.pid", "a.sock"]
    (tmp_path / "kiln.conf").write_text(settings("b"))
    restart(f"{tmp_path}/a.sock")
    assert files() == ["b.pid", "b.sock"]
    process.terminate()
    assert process.wait(30) == 0 and files() == []


def test_a_link_to_the_working_directory_is_followed(configured, tmp_path, monkeypatch):
    for release in ("old", "new"):
        (tmp_path / release).mkdir()
    (tmp_path / "old/kiln").symlink_to(kiln_binary().resolve())
    shutil.copy(kiln_binary(), tmp_path / "new/kiln")
    current = tmp_path / "current"
    current.symlink_to("old")
    monkeypatch.setenv("PWD", str(current))
    process = configured(f"unix-socket = {tmp_path}/socket\n", "./kiln", cwd=current)
    current.unlink()
    current.symlink_to("new")
    assert restart(f"{tmp_path}/socket")["executable"] == str(tmp_path / "new/kiln")
    assert Path(f"/proc/{process.pid}/exe").readlink() == tmp_path / "new/kiln"


def test_a_rolling_restart_continues_after_it_is_locked_out_of_a_node(authority, identity):
    with InstalledCluster([1, 1, 0]) as cluster:
        for node in cluster.nodes:
            node.settings.write_text(f"tls-cert = {identity[0]}\ntls-key = {identity[1]}\n")
        first = next(node for number, node in enumerate(cluster.nodes) if number != cluster.leader())
        done = run_kiln("restart", "--all", "-o", "json", "--server", first.name, timeout=120)
        assert done.returncode == 0, done.stderr
        assert [entry["restart"]["listeners"][0]["tls"] for entry in json.loads(done.stdout)["nodes"]] == [True] * 3
        for node in cluster.nodes:
            with Connection(node.address, context=authority.context()) as client:
                assert client.ask_line(b"mn\r\n") == b"MN"


def test_a_rolling_restart_does_not_wait_for_a_member_that_was_outside_the_ring():
    with InstalledCluster([1, 1, 1]) as cluster:
        first = cluster.nodes[0]

        def member():
            return next(entry for entry in first.verb("members")["members"] if entry["name"] == "n2")

        wait_until(lambda: all(entry["voter"] for entry in first.verb("members")["members"]), "all vote")
        # The third crash puts it in quarantine.
        while not member()["trial_s"]:
            cluster.nodes[2].kill()
            wait_until(lambda: member()["weight_in_force"] is None, "it is removed")
            cluster.restart(2)
            wait_until(lambda: member()["in_ring"] or member()["trial_s"], "it is back")
        done = run_kiln("restart", "--all", "--server", first.name, timeout=120)
        assert done.returncode == 0 and done.stdout.endswith("restarted 3 of 3 nodes\n"), done
