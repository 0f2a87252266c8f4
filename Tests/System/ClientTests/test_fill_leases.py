"""One client of many that miss a key fetches its value; the others wait for it."""

import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager

import pytest

from blackbox.pausing import pause, resume
from blackbox.routes import Route
from blackbox.servers import Server, kind_under_test
from blackbox.timing import Timing
from blackbox.wire import Connection

pytestmark = pytest.mark.skipif(kind_under_test() == "memcached", reason="its leases have no end")


class Reader(threading.Thread):
    """Asks once and notes what came back, and when."""

    def __init__(self, connection: Connection, request: bytes, end: bytes = b"\r\n"):
        super().__init__()
        self.connection = connection
        self.request = request
        self.end = end
        self.reply = b""
        self.answered = 0.0
        self.start()

    def run(self) -> None:
        self.connection.send(self.request)
        head = self.connection.read_until(b"\r\n")
        body = b""
        if head.startswith(b"VA "):
            body = self.connection.read_exactly(int(head.split()[1]) + 2)
        elif self.end != b"\r\n" and head != self.end:
            body = self.connection.read_until(self.end)
        self.answered = time.monotonic()
        self.reply = head + body


@contextmanager
def readers(server: Server, count: int, request: bytes, end: bytes = b"\r\n") -> Iterator[list[Reader]]:
    connections = [server.connect() for _ in range(count)]
    threads = [Reader(connection, request, end) for connection in connections]
    try:
        yield threads
    finally:
        for thread in threads:
            thread.join()
        for connection in connections:
            connection.close()


@pytest.fixture(params=["1", pytest.param("2", marks=pytest.mark.direct_only(reason="a near node has one thread"))])
def node(request: pytest.FixtureRequest, route: Route, start_server: Callable[..., Server]) -> Server:
    flags = ("-m", "64", "-t", request.param, "--fill-wait", "page:=20000")
    return route(lambda: start_server(*flags), "fill-wait = page:=20000").nodes[0]


def test_losers_get_the_value_when_it_is_stored(node: Server, timing: Timing) -> None:
    with node.connect() as winner:
        assert winner.ask_line(b"mg k N30 c L60000\r\n").endswith(b" W")
        with readers(node, 20, b"mg k v N30 P20000\r\n") as waiting:
            time.sleep(0.1)  # They are to wait: nothing tells from outside that they do.
            assert not any(reader.reply for reader in waiting)
            assert winner.ask_line(b"ms k 5\r\nvalue\r\n") == b"HD"
            stored = time.monotonic()
    assert {reader.reply for reader in waiting} == {b"VA 5\r\nvalue\r\n"}
    assert max(reader.answered for reader in waiting) - stored < timing.pick(idle=0.5, loaded=10)


def test_the_next_one_fills_when_the_winner_is_gone(node: Server, timing: Timing) -> None:
    winner = node.connect()
    assert winner.ask_line(b"mg k N30 L60000\r\n") == b"HD W"
    with readers(node, 5, b"mg k v N30 L60000 P3000\r\n") as waiting:
        time.sleep(0.1)
        gone = time.monotonic()
        winner.close()
    replies = sorted(reader.reply for reader in waiting)
    assert replies == [b"VA 0 W\r\n\r\n"] + [b"VA 0 Z\r\n\r\n"] * 4
    first = next(reader for reader in waiting if b"W" in reader.reply)
    assert first.answered - gone < timing.pick(idle=0.5, loaded=2.5)


@pytest.mark.timed
def test_whoever_has_waited_long_enough_is_told_so(node: Server) -> None:
    with node.connect() as winner, node.connect() as loser:
        assert winner.ask_line(b"mg k N30 L60000\r\n") == b"HD W"
        begin = time.monotonic()
        # Later requests on the connection wait as well, and are answered in order.
        loser.send(b"mg k v N30 P300 Oa\r\nmg other k\r\nmn\r\n")
        assert loser.read_line() == b"VA 0 Oa Z"
        assert 0.29 < time.monotonic() - begin < 2
        assert loser.read_line() == b""
        assert loser.read_until(b"MN\r\n") == b"EN kother\r\nMN\r\n"


def test_a_hanging_winner_is_succeeded(node: Server, timing: Timing) -> None:
    with node.connect() as winner, node.connect() as next_one:
        assert winner.ask_line(b"mg k N30 c L300\r\n").endswith(b" W")
        begin = time.monotonic()
        assert next_one.ask_line(b"mg k v N30 P5000\r\n") == b"VA 0 W"
        assert time.monotonic() - begin < timing.pick(idle=2, loaded=4.5)
        next_one.read_line()
        assert winner.ask_line(b"ms k 3 C1\r\nold\r\n") == b"EX"


