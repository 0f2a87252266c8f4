"""Tests the address of the admin pages, and a start without it."""

import random
import socket
import subprocess
from collections.abc import Callable, Iterator
from contextlib import contextmanager

import pytest

from blackbox.servers import Server, kiln_binary
from pages import get


@contextmanager
def taken_port() -> Iterator[int]:
    """A port whose connections this test has."""
    with socket.create_server(("127.0.0.1", 0)) as taken:
        yield taken.getsockname()[1]


def free_client_port(distance: int, ports: range = range(2_000, 12_700)) -> int:
    """A port that is free, as is the one so far above it; both below those that the system gives to clients."""
    for port in random.sample(ports, 1000):
        try:
            for number in {port, port + distance}:
                with socket.create_server(("127.0.0.1", number)):
                    pass
        except OSError:
            continue
        return port
    raise AssertionError("no port is free")


def test_the_default_follows_the_client_port(start_server: Callable[..., Server]) -> None:
    port = free_client_port(20_000)
    node = start_server("-p", str(port))
    assert (node.port, node.http_port) == (port, port + 20_000)
    assert get(node, "/healthz")[0] == 200


def test_a_default_that_can_not_be_had_is_a_line_in_the_log(start_server: Callable[..., Server]) -> None:
    port = free_client_port(20_000)
    with socket.create_server(("127.0.0.1", port + 20_000)):
        node = start_server("-p", str(port))
        assert f"no admin pages: port {port + 20_000} is unavailable" in node.log()
    node = start_server("-p", str(free_client_port(0, range(61_000, 65_536))))
    assert "admin pages are off: no default port is available" in node.log()
    with pytest.raises(AssertionError, match="no admin pages"):
        _ = node.http_port


def test_a_port_that_was_asked_for_must_be_free() -> None:
    with taken_port() as port:
        done = subprocess.run(
            [kiln_binary(), "serve", "-p", "0", "--http-listen", f"127.0.0.1:{port}"],
            capture_output=True, text=True, check=False, timeout=20,
        )  # fmt: skip
    assert done.returncode == 75
    assert f"127.0.0.1:{port}" in done.stderr
    assert "--http-listen" in done.stderr


def test_off_is_off(start_server: Callable[..., Server]) -> None:
    node = start_server("--http-listen", "off")
    with pytest.raises(AssertionError, match="no admin pages"):
        _ = node.http_port


def test_an_ipv6_address(start_server: Callable[..., Server]) -> None:
    node = start_server("--http-listen", "[::1]:0")
    with socket.create_connection(("::1", node.http_port), 10) as connection:
        connection.sendall(b"GET /healthz HTTP/1.1\r\nHost: [::1]\r\nConnection: close\r\n\r\n")
        assert connection.recv(100).startswith(b"HTTP/1.1 200")
