"""Near nodes that connect to a cluster like clients, their clusters, and a client that speaks their protocol.

On a busy machine a read may miss and a write may get a soft answer, so the helpers repeat both.
"""

import contextlib
import ctypes
import functools
import hmac
import itertools
import json
import os
import queue
import signal
import socket
import struct
import subprocess
import tempfile
import threading
import time
from collections.abc import Sequence
from pathlib import Path
from typing import Any, NamedTuple, Self

from .certificates import Authority, tls_options
from .cluster import Cluster, Node, run_kiln
from .region import Client, Region
from .servers import PR_SET_PDEATHSIG, kiln_binary
from .waiting import wait_until
from .wire import Connection, ServerClosed

#: The peer protocol that the links of these tests speak: `PeerVersions.oldest`.
VERSION = 23
PASSWORD = "open sesame"
#: Long enough for three bans in a row, which a busy machine can cause.
PATIENCE_SECONDS = 90.0
_LIBC = ctypes.CDLL(None)
_NUMBERS = itertools.count()


class Guest:
    """A process of `kiln near SERVERS`; `wrapper` is a command that becomes it."""

    def __init__(self, servers: str, *flags: str | Path, waits: bool = True, wrapper: Sequence[str] = ()):
        self._folder = tempfile.TemporaryDirectory(prefix="kiln-guest-")
        self.path = Path(self._folder.name) / "near.sock"
        self.name = f"web{next(_NUMBERS)}"
        self._attached: tuple[Client, Region] | None = None
        words = [servers, "-s", str(self.path), "--near-memory", "8", "--node-name", self.name, *map(str, flags)]
        # A write that fails after a partial reply would close its connection.
        environment = {**os.environ, "SWIFT_BACKTRACE": "enable=no", "KILN_PARTIAL_REPLIES": "off"}
        with self.path.with_name("log").open("wb") as log:
            self.process = subprocess.Popen(
                [*wrapper, str(kiln_binary()), "near", *words],
                env=environment,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                preexec_fn=lambda: _LIBC.prctl(PR_SET_PDEATHSIG, signal.SIGKILL),
            )
        with contextlib.ExitStack() as on_failure:
            on_failure.push(self)
            if waits:
                self.await_socket()
            on_failure.pop_all()

    def await_socket(self) -> None:
        """Waits until the node serves; without a cluster, its socket opens earlier."""
        wait_until(lambda: "serving on" in self.log() or self.process.poll() is not None, self.log, PATIENCE_SECONDS)
        assert self.process.poll() is None, self.log()

    def await_log(self, text: str) -> None:
        wait_until(lambda: text in self.log(), lambda: f"{text!r} in {self.log()}", PATIENCE_SECONDS)

    def log(self) -> str:
        return self.path.with_name("log").read_text()

    def connect(self) -> Connection:
        return Connection(str(self.path), PATIENCE_SECONDS)

    def get(self, key: str) -> bytes | None:
        with self.connect() as connection:
            return connection.get(key.encode())

    def verb(self, words: str) -> Any:
        head, connection = _insist(self, f"kiln {words}".encode())
        with connection:
            assert head.startswith(b"VALUE kiln "), head
            return json.loads(connection.read_line())

    def count(self, name: str) -> int:
        with self.connect() as connection:
            return int(connection.statistics("cluster")[f"cluster_{name}"])

    def copy(self, key: str) -> bytes | None:
        """Returns the value that a program finds in shared memory, even after the node has ended."""
        if self._attached is None:
            client = Client(self.path)
            self._attached = (client, client.region())
        found = self._attached[1].get(key)
        return found.value if found and found.kind == 0 else None

    def detach(self) -> None:
        """Makes the next `copy` ask for the shared memory again."""
        for part in self._attached or ():
            part.close()
        self._attached = None

    def hold(self, writer: "Node | Guest", key: str, value: bytes) -> None:
        """Stores a value through `writer`, and reads it here until it is in shared memory."""
        store(writer, key, value)

        def is_held() -> bool:
            found = self.get(key)
            assert found in (value, None), f"{key} is stale: {found!r:.100}"
            if found is None:
                store(writer, key, value)
            return self.copy(key) == value

        wait_until(is_held, lambda: f"{key} is in shared memory: {self.log()}", PATIENCE_SECONDS)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.detach()
        self.process.kill()
        status, log = self.process.wait(), self.log()
        self._folder.cleanup()
        assert status in (0, -signal.SIGKILL), f"the near node ended with {status}: {log[-2000:]}"