def test_classic_clients_of_a_prefix_wait_for_the_first(node: Server, timing: Timing) -> None:
    with node.connect() as first:
        assert first.ask(b"get page:1\r\n", b"END\r\n") == b"END\r\n"
        with readers(node, 10, b"gets page:1\r\n", b"END\r\n") as waiting:
            time.sleep(0.1)
            assert not any(reader.reply for reader in waiting)
            assert first.ask_line(b"set page:1 7 0 4\r\nbody\r\n") == b"STORED"
        replies = {reader.reply for reader in waiting}
        assert len(replies) == 1
        head, value, end, _ = replies.pop().split(b"\r\n")
        assert head.startswith(b"VALUE page:1 7 4 ") and (value, end) == (b"body", b"END")
        # Requests outside the rule wait for no other client: other prefixes, pipelines.
        begin = time.monotonic()
        with node.connect() as other:
            for connection in (first, other):
                assert connection.ask(b"get paper\r\n", b"END\r\n") == b"END\r\n"
            assert first.ask(b"get page:4\r\n", b"END\r\n") == b"END\r\n"
            other.send(b"get page:4\r\nset page:4 0 0 1\r\nx\r\n")
            assert other.read_until(b"STORED\r\n") == b"END\r\nSTORED\r\n"
        assert time.monotonic() - begin < timing.pick(idle=1, loaded=10)


def test_who_is_sending_the_value_does_not_wait_for_it(node: Server, timing: Timing) -> None:
    """The beginning of a command behind the `get` is enough."""
    with node.connect() as first:
        assert first.ask(b"get page:5\r\n", b"END\r\n") == b"END\r\n"
        begin = time.monotonic()
        first.send(b"get page:5\r\nset page:5 0 0 3\r\nx")
        assert first.read_until(b"END\r\n") == b"END\r\n"
        assert time.monotonic() - begin < timing.pick(idle=1, loaded=10)
        assert first.ask_line(b"yz\r\n") == b"STORED"


def test_clients_that_go_away_while_they_wait(node: Server) -> None:
    with node.connect() as winner:
        assert winner.ask_line(b"mg k N30\r\n") == b"HD W"
        for _ in range(50):
            loser = node.connect()
            loser.send(b"mg k v N30 P60000\r\n")
            loser.close()
    with node.connect() as next_one:
        assert next_one.ask_line(b"mg k v N30 P5000\r\n") == b"VA 0 W"
    assert node.is_running()


def test_many_clients_that_wait_for_a_large_value_take_little_memory(start_server: Callable[..., Server]) -> None:
    """It is copied for some of them at a time."""
    server = start_server("-m", "64", "-t", "1")
    value = b"x" * 1_000_000
    with server.connect() as winner:
        assert winner.ask_line(b"mg k N30 L60000\r\n") == b"HD W"
        with readers(server, 300, b"mg k v N30 P60000\r\n") as waiting:
            time.sleep(0.3)  # They are to wait: nothing tells from outside that they do.
            server.reset_peak()
            assert winner.ask_line(b"ms k %d\r\n%b\r\n" % (len(value), value)) == b"HD"
    assert {reader.reply for reader in waiting} == {b"VA %d\r\n%b\r\n" % (len(value), value)}
    assert server.peak_resident_bytes() < 200 << 20, f"{server.peak_resident_bytes() >> 20} MiB"


def test_who_waits_no_longer_makes_room(route: Route, start_server: Callable[..., Server]) -> None:
    server = route(lambda: start_server("-m", "64", "-t", "1", "-c", "100"), "near nodes: conn-limit = 100").nodes[0]
    with server.connect() as winner:
        assert winner.ask_line(b"mg k N30 L60000\r\n") == b"HD W"
        for _ in range(300):
            with server.connect() as connection:
                assert connection.ask_line(b"mn\r\n") == b"MN"
                connection.send(b"mg k v N30 P60000\r\n")
                time.sleep(0.002)
        # A client that has closed its sending side is told at once that there is no value yet.
        with server.connect() as connection:
            connection.send(b"mg k v N30 P60000\r\n")
            time.sleep(0.05)
            connection.finish()
            assert connection.read_to_end() == b"VA 0 Z\r\n\r\n"


def test_what_was_sent_behind_a_waiting_read_is_done(node: Server) -> None:
    with node.connect() as winner, node.connect() as connection:
        assert winner.ask_line(b"mg k N30 L60000\r\n") == b"HD W"
        connection.send(b"mg k v N30 P20000\r\nms b 1\r\nx\r\n")
        connection.finish()
        time.sleep(0.1)  # The node is to see the end before the value.
        assert winner.ask_line(b"ms k 1\r\nv\r\n") == b"HD"
        assert connection.read_to_end() == b"VA 1\r\nv\r\nHD\r\n"
        assert winner.get(b"b") == b"x"


@pytest.mark.parametrize("patience", [60_000, 300], ids=["they hang up", "their time is over"])
def test_who_stops_waiting_in_the_turn_of_the_grant(node: Server, patience: int) -> None:
    """The value comes in the same turn in which some hang up or have waited for long enough."""
    with node.connect() as winner:
        assert winner.ask_line(b"mg turn N30 L60000\r\n") == b"HD W"
        losers = [node.connect() for _ in range(40)]
        for loser in losers:
            loser.send(b"mg turn v N30 P%d\r\n" % patience)
        time.sleep(0.1)  # They are to wait by now; else they are answered at once, which is right as well.
        pause(node.process)
        for loser in losers[::4]:
            loser.reset()
        winner.send(b"ms turn 1\r\nv\r\n")
        for loser in losers[2::4]:
            loser.reset()
        time.sleep(0.4)  # The time of those who wait for 300 ms.
        resume(node.process)
        assert winner.read_line() == b"HD"
        for loser in losers[1::2]:
            assert loser.read_line() in (b"VA 1", b"VA 0 Z")
            loser.close()
        assert winner.get(b"turn") == b"v"
