"""Kiln's commands send a password only to a server that has accounts."""

import socket
import threading

import pytest

from blackbox.cluster import run_kiln
from blackbox.exits import has_succeeded
from blackbox.servers import LOGIN, Server

USER, PASSWORD = LOGIN.decode().split(" ")
BENCH = ("bench", "load", "--time", "0.2", "--key-count", "10", "--clients", "1", "--threads", "1")


@pytest.fixture(autouse=True)
def password(monkeypatch):
    monkeypatch.setenv("KILN_PASSWORD", PASSWORD)


class Recorder:
    """Passes connections on to a server, and keeps all that their clients send."""

    def __init__(self, server):
        self.sent = []
        self._listener = socket.create_server(("127.0.0.1", 0))
        self.name = f"127.0.0.1:{self._listener.getsockname()[1]}"
        threading.Thread(target=self._accept, args=(server.address,), daemon=True).start()

    def _accept(self, address):
        while True:
            try:
                client = self._listener.accept()[0]
            except OSError:
                return
            server = socket.create_connection(address)
            for ends in ((client, server, self.sent), (server, client, [])):
                threading.Thread(target=self._copy, args=ends, daemon=True).start()

    @staticmethod
    def _copy(source, target, record):
        try:
            while data := source.recv(1 << 16):
                record.append(data)
                target.sendall(data)
            target.shutdown(socket.SHUT_WR)
        except OSError:
            source.close()

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self._listener.shutdown(socket.SHUT_RDWR)
        self._listener.close()


@pytest.mark.parametrize("kind", ["kiln", "memcached"])
def test_a_server_without_accounts_never_sees_the_password(kind):
    with Server(kind, "-m", "64", "-t", "1") as server, Recorder(server) as recorder:
        for words in (("set", "a", "b"), ("stats",), BENCH, (*BENCH, "--protocol", "binary")):
            done = run_kiln(*words, "--server", recorder.name, "--user", USER)
            assert has_succeeded(done), done
        sent = b"".join(recorder.sent)
        assert b"set a 0 0 1" in sent and PASSWORD.encode() not in sent


@pytest.mark.parametrize("kind", ["kiln", "memcached"])
def test_a_server_with_accounts_gets_the_login(kind, tmp_path, monkeypatch):
    monkeypatch.setenv("KILN_PASSWORD", "secret")
    users = tmp_path / "users"
    users.touch(0o600)
    users.write_text("ann:secret\n")
    with Server(kind, "-m", "64", "-t", "1", "-Y", str(users), login=b"ann secret") as server:
        binary = [(*BENCH, "--protocol", "binary")] if kind == "kiln" else []
        for words in (("set", "a", "b"), BENCH, *binary):
            done = run_kiln(*words, "--server", server.name, "--user", "ann")
            assert has_succeeded(done), done
        with server.connect() as connection:
            assert (connection.get(b"a"), connection.get(b"login")) == (b"b", None)
