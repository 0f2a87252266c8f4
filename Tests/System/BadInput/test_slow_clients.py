"""A slow or hostile client hurts itself only."""

import contextlib
import resource
import socket
import ssl
import threading
import time
from collections.abc import Callable

import pytest

from blackbox.servers import Server, kind_under_test
from blackbox.waiting import wait_until
from blackbox.wire import NOT_YET, Connection, ServerClosed
from test_corpus import assert_healthy

MEGABYTE = 1_000_000


def with_values(server: Server, count: int) -> Server:
    with server.connect() as connection:
        for index in range(count):
            assert connection.set(b"value%d" % index, b"x" * MEGABYTE) == b"STORED"
    return server


def lazy_readers(server: Server, count: int, request: bytes) -> list[Connection]:
    """Connections that ask for much and read nothing."""
    readers = []
    for _ in range(count):
        reader = Connection(server.address, receive_buffer=4096, context=server.context)
        reader.send(request)
        readers.append(reader)
    return readers


def settled_resident_bytes(server: Server) -> int:
    """Resident memory once it no longer moves: the lazy readers' requests have been worked off."""
    looks: list[int] = []

    def is_steady() -> bool:
        connection.ask_line(b"mn\r\n")
        looks.append(server.resident_bytes())
        return len(looks) > 10 and max(looks[-10:]) == min(looks[-10:])

    with server.connect() as connection:
        wait_until(is_steady, "memory to settle")
    return looks[-1]


def test_readers_that_never_read(start_server: Callable[..., Server]) -> None:
    """50 clients ask for 100 values of 1 MB each and read none: at most 64 MB more."""
    server = with_values(start_server("-m", "256", "-t", "1"), 100)
    before = server.resident_bytes()
    request = b"get " + b" ".join(b"value%d" % index for index in range(100)) + b"\r\n"
    readers = lazy_readers(server, 50, request)
    growth = settled_resident_bytes(server) - before
    print(f"{growth >> 20} MiB")
    assert growth <= 64 << 20
    assert_healthy(server)
    for reader in readers:
        reader.reset()
    assert_healthy(server)


@pytest.mark.skipif(kind_under_test() == "memcached", reason="it waits for ever")
def test_who_reads_nothing_for_half_a_minute_is_closed(
    two_door_server: Server, doors: dict[str, Callable[..., Connection]]
) -> None:
    with_values(two_door_server, 10)
    with two_door_server.connect() as connection:
        for number in range(24_000):  # 15 MB of their dump: more than sockets hold.
            connection.send(b"set %d%b 0 0 1 noreply\r\nx\r\n" % (100_000 + number, b"!" * 194))
        assert connection.ask_line(b"mn\r\n") == b"MN"
    request = b"get " + b" ".join(b"value%d" % index for index in range(10)) + b"\r\n"
    begin = time.monotonic()
    sleepers = []
    for connect in doors.values():
        for asked in (request, b"lru_crawler metadump all\r\n"):
            sleepers.append(connect(receive_buffer=4096))
            sleepers[-1].send(asked)
    ports = {sleeper.local_port for sleeper in sleepers}
    wait_until(lambda: two_door_server.connected(ports) == ports, "they have connected")
    wait_until(lambda: two_door_server.connected(ports) != ports, "one of them is closed", 45)
    assert time.monotonic() - begin > 25
    wait_until(lambda: not two_door_server.connected(ports), "the others are closed as well", 5)
    for sleeper in sleepers:
        sleeper.reset()