def _insist(node: Node | Guest, request: bytes) -> tuple[bytes, Connection]:
    end = time.monotonic() + PATIENCE_SECONDS
    while True:
        connection = node.connect()
        try:
            reply = connection.ask_line(request + b"\r\n")
        except ServerClosed as closed:
            if not closed.received:
                raise
            reply = b"SERVER_ERROR after a partial reply"
        if not reply.startswith((b"SERVER_ERROR", b"NOT_STORED")) or time.monotonic() > end:
            return reply, connection
        connection.close()
        time.sleep(0.05)


def ask(node: Node | Guest, request: bytes) -> bytes:
    """Repeats a request while the cluster cannot serve it, and returns the first line of the reply."""
    reply, connection = _insist(node, request)
    connection.close()
    return reply


def store(node: Node | Guest, key: str, value: bytes) -> None:
    reply = ask(node, b"set %b 0 0 %d\r\n%b" % (key.encode(), len(value), value))
    assert reply == b"STORED", reply


def key_of_each_owner(cluster: Cluster, prefix: str) -> list[str]:
    keys = {owner: key for key, owner in cluster.owners([f"{prefix}{number}" for number in range(100)]).items()}
    return [keys[owner] for owner in sorted(keys)]


def write_secret(path: Path, text: str) -> Path:
    path.write_text(text)
    path.chmod(0o600)
    return path


@functools.cache
def _password_hash() -> str:
    with tempfile.TemporaryDirectory() as folder:
        file = write_secret(Path(folder) / "password", PASSWORD)
        return run_kiln("auth", "hash", "any", "--password-file", str(file)).stdout.strip().removeprefix("any:")


class SecureCluster(Cluster):
    """Owners with TLS and a key; `accounts` gives each name's rights and prefix, in addition to `root`."""

    def __init__(
        self, folder: Path, count: int, accounts: dict[str, str], *flags: str, host: str = "127.0.0.1", threads: int = 1
    ):
        self.authority = Authority(folder)
        self.identity = self.authority.sign("server", f"IP:127.0.0.1,IP:{Proxy.HUB}")
        self.password = write_secret(folder / "password", PASSWORD + "\n")
        self._users, self._host = folder / "users", host
        self.nodes = []
        self.set_accounts(accounts)
        key = write_secret(folder / "cluster.key", os.urandom(32).hex())
        secure = (*tls_options(self.identity), "-Y", str(self._users), "--cluster-key-file", str(key))
        super().__init__([1] * count, *secure, "--peer-listen", f"{host}:0", *flags, threads=threads)

    def launch(self, number: int, flags: list[str]) -> Node:
        context = self.authority.context(self.identity)
        return Node(*flags, context=context, login=f"root {PASSWORD}".encode(), loopback=self._host)

    def set_accounts(self, accounts: dict[str, str]) -> None:
        lines = [f"{name}:{_password_hash()} {terms}".strip() for name, terms in {"root": "all", **accounts}.items()]
        write_secret(self._users, "\n".join(lines) + "\n")
        for node in self.nodes:
            assert ask(node, b"refresh_certs") == b"OK"

    def credentials(self, account: str) -> list[str]:
        files = ["--password-file", str(self.password), "--ca-file", str(self.authority.certificate)]
        return ["--account", account, *files]

    def guest(self, account: str, *flags: str | Path, waits: bool = True) -> Guest:
        return Guest(self.nodes[0].name, *self.credentials(account), *flags, waits=waits)

    def log_in(self, account: str) -> Connection:
        connection = Connection(self.nodes[0].address, context=self.authority.context())
        assert connection.set(b"login", f"{account} {PASSWORD}".encode()) == b"STORED"
        return connection


