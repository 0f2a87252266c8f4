"""Tests the effects of memcached's options and signals on a node."""

import json
import re
import signal
import socket
import ssl
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from blackbox.certificates import Authority, tls_options
from blackbox.servers import Server, kiln_binary
from blackbox.wire import Connection, ServerClosed
from image import Image


def writable_bytes(server: Server) -> int:
    """Private memory that may be written to: what a system counts that grants no more than it has."""
    maps = Path(f"/proc/{server.process.pid}/maps").read_text()
    ranges = re.findall(r"^([0-9a-f]+)-([0-9a-f]+) rw.p", maps, re.MULTILINE)
    return sum(int(end, 16) - int(start, 16) for start, end in ranges)


def test_the_memory_limit_rises_as_far_as_the_machine_goes_and_costs_nothing_before_it_is_used() -> None:
    with Server("kiln", "-m", "64", "-t", "1") as server, server.connect() as connection:
        before = writable_bytes(server)
        for megabytes in (256, 257, 1024, 8192):
            assert connection.ask_line(b"cache_memlimit %d\r\n" % megabytes) == b"OK"
        assert server.statistics()["limit_maxbytes"] == str(8192 << 20)
        assert writable_bytes(server) - before < 64 << 20
        # More than was stored under the first limit: nothing is evicted.
        for number in range(120):
            assert connection.set(b"large-%d" % number, b"x" * 1_000_000) == b"STORED"
        statistics = server.statistics()
        assert (statistics["curr_items"], statistics["evictions"]) == ("120", "0")
        assert connection.ask_line(b"cache_memlimit 999999999\r\n").startswith(b"MEMLIMIT_ADJUST_FAILED")
        assert server.statistics()["limit_maxbytes"] == str(8192 << 20)


def test_sigusr1_stops_a_node_in_good_order(tmp_path: Path) -> None:
    with Server("kiln", "-t", "1", "-P", str(tmp_path / "pid")) as server:
        server.process.send_signal(signal.SIGUSR1)
        assert server.process.wait(timeout=20) == 0
        assert not (tmp_path / "pid").exists()
        assert json.loads(server.log().splitlines()[-1])["message"] == "node stopped"


@pytest.mark.parametrize(("user", "expected"), [("11211", "11211"), ("0", "0"), ("nobody", "65534")])
def test_a_user_may_be_a_number_that_the_machine_has_no_name_for(user: str, expected: str) -> None:
    command = [kiln_binary(), "serve", "-p", "0", "-t", "1", "--http-listen", "off", "-u", user]
    with subprocess.Popen(command, stderr=subprocess.PIPE) as process:
        try:
            assert b"serving on" in process.stderr.readline()
            status = Path(f"/proc/{process.pid}/status").read_text()
            assert re.search(rf"^Uid:(\t{expected}){{4}}$", status, re.MULTILINE), status
        finally:
            process.terminate()


def test_prefixes_and_sizes_are_counted_from_the_start() -> None:
    with Server("kiln", "-t", "1", "-D", "/", "-o", "track_sizes") as server, server.connect() as connection:
        connection.set(b"a/b:c", b"x")
        assert connection.ask(b"stats detail dump\r\n", b"END\r\n").startswith(b"PREFIX a get 0 hit 0 set 1 del 0")
        settings = connection.statistics("settings")
        assert (settings["stat_key_prefix"], settings["detail_enabled"]) == ("/", "yes")
        assert "sizes_status" not in connection.statistics("sizes")


@pytest.mark.parametrize("flags", [(), ("-r",)])
def test_a_crash_leaves_a_core_dump_only_where_it_is_asked_for(flags: tuple[str, ...]) -> None:
    with Server("kiln", "-t", "1", *flags) as server:
        limits = Path(f"/proc/{server.process.pid}/limits").read_text()
        soft, hard = re.search(r"^Max core file size +(\S+) +(\S+)", limits, re.MULTILINE).groups()
        # Linux ignores a limit of 0 if dumps are piped to a program. A limit of 1 stops those too.
        assert soft == (hard if flags or hard == "0" else "1")
        assert ("no core dump" in server.log()) == (bool(flags) and hard == "0")


def test_a_node_that_cannot_set_a_core_limit_of_1_is_not_dumpable(image: Image) -> None:
    node = image.words([*image.entry, "-p", "0", "-t", "1", "--http-listen", "off"])
    with subprocess.Popen(["prlimit", "--core=0:0", *node], stderr=subprocess.PIPE) as process:
        try:
            assert b"serving on" in process.stderr.readline()
            status = Path(f"/proc/{process.pid}/status")
            assert "Uid:\t11211\t" in status.read_text()
            # Root owns the files of a process that is not dumpable; see proc(5).
            assert status.stat().st_uid == 0
        finally:
            process.terminate()


def test_a_unit_after_the_memory_limit_and_a_repeated_address_are_accepted() -> None:
    with Server("kiln", "-t", "1", "-m", "200M", "-l", "127.0.0.1") as server:
        assert server.statistics()["limit_maxbytes"] == str(200 << 20)
        assert server.client_ports == [server.port]


# MARK: Addresses with rules of their own


@pytest.fixture(scope="module")
def addresses(authority: Authority, identity: tuple[Path, Path]) -> Iterator[list[int]]:
    """The ports of a node with one address of each kind: notls, btls and mtls."""
    kinds = "notls:127.0.0.1:0,btls:127.0.0.1:0,mtls:proto[ascii]:tag_tools_:127.0.0.1:0"
    flags = (*tls_options(identity), "-o", f"ssl_ca_cert={authority.certificate}", "-l", kinds)
    with Server("kiln", "-t", "1", *flags, context=authority.context()) as server:
        yield server.client_ports[1:]


def answers(port: int, context: ssl.SSLContext | None) -> bool:
    try:
        with Connection(("127.0.0.1", port), context=context) as connection:
            return connection.ask_line(b"version\r\n").startswith(b"VERSION")
    except (OSError, ServerClosed):
        return False


def test_addresses_have_rules_of_their_own_for_certificates(authority: Authority, addresses: list[int]) -> None:
    plain, encrypted, known = addresses
    contexts = [None, authority.context(), authority.context(authority.sign("known"))]
    assert answers(plain, None)
    assert [answers(encrypted, context) for context in contexts] == [False, True, True]
    assert [answers(known, context) for context in contexts] == [False, False, True]


def test_a_session_without_a_certificate_does_not_go_on_where_one_is_needed(
    authority: Authority, addresses: list[int]
) -> None:
    context = authority.context()
    context.maximum_version = ssl.TLSVersion.TLSv1_2

    def session(port: int, former: ssl.SSLSession | None) -> ssl.SSLSession | None:
        with socket.create_connection(("127.0.0.1", port), 20) as plain:
            with context.wrap_socket(plain, server_hostname="localhost", session=former) as encrypted:
                encrypted.sendall(b"mn\r\n")
                assert encrypted.recv(10) == b"MN\r\n"
                return encrypted.session

    _, encrypted, known = addresses
    former = session(encrypted, None)
    assert session(encrypted, former) is not None
    with pytest.raises(OSError):
        session(known, former)


def test_an_address_that_asks_for_tls_is_refused_without_a_certificate() -> None:
    command = [kiln_binary(), "serve", "-p", "0", "-l", "mtls:127.0.0.1"]
    done = subprocess.run(command, capture_output=True, text=True, timeout=20, check=False)
    assert done.returncode == 78 and "-l requires TLS on 127.0.0.1" in done.stderr
