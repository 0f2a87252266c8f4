"""The Python client when its near node hangs, is starting, or cannot be opened."""

import contextlib
import os
import signal
import socket
import socketserver
import tempfile
import threading
import time
from pathlib import Path

import pytest

from blackbox.near import NearNode, accepts
from blackbox.waiting import wait_until
from near_tools import ServingNearNode

#: Thirty calls that each waited for this timeout would take much longer than the tests allow.
TIMEOUT = 1.0


@pytest.fixture
def client_class(package):
    from kiln_near import Client

    return Client


@pytest.fixture
def trusted(client_class, monkeypatch):
    """Makes clients take a scripted near node, which has no cluster, for one of their servers' cluster."""
    monkeypatch.setattr(client_class, "_is_listed", lambda *_: True)


@contextlib.contextmanager
def paused(node):
    node.process.send_signal(signal.SIGSTOP)
    try:
        os.waitid(os.P_PID, node.process.pid, os.WSTOPPED)
        yield
    finally:
        node.process.send_signal(signal.SIGCONT)


@contextlib.contextmanager
def scripted_node(path, answer):
    """Serves `set` with `answer(key)`, which may be empty, and yields the keys that it has received."""
    keys = []

    class Handler(socketserver.StreamRequestHandler):
        def handle(self):
            for line in self.rfile:
                if line.startswith(b"set "):
                    self.rfile.readline()
                    keys.append(line.split()[1])
                    self.wfile.write(answer(keys[-1]))
                else:
                    self.wfile.write(b"ERROR\r\n")

    with socketserver.ThreadingUnixStreamServer(str(path), Handler) as server:
        server.daemon_threads = True
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        yield keys
        server.shutdown()


def warnings_about(caplog, path):
    return [record.getMessage() for record in caplog.records if f"near node at {path}" in record.getMessage()]


@pytest.mark.parametrize(("first", "timeout"), [("read", 20), ("write", None)])
def test_a_hung_node_costs_one_timeout_and_no_error(client_class, owner, tmp_path, caplog, first, timeout):
    with ServingNearNode(owner, tmp_path / "near.sock") as near:
        client = client_class(near.path, [owner.address], timeout=timeout)
        assert client.set("count", b"0")
        wait_until(lambda: client.stats()[b"pid"] == near.process.pid, "the near node is used")
        with paused(near):
            start = time.monotonic()
            assert client.get("count") == b"0" if first == "read" else client.incr("count", 0) == 0
            for number in range(1, 31):
                # Under ASGI, Django creates a client for each request.
                assert client_class(near.path, [owner.address], timeout=timeout).incr("count", 1) == number
            assert time.monotonic() - start < 15 * TIMEOUT
        wait_until(lambda: client.stats()[b"pid"] == near.process.pid, "the near node is used again")
        assert client.get("count") == b"30"
        assert len([text for text in warnings_about(caplog, near.path) if "timed out" in text]) == 1


def test_without_other_servers_calls_fail_at_once_until_the_node_responds(client_class, near):
    client = client_class(near.path, timeout=TIMEOUT, ignore_exc=True)
    wait_until(lambda: client.set("k", b"1"), "the node stores the key")
    with paused(near):
        start = time.monotonic()
        assert [client.get("k", "miss") for _ in range(30)] == ["miss"] * 30
        assert time.monotonic() - start < 15 * TIMEOUT
        with pytest.raises(TimeoutError):
            client_class(near.path, timeout=TIMEOUT).set("k", b"2")
    wait_until(lambda: client.get("k") == b"1", "the node is used again")


def test_a_hung_tcp_server_does_not_cost_a_timeout_for_each_call(client_class, tmp_path):
    with socket.create_server(("127.0.0.1", 0)) as silent:
        client = client_class(tmp_path / "absent.sock", [silent.getsockname()], timeout=0.05)
        errors = []
        for _ in range(10):
            with pytest.raises(TimeoutError) as error:
                client.get("k")
            errors.append(str(error.value))
    assert sum("is not responding" in text for text in errors) >= 5