@pytest.mark.parametrize(("threads", "count", "size"), [(1, 50, MEGABYTE), (4, 50, MEGABYTE), (1, 2_000, 20_000)])
def test_values_kept_by_lazy_readers(
    start_server: Callable[..., Server], threads: int, count: int, size: int
) -> None:
    """Clients that ask for everything on a small node and read nothing keep others from storing for a moment only."""
    server = start_server("-m", "64", "-t", str(threads))
    keys = [b"value%d" % index for index in range(count)]
    with server.connect() as connection:
        for key in keys:
            assert connection.set(key, b"x" * size) == b"STORED"
    readers = []
    for start in range(0, count, count // 50 * 12):
        request = b"get " + b" ".join(keys[start : start + count // 50 * 12]) + b"\r\n"
        readers += lazy_readers(server, 1, request)
    with server.connect() as connection:

        def all_are_stored() -> bool:
            time.sleep(0.1)  # As an application would: each refusal is one too many.
            return all(connection.set(b"new%d" % index, b"y" * size) == b"STORED" for index in range(count))

        wait_until(all_are_stored, "room for other clients' values", 15)
    for reader in readers:
        reader.reset()


def test_values_that_do_not_come(start_server: Callable[..., Server]) -> None:
    """Half the memory is announced, and a little of it sent: others store their values all the same, soon."""
    if kind_under_test() == "memcached":
        pytest.skip("it waits for ever")
    server = start_server("-m", "64", "-t", "1")
    senders = [server.connect() for _ in range(60)]
    for number, sender in enumerate(senders):
        sender.send(b"set announced%d 0 0 1000000\r\n" % number + b"x" * 20_000)
    with server.connect() as connection:

        def all_are_stored() -> bool:
            time.sleep(0.1)
            return all(connection.set(b"new%d" % index, b"y" * MEGABYTE) == b"STORED" for index in range(30))

        wait_until(all_are_stored, "room for other clients' values", 15)
    for sender in senders:
        sender.reset()


def test_halves_of_commands(start_server: Callable[..., Server]) -> None:
    """Clients that stop in the middle of commands go before one whose command merely comes in two pieces."""
    if kind_under_test() == "memcached":
        pytest.skip("it has no such limit")
    server = start_server("-m", "16", "-t", "1", "-c", "1000")
    senders = []
    for number in range(200):
        sender = server.connect()
        senders.append(sender)
        with contextlib.suppress(ConnectionError):
            sender.send(b"set half%d 0 0 32000\r\n" % number + b"x" * 30_000)
    with server.connect() as connection:
        for _ in range(20):
            connection.send(b"set a 0 0 10\r\n01234")
            time.sleep(0.01)
            assert connection.ask_line(b"56789\r\n") == b"STORED"
        # No more of them have gone than there had to.
        assert int(connection.statistics()["curr_connections"]) > len(senders) / 2
    for sender in senders:
        sender.reset()


def test_unread_small_replies(start_server: Callable[..., Server]) -> None:
    """Row 24: 50 clients send a million commands and read no reply: the server stops reading them."""
    server = start_server("-m", "64", "-t", "1")
    with server.connect() as connection:
        connection.set(b"small", b"x" * 1000)
    before = server.resident_bytes()
    readers = [Connection(server.address, receive_buffer=4096, context=server.context) for _ in range(50)]
    for reader in readers:
        reader.socket.setblocking(False)
        request = b"get small\r\n" * 20_000
        # A client that has not logged in is disconnected for it.
        with contextlib.suppress(*NOT_YET, ConnectionError, ssl.SSLEOFError):
            reader.socket.send(request)
    growth = settled_resident_bytes(server) - before
    assert growth <= 64 << 20, f"{growth >> 20} MiB"
    assert_healthy(server)
    for reader in readers:
        reader.reset()


def test_unread_dumps(start_server: Callable[..., Server]) -> None:
    """Row 16: dumps that nobody reads wait; they fill no memory and stop nobody."""
    server = start_server("-m", "64", "-t", "1")
    with server.connect() as connection:
        for start in range(0, 100_000, 1000):
            sets = b"".join(b"set dumped%d 0 0 1 noreply\r\nx\r\n" % i for i in range(start, start + 1000))
            connection.ask_line(sets + b"mn\r\n")
    before = server.resident_bytes()
    readers = lazy_readers(server, 10, b"lru_crawler metadump all\r\n")
    assert settled_resident_bytes(server) - before <= 8 << 20
    assert_healthy(server)
    for reader in readers:
        reader.reset()
    assert_healthy(server)


def percentile_99(server: Server, rounds: int = 3000) -> float:
    """The 99th percentile of a small get's round trip, in seconds."""
    times = []
    with server.connect() as connection:
        connection.set(b"small", b"x")
        for _ in range(rounds):
            start = time.perf_counter()
            connection.get(b"small")
            times.append(time.perf_counter() - start)
    return sorted(times)[rounds * 99 // 100]


def test_slow_readers_slow_nobody(start_server: Callable[..., Server]) -> None:
    """With 50 clients that sip at large values, others' 99th percentile stays within 10 x."""
    server = with_values(start_server("-m", "256", "-t", "1"), 20)
    quiet = percentile_99(server)
    request = b"get " + b" ".join(b"value%d" % index for index in range(20)) + b"\r\n"
    readers = lazy_readers(server, 50, request)
    stop = threading.Event()

    def sip() -> None:
        """Reads a little from one reader after the other, 200 times a second in all."""
        while not stop.wait(0.005):
            reader = readers.pop(0)
            readers.append(reader)
            reader.socket.recv(1000)

    sipping = threading.Thread(target=sip)
    sipping.start()
    try:
        wait_until(
            lambda: percentile_99(server) <= 10 * quiet, f"a 99th percentile below 10 x {quiet * 1e6:.0f} us", 60
        )
    finally:
        stop.set()
        sipping.join()
    for reader in readers:
        reader.reset()


def test_endless_errors_starve_nobody(start_server: Callable[..., Server]) -> None:
    """Row 25: clients that send nothing but errors don't keep others from being served."""
    server = start_server("-m", "64", "-t", "1")
    stop = threading.Event()

    def flood() -> None:
        while not stop.is_set():
            try:
                # None of these logs in, even if clients have to.
                with Connection(server.address, context=server.context) as connection:
                    while not stop.is_set():
                        connection.send(b"nonsense\r\n" * 500 + b"mn\r\n")
                        connection.read_until(b"MN\r\n")
            except (ServerClosed, ConnectionError):
                continue  # The server has had enough of this one.

    floods = [threading.Thread(target=flood) for _ in range(3)]
    for one in floods:
        one.start()
    try:
        with server.connect(timeout=10) as connection:
            for _ in range(300):
                assert connection.ask_line(b"mn\r\n") == b"MN"
    finally:
        stop.set()
        for one in floods:
            one.join()
    assert_healthy(server)


def test_no_file_left(start_server: Callable[..., Server]) -> None:
    """Out of file descriptors: served clients stay served, others are refused or wait, nothing spins."""
    server = start_server("-m", "64", "-t", "1", "-c", "1000")
    with server.connect() as served:
        served.set(b"k", b"v")
        limit = server.open_file_count() + 20
        resource.prlimit(server.process.pid, resource.RLIMIT_NOFILE, (limit, limit))
        others = []
        for _ in range(60):
            one = socket.socket()
            one.settimeout(1)
            try:
                one.connect(server.address)
            except OSError:
                one.close()
                continue
            others.append(one)
        before = server.cpu_seconds()
        for _ in range(2000):
            assert served.ask_line(b"mn\r\n") == b"MN"
        busy = server.cpu_seconds() - before
        assert busy < 2.0, f"{busy} s of CPU for 2,000 requests: the server spins on accept"
        for one in others:
            one.close()
        wait_until(lambda: is_served(server), "new clients to be served again")
        assert served.get(b"k") == b"v"


def test_few_files_from_the_start(start_server: Callable[..., Server]) -> None:
    """Under `ulimit -n 256` the server starts, serves what fits, refuses the rest and recovers."""
    if kind_under_test() == "memcached":
        pytest.xfail("memcached does not start when -c is above the limit of open files")
    server = start_server("-m", "64", "-t", "1", open_files=256)
    clients: list[Connection] = []
    try:
        for _ in range(300):
            client = server.connect(timeout=2)
            clients.append(client)
            if client.ask_line(b"mn\r\n") != b"MN":
                break
    except (OSError, ServerClosed):
        pass
    assert len(clients) >= 150  # Some are kept back for the server's own needs.
    assert clients[0].ask_line(b"mn\r\n") == b"MN"
    for client in clients:
        client.close()
    wait_until(lambda: is_served(server), "room for a client again")


def is_served(server: Server) -> bool:
    try:
        with server.connect(timeout=2) as connection:
            return connection.ask_line(b"mn\r\n") == b"MN"
    except (OSError, ServerClosed):
        return False


def test_connection_limit(start_server: Callable[..., Server]) -> None:
    """One client too many gets memcached's error line and a close; its place is free again later."""
    server = start_server("-m", "64", "-t", "1", "-c", "40")
    clients: list[Connection] = []
    answer = b"MN"
    while answer == b"MN" and len(clients) < 60:
        try:
            clients.append(server.connect())
            answer = clients[-1].ask_line(b"mn\r\n")
        except (ServerClosed, ConnectionError):
            answer = b"closed"
    if server.context is None:
        assert answer == b"ERROR Too many open connections", answer
        assert clients.pop().read_to_end() == b""
    else:  # Before the greeting there is nobody who would understand a word.
        assert answer == b"closed", answer
    assert 20 <= len(clients) <= 41
    assert clients[0].ask_line(b"mn\r\n") == b"MN"
    assert int(clients[0].statistics()["rejected_connections"]) >= 1
    for client in clients:
        client.close()
    wait_until(lambda: is_served(server), "room for a client again")


def test_unfinished_upload_is_forgotten(start_server: Callable[..., Server]) -> None:
    """Uploads that end in a reset give their memory back."""
    server = start_server("-m", "64", "-t", "1")
    half = b"set upload 0 0 1000000\r\n" + b"x" * 500_000
    for _ in range(400):  # 200 MB in all, of 64.
        connection = server.connect()
        connection.send(half)
        connection.reset()
    assert_healthy(server)
    with server.connect() as connection:
        assert connection.set(b"whole", b"x" * MEGABYTE) == b"STORED"
        assert connection.get(b"upload") is None
    assert server.resident_bytes() <= 160 << 20
    assert kind_under_test() == "memcached" or int(server.statistics()["evictions"]) == 0
