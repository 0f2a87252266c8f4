"""The admin port of a node with a certificate answers HTTPS too."""

import http.client
import signal
import socket
import ssl
from base64 import b64encode
from pathlib import Path

import pytest

from blackbox.certificates import Authority, tls_options
from blackbox.network import Network
from blackbox.servers import LOGIN, Server
from blackbox.waiting import wait_until


def status(port: int, context: ssl.SSLContext | None, host: str = "127.0.0.1", **headers: str) -> int | None:
    """Returns the status of /metrics, or None if the node closes the connection."""
    connection = (
        http.client.HTTPSConnection(host, port, context=context, timeout=20)
        if context
        else http.client.HTTPConnection(host, port, timeout=20)
    )
    try:
        # The second request shows that the first answer, of several records, was complete.
        for _ in range(2):
            connection.request("GET", "/metrics", headers=headers)
            answer = connection.getresponse()
            assert (b"\nkiln_ready " in answer.read()) == (answer.status == 200)
        return answer.status
    except (ConnectionError, ssl.SSLError):
        return None
    finally:
        connection.close()


def test_both_protocols_ask_for_the_login(authority: Authority, identity: tuple[Path, Path], users: Path) -> None:
    flags = (*tls_options(identity), "-t", "1", "-Y", str(users))
    with Server("kiln", *flags, context=authority.context(), login=LOGIN) as server:
        login = "Basic " + b64encode(LOGIN.replace(b" ", b":", 1)).decode()
        for context in (None, authority.context()):
            assert status(server.http_port, context) == 401
            assert status(server.http_port, context, Authorization=login) == 200
        for garbage in (b"\x16\x03\x01\x00\x05hello", b"\x16\x03\x01\x00\x04\x01\xff\xff\xff"):
            with socket.create_connection(("127.0.0.1", server.http_port), 20) as client:
                client.sendall(garbage)
                assert b"HTTP" not in client.makefile("rb").read()
        assert status(server.http_port, authority.context(), Authorization=login) == 200


@pytest.fixture
def address():
    """An address that is not loopback, in a network that only this test has."""
    network = Network(1)
    try:
        with network.inside(0):
            yield Network.address(0)
    finally:
        network.close()


def test_without_accounts_a_network_needs_a_client_certificate(
    authority: Authority, identity: tuple[Path, Path], tmp_path: Path, address: str
) -> None:
    settings = tmp_path / "kiln.conf"
    unchecked = f"tls-cert = {identity[0]}\ntls-key = {identity[1]}\nhttp-listen = 0.0.0.0:31211\n"
    settings.write_text(f"{unchecked}tls-ca = {authority.certificate}\n")
    known, unknown = authority.context(identity), authority.context()
    known.check_hostname = unknown.check_hostname = False
    with Server("kiln", "-t", "1", "--config", str(settings), context=known) as server:
        port = server.http_port
        assert [status(port, context, address) for context in (known, unknown, None)] == [200, None, None]
        assert status(port, None) == 200

        settings.write_text(unchecked)
        server.process.send_signal(signal.SIGHUP)
        wait_until(lambda: status(port, unknown) == 200, "the node has reloaded")
        assert status(port, unknown, address) is None
