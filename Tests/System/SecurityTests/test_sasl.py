"""Logins of the binary protocol: the accounts of text clients, with their rights and prefixes."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from blackbox import binary
from blackbox.binary import ask, read, request, store
from blackbox.certificates import Authority, tls_options
from blackbox.servers import Server
from blackbox.waiting import wait_until
from blackbox.wire import Connection
from test_passwords import PLAIN, hashed, secret_file


@pytest.fixture(scope="module", params=["plain", "tls"])
def guarded(
    request: pytest.FixtureRequest,
    authority: Authority,
    identity: tuple[Path, Path],
    tmp_path_factory: pytest.TempPathFactory,
) -> Iterator[Server]:
    lines = [PLAIN, hashed("eve", "one"), hashed("reader", "r", "--rights", "read")]
    lines.append(hashed("shop", "s", "--prefix", "shop:"))
    file = secret_file(tmp_path_factory.mktemp("accounts") / "users", "".join(lines))
    security = (*tls_options(identity), ) if request.param == "tls" else ()
    context = authority.context() if request.param == "tls" else None
    flags = ("-m", "64", "-t", "1", "-S", "-Y", str(file), *security)
    with Server("kiln", *flags, login=b"bob se:cret", context=context) as running:
        yield running
        assert running.is_running(), running.log()[-2000:]


def log_in(server: Server, user: bytes, password: bytes) -> Connection:
    connection = Connection(server.address, context=server.context)
    response = ask(connection, request(binary.LOGIN, b"PLAIN", b"\0" + user + b"\0" + password))
    assert (response.status, response.value) == (0, b"Authenticated")
    return connection


def test_rights(guarded: Server) -> None:
    with guarded.connect() as owner, log_in(guarded, b"reader", b"r") as reader:
        owner.set(b"r", b"1")
        assert ask(reader, request(binary.GET, b"r")).value == b"1"
        for refused in (
            store(binary.SET, b"r", b"2"),
            store(binary.SETQ, b"r", b"x" * 3_000_000),
            store(binary.APPEND, b"r", b"2"),
            request(binary.DELETE, b"r"),
            binary.count(binary.INCREMENT, b"r"),
            binary.touch(binary.TOUCH, b"r", 1),
            binary.touch(binary.GAT, b"r", 1),
            request(binary.FLUSH),
            request(binary.STAT),
        ):
            assert ask(reader, refused).status == binary.AUTHENTICATION_ERROR, refused[:40]
        assert ask(reader, request(binary.NOOP)).status == 0
        assert owner.get(b"r") == b"1"


def test_a_prefix_is_all_there_is(guarded: Server) -> None:
    with guarded.connect() as owner, log_in(guarded, b"shop", b"s") as shop:
        owner.set(b"other", b"1")
        assert ask(shop, store(binary.SET, b"shop:a b", b"2")).status == 0
        assert ask(shop, request(binary.GET, b"shop:a b")).value == b"2"
        for key in (b"other", b"sho", b" shop:a"):
            assert ask(shop, request(binary.GET, key)).status == binary.AUTHENTICATION_ERROR
        told = binary.statistics(shop)
        assert "curr_items" in told and "curr_connections" not in told, "of its own keys alone"
        assert ask(shop, request(binary.STAT, b"settings")).status == binary.AUTHENTICATION_ERROR


def test_requests_behind_a_hashed_login(guarded: Server) -> None:
    """They wait while the password is checked elsewhere."""
    login = request(binary.LOGIN, b"PLAIN", b"\0eve\0one")
    with Connection(guarded.address, context=guarded.context) as connection:
        connection.send(login + b"".join(store(binary.SET, b"p%d" % n, b"v" * n) for n in range(150)))
        assert [read(connection).status for _ in range(151)] == [0] * 151


def test_another_login(guarded: Server) -> None:
    """A client that logs in again has the new account's rights, and none until then."""
    with log_in(guarded, b"bob", b"se:cret") as connection:
        assert ask(connection, store(binary.SET, b"k", b"v")).status == 0
        assert ask(connection, request(binary.LOGIN, b"PLAIN", b"\0bob\0wrong")).status == binary.AUTHENTICATION_ERROR
        assert ask(connection, request(binary.GET, b"k")).status == binary.AUTHENTICATION_ERROR
        assert connection.read_to_end() == b""


