"""Restarts of a node with many unread replies, at its connection limit, or under a limit on file sizes."""

import re
import resource
import socket
from contextlib import ExitStack, suppress
from pathlib import Path

import pytest

from blackbox.certificates import tls_options
from blackbox.restarting import refusal, restart
from blackbox.servers import LOGIN, Server
from blackbox.waiting import wait_until
from blackbox.wire import Connection, ServerClosed

SIZE = 1_000_000
REFUSAL = b"ERROR Too many open connections"


def value(number):
    return (b"%07d," % number) * (SIZE // 8)


def slow_reader(stack, node, numbers):
    """Asks for values without reading them; returns a function that says whether all of them arrive."""
    reader = stack.enter_context(socket.socket())
    reader.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 64 << 10)
    reader.settimeout(60)
    reader.connect(node.address)
    reader.sendall(b"get %b\r\n" % b" ".join(b"k%d" % number for number in numbers))
    assert reader.recv(1, socket.MSG_PEEK) == b"V"

    def is_whole():
        reply = b"".join(b"VALUE k%d 0 %d\r\n%b\r\n" % (n, SIZE, value(n)) for n in numbers) + b"END\r\n"
        with reader.makefile("rb") as file:
            received = file.read(len(reply))
        assert reply.startswith(received)
        return received == reply

    return is_whole


def test_slow_readers_share_one_copy_of_each_value():
    with Server("kiln", "-t", "2") as node, node.connect() as client, ExitStack() as stack:
        for number in range(8):
            assert client.set(b"k%d" % number, value(number)) == b"STORED"
        readers = [slow_reader(stack, node, range(8)) for _ in range(40)]
        before = node.resident_bytes()
        for _ in range(2):
            assert restart(node)["closed_connections"] == 0
            assert client.set(b"k7", b"replaced") == b"STORED"
        assert all(is_whole() for is_whole in readers)
        assert node.peak_resident_bytes() <= before + (96 << 20)  # The replies have 320 MB.
        maps = f"/proc/{node.process.pid}/maps"
        wait_until(lambda: "kiln-handover" not in Path(maps).read_text(), "the copies are freed")


def test_readers_whose_replies_exceed_the_limit_are_closed_largest_first():
    with Server("kiln", "-t", "1", "-m", "128") as node, node.connect() as client, ExitStack() as stack:
        for number in range(60):
            assert client.set(b"k%d" % number, value(number)) == b"STORED"
        small, large = slow_reader(stack, node, range(10)), slow_reader(stack, node, range(10, 60))
        assert restart(node)["closed_connections"] == 1
        assert (small(), large()) == (True, False)


@pytest.mark.parametrize("limit", ["--conn-limit", "--conns-per-address"])
def test_a_few_local_administrators_pass_the_connection_limit(limit):
    with Server("kiln", limit, "2") as node, ExitStack() as stack:

        def admitted(line):
            client = stack.enter_context(node.connect())
            try:
                return client.ask_line(line) != REFUSAL and client
            except ConnectionError:
                return False

        clients = [wait_until(lambda: admitted(b"mn\r\n"), "there is room") for _ in range(2)]
        assert not admitted(b"mn\r\n")
        silent = [stack.enter_context(node.connect()) for _ in range(6)]
        assert restart(node)["items"] == "kept"
        assert [client.read_line() for client in silent[:2]] == [REFUSAL] * 2
        assert [client.ask_line(b"mn\r\n") for client in clients] == [b"MN"] * 2
        assert stack.enter_context(node.connect()).read_line() == REFUSAL
        for _ in range(4):
            wait_until(lambda: admitted(b"kiln restart status\r\n"), "a reserved connection is free")
        assert not admitted(b"kiln restart status\r\n")


@pytest.mark.parametrize("protection", ["login", "tls"])
def test_the_reserved_connections_need_the_same_credentials(protection, users, authority, identity, monkeypatch):
    monkeypatch.setenv("KILN_PASSWORD", LOGIN.split()[1].decode())
    flags, options, access = {
        "login": (("-Y", str(users)), {"login": LOGIN}, ("--user", "bob")),
        "tls": (tls_options(identity), {"context": authority.context()}, ("--ca-file", str(authority.certificate))),
    }[protection]
    with Server("kiln", "-c", "1", *flags, **options) as node:

        def only_client():
            with suppress(OSError, ServerClosed, AssertionError):
                return node.connect()

        with wait_until(only_client, "there is room"):
            with Connection(node.address) as stranger, suppress(ConnectionError):
                stranger.send(b"kiln restart\r\n")
                stranger.socket.shutdown(socket.SHUT_WR)
                assert b"VALUE" not in stranger.read_to_end()
            assert restart(node, *access)["attempt"] == 1


def test_a_node_that_may_not_create_its_memory_as_a_file_serves_and_refuses_to_restart():
    class Limited(Server):
        def _prepare_child(self):
            super()._prepare_child()
            resource.setrlimit(resource.RLIMIT_FSIZE, (1 << 20, 1 << 20))

    with Limited("kiln") as node, node.connect() as client:
        wait_until(lambda: "`kiln restart` is not possible" in node.log(), node.log)
        for number in range(4):
            assert client.set(b"k%d" % number, value(number)) == b"STORED"
        assert "ulimit -f" in refusal(node)
        assert client.get(b"k0") == value(0)


def test_items_are_in_shared_memory_that_core_dumps_omit():
    with Server("kiln") as node, node.connect() as client:
        for number in range(8):
            assert client.set(b"k%d" % number, value(number)) == b"STORED"
        assert node.status("RssShmem") * 1024 >= 8 * SIZE
        maps = Path(f"/proc/{node.process.pid}/smaps").read_text()
        flags = re.findall(r"memfd:kiln-(?:memory|indexes).*?VmFlags:([^\n]*)", maps, re.DOTALL)
        assert flags and all("dd" in line.split() for line in flags)
