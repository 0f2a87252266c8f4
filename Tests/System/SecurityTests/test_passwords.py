"""Logging in, as memcached's -Y has it, with hashes and rights beside."""

import json
import os
import re
import select
import signal
import socket
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path
from urllib.parse import unquote_to_bytes

import pytest
from pymemcache.client.base import Client

from blackbox.certificates import Authority, tls_options
from blackbox.routes import Route
from blackbox.servers import Server, kiln_binary
from blackbox.timing import Timing
from blackbox.waiting import wait_until
from blackbox.wire import Connection

PLAIN = "bob:se:cret\nann:x y\n"
REFUSED = b"CLIENT_ERROR authentication failure"
UNKNOWN = b"CLIENT_ERROR unauthenticated"
FORBIDDEN = b"CLIENT_ERROR this user may not do that"
SHOP = "account = shop prefix=shop:"
#: A near node allows these, because it has only the data of its own account.
ABOUT_THE_NODE = (b"stats settings", b"stats detail on", b"lru_crawler disable", b"watch evictions")


def hashed(user: str, password: str, *options: str) -> str:
    """A line as `kiln auth hash` prints it."""
    done = subprocess.run(
        [kiln_binary(), "auth", "hash", user, *options],
        env={**os.environ, "KILN_PASSWORD": password},
        capture_output=True,
        text=True,
        timeout=20,
        check=True,
    )
    assert password not in re.split(r"[:$ \n]", done.stdout)
    return done.stdout


def secret_file(path: Path, text: str) -> Path:
    path.write_text(text)
    path.chmod(0o600)
    return path


@pytest.fixture(scope="module")
def guarded(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Server]:
    lines = [
        PLAIN,
        hashed("eve", "one"),
        hashed("reader", "r", "--rights", "read"),
        hashed("shop", "s", "--prefix", "shop:"),
        hashed("boss", "b", "--rights", "all"),
    ]
    file = secret_file(tmp_path_factory.mktemp("accounts") / "users", "".join(lines))
    with Server("kiln", "-m", "64", "-t", "1", "-Y", str(file), login=b"bob se:cret") as running:
        yield running
        assert running.is_running(), running.log()[-2000:]


def log_in(server: Server, login: bytes) -> Connection:
    connection = Connection(server.address)
    assert connection.set(b"x", login) == b"STORED"
    return connection


def test_a_file_of_users_from_windows_lets_the_first_one_in(tmp_path: Path) -> None:
    file = tmp_path / "users"
    file.write_bytes("ann:x y\r\nbob:se:cret\r\n".encode("utf-8-sig"))
    file.chmod(0o600)
    with Server("kiln", "-t", "1", "-Y", str(file), login=b"ann x y") as server:
        log_in(server, b"bob se:cret").close()


def test_nothing_is_served_before(guarded: Server) -> None:
    for command in (b"version", b"stats", b"get a", b"mn", b"", b"quit", b"set a 0 0", b"set a 0 0 -1", b"add a 0 0 3"):
        with Connection(guarded.address) as connection:
            assert connection.ask_line(command + b"\r\n") == UNKNOWN, command


@pytest.mark.parametrize(
    ("sent", "answered"),
    [
        (b"set a 0 0 11\r\nbob se:cret\r\nmn\r\n", b"STORED\r\nMN\r\n"),
        (b"set a 0 0 11 noreply\r\nbob se:cret\r\nmn\r\n", b"STORED\r\nMN\r\n"),
        (b"set a x y 11\nbob se:cret\r\nmn\r\n", b"STORED\r\nMN\r\n"),
        (b"set a 0 0 10\r\nbob se:cre\r\nmn\r\n", REFUSED + b"\r\n" + UNKNOWN + b"\r\n"),
        (b"set a 0 0 5\r\nbobse\r\n", b"CLIENT_ERROR bad authentication token format\r\n"),
        (b"set a 0 0 11\r\nbob se:cretxx", b"CLIENT_ERROR bad command line termination\r\n"),
    ],
)
def test_answers_are_memcacheds(guarded: Server, sent: bytes, answered: bytes) -> None:
    with Connection(guarded.address) as connection:
        connection.send(sent)
        assert connection.read_exactly(len(answered)) == answered


