"""All keys that begin alike go at once: by `kiln flush`, and where the node allows it, by deleting `PREFIX*`."""

from collections.abc import Callable, Iterator

import pytest
from django.core.cache.backends.memcached import PyMemcacheCache

from blackbox import binary, forwarded
from blackbox.routes import Cache, Route
from blackbox.servers import Server, kind_under_test
from blackbox.waiting import wait_until
from blackbox.wire import Connection

pytestmark = pytest.mark.skipif(kind_under_test() == "memcached", reason="it knows no prefixes")

KEYS = [b"user:%d:%s" % (user, part) for user in range(30) for part in (b"name", b"cart", b"*")]
#: Prefixes that are flushed at a time.
LIMIT = 4096


@pytest.fixture(params=["1", pytest.param("3", marks=pytest.mark.direct_only(reason="a near node has one thread"))])
def cache(request: pytest.FixtureRequest, route: Route, start_server: Callable[..., Server]) -> Cache:
    flags = ("-m", "64", "-t", request.param, "--wildcard-delete")
    return route(lambda: start_server(*flags), "wildcard-delete = true")


@pytest.fixture
def connection(cache: Cache) -> Iterator[Connection]:
    with filled(cache) as connection:
        yield connection


def filled(cache: Cache) -> Connection:
    """Stores all keys, and returns the connection that did so."""
    connection = cache.nodes[0].connect()
    for key in KEYS:
        assert connection.set(key, b"v") == b"STORED"
    cache.warm(*KEYS)
    return connection


def left(cache: Cache) -> set[bytes]:
    """Returns the keys that are still there, which must be the same through every node."""
    replies = set()
    for node in reversed(cache.nodes):
        with node.connect() as connection:
            replies.add(connection.ask(b"get " + b" ".join(KEYS) + b"\r\n", b"END\r\n"))
    assert len(replies) == 1
    return {line.split(b" ")[1] for line in replies.pop().split(b"\r\n") if line.startswith(b"VALUE ")}


def without(prefix: bytes) -> set[bytes]:
    return {key for key in KEYS if not key.startswith(prefix)}


def flush(connection: Connection, word: bytes) -> bytes:
    """The answer's first line."""
    head = connection.ask_line(b"kiln flush " + word + b"\r\n")
    if head.startswith(b"VALUE "):
        connection.read_until(b"END\r\n")
    return head


def test_the_verb_ends_what_begins_so_and_nothing_else(cache: Cache, connection: Connection) -> None:
    assert flush(connection, b"user:2*").startswith(b"VALUE kiln 0 ")
    assert left(cache) == without(b"user:2")
    assert connection.set(b"user:2:name", b"new") == b"STORED"
    assert connection.get(b"user:2:name") == b"new"
    assert flush(connection, b"%75ser:1:*").startswith(b"VALUE kiln 0 ")
    assert left(cache) == (without(b"user:2") - {b"user:1:name", b"user:1:cart", b"user:1:*"}) | {b"user:2:name"}


@pytest.mark.parametrize("word", [b"user:", b"*", b"%zz*", b"", b"a* b*", b"user:*:c*", b"**", b"x" * 251 + b"*"])
def test_what_is_no_prefix_is_refused(cache: Cache, connection: Connection, word: bytes) -> None:
    assert flush(connection, word).startswith(b"CLIENT_ERROR kiln: flush: ")
    assert left(cache) == set(KEYS)


@pytest.mark.parametrize(
    ("request_", "answer"),
    [
        (b"delete user:1*", b"DELETED"),
        (b"md user:1*", b"HD"),
        (b"md user:1* k O7", b"HD kuser:1* O7"),
        (b"delete user:1* noreply\r\nmn", b"MN"),
        (b"md user:1* q\r\nmn", b"MN"),
    ],
)
def test_deleting_a_key_that_ends_in_a_star(
    cache: Cache, connection: Connection, request_: bytes, answer: bytes
) -> None:
    assert connection.ask_line(request_ + b"\r\n") == answer
    assert left(cache) == without(b"user:1")


@pytest.mark.parametrize(
    "request_", [b"delete *", b"md *", b"md user:1* C5", b"md user:1* I T30", b"md user:1* x", b"md user:1* E9"]
)
def test_conditions_are_refused(cache: Cache, connection: Connection, request_: bytes) -> None:
    assert connection.ask_line(request_ + b"\r\n").startswith(b"CLIENT_ERROR ")
    assert left(cache) == set(KEYS)


@pytest.mark.parametrize("request_", [b"delete user:*:c*", b"md *:cart*", b"delete **"])
def test_a_star_before_the_end_is_refused(cache: Cache, connection: Connection, request_: bytes) -> None:
    assert connection.ask_line(request_ + b"\r\n") == b"CLIENT_ERROR * is allowed only at the end of a prefix"
    assert left(cache) == set(KEYS)


