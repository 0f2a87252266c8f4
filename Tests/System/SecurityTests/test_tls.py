"""TLS on the clients' port: files, versions, deadlines, reloading, and bytes in pieces of any size."""

import contextlib
import os
import signal
import socket
import ssl
import subprocess
import time
from collections.abc import Callable
from pathlib import Path

import pytest

from blackbox.certificates import Authority
from blackbox.servers import Server, kiln_binary
from blackbox.waiting import wait_until
from blackbox.wire import Connection

Identity = tuple[Path, Path]


def tls_flags(identity: Identity, *more: str) -> tuple[str, ...]:
    return ("-t", "1", "--tls-cert", str(identity[0]), "--tls-key", str(identity[1]), *more)


@pytest.mark.parametrize("size", [1, 700, 16_384, 16_385, 100_000, 1_000_000])
def test_values_in_one_record_in_many_and_from_pinned_memory(server: Server, size: int) -> None:
    value = os.urandom(size)
    with server.connect() as connection:
        assert connection.set(b"v", value) == b"STORED"
        assert connection.get(b"v") == value
        connection.send(b"get v\r\n" * 5 + b"mn\r\n")
        answer = b"VALUE v 0 %d\r\n%b\r\nEND\r\n" % (size, value)
        assert connection.read_exactly(5 * len(answer) + 4) == answer * 5 + b"MN\r\n"


def test_a_value_and_the_commands_behind_it_come_in_one_record(server: Server) -> None:
    """An upload that ends in the middle of a record leaves the rest to the commands behind it."""
    with server.connect() as connection:
        for size in (65_536, 70_000, 90_001, 200_003):
            behind = b"mn\r\nset small 0 0 1\r\ny\r\nget small\r\n"
            connection.send(b"set big 0 0 %d\r\n%b\r\n" % (size, b"x" * size) + behind)
            answer = b"STORED\r\nMN\r\nSTORED\r\nVALUE small 0 1\r\ny\r\nEND\r\n"
            assert connection.read_exactly(len(answer)) == answer


def test_a_client_that_reads_late_gets_everything(server: Server) -> None:
    value = os.urandom(1_000_000)
    with server.connect() as connection:
        connection.set(b"late", value)
        connection.send(b"get late\r\n" * 20)
        time.sleep(0.5)
        answer = b"VALUE late 0 %d\r\n%b\r\nEND\r\n" % (len(value), value)
        for _ in range(20):
            assert connection.read_exactly(len(answer)) == answer
        with server.connect() as other:
            assert other.get(b"late") == value


def test_what_sessions_hold_back_counts_as_memory(server: Server) -> None:
    def buffers() -> int:
        return int(server.statistics()["kiln_buffer_bytes"])

    with server.connect() as writer:
        writer.set(b"held", b"x" * 1_000_000)
    clients = [server.connect() for _ in range(16)]
    before = buffers()
    for client in clients:
        client.send(b"get held\r\n" * 20)
    # Encrypted already, and not taken by the socket: up to four records each.
    wait_until(lambda: buffers() > before + (128 << 10), "what clients do not read is counted")
    for client in clients:
        client.close()
    wait_until(lambda: buffers() < before, "it is counted no more")


def test_one_byte_of_the_session_at_a_time(server: Server, authority: Authority) -> None:
    """A record that comes in single bytes is put together."""
    incoming, outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
    session = authority.context().wrap_bio(incoming, outgoing, server_hostname="127.0.0.1")
    with socket.create_connection(server.address, 10) as raw:
        raw.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)

        def talk(step: Callable[[], object]) -> object:
            while True:
                try:
                    result = step()
                except ssl.SSLWantReadError:
                    result = None
                for byte in outgoing.read():
                    raw.sendall(bytes([byte]))
                if result is not None:
                    return result
                incoming.write(raw.recv(65536))

        talk(lambda: session.do_handshake() or True)
        talk(lambda: session.write(b"set one 0 0 3\r\nabc\r\nget one\r\n"))
        reply = b""
        while not reply.endswith(b"END\r\n"):
            reply += bytes(talk(lambda: session.read(4096)))  # type: ignore[call-overload]
        assert reply == b"STORED\r\nVALUE one 0 3\r\nabc\r\nEND\r\n"