def test_hashed_passwords(guarded: Server) -> None:
    with log_in(guarded, b"eve one") as connection:
        assert connection.set(b"k", b"v") == b"STORED"
    with Connection(guarded.address) as connection:
        # Commands after a login wait for its answer.
        connection.send(b"set a 0 0 7\r\neve one\r\nget k\r\n")
        assert connection.read_until(b"END\r\n") == b"STORED\r\nVALUE k 0 1\r\nv\r\nEND\r\n"


def test_a_wrong_password_and_an_unknown_user_look_alike(guarded: Server, timing: Timing) -> None:
    """Row 15: neither the answer nor its time tells whether there is such a user."""
    # Load does not change the server's CPU time. This is the ID that clock_getcpuclockid(3) returns.
    clock = timing.pick(idle=time.CLOCK_MONOTONIC, loaded=~guarded.process.pid << 3 | 2)

    def seconds(login: bytes) -> float:
        with Connection(guarded.address) as connection:
            start = time.clock_gettime(clock)
            assert connection.set(b"x", login) == REFUSED
            return time.clock_gettime(clock) - start

    # Each password is new, because a repeated one is refused without a hash.
    times = [[seconds(b"%b no-%d" % (user, number)) for user in (b"eve", b"bob", b"nobody")] for number in range(10)]
    # The least is what a busy machine adds nothing to.
    least = [min(column) for column in zip(*times, strict=True)]
    assert max(least) < 1.6 * min(least)


def test_a_client_is_answered_while_logins_are_pending(guarded: Server) -> None:
    waiting = [Connection(guarded.address) for _ in range(30)]
    sockets = [connection.socket for connection in waiting]
    with guarded.connect() as other:
        for number, connection in enumerate(waiting):
            connection.send(b"set a 0 0 9\r\neve no-%02d\r\n" % number)  # Equal passwords would share one hash.
        assert select.select(sockets, [], [], 20)[0], "hashing has begun"
        assert other.ask_line(b"mn\r\n") == b"MN"
        assert len(select.select(sockets, [], [], 0)[0]) < len(sockets)
    for connection in waiting:
        assert connection.read_line() == REFUSED
        connection.close()


@pytest.mark.timed
def test_logins_hold_nobody_up(guarded: Server) -> None:
    """While passwords are being hashed, others are served."""
    waiting = [Connection(guarded.address) for _ in range(30)]
    with guarded.connect() as other:
        for connection in waiting:
            connection.send(b"set a 0 0 9\r\neve wrong\r\n")
        start = time.monotonic()
        for _ in range(100):
            assert other.ask_line(b"mn\r\n") == b"MN"
        assert time.monotonic() - start < 0.5
    for connection in waiting:
        assert connection.read_line() == REFUSED
        connection.close()


def test_rights(guarded: Server) -> None:
    with guarded.connect() as owner, log_in(guarded, b"reader r") as reader:
        owner.set(b"r", b"1")
        assert reader.get(b"r") == b"1"
        for request in (
            b"set r 0 0 1\r\n2",
            b"set r 0 0 3000000\r\n" + b"x" * 3_000_000,
            b"ms r 1\r\n2",
            b"delete r",
            b"md r",
            b"incr r 1",
            b"touch r 1",
            b"gat 1 r",
            b"mg r v T1",
            b"ma r",
            b"flush_all",
            b"stats",
            b"shutdown",
            b"cache_memlimit 100",
            b"kiln hotkeys",
            b"refresh_certs",
        ):
            assert reader.ask_line(request + b"\r\n") == FORBIDDEN, request[:40]
        assert reader.ask_line(b"mn\r\n") == b"MN"
        assert owner.get(b"r") == b"1"