def test_the_pause_after_timeouts_grows_to_a_limit(package, monkeypatch):
    from kiln_near import _health

    class Clock:
        now = 100.0

        def monotonic(self):
            return self.now

    clock, health, pauses = Clock(), _health.Health(("127.0.0.1", 1)), []
    monkeypatch.setattr(_health, "time", clock)
    for _ in range(6):
        start = clock.now
        health.record_failure(TimeoutError())
        while health.is_avoided():
            clock.now += 1
        pauses.append(clock.now - start)
    assert pauses == [2, 4, 8, 16, 30, 30]


def test_a_node_that_has_not_joined_is_bypassed(client_class, owner, tmp_path, caplog):
    path = tmp_path / "near.sock"
    with (
        socket.create_server(("127.0.0.1", 0)) as silent,
        NearNode(f"127.0.0.1:{silent.getsockname()[1]}", path, awaits_serving=False),
    ):
        with owner.connect() as connection:
            assert connection.set(b"k", b"stored") == b"STORED"
        wait_until(lambda: accepts(path), "the socket opens", 60)
        client = client_class(path, [owner.address], timeout=20)
        assert client.get("k") == b"stored"
        assert client.set("k", b"new") and client.set_many({"l": b"1"}) == [] and client.delete("k")
        assert len(warnings_about(caplog, path)) == 1 and "still starting" in caplog.text


@pytest.mark.usefixtures("trusted")
def test_only_the_refused_writes_of_a_batch_go_to_another_server(client_class, clean_server, tmp_path):
    path = tmp_path / "near.sock"
    with scripted_node(path, lambda key: b"SERVER_ERROR no serve lease\r\n" if key == b"b" else b"STORED\r\n"):
        assert client_class(path, [clean_server.address], timeout=20).set_many(dict.fromkeys("abc", b"1")) == []
    assert client_class(clean_server.address).get_many("abc") == {"b": b"1"}


@pytest.mark.parametrize("reply", [b"", b"SERVER_ERROR outcome unknown\r\n"])
@pytest.mark.usefixtures("trusted")
def test_a_write_that_may_still_be_executed_is_not_repeated(client_class, clean_server, tmp_path, reply):
    path = tmp_path / "near.sock"
    with scripted_node(path, lambda _: reply) as keys:
        assert client_class(path, [clean_server.address], timeout=TIMEOUT, ignore_exc=True).set("k", b"1") is False
    assert keys == [b"k"] and client_class(clean_server.address).get("k") is None


@pytest.mark.usefixtures("trusted")
def test_a_soft_answer_is_not_taken_for_a_stored_value(client_class, clean_server, tmp_path):
    path = tmp_path / "near.sock"
    with scripted_node(path, lambda key: b"NOT_STORED\r\n" if key == b"b" else b"STORED\r\n"):
        client = client_class(path, [clean_server.address], timeout=20)
        assert client.set("b", b"1") is False
        assert client.set_many(dict.fromkeys("abc", b"1")) == ["b"]


def test_a_socket_without_permission_is_logged_once(client_class, caplog):
    if os.geteuid() != 0:
        pytest.skip("only root can be another user")
    with tempfile.TemporaryDirectory() as folder, scripted_node(path := Path(folder) / "near.sock", lambda _: b""):
        child = os.fork()
        if child == 0:
            try:
                clients = [client_class(path, timeout=20, ignore_exc=True) for _ in range(3)]
                os.seteuid(65534)
                assert [client.get("k") for client in clients] == [None] * 3
                (message,) = warnings_about(caplog, path)
                os._exit(0 if "Permission denied" in message else 1)
            finally:
                os._exit(2)
        assert os.waitpid(child, 0)[1] == 0


def test_a_path_that_is_too_long_is_logged_and_bypassed(client_class, clean_server, tmp_path, caplog):
    client = client_class(tmp_path / ("x" * 120), [clean_server.address], timeout=20)
    assert client.set("k", b"1") and client.get("k") == b"1" and not client.is_near
    assert "too long" in caplog.text


def test_an_endless_reply_to_a_check_is_cut_off(package):
    from pymemcache.exceptions import MemcacheUnknownError

    from kiln_near._connection import QUERY_LIMIT_BYTES, Connection

    connection = Connection("/unused")
    connection.sock, peer = socket.socketpair()
    with connection.sock, peer:
        threading.Thread(target=peer.sendall, args=(b"x" * (QUERY_LIMIT_BYTES + 1),)).start()
        with pytest.raises(MemcacheUnknownError):
            connection.query(b"version")
