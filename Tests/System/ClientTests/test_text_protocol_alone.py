"""Clients of the binary protocol where a node speaks text alone: each hears of it as an error of its own library."""

import struct
import subprocess
from collections.abc import Callable, Iterator
from pathlib import Path

import pylibmc
import pytest

from blackbox.servers import LOGIN as USER
from blackbox.servers import Server, kind_under_test
from blackbox.wire import Connection

pytestmark = pytest.mark.skipif(kind_under_test() == "memcached", reason="memcached says nothing then")


@pytest.fixture(scope="module")
def server(launch: Callable[..., Server]) -> Iterator[Server]:
    with launch("-m", "64", "-t", "1", "-B", "ascii") as running:
        yield running


GET, SET, NOOP, VERSION, GETK, GETKQ, LIST_MECHANISMS, LOGIN = 0x00, 0x01, 0x0A, 0x0B, 0x0C, 0x0D, 0x20, 0x21
UNKNOWN_COMMAND, AUTHENTICATION_ERROR = 0x81, 0x20
OPAQUE = b"\x01\x02\xfe\xff"


def request(opcode: int, key: bytes = b"", extras: bytes = b"", value: bytes = b"") -> bytes:
    count = len(key) + len(extras) + len(value)
    head = struct.pack(">BBHBBHI4sQ", 0x80, opcode, len(key), len(extras), 0, 0, count, OPAQUE, 0)
    return head + extras + key + value


def read_response(connection: Connection, opcode: int) -> tuple[int, bytes]:
    """Status and body of the next response."""
    head = connection.read_exactly(24)
    magic, answered, keys, extras, kind, status, count, opaque, cas = struct.unpack(">BBHBBHI4sQ", head)
    assert (magic, answered, opaque) == (0x81, opcode, OPAQUE)
    assert (keys, extras, kind, cas) == (0, 0, 0, 0)
    return status, connection.read_exactly(count)


@pytest.mark.parametrize(
    "opcode, status",
    [(GET, UNKNOWN_COMMAND), (SET, UNKNOWN_COMMAND), (VERSION, UNKNOWN_COMMAND), (LOGIN, AUTHENTICATION_ERROR)],
)
def test_an_error_and_a_close(server: Server, opcode: int, status: int) -> None:
    with server.connect() as connection:
        connection.send(request(opcode, b"k", value=b"v") + request(NOOP))
        answered, text = read_response(connection, opcode)
        assert answered == status
        assert b"text protocol" in text
        assert connection.read_to_end() == b""


def test_a_header_in_pieces(server: Server) -> None:
    with server.connect() as connection:
        connection.send_pieces(bytes([byte]) for byte in request(GET))
        assert read_response(connection, GET)[0] == UNKNOWN_COMMAND


@pytest.mark.parametrize("opcode", [GETK, GETKQ])
def test_reads_of_libmemcached_are_no_misses(server: Server, opcode: int) -> None:
    """It takes each status for a miss, and only a close for an error."""
    with server.connect() as connection:
        connection.send(request(opcode, b"k"))
        assert connection.read_to_end() == b""


def test_a_login_is_refused_where_its_client_listens(server: Server) -> None:
    """memjs goes on to log in whatever the question before is answered."""
    with server.connect() as connection:
        connection.send(request(LIST_MECHANISMS))
        assert read_response(connection, LIST_MECHANISMS)[0] == UNKNOWN_COMMAND
        connection.send(request(LOGIN, b"PLAIN", value=b"\0name\0password"))
        assert read_response(connection, LOGIN)[0] == AUTHENTICATION_ERROR
        assert connection.read_to_end() == b""


def test_a_body_is_no_command(server: Server) -> None:
    with server.connect() as connection:
        connection.send(request(SET, b"k", value=b"\r\nset smuggled 0 0 1\r\nx\r\n"))
        connection.read_to_end()
    with server.connect() as connection:
        assert connection.get(b"smuggled") is None


def test_before_a_login(users: Path) -> None:
    with Server("kiln", "-B", "ascii", "--auth-file", str(users), login=USER) as server, Connection(server.address) as connection:
        connection.send(request(GET, b"k"))
        assert read_response(connection, GET)[0] == UNKNOWN_COMMAND


def test_one_warning(start_server: Callable[..., Server]) -> None:
    """A client that tries again and again does not fill the log."""
    server = start_server("-B", "ascii")
    for _ in range(50):
        with server.connect() as connection:
            connection.send(request(VERSION))
            connection.read_to_end()
    warnings = [line for line in server.log().splitlines() if "binary protocol" in line]
    assert len(warnings) == 1, warnings
    assert '"warning"' in warnings[0]
    assert server.sees_clients_at in warnings[0]


def test_libmemcached(server: Server, tmp_path: Path) -> None:
    client = pylibmc.Client([server.name], binary=True)
    with pytest.raises(pylibmc.Error):
        client.set("k", "v")
    (tmp_path / "k").write_text("v")
    for tool in ("memccat", "memccp"):
        done = subprocess.run(
            [tool, "--binary", f"--servers={server.name}", str(tmp_path / "k")], capture_output=True, timeout=30
        )
        assert done.returncode != 0
        assert b"FAILURE" in done.stdout + done.stderr, done
