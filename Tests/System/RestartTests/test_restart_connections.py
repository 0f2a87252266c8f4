"""What the clients of a standalone node see of `kiln restart`."""

import itertools
import os
import signal
import socket
import threading
import urllib.request
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

import pytest

from blackbox import binary
from blackbox.certificates import tls_options
from blackbox.keeping import found, store
from blackbox.restarting import restart
from blackbox.servers import Server
from blackbox.waiting import wait_until
from blackbox.wire import Connection

LARGE = bytes(range(256)) * 1200


@pytest.fixture
def node() -> Iterator[Server]:
    with Server("kiln", "-m", "64", "-t", "2") as server:
        yield server
        assert server.is_running(), server.log()


def await_read(node: Server, connection: Connection, data: bytes) -> None:
    """Sends bytes, and waits until the node has read them from its socket."""
    connection.send(data)
    port, node_port = f":{connection.socket.getsockname()[1]:04X}", f":{node.port:04X}"

    def is_read() -> bool:
        rows = [line.split() for line in Path("/proc/net/tcp").read_text().splitlines()[1:]]
        unsent = [row[4][:8] for row in rows if (row[1][-5:], row[2][-5:]) == (port, node_port)]
        unread = [row[4][9:] for row in rows if (row[1][-5:], row[2][-5:]) == (node_port, port)]
        return set(unsent + unread) == {"00000000"}

    wait_until(is_read, f"the node reads {data[:20]!r}")


def test_items_and_connections_survive(node):
    with node.connect() as client:
        store(client, "k", "value", range(30_000))
        store(client, "t", "timed", range(100), ttl=1000)
        assert client.set(b"large", LARGE) == b"STORED"
        assert client.ask_line(b"delete k7\r\n") == b"DELETED"
        cas = client.ask(b"gets k1\r\n", b"END\r\n").split()[4]
        for attempt in (1, 2):
            report = restart(node)
            assert (report["attempt"], report["items"], report["closed_connections"]) == (attempt, "kept", 0)
            assert len(found(client, "k", range(30_000))) == 29_999
            assert client.get(b"large") == LARGE
            assert 900 < int(client.ask_line(b"mg t1 t\r\n")[4:]) <= 1000
            store(client, f"new{attempt}:", "more", range(10_000))
        assert client.ask_line(b"cas k1 0 0 1 %b\r\nx\r\n" % cas) == b"STORED"
        assert client.statistics()["curr_items"] == "50100"
    assert "restarted in place" in node.log()
    assert urllib.request.urlopen(f"http://127.0.0.1:{node.http_port}/metrics", timeout=20).status == 200


def test_half_sent_commands_carry_on(node):
    upload = b"set up 0 0 %d\r\n%b\r\n" % (len(LARGE), LARGE)
    oversize = b"set big 0 0 2000000\r\n" + b"x" * 2_000_000 + b"\r\nmn\r\n"
    keys = b"gets " + b" ".join(b"absent%d" % number for number in range(20_000)) + b" there\r\n"
    texts = [
        (b"incr count 5\r\n", 8, b"5\r\n"),
        (b"set small 0 0 10\r\n0123456789\r\n", 22, b"STORED\r\n"),
        (upload, 200_000, b"STORED\r\n"),
        (upload.replace(b"up", b"u2", 1), len(upload) - 1, b"STORED\r\n"),
        (oversize, 500_000, b"SERVER_ERROR object too large for cache\r\nMN\r\n"),
        (keys, 150_003, b"VALUE there 0 1 "),
    ]
    request = binary.store(binary.SET, b"u3", LARGE)
    with node.connect() as other, node.connect() as silent, node.connect() as in_binary:
        assert other.set(b"count", b"0") == other.set(b"there", b"1") == b"STORED"
        clients = [node.connect() for _ in texts]
        for client, (text, cut, _) in zip(clients, texts, strict=True):
            await_read(node, client, text[:cut])
        await_read(node, in_binary, request[:100_000])
        restart(node)
        restart(node)
        for client, (text, cut, reply) in zip(clients, texts, strict=True):
            client.send(text[cut:])
            assert client.read_exactly(len(reply)) == reply
            client.close()
        assert binary.ask(in_binary, request[100_000:]).status == 0
        assert binary.ask(silent, binary.request(binary.GET, b"small")).value == b"0123456789"
        assert [other.get(key) for key in (b"up", b"u2", b"u3", b"count")] == [LARGE, LARGE, LARGE, b"5"]


