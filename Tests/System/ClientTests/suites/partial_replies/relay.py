"""A relay in front of a node that cuts the reply to one marked command into pieces."""

import asyncio
import socket
from pathlib import Path

from .cuts import Cut, Ending
from .unread import has_unread_bytes

MARKED_KEY = "marked"
#: How often the relay checks that the client has read a piece. Eight pieces must fit in gomemcache's timeout of 0.1 s.
POLL_SECONDS = 0.003
READ_BYTES = 65536


class Trial:
    """One reply that is to be cut, and what has become of it."""

    def __init__(self, cut: Cut, key: str):
        self.cut = cut
        self._key = key.encode()
        self.has_begun = False
        #: The client was sent a whole reply to the command, or to its repetition.
        self.is_answered = False
        #: The client sent another command on the connection of a delayed reply.
        self.is_connection_reused = False
        #: Set by the test when the library's call has returned.
        self.returned = asyncio.Event()

    def is_marked(self, request: bytes) -> bool:
        binary = {"set": b"\x80\x01", "delete": b"\x80\x04"}[self.cut.verb]
        return self._key in request and request.startswith((self.cut.verb.encode(), binary))


class Link:
    """One client connection and its connection to the node."""

    def __init__(self, relay: "Relay", client: socket.socket, node: socket.socket):
        self._relay = relay
        self._client = client
        self._node = node
        self._loop = asyncio.get_running_loop()
        #: The bytes that the client has sent since the last reply.
        self._request = b""
        self._has_request = asyncio.Event()
        self._delayed: Trial | None = None
        self._was_cut = False

    async def run(self) -> None:
        """Returns when either side closes the connection, or the relay breaks it off."""
        tasks = [asyncio.create_task(self._pass_requests()), asyncio.create_task(self._pass_replies())]
        try:
            await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        finally:
            for task in tasks:
                task.cancel()
            results = await asyncio.gather(*tasks, return_exceptions=True)
        for result in results:
            # A client that gives up may reset its connection.
            if isinstance(result, Exception) and not isinstance(result, ConnectionError):
                raise result

    async def _pass_requests(self) -> None:
        while data := await self._loop.sock_recv(self._client, READ_BYTES):
            self._request += data
            if self._delayed and self._delayed.returned.is_set() and self._relay.key_prefix.encode() in data:
                self._delayed.is_connection_reused = True
                self._has_request.set()
            await self._loop.sock_sendall(self._node, data)

    async def _pass_replies(self) -> None:
        while reply := await self._loop.sock_recv(self._node, READ_BYTES):
            request, self._request = self._request, b""
            trial = self._relay.trial
            if trial and trial.is_marked(request):
                if not trial.has_begun:
                    trial.has_begun = True
                    pieces, reply = trial.cut.split(reply)
                    await self._send_early(trial, pieces)
                    if trial.cut.ending is Ending.BROKEN_OFF:
                        return
                    await self._delay(trial)
                trial.is_answered |= not trial.returned.is_set()
            await self._send(reply)

    async def _send(self, data: bytes) -> None:
        """From the cut on, makes each piece and each reply a separate read, however slow the client is."""
        await self._loop.sock_sendall(self._client, data)
        while self._was_cut and has_unread_bytes(self._client):
            await asyncio.sleep(POLL_SECONDS)

    async def _send_early(self, trial: Trial, pieces: list[bytes]) -> None:
        self._was_cut = True
        self._delayed = trial if trial.cut.needs_timeout else None
        self._has_request.clear()
        for piece in pieces:
            await self._send(piece)

    async def _delay(self, trial: Trial) -> None:
        if trial.cut.needs_timeout:
            await trial.returned.wait()
        if trial.cut.ending is Ending.OVERTAKEN:
            await self._has_request.wait()


class Relay:
    """Listens at `path`, or else on a TCP port, for the one client that uses keys with `key_prefix`."""

    def __init__(self, node: tuple[str, int], path: Path | None, key_prefix: str):
        self.key_prefix = key_prefix
        self.trial: Trial | None = None
        self._node = node
        if path:
            self._listener = socket.create_server(str(path), family=socket.AF_UNIX)
            self.address = str(path)
        else:
            self._listener = socket.create_server(("127.0.0.1", 0))
            self.address = f"127.0.0.1:{self._listener.getsockname()[1]}"
        self._listener.setblocking(False)

    def mark(self, cut: Cut) -> tuple[Trial, str]:
        """Cuts the next reply to a command on the returned key."""
        key = self.key_prefix + MARKED_KEY
        self.trial = Trial(cut, key)
        return self.trial, key

    async def serve(self) -> None:
        """Runs until it is cancelled."""
        with self._listener:
            async with asyncio.TaskGroup() as links:
                while True:
                    client, _ = await asyncio.get_running_loop().sock_accept(self._listener)
                    links.create_task(self._link(client))

    async def _link(self, client: socket.socket) -> None:
        with client, socket.create_connection(self._node) as node:
            node.setblocking(False)
            for side in (client, node):
                if side.family == socket.AF_INET:
                    side.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            await Link(self, client, node).run()