def test_a_prefix_is_all_there_is(route: Route) -> None:
    cache = route("guarded", SHOP)
    with cache.nodes[0].connect() as owner, cache.log_in(b"shop s") as shop:
        owner.set(b"other", b"1")
        assert shop.set(b"shop:a", b"2") == b"STORED"
        assert shop.get(b"shop:a") == b"2"
        for request in (
            b"get other",
            b"get shop:a other",
            b"set other 0 0 1\r\nx",
            b"mg b3RoZXI= v b",
            b"md other",
            b"md other q",
            b"mg other v q",
            b"ms other 1 q\r\nx",
            b"kiln hotkeys",
            b"kiln members",
            *(() if cache.is_near else ABOUT_THE_NODE),
        ):
            assert shop.ask_line(request + b"\r\n") == FORBIDDEN, request
        assert shop.ask_line(b"mg c2hvcDph v b\r\n") == b"VA 1"
        shop.read_line()
        shop.send(b"get" + b" shop:a" * 20_000 + b" other\r\n")
        assert b"VALUE other" not in shop.read_to_end()


def dumped(connection: Connection) -> set[bytes]:
    """The keys that each way to list them has."""
    dumps = [(b"lru_crawler metadump all", b"END\r\n"), (b"lru_crawler mgdump all", b"EN\r\n")]
    texts = [connection.ask(request + b"\r\n", end) for request, end in [*dumps, (b"stats cachedump 1 0", b"END\r\n")]]
    lists = [
        {unquote_to_bytes(key) for key in re.findall(rb"^key=(\S+)", texts[0], re.MULTILINE)},
        set(re.findall(rb"^mg (\S+)", texts[1], re.MULTILINE)),
        set(re.findall(rb"^ITEM (\S+)", texts[2], re.MULTILINE)),
    ]
    assert lists[0] == lists[1] == lists[2], lists
    return lists[0]


@pytest.fixture
def shared(tmp_path: Path) -> Iterator[Server]:
    """A node of its own for somebody whose keys have a prefix, and for somebody with all keys."""
    lines = hashed("bob", "se:cret", "--all-keys") + hashed("shop", "s", "--prefix", "shop:")
    file = secret_file(tmp_path / "users", lines)
    with Server("kiln", "-m", "64", "-t", "1", "-Y", str(file), login=b"bob se:cret") as running:
        yield running


def test_a_prefix_sees_and_flushes_its_own_keys_alone(shared: Server) -> None:
    with shared.connect() as owner, log_in(shared, b"shop s") as shop:
        for number in range(30):
            assert owner.set(b"other%d" % number, b"1" * 100) == b"STORED"
            if number < 10:
                assert shop.set(b"shop:%d" % number, b"2" * 100) == b"STORED"
        own = {b"shop:%d" % number for number in range(10)}
        assert dumped(shop) == own
        assert len(dumped(owner)) == 40
        assert [shop.get(b"shop:1"), shop.get(b"shop:none")] == [b"2" * 100, None]
        assert owner.get(b"other1") is not None

        def is_told() -> bool:
            told = shop.statistics()
            counts = [told[name] for name in ("curr_items", "cmd_get", "get_hits", "get_misses", "evictions")]
            return counts == ["10", "2", "1", "1", "0"] and 1000 < int(told["bytes"]) < 3000

        wait_until(is_told, lambda: f"its statistics are of its own keys: {shop.statistics()}")
        assert "curr_connections" not in shop.statistics()
        assert shop.ask_line(b"flush_all\r\n") == b"OK"
        assert dumped(owner) == {b"other%d" % number for number in range(30)}
        assert dumped(shop) == set()


def test_a_prefix_flushes_and_counts_its_own_keys(route: Route) -> None:
    cache = route("shared", SHOP)
    with cache.nodes[0].connect() as owner, cache.log_in(b"shop s") as shop:
        assert owner.set(b"other", b"1") == shop.set(b"shop:a", b"2") == b"STORED"
        cache.warm(b"other")
        assert [shop.get(b"shop:a") for _ in range(3)] == [b"2"] * 3

        def usage() -> tuple[str, int]:
            answer = json.loads(shop.ask(b"kiln usage\r\n", b"END\r\n").split(b"\r\n")[1])
            return answer["prefix"], answer["items"]

        wait_until(lambda: usage() == ("shop:", 1), lambda: str(usage()))
        for request in (b"kiln usage other", b"kiln flush other*", b"flush_all 100", b"ml other"):
            assert shop.ask_line(request + b"\r\n").startswith(b"CLIENT_ERROR "), request
        assert shop.ask_line(b"flush_all\r\n") == b"OK"
        assert [shop.get(b"shop:a"), owner.get(b"other")] == [None, b"1"]


