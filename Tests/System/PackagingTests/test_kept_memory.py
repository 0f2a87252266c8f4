"""Items that survive a restart in memory that systemd keeps: here this test is systemd."""

import os
import signal
import socket
from collections.abc import Iterator
from pathlib import Path

import pytest

from blackbox.cluster import KEEP
from blackbox.keeping import found, store
from blackbox.servers import REPOSITORY, Server
from blackbox.waiting import wait_until


class Service(Server):
    """A node that was started with a descriptor, as sd_listen_fds(3) has it."""

    def __init__(self, kept: int, *flags: str):
        self.kept = kept
        super().__init__("kiln", "-t", "1", "--http-listen", "off", *flags, descriptors=(kept,))

    def _command(self) -> list[str]:
        variables = "LISTEN_PID=$$ LISTEN_FDS=1 LISTEN_FDNAMES=kiln-memory"
        return ["bash", "-c", f'export {variables}; exec "$@" 3<&{self.kept}', "bash", *super()._command()]


@pytest.fixture
def manager(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[socket.socket]:
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
        manager.bind(str(tmp_path / "notify"))
        manager.settimeout(10)
        monkeypatch.setenv("NOTIFY_SOCKET", str(tmp_path / "notify"))
        yield manager


def test_the_packages_node_is_empty_after_a_crash(manager: socket.socket) -> None:
    settings = ("--config", str(REPOSITORY / "packaging/kiln.conf"))
    with Server("kiln", "-t", "1", "--http-listen", "off", *settings) as server:
        _, (kept,), _, _ = socket.recv_fds(manager, 100, 4)
        with server.connect() as connection:
            store(connection, "key:", "value", range(1000))
        server.process.send_signal(signal.SIGKILL)
        server.process.wait()
    try:
        with Service(kept, *settings) as server, server.connect() as connection:
            assert "the cache starts empty: the previous process did not stop in order" in server.log()
            assert found(connection, "key:", range(1000)) == {}
            assert "Items were hidden or discarded" in server.run("status").stdout
    finally:
        os.close(kept)


def test_systemd_keeps_the_items(manager: socket.socket) -> None:
    with Server("kiln", "-t", "1", "--http-listen", "off", "-e", "systemd") as server:
        words, descriptors, _, _ = socket.recv_fds(manager, 100, 4)
        assert words == b"FDSTORE=1\nFDNAME=kiln-memory" and len(descriptors) == 1
        kept = descriptors[0]
        assert manager.recv(100) == b"READY=1"
        assert server.statistics("settings")["memory_file"] == "systemd"
        with server.connect() as connection:
            store(connection, "key:", "value", range(1000))
        server.process.send_signal(signal.SIGKILL)
        server.process.wait()
    try:
        for number in (signal.SIGTERM, signal.SIGKILL):
            with Service(kept, "-e", "systemd", *KEEP) as server, server.connect() as connection:
                wait_until(lambda c=connection: len(found(c, "key:", range(1000))) == 1000, "all are there again")
                server.process.send_signal(number)
                server.process.wait(20)
        # Settings that have no use for it free the memory: it would be old, and taken twice.
        manager.setblocking(False)
        while told(manager):
            pass
        with Service(kept) as server, server.connect() as connection:
            assert found(connection, "key:", range(1000)) == {}
            assert told(manager) == b"FDSTOREREMOVE=1\nFDNAME=kiln-memory"
            assert os.fstat(kept).st_blocks == 0
    finally:
        os.close(kept)


def told(manager: socket.socket) -> bytes:
    try:
        return manager.recv(100)
    except BlockingIOError:
        return b""


def test_without_systemd_items_end_with_the_process(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("NOTIFY_SOCKET", raising=False)
    with Server("kiln", "-t", "1", "-e", "systemd") as server, server.connect() as connection:
        assert connection.set(b"key", b"value") == b"STORED"
        assert "cannot use systemd because this process was not started by systemd" in server.log()