def test_a_client_that_is_not_reading_gets_every_reply_once(node):
    with Connection(node.address, receive_buffer=4096) as slow:
        assert slow.set(b"large", LARGE) == slow.set(b"count", b"0") == b"STORED"
        slow.send(b"get large\r\nincr count 1\r\n" * 40 + b"quit\r\n")
        assert slow.read_line() == b"VALUE large 0 %d" % len(LARGE)
        restart(node)
        replies = b"".join(b"VALUE large 0 %d\r\n%b\r\nEND\r\n%d\r\n" % (len(LARGE), LARGE, n + 1) for n in range(40))
        assert slow.read_to_end() == replies.split(b"\r\n", 1)[1]


def test_pipelined_increments_are_executed_once_each(node):
    is_done = threading.Event()
    counted: list[int] = []

    def count() -> None:
        with node.connect() as client:
            assert client.set(b"n", b"0") == b"STORED"
            while not is_done.is_set():
                client.send(b"incr n 1\r\n" * 200)
                counted.extend(int(client.read_line()) for _ in range(200))
                # New connections wait in the backlog, and are not refused.
                with node.connect() as new:
                    assert new.get(b"n") == b"%d" % len(counted)
            counted.append(len(counted) + 1)

    thread = threading.Thread(target=count)
    thread.start()
    try:
        assert [restart(node)["closed_connections"] for _ in range(3)] == [0, 0, 0]
        assert thread.is_alive()
    finally:
        is_done.set()
        thread.join()
    assert counted == list(range(1, len(counted) + 1))


def test_flushes_fences_and_fill_leases_stay(node):
    with node.connect() as client, node.connect() as other:
        store(client, "gone:", "old", range(100))
        client.ask(b"kiln flush gone:*\r\n", b"END\r\n")
        assert client.ask_line(b"ms fenced 1 G20\r\nx\r\n") == b"HD"
        assert client.ask_line(b"md fenced\r\n") == b"HD"
        assert b" W" in client.ask_line(b"mg filling N600 L600000 c\r\n")
        restart(node)
        assert found(client, "gone:", range(100)) == {}
        assert client.ask_line(b"ms fenced 1 G19\r\nx\r\n") == b"EX"
        assert b" Z" in other.ask_line(b"mg filling N600 c\r\n")
        assert client.set(b"doomed", b"1") == b"STORED"
        assert client.ask_line(b"flush_all 3\r\n") == b"OK"
        restart(node)
        wait_until(lambda: client.get(b"doomed") is None, "the delayed flush happens")


def test_a_full_cache_keeps_evicting_and_its_memory_does_not_double():
    with Server("kiln", "-m", "64", "-t", "1") as node, node.connect() as client:
        store(client, "a", "x" * 2000, range(40_000))
        before = found(client, "a", range(40_000))
        peak = node.peak_resident_bytes()
        highest = 0
        thread = threading.Thread(target=restart, args=(node,))
        thread.start()
        while thread.is_alive():
            # Only the files' blocks show memory that is not mapped.
            try:
                files = Path(f"/proc/{node.process.pid}/fd").iterdir()
                found_files = [path.stat() for path in files if "memfd" in str(path.readlink())]
                blocks = sum({file.st_ino: file.st_blocks for file in found_files}.values())
                highest = max(highest, blocks * 512 + node.status("RssAnon") * 1024)
            except FileNotFoundError:
                continue
            thread.join(0.005)
        assert 0 < highest < peak + (16 << 20) or peak == 0
        assert found(client, "a", range(40_000)) == before
        store(client, "b", "y" * 2000, range(40_000))
        assert len(found(client, "b", range(39_000, 40_000))) == 1000
        assert int(client.statistics()["bytes"]) <= 64 << 20


