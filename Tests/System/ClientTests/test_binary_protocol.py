"""memcached's binary protocol: each response is the one that memcached gives."""

import base64
import subprocess
from collections.abc import Callable
from pathlib import Path

import pytest

from blackbox import binary, binary_script, forwarded
from blackbox.binary import ask, drain, read, request, store
from blackbox.routes import Cache, Route
from blackbox.servers import LOGIN, Server, kind_under_test
from blackbox.wire import Connection, ServerClosed

pytestmark = pytest.mark.skipif(forwarded.is_asked_for(), reason="logs in by text, as nobody does here: see test_sasl.py")


@pytest.mark.parametrize("key", binary_script.KEYS, ids=lambda key: repr(key[:12]))
def test_responses_are_memcacheds(endpoint: Server, reference: Server, key: bytes) -> None:
    for name, requests in binary_script.rows(key).items():
        with endpoint.connect() as ours, reference.connect() as theirs:
            expected = binary_script.play(theirs, key, requests)
            assert binary_script.play(ours, key, requests) == expected, name


@pytest.mark.parametrize("seed", range(3))
def test_pipelines_at_random(endpoint: Server, seed: int) -> None:
    with Server("memcached", "-m", "64", "-t", "1") as empty:
        with endpoint.connect() as ours, empty.connect() as theirs:
            binary_script.compare_at_random(ours, theirs, seed, 300)


BROKEN = {
    "a read without a key": request(binary.GET),
    "a read with numbers": request(binary.GET, b"k", extras=b"1234"),
    "a read with a value": request(binary.GET, b"k", b"v"),
    "a store without its numbers": request(binary.SET, b"k", b"v"),
    "a delta without its numbers": request(binary.INCREMENT, b"k"),
    "a long key": request(binary.GET, b"k" * 251),
    "a body shorter than its key": request(binary.GET, b"key", body=1),
    "a noop with a value": request(binary.NOOP, value=b"v"),
}


@pytest.mark.parametrize("name", BROKEN)
def test_broken_requests(endpoint: Server, reference: Server, name: str) -> None:
    """An error and a close; nothing behind it is executed."""
    ends = []
    for at in (endpoint, reference):
        with at.connect() as connection:
            connection.send(BROKEN[name] + store(binary.SET, b"behind", b"x"))
            response = read(connection)
            ends.append(response)
            assert connection.read_to_end() == b""
        with at.connect() as connection:
            assert connection.get(b"behind") is None
    assert ends[0] == ends[1]


@pytest.mark.skipif(kind_under_test() == "memcached", reason="1.6.18 would read 4 GiB of it")
def test_a_body_that_no_server_would_keep(endpoint: Server) -> None:
    with endpoint.connect() as connection:
        connection.send(request(binary.SET, b"k", extras=bytes(8), body=0xFFFFFFFF))
        assert read(connection).status == binary.INVALID
        assert connection.read_to_end() == b""


def test_other_bytes_end_the_connection(endpoint: Server) -> None:
    with endpoint.connect() as connection:
        assert ask(connection, request(binary.NOOP)).status == 0
        connection.send(b"get k\r\n")
        assert connection.read_to_end() == b""


def test_requests_in_pieces(endpoint: Server) -> None:
    data = store(binary.SET, b"pieces", b"value") + request(binary.GET, b"pieces")
    with endpoint.connect() as connection:
        connection.send_pieces(bytes([byte]) for byte in data)
        assert read(connection).status == 0
        assert read(connection).value == b"value"


def test_text_and_binary_clients_share_items(cache: Cache) -> None:
    with cache.nodes[0].connect() as text, cache.nodes[1].connect() as client:
        assert text.set(b"shared", b"from text", flags=3) == b"STORED"
        cache.warm(b"shared")
        response = ask(client, request(binary.GET, b"shared"))
        assert (response.value, response.flags) == (b"from text", 3)
        assert ask(client, store(binary.SET, b"shared", b"from binary", flags=4, cas=response.cas)).status == 0
        assert text.get(b"shared") == b"from binary"


def test_values_above_the_limit(endpoint: Server) -> None:
    """The value is skipped, and what a set was to replace is gone."""
    with endpoint.connect() as connection:
        assert ask(connection, store(binary.SET, b"large", b"old")).status == 0
        connection.send(store(binary.ADD, b"large", b"x" * (2 << 20)) + request(binary.GET, b"large"))
        assert (read(connection).status, read(connection).value) == (binary.TOO_LARGE, b"old")
        connection.send(store(binary.SETQ, b"large", b"x" * (2 << 20)) + request(binary.GET, b"large"))
        assert (read(connection).status, read(connection).status) == (binary.TOO_LARGE, binary.NOT_FOUND)