@pytest.mark.filterwarnings("ignore:ssl.TLSVersion")
def test_versions(server: Server, authority: Authority) -> None:
    for version, name in ((ssl.TLSVersion.TLSv1_2, "TLSv1.2"), (ssl.TLSVersion.TLSv1_3, "TLSv1.3")):
        context = authority.context()
        context.minimum_version = context.maximum_version = version
        with Connection(server.address, context=context) as connection:
            assert connection.ask_line(b"mn\r\n") == b"MN"
            assert isinstance(connection.socket, ssl.SSLSocket)
            assert connection.socket.version() == name
    old = authority.context()
    old.minimum_version = ssl.TLSVersion.TLSv1
    old.maximum_version = ssl.TLSVersion.TLSv1_1
    old.set_ciphers("ALL:@SECLEVEL=0")
    with pytest.raises((ssl.SSLError, ConnectionError)):
        Connection(server.address, context=old)


def test_who_does_not_speak_tls_is_hung_up_on(server: Server) -> None:
    errors = int(server.statistics()["ssl_handshake_errors"])
    for request in (b"get a\r\n", b"GET / HTTP/1.1\r\nHost: a\r\n\r\n", b"\x16\x03\x01\xff\xff" + b"x" * 300):
        with Connection(server.address) as plain:
            plain.send(request)
            assert b"VALUE" not in plain.read_to_end()
    assert int(server.statistics()["ssl_handshake_errors"]) == errors + 3


def test_who_announces_a_long_greeting_is_hung_up_on(server: Server) -> None:
    """OpenSSL would make room for all of it at once."""
    for head in (b"\x16\x03\x01\x00\x04\x01\x02\x01\x40", b"\x16\x03\x01\x00\x01\x01"):
        with Connection(server.address, timeout=3) as greedy:
            greedy.send(head)
            assert greedy.read_to_end() == b""


def test_a_long_greeting_may_not_come_second_either(server: Server) -> None:
    """After an alert, or after a greeting that the server asks to have again."""
    long_greeting = b"\x16\x03\x03\x00\x04\x01\x02\x01\x40"
    with Connection(server.address, timeout=3) as greedy:
        greedy.send(b"\x15\x03\x01\x00\x02\x01\x00" + long_greeting)
        assert greedy.read_to_end() == b""
    # TLS 1.3, one suite, all the groups that there are, and a share of none of them.
    extensions = b"\x00\x2b\x00\x03\x02\x03\x04" + b"\x00\x0a\x00\x04\x00\x02\x00\x17"
    extensions += b"\x00\x0d\x00\x06\x00\x04\x04\x03\x08\x04" + b"\x00\x33\x00\x02\x00\x00"
    body = b"\x03\x03" + bytes(range(32)) + b"\x20" + bytes(32) + b"\x00\x02\x13\x01\x01\x00"
    body += len(extensions).to_bytes(2, "big") + extensions
    greeting = b"\x01" + len(body).to_bytes(3, "big") + body
    with Connection(server.address, timeout=3) as greedy:
        greedy.send(b"\x16\x03\x01" + len(greeting).to_bytes(2, "big") + greeting)
        assert greedy.socket.recv(5)[:1] == b"\x16"  # "Once more, with a share of that group."
        greedy.send(b"\x14\x03\x03\x00\x01\x01" + long_greeting)
        start = time.monotonic()
        greedy.read_to_end()
        assert time.monotonic() - start < 2


def test_a_good_bye_may_come_with_the_last_command(server: Server, authority: Authority) -> None:
    incoming, outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
    session = authority.context().wrap_bio(incoming, outgoing, server_hostname="127.0.0.1")
    with socket.create_connection(server.address, 3) as raw:
        while True:
            try:
                session.do_handshake()
                break
            except ssl.SSLWantReadError:
                raw.sendall(outgoing.read())
                incoming.write(raw.recv(65536))
        raw.sendall(outgoing.read())
        session.write(b"set bye 0 0 1 noreply\r\nv\r\n")
        with pytest.raises(ssl.SSLWantReadError):
            session.unwrap()
        raw.sendall(outgoing.read())
        while raw.recv(65536):
            pass
    with server.connect() as connection:
        assert connection.get(b"bye") == b"v"