def test_another_login_of_a_user_with_a_prefix(guarded: Server) -> None:
    with log_in(guarded, b"shop", b"s") as connection:
        response = ask(connection, request(binary.LOGIN, b"PLAIN", b"\0reader\0r"))
        assert (response.status, response.value) == (0, b"Authenticated")
        assert ask(connection, request(binary.GET, b"other")).status in (0, binary.NOT_FOUND)
        assert ask(connection, store(binary.SET, b"shop:a", b"1")).status == binary.AUTHENTICATION_ERROR


def test_many_refusals_end_the_connection(guarded: Server) -> None:
    with Connection(guarded.address, context=guarded.context) as connection:
        connection.send(request(binary.LOGIN, b"PLAIN", b"\0bob\0wrong") * 20)
        assert len(connection.read_to_end()) == 16 * (24 + len(b"Auth failure."))


def statuses(server: Server, *requests: bytes) -> list[int]:
    with Connection(server.address, context=server.context) as connection:
        return [ask(connection, one).status for one in requests]


GO_ON, REFUSED = binary.AUTHENTICATION_CONTINUES, binary.AUTHENTICATION_ERROR
BOB, EVE = b"\0bob\0se:cret", b"\0eve\0one"
#: Each exchange with the statuses that memcached 1.6.45 gives it.
EXCHANGES = {
    "lower-case mechanism": [(binary.LOGIN, b"plain", BOB, 0)],
    "no initial response": [(binary.LOGIN, b"PLAIN", b"", GO_ON), (binary.STEP, b"PLAIN", BOB, 0)],
    "no initial response, hashed password": [(binary.LOGIN, b"PLAIN", b"", GO_ON), (binary.STEP, b"PLAIN", EVE, 0)],
    "empty step": [(binary.LOGIN, b"PLAIN", b"", GO_ON), (binary.STEP, b"PLAIN", b"", REFUSED)],
    "step without a challenge": [(binary.STEP, b"PLAIN", BOB, REFUSED)],
    "acts for itself": [(binary.LOGIN, b"PLAIN", b"bob" + BOB, 0)],
    "acts for another user": [(binary.LOGIN, b"PLAIN", b"eve" + BOB, REFUSED)],
    "long mechanism": [(binary.LOGIN, b"P" * 40, BOB, binary.INVALID), (binary.LOGIN, b"PLAIN", BOB, 0)],
}


@pytest.mark.parametrize("name", EXCHANGES)
def test_exchanges_end_as_with_memcached(guarded: Server, name: str) -> None:
    steps = EXCHANGES[name]
    told = statuses(guarded, *(request(*step[:3]) for step in steps), request(binary.GET, b"nothing"))
    assert told == [step[3] for step in steps] + [REFUSED if steps[-1][3] else binary.NOT_FOUND]


def test_extstore_statistics_are_not_found(guarded: Server) -> None:
    assert statuses(guarded, request(binary.LOGIN, b"PLAIN", BOB), request(binary.STAT, b"extstore")) == [0, 1]


@pytest.mark.parametrize("user", [b"bob", b"eve"])
@pytest.mark.parametrize("protocol", ["text", "binary"])
def test_refused_logins_are_logged_once(tmp_path: Path, user: bytes, protocol: str) -> None:
    file = secret_file(tmp_path / "users", PLAIN + hashed("eve", "one"))
    with Server("kiln", "-m", "64", "-t", "1", "-Y", str(file), login=b"bob se:cret") as server:
        with Connection(server.address) as connection:
            for _ in range(3):
                if protocol == "text":
                    assert connection.set(b"login", user + b" guess").startswith(b"CLIENT_ERROR")
                else:
                    assert ask(connection, request(binary.LOGIN, b"PLAIN", b"\0%b\0guess" % user)).status == REFUSED
        wait_until(lambda: "refused a login" in server.log(), "the refusal is logged")
        assert server.log().count("refused a login from 127.0.0.1: wrong user name or password") == 1
        assert "guess" not in server.log()