class Proxy:
    """Listens in the hub of a `Network`, and passes each connection to the next node, `delay` seconds away."""

    HUB = "10.77.0.254"

    def __init__(self, nodes: Sequence[Node], delay: float = 0.0):
        self._delay = delay
        self._listener = socket.create_server((self.HUB, 0))
        self.name = f"{self.HUB}:{self._listener.getsockname()[1]}"
        threading.Thread(target=self._accept, args=(nodes,), daemon=True).start()

    def _accept(self, nodes: Sequence[Node]) -> None:
        with contextlib.suppress(OSError):
            for node in itertools.cycle(nodes):
                with self._listener.accept()[0] as client, socket.create_connection(node.address) as server:
                    for source, target in ((client, server), (server, client)):
                        target.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                        line: queue.SimpleQueue[tuple[float, bytes]] = queue.SimpleQueue()
                        threading.Thread(target=self._receive, args=(source.dup(), line), daemon=True).start()
                        threading.Thread(target=self._send, args=(target.dup(), line), daemon=True).start()

    def _receive(self, source: socket.socket, line: queue.SimpleQueue[tuple[float, bytes]]) -> None:
        with source, contextlib.suppress(OSError):
            while data := source.recv(1 << 16):
                line.put((time.monotonic() + self._delay, data))
        line.put((0, b""))

    @staticmethod
    def _send(target: socket.socket, line: queue.SimpleQueue[tuple[float, bytes]]) -> None:
        with target, contextlib.suppress(OSError):
            for due, data in iter(line.get, (0, b"")):
                time.sleep(max(0, due - time.monotonic()))
                target.sendall(data)
            target.shutdown(socket.SHUT_RDWR)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._listener.shutdown(socket.SHUT_RDWR)
        self._listener.close()


#: The kinds of `PeerFrame`.
HELLO, WELCOME, REFUSED, REQUEST, REPLY, NOT_EXECUTED = range(1, 7)
COHERENCE, HAND_OFF, UNORDERED_READ, BACKUP, BACKUP_READ = range(9, 14)
RESTART, TABLE = 40, 41
#: The fields of `Message` in proto/coherence.proto.
RENEWAL, LEASE, INVALIDATION, ACKNOWLEDGED, FETCH, COPY, RECALL, FORGOTTEN, HOT_KEYS, HEAT, INQUIRY = range(2, 13)
ACCOUNT, DECIDED, FILL_AWAITED, FILL_OVER, FILL_GIVEN_UP = range(13, 18)
RELEASE, RETAINED, FILL_OF_KEY_AWAITED = 47, 48, 49
HEADER = struct.Struct("<IBBHQQq")


class Fixed(int):
    """A Protobuf `fixed64`."""


def _varint(number: int) -> bytes:
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + _varint(number >> 7)


def encode(fields: dict[int, Any]) -> bytes:
    """Encodes a Protobuf message; a list is a repeated field."""
    data = b""
    for number, values in fields.items():
        for value in values if isinstance(values, list) else [values]:
            if isinstance(value, Fixed):
                data += _varint(number << 3 | 1) + value.to_bytes(8, "little")
            elif isinstance(value, int):
                data += _varint(number << 3) + _varint(value)
            else:
                part = encode(value) if isinstance(value, dict) else value
                data += _varint(number << 3 | 2) + _varint(len(part)) + part
    return data


def decode(data: bytes) -> list[tuple[int, Any]]:
    """Returns the fields of a Protobuf message."""
    rest = iter(data)

    def varint(byte: int) -> int:
        return byte if byte < 128 else byte & 127 | varint(next(rest)) << 7

    def value(kind: int) -> int | bytes:
        if kind == 1:
            return Fixed.from_bytes(itertools.islice(rest, 8), "little")
        number = varint(next(rest))
        return number if kind == 0 else bytes(itertools.islice(rest, number))

    return [(tag >> 3, value(tag & 7)) for tag in map(varint, rest)]


