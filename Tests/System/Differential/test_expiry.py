"""Items end when memcached lets them end, give or take its one-second clock."""

import time

import pytest

from blackbox.routes import Route
from blackbox.servers import Server, kind_under_test
from blackbox.waiting import wait_until
from blackbox.wire import Connection

#: name -> (commands that give key `name` a TTL, seconds it has then).
ENDINGS: dict[str, tuple[bytes, int]] = {
    "set1": (b"set set1 0 1 1\r\nx\r\n", 1),
    "set2": (b"set set2 0 2 1\r\nx\r\n", 2),
    "add2": (b"add add2 0 2 1\r\nx\r\n", 2),
    "replace2": (b"set replace2 0 0 1\r\nx\r\nreplace replace2 0 2 1\r\ny\r\n", 2),
    "append": (b"set append 0 2 1\r\nx\r\nappend append 9 900 1\r\ny\r\n", 2),  # Keeps its time.
    "incr": (b"set incr 0 2 1\r\n9\r\nincr incr 1\r\n", 2),
    "touch2": (b"set touch2 0 900 1\r\nx\r\ntouch touch2 2\r\n", 2),
    "gat2": (b"set gat2 0 0 1\r\nx\r\ngat 2 gat2\r\n", 2),
    "ms2": (b"ms ms2 1 T2\r\nx\r\n", 2),
    "mgT": (b"ms mgT 1 T900\r\nx\r\nmg mgT T2\r\n", 2),
    "maN": (b"ma maN N2\r\n", 2),
    "mgN": (b"mg mgN N2\r\n", 2),
    "mdI": (b"ms mdI 1\r\nx\r\nmd mdI I T2\r\n", 2),
    "absolute": (b"set absolute 0 <<now+3>> 1\r\nx\r\n", 3),
}


def lifetimes(server: Server) -> dict[str, tuple[float, float]]:
    """Measures how long each key of ENDINGS exists: at least, and at most.

    Both are 50 ms apart, unless the machine stands still in between.
    """
    stored: dict[str, tuple[float, float]] = {}
    seen: dict[str, float] = {}
    ended: dict[str, float] = {}
    with server.connect() as connection:
        for name, (commands, _) in ENDINGS.items():
            before = time.monotonic()
            commands = commands.replace(b"<<now+3>>", b"%d" % (int(time.time()) + 3))
            connection.ask(commands + b"mn\r\n", b"MN\r\n")
            stored[name] = (before, time.monotonic())
            seen[name] = stored[name][1]

        def all_ended() -> bool:
            for name in ENDINGS.keys() - ended.keys():
                asked = time.monotonic()
                if connection.ask_line(b"mg " + name.encode() + b"\r\n") == b"EN":
                    ended[name] = time.monotonic()
                else:
                    seen[name] = asked
            return len(ended) == len(ENDINGS)

        wait_until(all_ended, "every item to end", 10)
    return {name: (seen[name] - stored[name][1], ended[name] - stored[name][0]) for name in ENDINGS}


@pytest.mark.slow
def test_items_end_in_time(reference: Server, endpoint: Server) -> None:
    expected, shown = lifetimes(reference), lifetimes(endpoint)
    for name, (_, seconds) in ENDINGS.items():
        (least, most), (low, high) = expected[name], shown[name]
        assert low - most <= 1.2 and least - high <= 1.2, f"{name}: {shown[name]}, memcached {expected[name]}"
        assert seconds - 1.1 <= high and low <= seconds + 1.2, f"{name}: {shown[name]} of {seconds}"


@pytest.mark.slow
def test_delayed_flush(route: Route, start_server) -> None:
    """`flush_all 2`: everything stored until then is gone then, and what comes later stays."""
    cache = route(lambda: start_server("-m", "64", "-t", "1"))
    with cache.nodes[0].connect() as connection, cache.nodes[1].connect() as other:
        connection.set(b"before", b"1")
        cache.warm(b"before")
        began = time.monotonic()
        assert connection.ask_line(b"flush_all 2\r\n") == b"OK"
        connection.set(b"between", b"1")
        assert connection.get(b"before") == b"1" and connection.get(b"between") == b"1"
        seen = began

        def flushed() -> bool:
            nonlocal seen
            asked = time.monotonic()
            if connection.get(b"before") is None:
                return True
            seen = asked
            return False

        wait_until(flushed, "the flush", 6)
        assert time.monotonic() - began >= 0.9 and seen - began <= 3.2
        assert connection.get(b"between") is None
        # Nothing acknowledges a delayed flush, so it may reach a second near node a moment later.
        wait_until(lambda: other.get(b"before") is None, "the flush at the other node", 1)

        def stays() -> bool:  # memcached flushes what is stored within the second of the flush, too.
            connection.set(b"after", b"1")
            return connection.get(b"after") == b"1"

        wait_until(stays, "new items to stay", 3)


def test_ttls_beyond_the_clock(reference: Server, endpoint: Server) -> None:
    """Relative up to 30 days, absolute above, negative at once, and no wrap at 2^31 or 2^32."""
    times = [
        0,
        100,
        60 * 60 * 24 * 30,
        60 * 60 * 24 * 30 + 1,
        2**31 - 1,
        2**31,
        2**32 - 1,
        2**32,
        2**33,
        -1,
        -(2**31),
        -(2**31) - 1,
    ]

    def replies(one: Server) -> dict[int, bytes]:
        with one.connect() as connection:
            return {ttl: ask(connection, ttl) for ttl in times}

    def ask(connection: Connection, ttl: int) -> bytes:
        connection.ask_line(b"flush_all\r\n")
        stored = connection.ask(b"set ttl 0 %d 1\r\nx\r\nmn\r\n" % ttl, b"MN\r\n")
        return stored + connection.ask_line(b"mg ttl\r\n")

    expected, shown = replies(reference), replies(endpoint)
    if kind_under_test() == "kiln":  # A refused time: memcached also reads the block as a command.
        for reply in (expected, shown):
            for ttl, answer in reply.items():
                reply[ttl] = answer.replace(b"ERROR\r\nMN", b"MN") if answer.count(b"ERROR") > 1 else answer
    assert shown == expected