def test_writes_during_a_restart_are_kept(node):
    values: dict[bytes, bytes] = {}
    with node.connect() as client:
        store(client, "filler", "x" * 2000, range(10_000))
        thread = threading.Thread(target=restart, args=(node,))
        thread.start()
        for number in itertools.takewhile(lambda _: thread.is_alive(), itertools.count()):
            key = b"k%d" % (number % 200)
            values[key] = (b"%d," % number).ljust([10, 3_000, 20_000, 100_000][number % 7 % 4], b"v")
            assert client.set(key, values[key]) == b"STORED"
        assert "restarted in place" in node.log()
        assert {key: client.get(key) for key in values} == values


def test_watchers_and_tls_clients_are_closed_between_commands(authority, identity):
    flags = (*tls_options(identity), "-l", "notls:127.0.0.2:0", "-t", "2")
    with Server("kiln", *flags, context=authority.context()) as node, node.connect() as encrypted:
        plain = ("127.0.0.2", node.client_ports[1])
        with Connection(plain) as watcher, Connection(plain) as client:
            assert watcher.ask_line(b"watch fetchers\r\n") == b"OK"
            assert encrypted.set(b"k", b"v") == b"STORED"
            report = restart(node, "--tls", "--ca-file", str(authority.certificate))
            assert report["closed_connections"] >= 1
            assert encrypted.read_to_end() == b""
            assert b"END" not in watcher.read_to_end()
            assert client.get(b"k") == b"v"
        with node.connect() as again:
            assert again.get(b"k") == b"v"


def test_a_node_that_forgets_after_outages_does_so_only_if_a_writer_was_closed(authority, identity):
    flags = (*tls_options(identity), "-l", "notls:127.0.0.2:0", "--after-outage", "forget")
    with Server("kiln", *flags, context=authority.context()) as node:
        plain = ("127.0.0.2", node.client_ports[1])
        with Connection(plain) as client:
            assert client.set(b"k", b"v") == b"STORED"
            for writes, items, value in [(False, "kept", b"v"), (True, "lost", None)]:
                with node.connect() as encrypted:
                    assert encrypted.set(b"k", b"v") == b"STORED" if writes else encrypted.get(b"k") == b"v"
                    assert restart(f"{plain[0]}:{plain[1]}")["items"] == items
                assert client.get(b"k") == value


def test_the_admin_pages_leave_no_descriptor_behind(node):
    def epolls() -> int:
        links = []
        for path in Path(f"/proc/{node.process.pid}/fd").iterdir():
            with suppress(FileNotFoundError):
                links.append(os.readlink(path))
        return links.count("anon_inode:[eventpoll]")

    counts = set()
    for _ in range(3):
        with Connection(("127.0.0.1", node.http_port)) as browser:
            assert browser.ask_line(b"GET /metrics HTTP/1.1\r\nHost: localhost\r\n\r\n").endswith(b"200 OK")
            counts.add(epolls())
            restart(node)
            browser.read_to_end()
    assert len(counts) == 1


def test_a_unix_socket_and_a_pid_file_are_kept_and_removed_at_the_end(tmp_path):
    path, pid_file = tmp_path / "socket", tmp_path / "pid"
    with Server("kiln", "-P", str(pid_file), unix_socket=path) as node, socket.socket(socket.AF_UNIX) as client:
        wait_until(lambda: client.connect_ex(str(path)) == 0, "the node listens")
        client.settimeout(20)
        client.sendall(b"set k 0 0 1 noreply\r\nv\r\nge")
        restart(str(path))
        files = node.open_file_count()
        restart(str(path))
        wait_until(lambda: node.open_file_count() <= files, "no descriptor is left over")
        client.sendall(b"t k\r\n")
        assert client.recv(100) == b"VALUE k 0 1\r\nv\r\nEND\r\n"
        assert pid_file.read_text() == f"{node.process.pid}\n"
        os.kill(node.process.pid, signal.SIGTERM)
        assert node.process.wait(20) == 0
    assert not path.exists() and not pid_file.exists()
