"""A region that tests write, a node that hands it over, and the C library that reads it."""

import contextlib
import ctypes
import socket
import subprocess
import threading
from collections.abc import Callable
from ctypes import POINTER, Structure, c_char_p, c_int, c_size_t, c_uint32, c_uint64, c_void_p
from pathlib import Path

import pytest

from blackbox.cluster import Node
from blackbox.near import NearNode
from blackbox.servers import REPOSITORY
from blackbox.waiting import wait_until

INCLUDES = [f"-I{REPOSITORY / folder}/include" for folder in ("Sources/Clients/CNear", "Tests/Support/ToyRegion")]
TOY = REPOSITORY / "Tests/Support/ToyRegion/toy_region.c"

#: The kinds of answers of the C library.
HIT, KNOWN_MISS, ASK, SMALL = range(4)
ATTACHED, NO_NODE, REFUSED, OTHER_CLOCK = 0, -1, -2, -3
FOR_EVER = 2**64 - 1


def compile_c(output: Path, *words: str | Path) -> Path:
    subprocess.run(["cc", "-O2", "-Wall", "-Wextra", "-Werror", *INCLUDES, *words, "-o", output], check=True, timeout=60)
    return output


def declared(library: ctypes.CDLL, functions: dict[str, tuple]) -> ctypes.CDLL:
    """The library with the types of its functions, each a result and arguments."""
    for name, (result, *arguments) in functions.items():
        function = getattr(library, name)
        function.restype, function.argtypes = result, arguments
    return library


def load_toys(file: Path) -> ctypes.CDLL:
    numbers = (c_uint32, c_uint32, c_uint64, c_uint32, c_uint64, c_uint64)
    return declared(
        ctypes.CDLL(str(file)),
        {
            "toy_open": (c_void_p, c_uint64, c_uint64, c_uint64),
            "toy_free": (None, c_void_p),
            "toy_region_file": (c_int, c_void_p),
            "toy_counts_file": (c_int, c_void_p),
            "toy_region_bytes": (c_uint64, c_void_p),
            "toy_counts_bytes": (c_uint64, c_void_p),
            "toy_region_memory": (c_void_p, c_void_p),
            "toy_counts_memory": (c_void_p, c_void_p),
            "toy_now": (c_uint64,),
            "toy_lease": (None, c_void_p, c_uint32, c_uint64, c_uint64),
            "toy_put": (c_int, c_void_p, c_char_p, c_uint64, c_char_p, c_uint64, *numbers),
            "toy_void": (c_int, c_void_p, c_char_p, c_uint64),
            "toy_close": (None, c_void_p),
        },
    )


class Region:
    """A region with the session 1 of owner 0, which lasts."""

    def __init__(self, toys: ctypes.CDLL, parts: int = 2, buckets: int = 64, log_bytes: int = 1 << 20):
        self._toys = toys
        self._toy = toys.toy_open(parts, buckets, log_bytes)
        assert self._toy, "no region"
        self.files = [toys.toy_region_file(self._toy), toys.toy_counts_file(self._toy)]
        self.sizes = [toys.toy_region_bytes(self._toy), toys.toy_counts_bytes(self._toy)]
        self.lease(1, FOR_EVER)

    def lease(self, session: int, end: int) -> None:
        self._toys.toy_lease(self._toy, 0, session, end)

    def now(self) -> int:
        return self._toys.toy_now()

    def put(
        self, key: bytes, value: bytes, flags: int = 0, kind: int = 0, cas: int = 1, expiry: int = FOR_EVER, session: int = 1
    ) -> None:
        about = (flags, kind, cas, 0, session, expiry)
        assert self._toys.toy_put(self._toy, key, len(key), value, len(value), *about) == 1

    def void(self, key: bytes) -> int:
        return self._toys.toy_void(self._toy, key, len(key))

    def close(self) -> None:
        self._toys.toy_close(self._toy)

    def write(self, place: int, number: int) -> None:
        """Writes a number of the region, wherever it is."""
        c_uint64.from_address(self._toys.toy_region_memory(self._toy) + place).value = number

    def count(self, place: int) -> int:
        """A number of the counts."""
        return c_uint64.from_address(self._toys.toy_counts_memory(self._toy) + place).value

    def line(self) -> bytes:
        return b"REGION 1 %d %d\r\n" % tuple(self.sizes)


