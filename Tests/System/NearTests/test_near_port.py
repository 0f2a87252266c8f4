"""A near node opens a TCP port only if it is asked to, because its socket's mode does not protect one."""

import re
import subprocess

import pytest

from blackbox.cluster import run_kiln
from blackbox.near import NearNode
from blackbox.restarting import free_port, restart
from blackbox.waiting import wait_until
from blackbox.wire import Connection


def listening_ports(node):
    """Returns the TCP ports on which a process listens, as the kernel lists them."""
    rows = subprocess.run(["ss", "-Hltnp"], capture_output=True, text=True, check=True).stdout.splitlines()
    return {int(row.split()[3].rpartition(":")[2]) for row in rows if f"pid={node.process.pid}," in row}


def test_no_port_is_open_by_default(owner, tmp_path):
    path = tmp_path / "near.sock"
    with NearNode(owner.name, path, "--node-name", "closed") as node, Connection(str(path)) as client:
        wait_until(lambda: client.set(b"session", b"private") == b"STORED", "the near node serves")
        assert listening_ports(node) == set()
        assert b"|%d\n" % owner.port in client.ask(b"config get cluster\r\n", b"END\r\n")
        assert re.search(r"(?m)^port +- ", run_kiln("config", "running", "--server", str(path)).stdout)
        assert restart(str(path))["listeners"] == [{"name": str(path), "port": 0, "tls": False}]
        assert client.get(b"session") == b"private"
        assert listening_ports(node) == set()


@pytest.mark.parametrize("option", ["-p", "-l", "--ports-file"])
def test_an_option_asks_for_a_port(owner, tmp_path, option):
    value = {"-p": str(free_port()), "-l": "127.0.0.1", "--ports-file": tmp_path / "ports"}[option]
    with NearNode(owner.name, tmp_path / "near.sock", "--node-name", f"open{option}", option, value) as node:
        (port,) = listening_ports(node)
        assert option != "-p" or port == int(value)
        with Connection(("127.0.0.1", port)) as client:
            wait_until(lambda: client.set(b"open", b"1") == b"STORED", "the port serves")


def test_removing_the_port_from_the_settings_closes_its_connections(owner, tmp_path):
    path, settings = tmp_path / "near.sock", tmp_path / "near.conf"
    settings.write_text("port = 0\n")
    with NearNode(owner.name, path, "--node-name", "changed", "--config", settings) as node:
        (port,) = listening_ports(node)
        with Connection(("127.0.0.1", port)) as client:
            assert client.ask_line(b"mn\r\n") == b"MN"
            settings.write_text("")
            restart(str(path))
            assert client.read_to_end() == b""
        assert listening_ports(node) == set()
