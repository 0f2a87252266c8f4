"""Dumps of all keys, and `watch`: line formats as memcached writes them."""

import re
import socket
import time
from collections.abc import Iterator

import pytest

from blackbox import forwarded
from blackbox.routes import Cache, Route
from blackbox.servers import CACHEDUMP_FLAGS, Server, kind_under_test
from blackbox.waiting import wait_until
from blackbox.wire import Connection

HEAD = rb"ts=\d+\.\d{1,6} gid=\d+ "
META_LINE = rb"key=\S+ exp=-?\d+ la=\d+ cas=\d+ fetch=(?:yes|no) cls=\d+ size=\d+"
IS_OLD = kind_under_test() == "memcached"  # Debian's 1.6.18 says no OK before a dump, and no flags in it.

RESTRICTED = ("disable-watching = true", "disable-dumping = true", "disable-flush-all = true")
WATCH_IS_SILENT = pytest.mark.xfail_near(reason="`watch` at a near node logs no request", raises=TimeoutError)


def filled(server: Server) -> None:
    with server.connect() as connection:
        connection.set(b"plain", b"value")
        connection.set(b"caf\xc3\xa9,%/", b"value", ttl=1000)
        connection.get(b"plain")


def dump_lines(server: Server, command: bytes, end: bytes) -> list[bytes]:
    """The lines of a dump, retried while memcached's crawler is still busy."""

    def lines() -> list[bytes] | None:
        with server.connect() as connection:
            reply = connection.ask(command, b"\r\n")
            if reply.startswith(b"BUSY"):
                return None
            while not reply.endswith(end):
                reply += connection.read_until(b"\r\n")
            lines = reply.split(b"\n")[:-2]  # memcached ends these lines with a bare LF.
            assert IS_OLD or lines.pop(0) == b"OK\r"
            return lines

    return wait_until(lines, f"{command!r} to be answered")


def test_metadump(clean_server: Server) -> None:
    filled(clean_server)
    lines = dump_lines(clean_server, b"lru_crawler metadump all\r\n", b"END\r\n")
    for line in lines:
        assert re.fullmatch(META_LINE + (b"" if IS_OLD else rb" flags=\d+ "), line), line
    by_key = {line.split(b" ")[0][4:]: line for line in lines}
    assert b" exp=-1 " in by_key[b"plain"] and b" fetch=yes " in by_key[b"plain"]
    escaped = by_key[b"caf%C3%A9%2C%25%2F"]
    assert re.search(rb" exp=\d{10} ", escaped) and b" fetch=no " in escaped


def test_mgdump(clean_server: Server) -> None:
    """Newer than 1.6.18: one `mg` line per key."""
    if kind_under_test() == "memcached":
        pytest.skip("mgdump came after 1.6.18")
    filled(clean_server)
    with clean_server.connect() as connection:
        first, *lines = connection.ask(b"lru_crawler mgdump all\r\n", b"EN\r\n").split(b"\r\n")[:-2]
    assert first == b"OK"
    assert {b"mg plain", b"mg Y2Fmw6ksJS8= b"} & set(lines) >= {b"mg plain"}


def test_dump_of_many_keys_to_a_slow_reader(clean_server: Server) -> None:
    """A dump larger than any buffer is complete; the server does not hold it in memory meanwhile."""
    count = 100_000
    with clean_server.connect() as connection:
        for start in range(0, count, 1000):
            connection.send(b"".join(b"set slow%d 0 0 1 noreply\r\nx\r\n" % i for i in range(start, start + 1000)))
        connection.ask_line(b"mn\r\n")
        before = clean_server.resident_bytes()
        slow = Connection(clean_server.address, receive_buffer=4096)
        slow.send(b"lru_crawler metadump all\r\n")
        slow.socket.recv(1)  # The dump has begun; now nobody reads.
        for _ in range(2000):
            assert connection.ask_line(b"mn\r\n") == b"MN"
        assert clean_server.resident_bytes() - before < 4 << 20
        rest = slow.read_until(b"END\r\n")
        assert rest.count(b"\n") >= count - 5  # Not a snapshot: memcached's crawler can pass an item by.
        slow.close()


