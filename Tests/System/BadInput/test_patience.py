"""Tests the server's time-outs for clients, and its limits for a single client."""

import contextlib
import itertools
import socket
import struct
import time
from collections.abc import Callable
from pathlib import Path

import pytest

from blackbox.servers import Server, kind_under_test
from blackbox.waiting import wait_until
from blackbox.wire import NOT_YET, Connection, ServerClosed
from test_corpus import assert_healthy

pytestmark = pytest.mark.skipif(kind_under_test() == "memcached", reason="memcached waits for ever")


def is_closed(connection: Connection) -> bool:
    """Returns true if the server has closed the connection, without waiting."""
    connection.socket.setblocking(False)
    try:
        return connection.socket.recv(1) == b""
    except NOT_YET:
        return False
    except ConnectionError:
        return True


BEGINNINGS = {
    "a line": b"ge",
    "a short value": b"set k 0 0 1000\r\nx",
    "an unwanted value": b"set k 0 0 2000000\r\nx",
    "a value that goes straight into storage": b"set k 0 0 100000\r\n" + b"x" * 40_000,
}


def test_commands_have_to_come_to_an_end(two_door_server: Server, doors: dict[str, Callable[..., Connection]]) -> None:
    """Slowloris: a byte now and then keeps no command open for more than ten seconds; who is just idle stays."""
    slow = {names: doors[names[1]]() for names in itertools.product(BEGINNINGS, doors)}
    for (beginning, _), connection in slow.items():
        connection.send(BEGINNINGS[beginning])
    idle, steady = ([connect() for connect in doors.values()] for _ in range(2))
    for connection in idle:
        assert connection.ask_line(b"mn\r\n") == b"MN"
    for connection in steady:
        connection.send(b"set long 0 0 1000000\r\n")
    start = time.monotonic()
    ended: dict[tuple[str, str], float] = {}
    while time.monotonic() < start + 20 and len(ended) < 4:
        for connection in steady:
            connection.send(b"x" * 20_000)  # 40 KB a second: slow, but it will end.
        for names, connection in slow.items():
            if names in ended:
                continue
            try:
                connection.send(b"x")
            except OSError:
                ended[names] = time.monotonic() - start
        time.sleep(0.5)
    # The others have their time by their length: 7 seconds more, and two minutes.
    assert set(ended) == set(itertools.product(["a line", "a short value"], doors)), ended
    assert all(9 <= seconds <= 15 for seconds in ended.values()), ended
    assert not any(is_closed(connection) for connection in steady)
    for connection in idle:
        connection.socket.settimeout(5)
        assert connection.ask_line(b"mn\r\n") == b"MN"
    assert_healthy(two_door_server)


def test_half_a_binary_header_is_answered_in_the_end(start_server: Callable[..., Server]) -> None:
    """Clients of the binary protocol take a close for a lost connection, so they are told more."""
    with start_server("-m", "64", "-t", "1", "-B", "ascii").connect() as connection:
        connection.send(b"\x80\x01\0")
        assert connection.read_to_end().startswith(b"\x81\x01")


@pytest.mark.parametrize(
    ("sent", "told"),
    [
        (b"PROXY TCP4 10.0.0.1 10.0.0.2 5000 11211\r\n", "send-proxy"),
        (b"\r\n\r\n\0\r\nQUIT\n\x21\x11\0\x0c\x0a\0\0\x01\x0a\0\0\x02\x13\x88\x2b\xcb", "send-proxy"),
        (b"GET / HTTP/1.1\r\nHost: x\r\n\r\n", "sent an HTTP request"),
    ],
    ids=["proxy", "proxy-v2", "http"],
)
@pytest.mark.parametrize("is_guarded", [False, True])
def test_who_speaks_something_else_is_cut_off_and_logged(
    start_server: Callable[..., Server], tmp_path: Path, sent: bytes, told: str, is_guarded: bool
) -> None:
    """The client that a proxy speaks for would get each answer one command late."""
    users = tmp_path / "users"
    users.write_text("ann:secret\n")
    users.chmod(0o600)
    flags = ["-m", "64", "-t", "1"]
    server = start_server(*flags, "-Y", str(users), login=b"ann secret") if is_guarded else start_server(*flags)
    with Connection(server.address, context=server.context) as connection:
        connection.send(sent + b"mn\r\n")
        assert b"MN" not in connection.read_to_end()
    wait_until(lambda: told in server.log(), "it is logged")


def test_a_client_that_makes_nothing_but_errors_is_closed(start_server: Callable[..., Server]) -> None:
    server = start_server("-m", "64", "-t", "1")
    with server.connect() as connection:
        connection.send(b"nonsense\r\n" * 1_000 + b"mn\r\n")
        received = connection.read_to_end()
        assert received == b"ERROR\r\n" * 33
    with server.connect() as connection:
        # A value that is too large is refused each time, without closing the connection.
        for _ in range(100):
            assert connection.ask_line(b"set k 0 0 2000000\r\n" + b"x" * 2_000_000 + b"\r\n") == (
                b"SERVER_ERROR object too large for cache"
            )
        assert connection.ask_line(b"get %b\r\n" % (b"k" * 251)).startswith(b"CLIENT_ERROR")
    assert_healthy(server)


def test_errors_among_good_commands_close_nothing(server: Server) -> None:
    """A good command makes up for 32 lines that were none; a command with a wrong word is no such line."""
    with server.connect() as connection:
        connection.send((b"nonsense\r\n" * 32 + b"mn\r\n") * 20)
        assert connection.read_exactly(20 * (32 * 7 + 4)) == (b"ERROR\r\n" * 32 + b"MN\r\n") * 20
        connection.send(b"touch k never\r\n" * 100)
        assert connection.read_exactly(100 * 39) == b"CLIENT_ERROR invalid exptime argument\r\n" * 100
        assert connection.ask_line(b"mn\r\n") == b"MN"


def test_one_address_has_its_share_of_connections(start_server: Callable[..., Server]) -> None:
    server = start_server("-m", "64", "-t", "2", "--conns-per-address", "10")

    def opened(source: str) -> Connection | None:
        """A connection from that address; None where it is refused."""
        try:
            connection = Connection(server.address, timeout=5, context=server.context, source=source)
        except ConnectionError:
            return None
        with contextlib.suppress(OSError, ServerClosed):
            if connection.ask_line(b"mn\r\n") == b"MN":
                return connection
        connection.close()
        return None

    greedy = [opened("127.0.0.2") for _ in range(12)]
    assert [connection is not None for connection in greedy] == [True] * 10 + [False] * 2
    assert opened("127.0.0.3") is not None
    greedy[0].close()
    for _ in range(100):
        if again := opened("127.0.0.2"):
            break
        time.sleep(0.01)
    assert again, "a place that was given back is not free"
    for connection in greedy[1:10] + [again]:
        connection.close()
    # A client that disconnects before a loop has seen its connection also frees its place.
    for _ in range(2_000):
        hasty = socket.create_connection(server.address, timeout=5, source_address=("127.0.0.2", 0))
        hasty.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        hasty.close()
    wait_until(lambda: all([opened("127.0.0.2") for _ in range(10)]), "all places are free again")