@pytest.mark.parametrize("opcode, answers", [(binary.QUIT, 1), (binary.QUITQ, 0)])
def test_quit(endpoint: Server, opcode: int, answers: int) -> None:
    with endpoint.connect() as connection:
        connection.send(request(opcode) + request(binary.NOOP))
        assert len(connection.read_to_end()) == 24 * answers


@pytest.mark.parametrize("opcode, answers", [(binary.FLUSH, 1), (binary.FLUSHQ, 0)])
def test_flush(cache: Cache, opcode: int, answers: int) -> None:
    with cache.nodes[0].connect() as connection, cache.nodes[1].connect() as other:
        assert ask(connection, store(binary.SET, b"flushed", b"x")).status == 0
        cache.warm(b"flushed")
        responses = drain(connection, request(opcode))
        assert [response.status for response in responses] == [0] * answers
        for reader in (other, connection):
            assert ask(reader, request(binary.GET, b"flushed")).status == binary.NOT_FOUND


def test_version_and_statistics(endpoint: Server) -> None:
    with endpoint.connect() as connection:
        assert ask(connection, request(binary.VERSION)).value.startswith(b"1.")
        assert int(binary.statistics(connection)["curr_connections"]) > 0
        assert binary.statistics(connection, "settings")["item_size_max"] == str(1 << 20)
        assert binary.statistics(connection, "reset") == {}
        assert ask(connection, request(binary.STAT, b"nonsense")).status == binary.NOT_FOUND


def test_statistics_are_those_of_text(endpoint: Server) -> None:
    with endpoint.connect() as text, endpoint.connect() as client:
        assert text.set(b"k", b"v") == b"STORED"
        for words in ("", "settings", "items", "slabs"):
            assert binary.statistics(client, words).keys() == text.statistics(words).keys(), words


@pytest.mark.skipif(kind_under_test() == "memcached", reason="mgdump came after 1.6.18")
def test_keys_are_no_commands_in_a_dump(clean_server: Server) -> None:
    with clean_server.connect() as text, clean_server.connect() as client:
        assert ask(client, store(binary.SET, b"a\r\nflush_all", b"x")).status == 0
        assert ask(client, binary.count(binary.INCREMENT, b"b\r\nflush_all")).status == 0
        dump = text.ask(b"lru_crawler mgdump all\r\n", b"EN\r\n").split(b"\r\n")
        keys = sorted(base64.b64decode(line.split()[1]) for line in dump if line.startswith(b"mg "))
        assert keys == [b"a\r\nflush_all", b"b\r\nflush_all"]
        assert b"flush_all" not in dump


@pytest.mark.xfail_near(reason="`stats detail` at a near node counts nothing", raises=AssertionError)
def test_statistics_of_prefixes(endpoint: Server, reference: Server) -> None:
    dumps = []
    for at in (endpoint, reference):
        with at.connect() as connection:
            assert binary.statistics(connection, "detail on") == {}
            drain(connection, store(binary.SET, b"a:1", b"x"), request(binary.GET, b"a:1"), request(binary.GET, b"a:2"))
            dumps.append(binary.statistics(connection, "detail dump"))
            assert binary.statistics(connection, "detail off") == {}
    assert dumps[0] == dumps[1]


@pytest.mark.skipif(kind_under_test() == "memcached", reason="stubs are items to it")
@pytest.mark.parametrize("name", binary_script.ON_A_STUB)
def test_what_nobody_has_filled_is_no_item(endpoint: Server, name: str) -> None:
    compose, status = binary_script.ON_A_STUB[name]
    key = b"stub:" + name.replace(" ", "-").encode()
    with endpoint.connect() as text, endpoint.connect() as client:
        assert text.ask_line(b"mg %b N30\r\n" % key) == b"HD W"
        assert ask(client, compose(key)).status == status
        value = text.get(key)
        assert value is not None and set(value) == set(b"1") if status == 0 else value is None


@pytest.fixture
def waiting(route: Route, start_server: Callable[..., Server]) -> Server:
    """A node at which reads of `page:` wait for the client that missed first."""
    flags = ("-m", "64", "-t", "1", "--fill-wait", "page:=20000")
    return route(lambda: start_server(*flags), "fill-wait = page:=20000").nodes[0]


@pytest.mark.skipif(kind_under_test() == "memcached", reason="it makes nobody wait")
def test_a_client_that_gets_and_adds(waiting: Server) -> None:
    with waiting.connect() as connection:
        assert ask(connection, request(binary.GET, b"page:1")).status == binary.NOT_FOUND
        assert ask(connection, store(binary.ADD, b"page:1", b"value")).status == 0
        assert ask(connection, request(binary.GET, b"page:1")).value == b"value"


