"""Clients of the admin server that are slow, greedy or make no sense; the cache serves on meanwhile."""

import contextlib
import http.client
import socket
import time
from collections.abc import Callable

import pytest

from blackbox.servers import Server
from pages import get, metrics

#: `AdminServer.connectionLimit` and `.idleTimeout`.
CONNECTIONS, IDLE_SECONDS = 32, 20


def talk(node: Server, data: bytes, timeout: float = 10.0) -> bytes:
    """Sends bytes and reads until the server hangs up, or says nothing for a second."""
    with socket.create_connection(("127.0.0.1", node.http_port), timeout) as connection:
        connection.sendall(data)
        connection.settimeout(1.0)
        received = b""
        try:
            while piece := connection.recv(65536):
                received += piece
        except (TimeoutError, ConnectionResetError):
            pass
        return received


@pytest.mark.parametrize("method", ["POST", "PUT", "DELETE", "PATCH", "OPTIONS"])
def test_only_reading_is_possible(method: str, server: Server) -> None:
    for path in ["/", "/metrics", "/api/v1/members"]:
        status, headers, _ = get(server, path, method)
        assert (status, headers["allow"]) == (405, "GET, HEAD")


@pytest.mark.parametrize(
    ("request_head", "status", "connection"),
    [
        (b"HTTP/1.1\r\nHost: localhost\r\nConnection: close", b"200", b"close"),
        (b"HTTP/1.1\r\nHost: localhost\r\nConnection: Upgrade\r\nUpgrade: h2c", b"200", b"close"),
        (b"HTTP/1.1\r\nConnection: close", b"400", b"close"),
        (b"HTTP/1.1\r\nHost: localhost\r\nHost: y\r\nConnection: close", b"400", b"close"),
        (b"HTTP/1.0", b"200", b"close"),
        (b"HTTP/1.0\r\nConnection: keep-alive", b"200", b"keep-alive"),
    ],
)
def test_host_and_connection_headers(server: Server, request_head: bytes, status: bytes, connection: bytes) -> None:
    with socket.create_connection(("127.0.0.1", server.http_port), IDLE_SECONDS / 2) as link, link.makefile("rb") as file:
        link.sendall(b"GET /healthz %b\r\n\r\n" % request_head)
        head = list(iter(lambda: file.readline().strip(), b""))
        assert head[0].split()[1] == status and b"Connection: " + connection in head
        if connection == b"close":
            assert file.read(), "the body, and then the end of the connection"


def test_host_names_can_be_limited() -> None:
    def status(host: str) -> int:
        connection = http.client.HTTPConnection("127.0.0.1", node.http_port, timeout=20)
        connection.request("GET", "/api/v1/members", headers={"Host": host})
        with contextlib.closing(connection):
            return connection.getresponse().status

    with Server("kiln") as node:
        assert [status(host) for host in ("localhost:31211", "127.0.0.1:1", "other.test")] == [200, 200, 421]
    with Server("kiln", "--http-host", "localhost", "--http-host", "Cache.test") as node:
        for host in ("localhost:31211", "cache.TEST", "127.0.0.1:1", "[::1]:31211"):
            assert status(host) == 200, host
        for host in ("other.test", "localhost.other.test", "127.0.0.1.other.test", "[other.test]"):
            assert status(host) == 421, host


def test_head_has_no_body(server: Server) -> None:
    for path in ["/", "/metrics", "/healthz", "/api/v1/members"]:
        status, headers, body = get(server, path, "HEAD")
        assert (status, body) == (200, b"")
        assert int(headers["content-length"]) > 0


@pytest.mark.parametrize(
    "data",
    [
        b"\x00\x01\x02\r\n\r\n",
        b"GET / HTTP/9.9\r\n\r\n",
        b"get one\r\n\r\n",
        b"GET /" + b"a" * 100_000 + b" HTTP/1.1\r\nHost: localhost\r\n\r\n",
        b"GET / HTTP/1.1\r\n" + b"".join(b"X-%d: y\r\n" % n for n in range(200)) + b"\r\n",
        b"GET / HTTP/1.1\r\nX: " + b"a" * 100_000 + b"\r\n\r\n",
        b"GET / HTTP/1.1\r\nHost: localhost\r\nContent-Length: -1\r\n\r\n",
        b"GET /api/v1/hotkeys?&&&=&=%&n HTTP/1.1\r\nHost: localhost\r\n\r\n",
        b"GET //..//../etc/passwd HTTP/1.1\r\nHost: localhost\r\n\r\n",
    ],
)
def test_nonsense_is_refused(data: bytes, server: Server) -> None:
    answer = talk(server, data)
    assert answer == b"" or answer.startswith(b"HTTP/1.1 4"), answer[:200]
    assert get(server, "/healthz")[0] == 200


def test_requests_may_come_together(server: Server) -> None:
    request = b"GET /healthz HTTP/1.1\r\nHost: localhost\r\n\r\n"
    assert talk(server, 10 * request).count(b"HTTP/1.1 200") == 10


def test_who_opens_most_connections_loses_them(start_server: Callable[..., Server]) -> None:
    node = start_server("-t", "2")
    before = node.open_file_count()
    address = ("127.0.0.1", node.http_port)
    neighbour = http.client.HTTPConnection(*address, timeout=10, source_address=("127.0.0.2", 0))
    neighbour.connect()
    held = [socket.create_connection(address, 10) for _ in range(3 * CONNECTIONS)]
    # The kernel takes them all; the oldest of the one who has most are hung up on.
    for connection in held[: 2 * CONNECTIONS]:
        connection.settimeout(10)
        assert connection.recv(1) == b""
    assert node.open_file_count() <= before + CONNECTIONS + 4
    assert node.statistics()["accepting_conns"] == "1"
    neighbour.request("GET", "/healthz")
    assert neighbour.getresponse().status == 200
    assert get(node, "/healthz")[0] == 200
    for connection in held:
        connection.close()


@pytest.mark.slow
def test_slow_clients_are_given_up(start_server: Callable[..., Server]) -> None:
    node = start_server("-t", "1")
    address = ("127.0.0.1", node.http_port)
    silent = socket.create_connection(address, 10)
    half = socket.create_connection(address, 10)
    half.sendall(b"GET /metrics HTTP/1.1\r\nHost: localhost\r\n")
    # One that asks without end and never reads.
    deaf = socket.socket()
    deaf.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
    deaf.connect(address)
    deaf.setblocking(False)
    sent = 0
    try:
        for _ in range(20_000):
            sent += deaf.send(b"GET /metrics HTTP/1.1\r\nHost: localhost\r\n\r\n")
    except BlockingIOError:
        pass
    assert sent > 0
    resident = node.resident_bytes()
    begin = time.monotonic()
    for connection in [silent, half]:
        connection.settimeout(IDLE_SECONDS + 10)
        assert connection.recv(1) == b"", "it is hung up on"
    assert IDLE_SECONDS - 2 < time.monotonic() - begin < IDLE_SECONDS + 8
    assert get(node, "/healthz")[0] == 200
    assert node.resident_bytes() < resident + (16 << 20), "who does not read costs little"
    assert metrics(node)["kiln_ready"] == 1
    for connection in [silent, half, deaf]:
        connection.close()