def test_a_handshake_has_five_seconds(server: Server) -> None:
    with Connection(server.address) as silent, Connection(server.address) as slow:
        start = time.monotonic()
        for byte in (b"\x16", b"\x03", b"\x03"):  # Bytes now and then do not help.
            slow.send(byte)
            time.sleep(1)
        assert silent.read_to_end() == b""
        assert slow.read_to_end() == b""
        assert 3.5 < time.monotonic() - start < 8


def test_client_certificates(authority: Authority, identity: Identity, tmp_path: Path) -> None:
    stranger = Authority(tmp_path, "stranger").sign("client")
    good = authority.context(authority.sign("client"))
    with Server("kiln", *tls_flags(identity, "--tls-ca", str(authority.certificate)), context=good) as server:
        with server.connect() as connection:
            assert connection.set(b"k", b"v") == b"STORED"
        for context in (authority.context(), authority.context(stranger)):
            with pytest.raises((ssl.SSLError, ConnectionError, OSError)):
                connection = Connection(server.address, context=context)
                # With TLS 1.3 the client hears of it after its own handshake.
                connection.ask_line(b"get k\r\n")


def test_certificates_change_while_clients_are_served(authority: Authority, tmp_path: Path) -> None:
    """SIGHUP and refresh_certs; a file that is no certificate changes nothing."""

    def issuer(server: Server, context: ssl.SSLContext) -> str:
        with Connection(server.address, context=context) as connection:
            assert isinstance(connection.socket, ssl.SSLSocket)
            subject = connection.socket.getpeercert()["subject"]  # type: ignore[index]
            return str(subject[0][0][1])

    files = (tmp_path / "node.pem", tmp_path / "node.key")

    def install(name: str) -> None:
        for source, target in zip(authority.sign(name), files, strict=True):
            target.write_bytes(source.read_bytes())

    context = authority.context()
    install("first")
    with Server("kiln", *tls_flags(files), context=context) as server, server.connect() as old:
        assert issuer(server, context) == "first"
        install("second")
        server.process.send_signal(signal.SIGHUP)
        wait_until(lambda: issuer(server, context) == "second", "the new certificate")
        install("third")
        assert old.ask_line(b"refresh_certs\r\n") == b"OK"
        assert issuer(server, context) == "third"
        files[0].write_text("nonsense")
        assert old.ask_line(b"refresh_certs\r\n").startswith(b"SERVER_ERROR")
        assert issuer(server, context) == "third"
        assert old.set(b"k", b"v") == b"STORED"


def test_files_that_could_not_be_read_are_tried_again(authority: Authority, tmp_path: Path) -> None:
    def subject(server: Server) -> str:
        with Connection(server.address, context=authority.context()) as connection:
            assert isinstance(connection.socket, ssl.SSLSocket)
            return str(connection.socket.getpeercert()["subject"][0][0][1])  # type: ignore[index]

    settings = tmp_path / "kiln.conf"

    def name(certificate: Path, key: Path) -> None:
        settings.write_text(f"threads = 1\ntls-cert = {certificate}\ntls-key = {key}\n")

    name(*authority.sign("before"))
    with Server("kiln", "--config", str(settings), context=authority.context()) as server:
        late = (tmp_path / "late.pem", tmp_path / "late.key")
        name(*late)
        server.process.send_signal(signal.SIGHUP)
        wait_until(lambda: "keeping the previous ones" in server.log(), "the missing file is told")
        assert subject(server) == "before"
        for source, target in zip(authority.sign("after"), late, strict=True):
            target.write_bytes(source.read_bytes())
        server.process.send_signal(signal.SIGHUP)
        wait_until(lambda: subject(server) == "after", "the new certificate")