@pytest.mark.skipif(kind_under_test() == "memcached", reason="it makes nobody wait")
def test_a_read_waits_for_what_another_client_fetches(waiting: Server) -> None:
    with waiting.connect() as first, waiting.connect() as second, waiting.connect() as third:
        assert ask(first, request(binary.GETK, b"page:1")).status == binary.NOT_FOUND
        second.send(request(binary.GETK, b"page:1", opaque=7))
        # A quiet read waits together with the `noop` that ends it.
        third.send(request(binary.GETKQ, b"page:1", opaque=7) + request(binary.NOOP))
        assert ask(first, store(binary.SET, b"page:1", b"value")).status == 0
        for response in (read(second), read(third)):
            assert (response.opaque, response.key, response.value) == (7, b"page:1", b"value")
        assert read(third).opcode == binary.NOOP


def test_a_long_pipeline(endpoint: Server) -> None:
    """Quiet reads keep their order, and none is lost."""
    with endpoint.connect() as connection:
        for number in range(0, 1000, 2):
            connection.send(store(binary.SETQ, b"p%d" % number, b"%d" % number))
        responses = drain(connection, *(request(binary.GETKQ, b"p%d" % n, opaque=n) for n in range(1000)))
        assert [response.opaque for response in responses] == list(range(0, 1000, 2))
        assert all(response.value == b"%d" % response.opaque for response in responses)


@pytest.mark.skipif(kind_under_test() == "memcached", reason="memcached has SASL ask others")
def test_logins(users: Path) -> None:
    with Server("kiln", "-S", "--auth-file", str(users), login=LOGIN) as server:
        name, password = users.read_bytes().strip().split(b":", 1)
        with Connection(server.address) as connection:
            assert ask(connection, request(binary.VERSION)).status == 0
            assert ask(connection, request(binary.LIST_MECHANISMS)).value == b"PLAIN"
            wrong = ask(connection, request(binary.LOGIN, b"PLAIN", b"\0" + name + b"\0wrong"))
            assert wrong.status == binary.AUTHENTICATION_ERROR
            other = ask(connection, request(binary.LOGIN, b"CRAM-MD5", b""))
            assert other.status == binary.AUTHENTICATION_ERROR
            right = ask(connection, request(binary.LOGIN, b"PLAIN", b"\0" + name + b"\0" + password))
            assert (right.status, right.value) == (0, b"Authenticated")
            assert ask(connection, store(binary.SET, b"k", b"v")).status == 0
        with Connection(server.address) as connection:
            connection.send(request(0x1B, value=b"x" * 30) + request(binary.GET, b"k"))
            assert read(connection).status == binary.AUTHENTICATION_ERROR
            assert connection.read_to_end() == b""


def test_logins_where_there_are_none(endpoint: Server) -> None:
    with endpoint.connect() as connection:
        assert ask(connection, request(binary.LIST_MECHANISMS)).status == binary.UNKNOWN_COMMAND
        assert ask(connection, request(binary.LOGIN, b"PLAIN", b"\0a\0b")).status == binary.UNKNOWN_COMMAND


@pytest.mark.skipif(kind_under_test() == "memcached", reason="it says nothing")
def test_binary_alone(start_server: Callable[..., Server]) -> None:
    server = start_server("-l", "proto[binary]:127.0.0.1:0")
    with Connection(("127.0.0.1", server.client_ports[1])) as connection:
        assert ask(connection, request(binary.NOOP)).status == 0
        connection.send(b"version\r\n")
        with pytest.raises(ServerClosed):
            read(connection)


def test_libmemcached(endpoint: Server, tmp_path: Path) -> None:
    import pylibmc  # Not at the top, because `make test` runs the other tests without it.

    client = pylibmc.Client([endpoint.name], binary=True)
    assert client.set("k", "v") and client.get("k") == "v"
    assert client.set_multi({str(n): n for n in range(100)}) == []
    assert client.get_multi([str(n) for n in range(200)]) == {str(n): n for n in range(100)}
    assert client.incr("1", 5) == 6
    assert client.delete("k") and client.get("k") is None
    (tmp_path / "file").write_text("content")
    for words in (["memccp"], ["memccat"]):
        target = str(tmp_path / "file") if words == ["memccp"] else "file"
        command = [*words, "--binary", f"--servers={endpoint.name}", target]
        done = subprocess.run(command, capture_output=True, timeout=30)
        assert done.returncode == 0, done
    assert b"content" in done.stdout
