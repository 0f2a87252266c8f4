"""A proxy in front of memcached that records its clients' calls in the text protocol."""

import socket
import socketserver
import threading
import time
from dataclasses import replace

from .recording import COUNTS, READS, STORES, Call, Page

#: memcached takes a longer expiry for a Unix time.
MAX_RELATIVE_EXPIRY_SECONDS = 30 * 24 * 3600
#: The longest time for which an application may work on after it has sent its page.
CLOSE_SECONDS = 30.0


class Unsupported(Exception):
    """A client did something that a recording cannot express."""


class Stream:
    """A socket that is read in lines and blocks."""

    def __init__(self, peer: socket.socket) -> None:
        self.socket = peer
        self.unread = b""

    def line(self) -> bytes:
        """Returns the next line with its ending, or nothing if the peer has closed the connection."""
        while b"\r\n" not in self.unread:
            if not (data := self.socket.recv(1 << 16)):
                return b""
            self.unread += data
        return self.block(self.unread.index(b"\r\n") + 2)

    def block(self, size: int) -> bytes:
        while len(self.unread) < size:
            if not (data := self.socket.recv(1 << 16)):
                raise ConnectionError("the connection was closed within a value")
            self.unread += data
        block, self.unread = self.unread[:size], self.unread[size:]
        return block


def relative_expiry(word: str) -> int:
    seconds = int(word)
    if seconds <= MAX_RELATIVE_EXPIRY_SECONDS:
        return seconds
    return min(seconds - int(time.time()), MAX_RELATIVE_EXPIRY_SECONDS)


def exchange(line: bytes, client: Stream, server: Stream) -> tuple[Call, bytes]:
    """Passes on the request that begins with `line`, and returns its call and the server's reply."""
    command, *words = line.decode().split()
    value = client.block(int(words[3]) + 2) if command in STORES else b""
    if words[-1:] == ["noreply"]:
        raise Unsupported(f"the client wants no reply to {line!r}")
    server.socket.sendall(line + value)
    reply = last = server.line()
    if not reply or b"ERROR" in reply.split()[0]:
        raise Unsupported(f"memcached answered {line!r} with {reply!r}")
    if command in READS:
        sizes = {}
        while last.startswith(b"VALUE "):
            _, key, _, size, *_ = last.decode().split()
            sizes[key] = int(size)
            reply += server.block(int(size) + 2)
            reply += (last := server.line())
        return Call(0, command, tuple((key, sizes.get(key)) for key in words)), reply
    if command in STORES:
        return Call(0, command, ((words[0], int(words[3])),), relative_expiry(words[2])), reply
    if command in COUNTS:
        digits = None if reply == b"NOT_FOUND\r\n" else len(reply.strip())
        return Call(0, command, ((words[0], digits),), int(words[1])), reply
    if command == "delete":
        return Call(0, command, ((words[0], None),)), reply
    if command == "touch":
        return Call(0, command, ((words[0], None),), relative_expiry(words[1])), reply
    raise Unsupported(f"unknown command: {line!r}")


class RecordingProxy(socketserver.ThreadingTCPServer):
    """Listens on a free port of 127.0.0.1. Pages must be requested one at a time."""

    daemon_threads = True

    def __init__(self, memcached: tuple[str, int]) -> None:
        super().__init__(("127.0.0.1", 0), socketserver.BaseRequestHandler)
        self.name = f"127.0.0.1:{self.server_address[1]}"
        #: A recording cannot express pipelining. Django's warm-up uses it, but no recorded page does.
        self.allows_pipelines = False
        self._memcached = memcached
        self._changed = threading.Condition()
        self._open_connections = 0
        self._calls: list[tuple[Stream, Call]] = []
        self._failure: Exception | None = None

    def finish_request(self, request: object, client_address: object) -> None:
        assert isinstance(request, socket.socket)
        request.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        client = Stream(request)
        with self._changed:
            self._open_connections += 1
        try:
            with socket.create_connection(self._memcached) as upstream:
                server = Stream(upstream)
                while (line := client.line()) not in (b"", b"quit\r\n"):
                    call, reply = exchange(line, client, server)
                    if client.unread and not self.allows_pipelines:
                        raise Unsupported(f"the client does not wait for the reply to {line!r}")
                    self._add(client, call)
                    request.sendall(reply)
            self._add(client, Call(0, "close"))
        except Exception as failure:  # `take_page` raises it in the main thread.
            self._failure = failure
        with self._changed:
            self._open_connections -= 1
            self._changed.notify_all()

    def _add(self, client: Stream, call: Call) -> None:
        with self._changed:
            self._calls.append((client, call))

    def take_page(self, awaits_close: bool) -> Page:
        """Returns the calls since the previous page, with the connections numbered in the order of their use."""
        with self._changed:
            if awaits_close and not self._changed.wait_for(lambda: self._open_connections == 0, CLOSE_SECONDS):
                raise Unsupported("the client has kept a connection open after its page")
            calls, self._calls = self._calls, []
        if self._failure:
            raise self._failure
        clients = list(dict.fromkeys(client for client, _ in calls))
        return [replace(call, connection=clients.index(client)) for client, call in calls]