def test_a_star_before_the_end_is_literal_with_noreply(cache: Cache, connection: Connection) -> None:
    assert connection.set(b"user:*:cart", b"v") == b"STORED"
    connection.send(b"delete user:*:c* noreply\r\n")
    assert connection.get(b"user:*:cart") is None
    assert left(cache) == set(KEYS)


def test_a_key_in_base64_is_meant_as_it_is(cache: Cache, connection: Connection) -> None:
    assert connection.ask_line(b"md dXNlcjoxOio= b\r\n") == b"HD"  # user:1:*
    assert left(cache) == set(KEYS) - {b"user:1:*"}


def test_a_prefix_may_have_any_bytes(connection: Connection) -> None:
    """A client that writes Latin-1 must not be told that another prefix was flushed."""
    names = [b"caf\xe9:1", "café:1".encode()]
    for name in names:
        assert connection.set(name, b"v") == b"STORED"
    assert flush(connection, b"caf\xe9:*").startswith(b"CLIENT_ERROR kiln: flush: ")
    assert [connection.get(name) for name in names] == [b"v", b"v"]
    assert flush(connection, b"caf%E9:*").startswith(b"VALUE ")
    assert [connection.get(name) for name in names] == [None, b"v"]
    assert flush(connection, "café:*".encode()).startswith(b"VALUE ")
    assert connection.get(names[1]) is None


@pytest.mark.skipif(forwarded.is_asked_for(), reason="logs in by text, as nobody does here: see test_sasl.py")
def test_deleting_by_the_binary_protocol(cache: Cache, connection: Connection) -> None:
    with cache.nodes[0].connect() as other:
        answer = binary.ask(other, binary.request(binary.DELETE, b"user:1*"))
        assert (answer.status, answer.opcode) == (0, binary.DELETE)
        assert left(cache) == without(b"user:1")
        assert binary.drain(other, binary.request(binary.DELETEQ, b"user:*")) == []
        assert left(cache) == set()
        assert binary.ask(other, binary.request(binary.DELETE, b"*")).status == binary.TEMPORARY_FAILURE


@pytest.mark.direct_only(reason="a cluster would commit 8,192 flushes one by one")
def test_a_full_table_is_an_error_and_empties_itself(cache: Cache, connection: Connection) -> None:
    """Flushes as fast as they come are swept behind each other; none is forgotten meanwhile."""
    connection.send(b"".join(b"kiln flush p%d:*\r\n" % number for number in range(2 * LIMIT)))
    refused = 0
    for _ in range(2 * LIMIT):
        head = connection.read_line()
        if head.startswith(b"VALUE "):
            connection.read_until(b"END\r\n")
        else:
            assert head.startswith(b"SERVER_ERROR ") and b"prefix" in head, head
            refused += 1
    assert refused < 2 * LIMIT
    wait_until(lambda: flush(connection, b"user:*").startswith(b"VALUE "), "there is room again")
    assert left(cache) == set()


def test_flush_all_can_be_switched_off_and_prefixes_with_it(route: Route, start_server: Callable[..., Server]) -> None:
    flags = ("-t", "1", "-F", "--wildcard-delete")
    cache = route(lambda: start_server(*flags), "disable-flush-all = true", "wildcard-delete = true")
    with filled(cache) as connection:
        assert flush(connection, b"user:*").startswith(b"CLIENT_ERROR ")
        assert connection.ask_line(b"delete user:*\r\n").startswith(b"CLIENT_ERROR ")
        for request in (b"flush_all", b"flush_all 1"):
            assert connection.ask_line(request + b"\r\n") == b"CLIENT_ERROR flush_all not allowed"
        assert left(cache) == set(KEYS)


def test_django_deletes_what_one_site_has_stored(endpoint: Server) -> None:
    """`clear()` is memcached's `flush_all`; a star behind the site's own prefix spares the others."""
    shop, blog = (PyMemcacheCache(endpoint.name, {"KEY_PREFIX": site}) for site in ("shop", "blog"))
    values = {f"page{number}": {"number": number} for number in range(100)}
    for cache in (shop, blog):
        assert cache.set_many(values) == []
    assert shop.delete("*")
    assert shop.get_many(values) == {}
    assert blog.get_many(values) == values
    assert blog.delete("page1*")
    assert len(blog.get_many(values)) == 89
    blog.clear()
    assert blog.get_many(values) == {}


def test_without_the_option_a_star_is_a_letter(route: Route, start_server: Callable[..., Server]) -> None:
    cache = route(lambda: start_server("-t", "1"))
    with filled(cache) as connection:
        assert connection.ask_line(b"delete user:1:*\r\n") == b"DELETED"
        assert connection.ask_line(b"delete user:1*\r\n") == b"NOT_FOUND"
        assert left(cache) == set(KEYS) - {b"user:1:*"}
