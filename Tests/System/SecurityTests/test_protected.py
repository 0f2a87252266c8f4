"""Tests what a node refuses without protection, and Kiln's own commands on a protected one."""

import json
import os
import socket
import subprocess
import urllib.error
import urllib.request
from base64 import b64encode
from collections.abc import Iterator
from pathlib import Path

import pytest

from blackbox.certificates import Authority, tls_options
from blackbox.servers import LOGIN, Server, kiln_binary
from blackbox.wire import Connection


def kiln(*arguments: str, password: str = "se:cret") -> subprocess.CompletedProcess[str]:
    environment = {**os.environ, "KILN_PASSWORD": password}
    return subprocess.run(
        [kiln_binary(), *arguments], env=environment, capture_output=True, text=True, timeout=60, check=False
    )


@pytest.fixture(scope="module")
def fortress(authority: Authority, identity: tuple[Path, Path], users: Path) -> Iterator[Server]:
    """TLS with client certificates, and passwords."""
    flags = ["--tls-cert", str(identity[0]), "--tls-key", str(identity[1]), "--tls-ca", str(authority.certificate)]
    context = authority.context(authority.sign("tool"))
    with Server("kiln", "-t", "1", "-Y", str(users), *flags, context=context, login=LOGIN) as running:
        yield running


@pytest.fixture(scope="module")
def credentials(fortress: Server, authority: Authority) -> list[str]:
    files = [str(authority.folder / f"tool.{end}") for end in ("pem", "key")]
    return ["--server", fortress.name, "--ca-file", str(authority.certificate), "--cert", files[0], "--key", files[1]]


def test_every_command_gets_in(credentials: list[str], tmp_path: Path) -> None:
    entry = [*credentials, "--user", "bob"]
    assert kiln("set", "k", "v", *entry).returncode == 0
    assert json.loads(kiln("get", "k", "-o", "json", *entry).stdout)["items"][0]["value"] == "v"
    assert kiln("stats", *entry).returncode == 0
    assert kiln("hotkeys", *entry).returncode == 0
    assert json.loads(kiln("top", "--answers", "1", *entry).stdout.splitlines()[0])
    password = tmp_path / "password"
    password.write_text("se:cret\n")
    assert kiln("delete", "k", *entry, "--password-file", str(password), password="wrong").returncode == 0


def test_who_lacks_something_is_told_what(credentials: list[str], fortress: Server) -> None:
    wrong = kiln("get", "k", *credentials, "--user", "bob", password="wrong")
    assert wrong.returncode == 69
    assert "authentication failure" in wrong.stderr
    nobody = kiln("get", "k", *credentials)
    assert "unauthenticated" in nobody.stderr
    plain = kiln("get", "k", "--server", fortress.name)
    assert plain.returncode != 0
    stranger = kiln("get", "k", "--server", fortress.name, "--tls", "--user", "bob")
    assert "certificate verify failed" in stranger.stderr


def test_bench_over_tls(credentials: list[str]) -> None:
    done = kiln(
        *("bench", "--time", "0.5", "--warmup", "0", "--clients", "4", "--pipeline", "16", "--key-count", "1000"),
        *("-o", "json", *credentials, "--user", "bob"),
    )
    # Exit code 1 with results: the generator itself had too little processor.
    assert done.returncode in (0, 1), done.stderr
    run = json.loads(done.stdout)["runs"][-1]
    assert run["errors"] == 0
    assert run["requests"] > 100


@pytest.mark.parametrize("listen", ["0.0.0.0", "[::]"])
def test_a_network_needs_protection(listen: str) -> None:
    done = kiln("serve", "-l", listen, "-p", "0")
    assert done.returncode == 78
    assert "--auth-file" in done.stderr
    assert "--insecure" in done.stderr
    pages = kiln("serve", "-p", "0", "--http-listen", f"{listen}:0")
    assert pages.returncode == 78
    assert "admin pages" in pages.stderr


def test_encryption_alone_keeps_nobody_out(identity: tuple[Path, Path]) -> None:
    done = kiln("serve", "-l", "0.0.0.0", "-p", "0", "--tls-cert", str(identity[0]), "--tls-key", str(identity[1]))
    assert done.returncode == 78
    assert "--tls-ca" in done.stderr


def test_protection_or_a_word_is_enough(authority: Authority, identity: tuple[Path, Path], users: Path) -> None:
    for flags in (
        ["--insecure"],
        ["-Y", str(users)],
        ["--tls-cert", str(identity[0]), "--tls-key", str(identity[1]), "--tls-ca", str(authority.certificate)],
    ):
        context = authority.context(authority.sign("tool")) if "--tls-cert" in flags else None
        login = LOGIN if "-Y" in flags else b""
        with Server("kiln", "-l", "0.0.0.0:0", "-t", "1", *flags, context=context, login=login) as server:
            assert server.is_running()
            with server.connect() as connection:
                connection.send(b"kiln status\r\n")
                status = connection.read_until(b"END\r\n")
            assert (b"need no login" in status, b"sent unencrypted" in status) == ("--insecure" in flags, "-Y" in flags)
            # With client certificates nothing is left to be said.
            assert ("warning" in server.log()) == ("--tls-cert" not in flags)


def test_the_pages_ask_for_the_same_users(users: Path) -> None:
    def ask(path: str, login: str = "") -> int:
        headers = {"Authorization": "Basic " + b64encode(login.encode()).decode()} if login else {}
        request = urllib.request.Request(f"http://127.0.0.1:{server.http_port}{path}", headers=headers)
        try:
            with urllib.request.urlopen(request, timeout=20) as reply:
                return int(reply.status)
        except urllib.error.HTTPError as error:
            return error.code

    with Server("kiln", "-t", "1", "-Y", str(users), login=LOGIN) as server:
        assert ask("/healthz") == ask("/readyz") == 200
        for path in ("/", "/metrics", "/api/v1/hotkeys"):
            assert ask(path) == ask(path, "bob:wrong") == ask(path, "eve:se:cret") == 401
            assert ask(path, "bob:se:cret") == 200


def asks_who_is_there(client: socket.socket) -> None:
    client.sendall(b"get a\r\nset x 0 0 %d\r\n%b\r\nmn\r\n" % (len(LOGIN), LOGIN))
    with client.makefile("rb") as replies:
        assert replies.readline() == b"CLIENT_ERROR unauthenticated\r\n"
        assert [replies.readline() for _ in range(2)] == [b"STORED\r\n", b"MN\r\n"]


def test_every_listener_of_clients_wants_the_login(
    authority: Authority, identity: tuple[Path, Path], users: Path, tmp_path: Path
) -> None:
    """Row 14: it belongs to the node, so another way in is no way around it."""
    flags = ("-t", "1", "-Y", str(users))
    encrypted = (*tls_options(identity), "-l", "notls:127.0.0.1:0")
    with Server("kiln", *flags, *encrypted, context=authority.context(), login=LOGIN) as server:
        for port, context in zip(server.client_ports, (server.context, None), strict=True):
            with Connection(("127.0.0.1", port), context=context) as connection:
                asks_who_is_there(connection.socket)
    path = tmp_path / "socket"
    with Server("kiln", *flags, unix_socket=path), socket.socket(socket.AF_UNIX) as client:
        client.settimeout(20)
        client.connect(str(path))
        asks_who_is_there(client)