def test_cachedump(start_server) -> None:
    server = start_server(*CACHEDUMP_FLAGS)
    filled(server)
    with server.connect() as connection:
        classes = {name.split(":")[1] for name in connection.statistics("items")}
        lines: list[bytes] = []
        for number in classes:
            reply = connection.ask(b"stats cachedump %s 100\r\n" % number.encode(), b"END\r\n")
            lines += reply.split(b"\r\n")[:-2]
        assert b"ITEM plain [5 b; 0 s]" in lines
        assert any(re.fullmatch(rb"ITEM caf\xc3\xa9,%/ \[5 b; \d{10} s\]", line) for line in lines), lines
        assert connection.ask_line(b"stats cachedump\r\n") == b"CLIENT_ERROR bad command line"


@pytest.mark.parametrize(
    ("command", "end"),
    [(b"lru_crawler metadump all", b"END"), (b"lru_crawler mgdump hash", b"EN"), (b"stats cachedump 1 0", b"END")],
)
@pytest.mark.skipif(IS_OLD, reason="it has other classes, and no mgdump")
def test_a_dump_never_passes_a_filled_cache_off_as_empty(cache: Cache, command: bytes, end: bytes) -> None:
    """A script that deletes the keys it finds would otherwise report success."""
    filled(cache.nodes[0])
    with cache.nodes[0].connect() as connection:
        connection.send(command + b"\r\n")
        if cache.is_near:
            assert connection.read_line() == b"CLIENT_ERROR a near node owns no keys: ask each cache node"
        else:
            assert b"plain" in connection.read_until(end + b"\r\n")
        assert connection.ask_line(b"mn\r\n") == b"MN"


@pytest.fixture
def actor(endpoint: Server) -> Iterator[Connection]:
    with endpoint.connect() as connection:
        yield connection


def watching(server: Server, what: bytes) -> Connection:
    connection = server.connect(timeout=5)
    assert connection.ask_line(b"watch " + what + b"\r\n") == b"OK"
    return connection


def watched_lines(watcher: Connection, count: int) -> list[bytes]:
    return [watcher.read_until(b"\n").rstrip(b"\r\n") for _ in range(count)]


@WATCH_IS_SILENT
def test_watch_fetchers(cache: Cache, actor: Connection) -> None:
    actor.set(b"w", b"12345")
    cache.warm(b"w", b"absent")
    watcher = watching(cache.nodes[0], b"fetchers")
    actor.get(b"w")
    actor.get(b"absent key"[:6])
    found, missed = watched_lines(watcher, 2)
    assert re.fullmatch(HEAD + rb"type=item_get key=w status=found clsid=\d+ cfd=\d+ size=5", found), found
    assert re.fullmatch(HEAD + rb"type=item_get key=absent status=not_found clsid=\d+ cfd=\d+ size=0", missed), missed
    watcher.close()


@WATCH_IS_SILENT
def test_watch_mutations(endpoint: Server, actor: Connection) -> None:
    watcher = watching(endpoint, b"mutations")
    actor.set(b"w", b"12345", ttl=100)
    actor.ask_line(b"add w 0 0 1\r\nx\r\n")
    actor.ask_line(b"append w 0 0 1\r\nx\r\n")
    stored, refused, appended = watched_lines(watcher, 3)
    tail = rb" ttl=\d+ clsid=\d+ cfd=\d+ size=\d+"
    assert re.fullmatch(
        HEAD + rb"type=item_store key=w status=stored cmd=set ttl=(99|100) clsid=\d+ cfd=\d+ size=5", stored
    ), stored
    assert re.fullmatch(HEAD + rb"type=item_store key=w status=not_stored cmd=add" + tail, refused), refused
    assert re.fullmatch(HEAD + rb"type=item_store key=w status=stored cmd=append" + tail, appended), appended
    watcher.close()


