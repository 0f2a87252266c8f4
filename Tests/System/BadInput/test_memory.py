"""Memory stays bounded whatever one or many clients send."""

import contextlib
import resource
import socket
from collections.abc import Callable, Iterator

import pytest

from blackbox.servers import Server, kind_under_test
from blackbox.waiting import wait_until
from blackbox.wire import NOT_YET, Connection, ServerClosed
from test_corpus import assert_healthy

CONNECTIONS = 15_000
MANY = ("-c", "19000", "-m", "64", "-t", "1")


@pytest.fixture
def many_files() -> Iterator[None]:
    """Lets this process open as many files as it may."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))
    if hard < CONNECTIONS + 500:
        pytest.skip(f"RLIMIT_NOFILE is {hard}")
    yield
    resource.setrlimit(resource.RLIMIT_NOFILE, (soft, hard))


def opened(server: Server, count: int, request: bytes, reply: bytes) -> list[Connection]:
    """Many connections, each of which has sent ``request`` and read ``reply``."""
    connections: list[Connection] = []
    while len(connections) < count:
        batch = [Connection(server.address, context=server.context) for _ in range(500)]
        for one in batch:
            one.send(request)
        for one in batch:
            assert one.read_exactly(len(reply)) == reply
        connections += batch
    return connections


def reset_all(connections: list[Connection]) -> None:
    """Leaves no port waiting for its former connection's last packets."""
    for one in connections:
        one.reset()


@pytest.mark.slow
def test_idle_connections(start_server: Callable[..., Server], many_files: None) -> None:
    """15,000 clients that have asked something and are idle: at most 2 KiB each, and 18 more where they speak TLS.

    Of those there are fewer: each greeting takes both sides a millisecond.
    """
    server = start_server(*MANY)
    count, most = (CONNECTIONS, 2 << 10) if server.context is None else (2_000, 20 << 10)
    before_files = server.open_file_count()
    before = server.resident_bytes()
    connections = opened(server, count, b"mn\r\n", b"MN\r\n")
    growth = server.resident_bytes() - before
    print(f"{growth / count:.0f} bytes a connection")
    assert growth <= count * most
    assert_healthy(server)
    reset_all(connections)
    wait_until(lambda: server.open_file_count() <= before_files, f"{count} connections to be gone")
    assert_healthy(server)


@pytest.mark.slow
def test_half_sent_sets(start_server: Callable[..., Server], many_files: None) -> None:
    """15,000 clients that declare 100 kB each and send little: what they hold counts against -m."""
    server = start_server(*MANY)
    before_files = server.open_file_count()
    before = server.resident_bytes()
    connections = opened(server, CONNECTIONS, b"mn\r\nset half 0 0 100000\r\nfew bytes", b"MN\r\n")
    with server.connect() as connection:  # Its answer comes after all of theirs were read.
        assert connection.ask_line(b"mn\r\n") == b"MN"
    growth = server.resident_bytes() - before
    print(f"{growth / CONNECTIONS:.0f} bytes a connection")
    if kind_under_test() == "memcached":
        pytest.xfail(f"memcached holds {growth / CONNECTIONS:.0f} bytes a connection, more than -m")
    assert growth <= (64 << 20) + CONNECTIONS * 2048
    assert server.is_running()
    reset_all(connections)
    wait_until(lambda: server.open_file_count() <= before_files, "15,000 connections to be gone")
    with server.connect() as connection:
        for index in range(20):
            assert connection.set(b"after%d" % index, b"x" * 100_000) == b"STORED"
        assert connection.get(b"after19") == b"x" * 100_000


