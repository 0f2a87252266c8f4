"""Those who have not logged in, over plain sockets and over TLS: nothing is run, nothing grows, others are served."""

import contextlib
import re
import socket
import ssl
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path

import pytest

from blackbox.certificates import Authority, tls_options
from blackbox.servers import LOGIN, Server
from blackbox.timing import Timing
from blackbox.waiting import wait_until
from blackbox.wire import Connection, ServerClosed
from corpus import CASES, Case
from test_corpus import test_no_udp_socket  # noqa: F401
from test_slow_clients import test_endless_errors_starve_nobody, test_unread_small_replies  # noqa: F401

#: All that a stranger is ever told; then the server hangs up.
REFUSALS = (
    rb"(?:CLIENT_ERROR (?:unauthenticated|authentication failure|bad command line termination"
    rb"|bad authentication token format)\r\n){0,16}"
    # The binary protocol has its own words for that.
    rb"(?:\x81[\x00-\xff]{23}(?:Auth failure\.|Invalid arguments|Unknown command))?"
)


@pytest.fixture(scope="module", params=["plain", "tls"])
def launch(
    request: pytest.FixtureRequest, authority: Authority, identity: tuple[Path, Path], users: Path
) -> Callable[..., Server]:
    """Starts servers that want a login: who connects by ``connect`` has one, by ``Connection`` none."""
    guarded = partial(Server, "kiln", "-Y", str(users), login=LOGIN)
    if request.param == "plain":
        return guarded
    return partial(guarded, *tls_options(identity), context=authority.context())


def stranger(server: Server) -> Connection:
    return Connection(server.address, context=server.context)


@pytest.mark.parametrize("case", CASES, ids=lambda case: case.id)
def test_strangers_get_nothing(server: Server, case: Case) -> None:
    before = server.resident_bytes()
    reply = b""
    with stranger(server) as connection:
        # The server may hang up long before it has all.
        with contextlib.suppress(OSError, ServerClosed):
            connection.send(case.bytes_to_send())
            connection.finish()
        with contextlib.suppress(ConnectionError, ssl.SSLError):
            reply = connection.read_to_end()
    assert re.fullmatch(REFUSALS, reply), reply[:300]
    assert server.resident_bytes() - before < 4 << 20
    assert server.is_running(), server.log()[-2000:]


@pytest.mark.parametrize(
    "line",
    [b"POST / HTTP/1.1\r\nHost: kiln\r\n\r\n", b"PUT / HTTP/1.1\r\n\r\n", b"add x 0 0 100\r\n", b"ms x 100\r\n"],
)
def test_a_login_inside_of_something_else_is_none(server: Server, line: bytes) -> None:
    """Rows 29 and 31: who wrote the request need not be who wrote its value."""
    with stranger(server) as connection:
        with contextlib.suppress(OSError):
            connection.send(line + b"set x 0 0 %d\r\n%b\r\nmn\r\n" % (len(LOGIN), LOGIN))
        assert connection.read_to_end() == b"CLIENT_ERROR unauthenticated\r\n"


@pytest.mark.parametrize("login", [b"bob wrong", b"nobody se:cret", b"bob se:cre", b"bob "])
def test_who_guesses_is_not_told_how_near_it_was(server: Server, login: bytes) -> None:
    """Row 15."""
    with stranger(server) as connection:
        assert connection.set(b"x", login) == b"CLIENT_ERROR authentication failure"


def test_those_who_have_logged_in_are_served(server: Server) -> None:
    with server.connect() as connection:
        assert connection.set(b"healthy", b"yes") == b"STORED"
        assert connection.get(b"healthy") == b"yes"


@pytest.mark.parametrize(
    "request_bytes",
    [
        b"set x 0 0 2147483646\r\n",
        b"set x 0 0 1025\r\n",
        b"x" * 3_000,
        b"\r\n" * 100_000,
        b" \n" * 100_000,
        b"get a\r\n" * 100_000,
    ],
    ids=["endless login", "long login", "long line", "empty lines", "spaces", "refusals"],
)
def test_hostile_logins(server: Server, request_bytes: bytes) -> None:
    """Rows 12, 13 and 24: nothing is kept for what is only announced, and nobody can go on for ever."""
    before = server.resident_bytes()
    server.reset_peak()
    peak = server.peak_resident_bytes()
    reply = b""
    with stranger(server) as connection, contextlib.suppress(ConnectionError):
        connection.send(request_bytes)
        reply = connection.read_to_end()
    assert len(reply) < 1_000
    assert server.resident_bytes() - before < 2 << 20
    assert server.peak_resident_bytes() - peak < 8 << 20  # Nor was it kept for a moment.


def test_a_login_has_five_seconds(server: Server, timing: Timing) -> None:
    with stranger(server) as silent:
        start = time.monotonic()
        silent.send(b"set a 0 0 11\r\nbob")
        assert silent.read_to_end() == b""
        assert 3.5 < time.monotonic() - start < timing.pick(idle=8, loaded=15)


@pytest.mark.timed
def test_who_only_opens_connections_keeps_nobody_out(start_server: Callable[..., Server]) -> None:
    server = start_server("-t", "2", "-c", "50")
    crowd = []
    for _ in range(60):
        one = socket.socket()
        one.bind(("127.0.0.2", 0))
        one.connect(server.address)
        crowd.append(one)

    def gets_in() -> bool:
        with contextlib.suppress(OSError, ServerClosed), stranger(server) as connection:
            return connection.set(b"x", LOGIN) == b"STORED"
        return False

    # Long before the five seconds are over that each of them has.
    wait_until(gets_in, "somebody who can log in is served", 3)
    for one in crowd:
        one.close()