def test_a_prefix_is_told_no_counts_where_nobody_counts(tmp_path: Path) -> None:
    file = secret_file(tmp_path / "users", PLAIN + hashed("shop", "s", "--prefix", "shop:"))
    options = ("-t", "1", "--hot-keys", "off", "-Y", str(file))
    with Server("kiln", *options, login=b"bob se:cret") as server, log_in(server, b"shop s") as shop:
        assert shop.set(b"shop:a", b"v") == b"STORED"
        assert set(shop.statistics()) == {"uptime", "time", "version", "limit_maxbytes"}


def test_a_key_that_ends_in_a_star_takes_the_right_to_flush(tmp_path: Path) -> None:
    """The star belongs to the user's prefix, and is none of the keys that would be deleted."""
    lines = hashed("worker", "w", "--rights", "read,write,delete") + hashed("bob", "se:cret", "--all-keys")
    file = secret_file(tmp_path / "users", lines + hashed("shop", "s", "--prefix", "shop:*"))
    with (
        Server("kiln", "-t", "1", "--wildcard-delete", "-Y", str(file), login=b"bob se:cret") as server,
        server.connect() as owner,
        log_in(server, b"shop s") as shop,
        log_in(server, b"worker w") as worker,
    ):
        assert owner.set(b"shop:1", b"v") == b"STORED"
        assert shop.set(b"shop:*1", b"v") == b"STORED"
        for user in (shop, worker):
            for request in (b"delete shop:*", b"md shop:*"):
                assert user.ask_line(request + b"\r\n").startswith(b"CLIENT_ERROR "), request
        assert [owner.get(b"shop:1"), owner.get(b"shop:*1")] == [b"v", b"v"]
        assert shop.ask_line(b"delete shop:**\r\n") == b"DELETED"
        assert [owner.get(b"shop:1"), owner.get(b"shop:*1")] == [b"v", None]
        assert owner.ask_line(b"delete shop:*\r\n") == b"DELETED"
        assert owner.get(b"shop:1") is None


def test_a_prefix_longer_than_a_key_flushes_nothing(tmp_path: Path) -> None:
    line = hashed("long", "l", "--prefix", "x" * 240).replace("x" * 240, "x" * 251)
    file = secret_file(tmp_path / "users", PLAIN + line)
    with Server("kiln", "-t", "1", "-Y", str(file), login=b"bob se:cret") as server, log_in(server, b"long l") as user:
        assert user.ask_line(b"flush_all\r\n").startswith(b"CLIENT_ERROR ")


def test_the_file_is_read_again(tmp_path: Path) -> None:
    file = secret_file(tmp_path / "users", "old:a\nkept:a\n")
    with Server("kiln", "-t", "1", "-Y", str(file), login=b"kept a") as server:
        old, kept = log_in(server, b"old a"), log_in(server, b"kept a")
        secret_file(file, "no colon\n")
        assert kept.ask_line(b"refresh_certs\r\n").startswith(b"SERVER_ERROR")
        assert old.ask_line(b"mn\r\n") == b"MN"
        secret_file(file, "new:b\nkept:a\n")
        server.process.send_signal(signal.SIGHUP)
        assert old.read_to_end() == b"", "who is not in the file any more has to go"
        assert kept.ask_line(b"mn\r\n") == b"MN"
        log_in(server, b"new b").close()
        with Connection(server.address) as late:
            assert late.set(b"x", b"old a") == REFUSED
        assert server.statistics()["auth_errors"] == "1"