def test_unterminated_get_of_32_megabytes(start_server: Callable[..., Server]) -> None:
    """Row 19: the key list of a `get` is read in bounded memory."""
    if kind_under_test() == "memcached":
        pytest.xfail("memcached buffers the whole line")
    server = start_server("-m", "64", "-t", "1")
    piece = b"absent-key " * 6000
    with server.connect() as connection:
        connection.send(b"get " + piece * 16)  # First the buffers that any client may have.
        wait_until(lambda: unread_by(server, connection) == 0, "the server to read")
        before = server.resident_bytes()
        try:
            for _ in range((32 << 20) // len(piece)):
                connection.send(piece)
            wait_until(lambda: unread_by(server, connection) == 0, "the server to read")
        except ConnectionError:
            pass  # A close is as good.
        growth = server.resident_bytes() - before
        # Other threads touch pages of their own meanwhile (up to 160 KiB seen); what grows with the line is megabytes.
        assert growth <= 1 << 20, f"{growth} bytes"
    assert_healthy(server)


def unread_by(server: Server, connection: Connection) -> int:
    """Bytes that the kernel still holds for the server on this connection, by /proc/net/tcp."""
    port = connection.socket.getsockname()[1]
    total = 0
    with open("/proc/net/tcp") as table:
        for line in table.readlines()[1:]:
            fields = line.split()
            local, remote = (int(fields[i].split(":")[1], 16) for i in (1, 2))
            sending, receiving = (int(part, 16) for part in fields[4].split(":"))
            if (local, remote) == (server.port, port):
                total += receiving
            elif (local, remote) == (port, server.port):
                total += sending
    return total


def test_one_key_a_million_times(start_server: Callable[..., Server]) -> None:
    """Row 4: a multi-get of one key holds no more than a screenful of it at a time."""
    if kind_under_test() == "memcached":
        pytest.xfail("memcached holds the whole line and one reply object a key")
    server = start_server("-m", "64", "-t", "1")
    count = 1_000_000
    with server.connect() as connection:
        connection.set(b"a", b"v")
        before = server.resident_bytes()
        request = memoryview(b"get " + b"a " * count + b"\r\n")
        expected = len(b"VALUE a 0 1\r\nv\r\n") * count + len(b"END\r\n")
        connection.socket.setblocking(False)
        sent = received = peak = 0
        ending = b""
        while received < expected:
            with contextlib.suppress(*NOT_YET):
                sent += connection.socket.send(request[sent : sent + 65536]) if sent < len(request) else 0
            try:
                data = connection.socket.recv(1 << 20)
                assert data, "the server closed"
                received += len(data)
                ending = (ending + data)[-5:]
                peak = max(peak, server.resident_bytes())
            except NOT_YET:
                pass
        assert ending == b"END\r\n" and received == expected
        assert peak - before <= 4 << 20
    assert_healthy(server)


def test_who_reads_nothing_before_the_whole_line_is_sent(start_server: Callable[..., Server]) -> None:
    """As pymemcache's `get_many` does: a long line, and more replies than sockets hold."""
    server = start_server("-m", "64", "-t", "1")
    key, value, count = b"k" * 250, b"v" * 4_000, 3_000
    with server.connect() as connection:
        connection.set(key, value)
        connection.socket.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 16 << 10)
        connection.socket.settimeout(15)
        connection.socket.sendall(b"get " + b" ".join([key] * count) + b"\r\n")
        received, ending = 0, b""
        expected = len(b"VALUE %s 0 4000\r\n%s\r\n" % (key, value)) * count + len(b"END\r\n")
        while received < expected:
            data = connection.socket.recv(1 << 20)
            assert data, "the server closed"
            received += len(data)
            ending = (ending + data)[-5:]
        assert ending == b"END\r\n" and received == expected
    assert_healthy(server)


#: Each takes something, and ends in an error on another path.
MALFORMED = [
    b"ms leak 2 O" + b"o" * 40 + b"\r\nxx\r\n",
    b"ms leak 2 MZ\r\nxx\r\n",
    b"ms leak 2 Tx\r\nxx\r\n",
    b"mg leak O" + b"o" * 40 + b"\r\n",
    b"mg leak Q v v\r\n",
    b"mg !!! b\r\n",
    b"ma leak MZ N0\r\n",
    b"md leak Cx\r\n",
]
#: Nothing behind this one can be trusted: it ends its connection.
CUT_BLOCK = b"ms leak 2\r\nxyz\r\n"


@pytest.mark.slow
def test_a_million_malformed_meta_commands(start_server: Callable[..., Server]) -> None:
    """Row 18: paths that end in an error give back what they took."""
    server = start_server("-m", "64", "-t", "1")
    # Over TLS there are fewer: each connection's greeting takes both sides some milliseconds.
    count = 1_000_000 if server.context is None else 27_000
    send_malformed(server, count // 20)  # Warm-up: what is taken once.
    items, before = server.statistics()["curr_items"], server.resident_bytes()
    send_malformed(server, count)
    growth = server.resident_bytes() - before
    assert growth <= 512 << 10, f"{growth} bytes after {count} errors"
    assert server.statistics()["curr_items"] == items
    assert_healthy(server)


def send_malformed(server: Server, count: int) -> None:
    """Makes so many errors, in turn."""
    lines = [*MALFORMED * 3, CUT_BLOCK]
    for _ in range(count // len(lines)):
        connection = server.connect()
        connection.send(b"".join(lines))
        reply = connection.read_until(b"CLIENT_ERROR bad data chunk\r\n")
        assert reply.count(b"ERROR") == len(lines), reply
        connection.reset()  # Leaves no port waiting for its last packets.


def test_prefix_statistics_are_bounded(start_server: Callable[..., Server]) -> None:
    """Row 20: counts by key prefix are capped, however many prefixes clients make up."""
    if kind_under_test() == "memcached":
        pytest.xfail("memcached keeps every prefix for ever")
    server = start_server("-m", "64", "-t", "1")
    with server.connect() as connection:
        assert connection.ask_line(b"stats detail on\r\n") == b"OK"
        before = server.resident_bytes()
        for start in range(0, 200_000, 1000):
            connection.ask(
                b"".join(b"mg prefix%d:k\r\n" % i for i in range(start, start + 1000)) + b"mn\r\n", b"MN\r\n"
            )
        assert server.resident_bytes() - before <= 8 << 20
    assert_healthy(server)


def test_time_is_linear_in_the_line(server: Server) -> None:
    """Row 10: ten times the spaces, or keys, cost about ten times the CPU, not a hundred."""
    for make in (lambda n: b"get" + b" " * n + b"a\r\n", lambda n: b"get " + b"k " * (n // 2) + b"\r\n"):
        costs = []
        for count in (100_000, 1_000_000):
            before = server.cpu_seconds()
            with server.connect() as connection:
                for _ in range(10):
                    try:
                        connection.ask(make(count) + b"mn\r\n", b"MN\r\n")
                    except (ServerClosed, ConnectionError):
                        break  # Refusing such a line is fine.
            costs.append(server.cpu_seconds() - before)
        assert costs[1] <= 10 * max(costs[0], 0.02) * 5, costs
