"""A near member opens a TCP port for clients only if it is asked to, because its socket's mode does not protect one."""

import json
import os
import re
import subprocess
from pathlib import Path

import pytest

from blackbox.cluster import Cluster, run_kiln
from blackbox.near import NearMember
from blackbox.restarting import restart
from blackbox.servers import kiln_binary
from blackbox.waiting import wait_until
from blackbox.wire import Connection


def listening_ports(node):
    """Returns the TCP ports on which a process listens, as the kernel lists them."""
    rows = subprocess.run(["ss", "-Hltnp"], capture_output=True, text=True, check=True).stdout.splitlines()
    return {int(row.split()[3].rpartition(":")[2]) for row in rows if f"pid={node.process.pid}," in row}


def entry(owner, name):
    return wait_until(lambda: [m for m in owner.verb("members")["members"] if m["name"] == name], f"{name} joins")[0]


def peer_port(owner, name):
    return int(entry(owner, name)["peer"].rpartition(":")[2])


def test_only_the_peer_port_is_open_by_default(owner, tmp_path):
    path = tmp_path / "near.sock"
    with NearMember(owner.peer, path, "--node-name", "closed") as node, Connection(str(path)) as client:
        wait_until(lambda: client.set(b"session", b"private") == b"STORED", "the near node serves")
        assert listening_ports(node) == {peer_port(owner, "closed")}
        assert re.search(r"(?m)^closed +alive +yes +- ", run_kiln("members", "--server", owner.name).stdout)
        assert b"|%d\n" % owner.port in client.ask(b"config get cluster\r\n", b"END\r\n")
        assert re.search(r"(?m)^port +- ", run_kiln("config", "running", "--server", str(path)).stdout)
        assert restart(str(path))["listeners"] == [{"name": str(path), "port": 0, "tls": False}]
        assert client.get(b"session") == b"private"
        assert listening_ports(node) == {peer_port(owner, "closed")}


def test_a_weight_does_not_ask_for_a_port(tmp_path):
    with Cluster([1]) as cluster:
        (owner,), path = cluster.nodes, tmp_path / "near.sock"
        with NearMember(owner.peer, path, "--node-name", "heavy", "--weight", "1") as node:
            wait_until(lambda: entry(owner, "heavy")["weight"] == 1, "it owns keys")
            assert listening_ports(node) == {peer_port(owner, "heavy")}


@pytest.mark.parametrize("option", ["-p", "-l", "--ports-file"])
def test_an_option_asks_for_a_port(owner, tmp_path, option):
    value, name = {"-p": "0", "-l": "127.0.0.1", "--ports-file": tmp_path / "ports"}[option], f"open{option}"
    with NearMember(owner.peer, tmp_path / "near.sock", "--node-name", name, option, value) as node:
        (port,) = listening_ports(node) - {peer_port(owner, name)}
        with Connection(("127.0.0.1", port)) as client:
            wait_until(lambda: client.set(b"open", b"1") == b"STORED", "the port serves")


def test_removing_the_port_from_the_settings_closes_its_connections(owner, tmp_path):
    path, settings = tmp_path / "near.sock", tmp_path / "near.conf"
    settings.write_text("port = 0\n")
    with NearMember(owner.peer, path, "--node-name", "changed", "--config", settings) as node:
        (port,) = listening_ports(node) - {peer_port(owner, "changed")}
        with Connection(("127.0.0.1", port)) as client:
            assert client.ask_line(b"mn\r\n") == b"MN"
            settings.write_text("")
            restart(str(path))
            assert client.read_to_end() == b""
        assert listening_ports(node) == {peer_port(owner, "changed")}


@pytest.mark.skipif("KILN_FORMER_BINARY" not in os.environ, reason="needs an executable of the previous release")
def test_an_upgrade_closes_the_port_that_nobody_asked_for_and_keeps_all_connections(owner, tmp_path, monkeypatch):
    path, installed = tmp_path / "near.sock", tmp_path / "kiln"
    installed.symlink_to(Path(os.environ["KILN_FORMER_BINARY"]).resolve())
    with monkeypatch.context() as patch:
        patch.setenv("KILN_BINARY", str(installed))
        node = NearMember(owner.peer, path, "--node-name", "upgraded")
    with node:
        # Releases after 0.3.0 have no such port.
        addresses = [("127.0.0.1", port) for port in listening_ports(node) - {peer_port(owner, "upgraded")}]
        clients = [Connection(address) for address in (str(path), *addresses)]
        for client in clients:
            wait_until(lambda c=client: c.set(b"kept", b"1") == b"STORED", "the near node serves")
        installed.unlink()
        installed.symlink_to(kiln_binary().resolve())
        for _ in range(2):
            done = run_kiln("restart", "--server", str(path), "-o", "json")
            assert done.returncode == 0 and json.loads(done.stdout)["closed_connections"] == 0, done
            assert listening_ports(node) == {peer_port(owner, "upgraded")}
            assert [client.get(b"kept") for client in clients] == [b"1"] * len(clients)
        for client in clients:
            client.close()