class Frame(NamedTuple):
    kind: int
    note: bytes
    payload: bytes


class Link:
    """A guest's link, on which a test may send what a real guest would not."""

    def __init__(self, connection: Connection, purpose: str = "leases", secret: str = ""):
        self.connection = connection
        number = next(_NUMBERS)
        self.secret = secret or f"{number:032}"
        self.id = Fixed.from_bytes(hmac.digest(b"", self.secret.encode(), "sha256")[:8], "big")
        self.session = self._epoch = 0
        #: The time until which programs could read this guest's copies.
        self.lease_end = 0.0
        reply = connection.ask_line(f"kiln guest {VERSION} {purpose} {self.secret} link{number}\r\n".encode())
        assert reply == b"OK", reply
        self.receive(WELCOME)

    def send(self, kind: int, payload: bytes = b"", note: bytes = b"") -> None:
        sizes = (len(note + payload), kind, bool(note), len(note) or 4)
        self.connection.send(HEADER.pack(*sizes, next(_NUMBERS), self._epoch, 2**63 - 1) + note + payload)

    def receive(self, *kinds: int) -> Frame:
        """Returns the next frame of one of these kinds."""
        while True:
            size, kind, has_note, split, _, self._epoch, _ = HEADER.unpack(self.connection.read_exactly(HEADER.size))
            data = self.connection.read_exactly(size)
            if kind in kinds:
                return Frame(kind, data[: split * has_note], data[split * has_note :])
            assert kind != REFUSED, data

    def tell(self, field: int, body: Any) -> None:
        self.send(COHERENCE, encode({1: self.id, field: body}))

    def messages(self, field: int) -> list[bytes]:
        """Returns the messages of one kind that precede the answer to a clock probe."""
        self.send(REQUEST)
        found = []
        while (frame := self.receive(COHERENCE, REPLY, NOT_EXECUTED)).kind == COHERENCE:
            found += [body for number, body in decode(frame.payload) if number == field]
        return found

    def request(self, text: bytes, kind: int = REQUEST, note: bytes = b"") -> Frame:
        def executed() -> list[Frame]:
            self.send(kind, text + b"\r\n", note)
            frame = self.receive(REPLY, NOT_EXECUTED)
            return [frame] if frame.kind == REPLY else []

        return wait_until(executed, f"{text!r:.100} is executed", PATIENCE_SECONDS)[0]

    def renew(self) -> bool:
        """Asks for a read lease, and returns true if the owner has answered."""
        asked = time.monotonic()
        self.tell(RENEWAL, {1: 1, 2: self.session, 3: 2})
        leases = [dict(decode(body)) for body in self.messages(LEASE)]
        for lease in leases:
            # The duration is a `sint64`, whose encoding doubles it.
            self.session, self.lease_end = lease.get(1, 0), asked + lease.get(2, 0) / 2e9
        return bool(leases)

    def fetch(self, *keys: bytes, is_hot: bool = False) -> dict[bytes, Fixed]:
        """Reads the first key and asks for copies of all; returns the hashes of those that are granted."""
        fetches = [{1: next(_NUMBERS), 2: self.session, 3: key, 4: 1, 5: is_hot} for key in keys]
        reply = self.request(b"get " + keys[0], note=encode({1: fetches}))
        grants = [dict(decode(grant)) for _, grant in decode(reply.note)]
        return {key: grant[2] for key, grant in zip(keys, grants, strict=True) if grant.get(3)}

    def hold(self, *keys: bytes, is_hot: bool = False) -> dict[bytes, Fixed]:
        """Renews and fetches until any key is granted."""
        return wait_until(lambda: self.fetch(*keys, is_hot=is_hot) if self.renew() else {}, "a copy", PATIENCE_SECONDS)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.connection.close()