def test_a_reload_does_not_let_strangers_in(authority: Authority, identity: Identity, tmp_path: Path) -> None:
    """A node that only certificates protect would refuse to start without them."""
    settings = tmp_path / "kiln.conf"
    common = f"threads = 1\ntls-cert = {identity[0]}\ntls-key = {identity[1]}\n"
    settings.write_text(common + f"tls-ca = {authority.certificate}\n")
    context = authority.context(authority.sign("somebody"))
    with Server("kiln", "--config", str(settings), "-l", "0.0.0.0:0", context=context) as server:
        settings.write_text(common)
        server.process.send_signal(signal.SIGHUP)
        wait_until(lambda: "keeping the previous ones" in server.log(), "the refusal is told")
        with Connection(("127.0.0.1", server.client_ports[1]), context=context) as known:
            assert known.set(b"k", b"v") == b"STORED"
        with pytest.raises(OSError), Connection(
            ("127.0.0.1", server.client_ports[1]), context=authority.context()
        ) as stranger:
            stranger.ask_line(b"get k\r\n")


def test_who_says_good_bye_does_not_wait_for_a_value_any_more(server: Server) -> None:
    with server.connect() as winner:
        assert winner.ask_line(b"mg awaited N30\r\n") == b"HD W"
        waiting = [server.connect() for _ in range(5)]
        for connection in waiting:
            connection.send(b"mg awaited v N30 P30000\r\n")
        count = int(winner.statistics()["curr_connections"])
        for connection in waiting:
            assert isinstance(connection.socket, ssl.SSLSocket)
            connection.socket.settimeout(0.1)
            with contextlib.suppress(OSError):
                connection.socket.unwrap()  # Says good-bye, and gets no answer.
            connection.close()
        wait_until(lambda: int(winner.statistics()["curr_connections"]) <= count - 5, "their places to be free")


def test_a_key_that_others_may_read_is_told(authority: Authority, tmp_path: Path) -> None:
    certificate, key = authority.sign("node")
    key.chmod(0o644)
    with Server("kiln", *tls_flags((certificate, key)), context=authority.context()) as server:
        assert f"chmod 600 {key}" in server.log()
    key.chmod(0o600)
    with Server("kiln", *tls_flags((certificate, key)), context=authority.context()) as server:
        assert "chmod 600" not in server.log()


def test_one_address_may_stay_plain(authority: Authority, identity: Identity) -> None:
    """memcached's notls:."""
    flags = tls_flags(identity, "-l", "notls:127.0.0.1:0")
    with Server("kiln", *flags, context=authority.context()) as server:
        with server.connect() as connection:
            assert connection.set(b"k", b"v") == b"STORED"
        plain = server.client_ports[1]
        with Connection(("127.0.0.1", plain)) as connection:
            assert connection.get(b"k") == b"v"


@pytest.mark.parametrize(
    ("flags", "words"),
    [
        (["-Z"], "--tls-cert"),
        (["--tls-cert", "/nowhere.pem"], "/nowhere.pem"),
        (["--tls-cert", "CERT", "--tls-key", "KEY", "--tls-verify", "require"], "--tls-ca"),
        (["--tls-cert", "CERT", "--tls-key", "KEY", "--tls-ciphers", "none-such"], "none-such"),
    ],
)
def test_what_cannot_be_used_is_told(identity: Identity, flags: list[str], words: str) -> None:
    flags = [{"CERT": str(identity[0]), "KEY": str(identity[1])}.get(flag, flag) for flag in flags]
    done = subprocess.run([kiln_binary(), "serve", "-p0", *flags], capture_output=True, text=True, timeout=10)
    assert done.returncode == 78
    assert words in done.stderr


def test_many_clients_greet_at_once(server: Server) -> None:
    connections = [server.connect() for _ in range(100)]
    for index, connection in enumerate(connections):
        connection.send(b"set c%d 0 0 2\r\nok\r\n" % index)
    for connection in connections:
        assert connection.read_line() == b"STORED"
        connection.close()
    wait_until(lambda: server.open_file_count() < 60, "the connections to be gone")