class ToyNode:
    """Serves a unix socket: `kiln region` itself, everything else by a server that it passes it on to."""

    def __init__(
        self,
        path: Path,
        region: Region | None,
        server: tuple[str, int] | None = None,
        login: bytes = b"",
        answer: Callable[[socket.socket], None] | None = None,
        copies: bool = False,
    ):
        """With ``copies`` it keeps what is read in the region, and voids all of it before any other command is passed on."""
        self.region = region
        self._copies = copies
        self._session = 1
        self.attached = 0
        self._server = server
        self._login = login
        self._answer = answer or self._hand_over
        self.connections: list[socket.socket] = []
        self._listener = socket.socket(socket.AF_UNIX)
        path.unlink(missing_ok=True)
        self._listener.bind(str(path))
        self._listener.listen()
        threading.Thread(target=self._accept, daemon=True).start()

    def stop(self) -> None:
        """Ends it as a killed process does: all its connections close."""
        for one in (self._listener, *self.connections):
            with contextlib.suppress(OSError):
                one.shutdown(socket.SHUT_RDWR)
            one.close()

    def __enter__(self) -> "ToyNode":
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()

    def _accept(self) -> None:
        while True:
            try:
                connection, _ = self._listener.accept()
            except OSError:
                return
            self.connections.append(connection)
            threading.Thread(target=self._serve, args=(connection,), daemon=True).start()

    def _serve(self, connection: socket.socket) -> None:
        try:
            is_known = not self._login
            while line := connection.recv(200, socket.MSG_PEEK):
                if line.startswith(b"version login"):
                    connection.recv(200)
                    connection.sendall(b"VERSION 1.6.45\r\n" if is_known else b"CLIENT_ERROR unauthenticated\r\n")
                    continue
                if not line.startswith(b"kiln region") and (is_known or not line.startswith(b"set login")):
                    return self._pass_on(connection)
                connection.recv(200)
                if line.startswith(b"set login"):
                    is_known = line.split(b"\r\n")[1] == self._login
                    connection.sendall(b"STORED\r\n" if is_known else b"CLIENT_ERROR authentication failure\r\n")
                if b"kiln region" in line:
                    self._answer(connection) if is_known else connection.sendall(b"CLIENT_ERROR unauthenticated\r\n")
        except OSError:
            return None

    def _hand_over(self, connection: socket.socket) -> None:
        assert self.region
        self.attached += 1
        socket.send_fds(connection, [self.region.line()], self.region.files)

    def _pass_on(self, connection: socket.socket) -> None:
        assert self._server, "nobody to pass this on to"
        with socket.create_connection(self._server) as server:
            self.connections.append(server.dup())

            def send_back() -> None:
                # The other thread closes the socket when the client disconnects.
                with contextlib.suppress(OSError):
                    while data := server.recv(1 << 20):
                        if self._copies:
                            self._keep(data, session)
                        connection.sendall(data)

            session = self._session
            threading.Thread(target=send_back, daemon=True).start()
            while data := connection.recv(1 << 20):
                if self._copies and not data.startswith(b"get"):
                    self._session += 1
                    self.region.lease(self._session, FOR_EVER)
                session = self._session
                server.sendall(data)

    def _keep(self, reply: bytes, session: int) -> None:
        """Copies the items of a reply to `get`, for a moment: how long they live is not in it."""
        while reply.startswith(b"VALUE "):
            line, _, rest = reply.partition(b"\r\n")
            _, key, flags, size, *_ = line.split()
            value, reply = rest[: int(size)], rest[int(size) + 2 :]
            if len(value) == int(size):
                expiry = self.region.now() + 300_000_000
                self.region.put(key, value, flags=int(flags), expiry=expiry, session=session)


def in_time_namespace(offset: int) -> list[str]:
    """Returns the words that run a command in a new time namespace, or skips the test if they cannot."""
    words = ["unshare", "--time", "--boottime", str(offset), "--kill-child"]
    if subprocess.run([*words, "true"], capture_output=True, check=False).returncode != 0:
        pytest.skip("no time namespaces here")
    return words


def is_serving(path: Path, login: bytes = b"") -> bool:
    """Returns true if the node at a unix socket accepts a write and has a serve lease."""
    with socket.socket(socket.AF_UNIX) as connection, connection.makefile("rb") as replies:
        connection.settimeout(20)
        if connection.connect_ex(str(path)) != 0:
            return False
        if login:
            connection.sendall(b"set login 0 0 %d\r\n%b\r\n" % (len(login), login))
            replies.readline()
        connection.sendall(b"set :serving 0 0 0\r\n\r\n")
        if replies.readline() != b"STORED\r\n":
            return False
        # It forwards writes a little before it has a serve lease of its own.
        connection.sendall(b"stats cluster\r\nquit\r\n")
        return b"cluster_serve_lease_ms 0\r" not in replies.read()


class ServingNearNode(NearNode):
    """A near node that serves the cluster of `member`."""

    def __init__(self, member: Node, path: Path):
        super().__init__(member.name, path, "--near-memory", "8", "--node-name", f"near-{path.parent.name[-20:]}")
        self.path = path
        try:
            wait_until(lambda: is_serving(path), self.log, 30)
        except BaseException:
            self.stop()
            raise


class _Item(Structure):
    _fields_ = (("cas", c_uint64), ("flags", c_uint32), ("size", c_uint32))


def load_near(file: Path) -> ctypes.CDLL:
    return declared(
        ctypes.CDLL(str(file)),
        {
            "kiln_near_open": (c_void_p, c_char_p, c_char_p, c_char_p),
            "kiln_near_get": (c_int, c_void_p, c_char_p, c_size_t, c_void_p, c_size_t, POINTER(_Item)),
            "kiln_near_state": (c_int, c_void_p),
            "kiln_near_path": (c_char_p, c_void_p),
            "kiln_near_close": (None, c_void_p),
        },
    )


class Near:
    """A handle of the C library."""

    def __init__(self, library: ctypes.CDLL, path: Path, user: bytes | None = None, password: bytes | None = None):
        self._library = library
        self._near = library.kiln_near_open(str(path).encode(), user, password)
        assert self._near
        self.item = _Item()
        self._room = ctypes.create_string_buffer(1 << 18)

    def get(self, key: bytes, room: int = 1 << 18) -> tuple[int, bytes]:
        """The kind of the answer, and the value of a hit."""
        answer = self._library.kiln_near_get(self._near, key, len(key), self._room, room, self.item)
        return answer, ctypes.string_at(self._room, self.item.size) if answer == HIT else b""

    def state(self) -> int:
        return self._library.kiln_near_state(self._near)

    def close(self) -> None:
        self._library.kiln_near_close(self._near)