def test_who_may_not_watch_any_more_sees_nothing(tmp_path: Path) -> None:
    eve = hashed("eve", "one").strip()
    file = secret_file(tmp_path / "users", f"bob:se:cret\n{eve}\n")
    with Server("kiln", "-t", "1", "-Y", str(file), login=b"bob se:cret") as server:
        watcher, admin = log_in(server, b"eve one"), log_in(server, b"bob se:cret")
        assert watcher.ask_line(b"watch fetchers\r\n") == b"OK"
        secret_file(file, f"bob:se:cret\n{eve} read\n")
        assert admin.ask_line(b"refresh_certs\r\n") == b"OK"
        assert watcher.read_to_end() == b""
        log_in(server, b"eve one").close()


def test_reloads_under_load(tmp_path: Path) -> None:
    """Row 8: a thousand readings of the file while clients log in."""
    file = secret_file(tmp_path / "users", PLAIN)
    with Server("kiln", "-t", "2", "-Y", str(file), login=b"bob se:cret") as server, server.connect() as admin:
        for _ in range(1_000):
            admin.send(b"refresh_certs\r\n")
            with server.connect() as connection:
                assert connection.ask_line(b"mn\r\n") == b"MN"
            assert admin.read_line() == b"OK"


@pytest.mark.parametrize(
    ("text", "words"),
    [
        ("", "lists no users"),
        ("bob\n", "line 1"),
        ("a:b\nbob:\n", "line 2"),
        ("b c:d\n", "spaces"),
        ("a:$scrypt$ln=4,r=8,p=1$AAAA$BBBB\n", "kiln auth hash"),
        (f"a:$scrypt$ln=14,r=8,p=1${'A' * 22}${'A' * 43} fly\n", "fly"),
        ("".join(f"u{n}:x\n" for n in range(1025)), "line 1025: it lists more than 1024 users"),
    ],
)
def test_a_wrong_file_is_told(tmp_path: Path, text: str, words: str) -> None:
    file = secret_file(tmp_path / "users", text)
    done = subprocess.run([kiln_binary(), "serve", "-p0", "-Y", file], capture_output=True, text=True, timeout=10)
    assert done.returncode == 78
    assert words in done.stderr
    file.chmod(0o644)
    done = subprocess.run([kiln_binary(), "serve", "-p0", "-Y", file], capture_output=True, text=True, timeout=10)
    assert "chmod 600" in done.stderr


@pytest.mark.parametrize(
    "words", [("#bob",), ("b:c",), ("bob", "--encoded", "--prefix", "50%"), ("bob", "--rights", "fly")]
)
def test_no_line_is_printed_that_a_node_would_refuse(words: tuple[str, ...]) -> None:
    done = subprocess.run([kiln_binary(), "auth", "hash", *words], capture_output=True, text=True, timeout=20)
    assert done.returncode == 64
    assert not done.stdout


def test_pymemcache_logs_in_by_its_first_set(guarded: Server) -> None:
    client = Client(guarded.address, timeout=10, default_noreply=False)
    assert client.set("anything", "bob se:cret")
    assert client.set("k", "v")
    assert client.get("k") == b"v"
    client.close()


def own_address() -> str:
    """One of this machine's addresses that is not its loopback: who comes from there counts as somebody else."""
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as probe:
        probe.connect(("192.0.2.1", 9))  # Nothing is sent.
        return probe.getsockname()[0]


def test_whoever_comes_from_elsewhere_changes_no_node(tmp_path: Path) -> None:
    try:
        address = own_address()
    except OSError:
        pytest.skip("this machine has no network")
    file = secret_file(tmp_path / "users", PLAIN + hashed("boss", "b", "--rights", "all"))
    with Server("kiln", "-l", "0.0.0.0:0", "-t", "1", "-A", "-Y", str(file), login=b"bob se:cret") as server:
        port = int(wait_until(lambda: re.findall(r"serving on 0\.0\.0\.0:(\d+)", server.log()), "it is logged")[0])
        for login, allowed in ((b"bob se:cret", False), (b"boss b", True)):
            with Connection((address, port)) as connection:
                assert connection.set(b"x", login) == b"STORED"
                assert connection.set(b"k", b"v") == b"STORED"
                for command in (b"cache_memlimit 64", b"verbosity 1", b"refresh_certs"):
                    answer = connection.ask_line(command + b"\r\n")
                    assert answer == (b"OK" if allowed else FORBIDDEN), command
        with Connection((address, port)) as connection:
            connection.set(b"x", b"bob se:cret")
            assert connection.ask_line(b"shutdown\r\n") == FORBIDDEN
        assert server.is_running()