def test_watch_connection_events(clean_server: Server) -> None:
    watcher = watching(clean_server, b"connevents")
    with clean_server.connect() as connection:
        port = connection.socket.getsockname()[1]
        connection.ask_line(b"mn\r\n")
    opened, closed = watched_lines(watcher, 2)
    peer = rb"rip=%b rport=%d transport=tcp" % (re.escape(clean_server.sees_clients_at).encode(), port)
    assert re.fullmatch(HEAD + rb"type=conn_new " + peer + rb" cfd=\d+", opened), opened
    assert re.fullmatch(HEAD + rb"type=conn_close " + peer + rb" reason=normal cfd=\d+", closed), closed
    watcher.close()


def test_watch_evictions(start_server) -> None:
    server = start_server("-m", "8", "-t", "1")
    watcher = watching(server, b"evictions")
    with server.connect() as connection:
        for index in range(200_000):
            connection.send(b"set evict%d 0 0 200 noreply\r\n%b\r\n" % (index, b"x" * 200))
            if index % 1000 == 0 and int(connection.statistics()["evictions"]) > 0:
                break
        else:
            raise AssertionError("nothing was evicted from 8 MB")
    (line,) = watched_lines(watcher, 1)
    expected = rb"type=eviction key=evict\d+ fetch=(yes|no) ttl=-?\d+ la=\d+ clsid=\d+ size=200"
    assert re.fullmatch(HEAD + expected, line), line
    watcher.close()


@pytest.mark.skipif(IS_OLD, reason="memcached hangs up on a watcher that has closed its sending half")
@pytest.mark.skipif(forwarded.is_asked_for(), reason="over TLS a client that has closed its half is gone")
@WATCH_IS_SILENT
def test_watch_after_the_last_word(endpoint: Server, actor: Connection) -> None:
    """As `echo "watch fetchers" | nc` does: the client closes its sending half, and reads on."""
    watcher = watching(endpoint, b"fetchers")
    watcher.socket.shutdown(socket.SHUT_WR)
    for number in range(3):
        time.sleep(0.2)
        actor.get(b"late%d" % number)
        (line,) = watched_lines(watcher, 1)
        assert b" key=late%d " % number in line
    files = endpoint.open_file_count()
    watcher.close()
    # The node has nothing left to tell, and is told so by a reset when it does.
    actor.get(b"late")
    wait_until(lambda: endpoint.open_file_count() < files, "the node hangs up, too")


def test_a_watcher_that_hangs_up_frees_its_place(endpoint: Server) -> None:
    """Also where nothing happens that it could be told of."""
    before = endpoint.open_file_count()
    for _ in range(3):
        watchers = [watching(endpoint, b"evictions") for _ in range(15)]
        for watcher in watchers:
            watcher.close()
        wait_until(lambda: endpoint.open_file_count() <= before, "the node hangs up, too")


def test_watch_unknown_and_pipelined(actor: Connection) -> None:
    assert actor.ask_line(b"watch nosuchthing\r\n") == b"ERROR"
    assert actor.ask_line(b"mn\r\n") == b"MN"


def test_watch_disabled(route: Route, start_server) -> None:
    with route(lambda: start_server("-W"), *RESTRICTED).nodes[0].connect() as connection:
        assert connection.ask_line(b"watch fetchers\r\n") == b"CLIENT_ERROR watch commands not allowed"


def test_dumps_disabled(route: Route, start_server) -> None:
    with route(lambda: start_server("-X"), *RESTRICTED).nodes[0].connect() as connection:
        assert connection.ask_line(b"stats cachedump 1 1\r\n") == b"CLIENT_ERROR stats cachedump not allowed"
        assert connection.ask_line(b"lru_crawler metadump all\r\n") == b"ERROR metadump not allowed"


def test_flush_disabled(route: Route, start_server) -> None:
    with route(lambda: start_server("-F"), *RESTRICTED).nodes[0].connect() as connection:
        assert connection.ask_line(b"flush_all\r\n") == b"CLIENT_ERROR flush_all not allowed"


def test_shutdown_when_enabled(start_server) -> None:
    server = start_server("-A")
    with server.connect() as connection:
        connection.send(b"shutdown\r\n")
        assert connection.read_to_end() == b""
    wait_until(lambda: not server.is_running(), "the server to end")