def test_another_password_ends_the_sessions_of_the_former(tmp_path: Path) -> None:
    file = secret_file(tmp_path / "users", "bob:old\nann:same\n" + hashed("eve", "one"))
    with Server("kiln", "-t", "1", "-Y", str(file), login=b"ann same") as server:
        bob, ann, eve = (log_in(server, login) for login in (b"bob old", b"ann same", b"eve one"))
        secret_file(file, "bob:new\nann:same\n" + hashed("eve", "two"))
        server.process.send_signal(signal.SIGHUP)
        for connection in (bob, eve):
            assert connection.read_to_end() == b""
        assert ann.ask_line(b"mn\r\n") == b"MN"
        ann.close()


def test_a_user_can_have_two_hashed_passwords(tmp_path: Path) -> None:
    old, new = hashed("eve", "one", "--prefix", "e"), hashed("eve", "two", "--prefix", "e")
    file = secret_file(tmp_path / "users", "ann:same\n" + old)
    with Server("kiln", "-t", "1", "-Y", str(file), login=b"ann same") as server, log_in(server, b"eve one") as first:
        secret_file(file, "ann:same\n" + old + new)
        server.process.send_signal(signal.SIGHUP)
        with server.connect() as ann:
            wait_until(lambda: "old_password:eve@127.0.0.1" in ann.statistics("security"), "the old login is listed")
        with log_in(server, b"eve two") as second, log_in(server, b"eve one") as third:
            for connection in (first, second, third):
                assert connection.set(b"e", b"v") == b"STORED"
                assert connection.set(b"other", b"v") != b"STORED"
            secret_file(file, "ann:same\n" + new)
            server.process.send_signal(signal.SIGHUP)
            assert first.read_to_end() == third.read_to_end() == b""
            assert second.ask_line(b"mn\r\n") == b"MN"


def test_a_second_line_with_other_limits_and_a_third_line_are_refused(tmp_path: Path) -> None:
    text = hashed("eve", "one", "--rights", "read")
    others = ["eve:two\n", text, hashed("eve", "two"), hashed("eve", "two", "--rights", "read", "--prefix", "e")]
    others.append(hashed("eve", "two", "--rights", "read") + hashed("eve", "three", "--rights", "read"))
    for lines in ["eve:two\n" + text, *(text + other for other in others)]:
        file = secret_file(tmp_path / "users", lines)
        done = subprocess.run([kiln_binary(), "serve", "-p", "0", "-Y", file], capture_output=True, text=True, timeout=20)
        assert done.returncode == 78
        assert "is already listed" in done.stderr


@pytest.mark.parametrize("piece", [1, 1000, 100_000])
def test_sets_behind_a_hashed_login_over_tls(
    authority: Authority, identity: tuple[Path, Path], tmp_path: Path, piece: int
) -> None:
    """Row 23: what the session has decrypted waits while the password is checked elsewhere."""
    file = secret_file(tmp_path / "users", PLAIN + hashed("eve", "one"))
    sets = b"".join(b"set p%d 0 0 %d\r\n%b\r\n" % (i, i, b"v" * i) for i in range(150))
    request = b"set x 0 0 7\r\neve one\r\n" + sets
    flags = ("-t", "1", "-Y", str(file), *tls_options(identity))
    with Server("kiln", *flags, context=authority.context(), login=b"bob se:cret") as server:
        with Connection(server.address, context=server.context) as connection:
            connection.send_pieces(request[at : at + piece] for at in range(0, len(request), piece))
            assert connection.read_exactly(151 * 8) == b"STORED\r\n" * 151
