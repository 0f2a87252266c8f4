"""Speaks TLS to a node and logs in for clients that do neither.

Run beside a node by :class:`ForwardedServer`, with the node's port, the file of its authority, and ``user password``.
The first line it prints is its own port. It has one thread, and of each direction of a connection it holds one piece:
the next one is received when that has left.
"""

import contextlib
import selectors
import socket
import ssl
import sys

from .wire import NOT_YET

#: Where a node sees the clients, by their own ports: so its lists and its log name them.
CLIENTS_ADDRESS = "127.0.0.2"
#: More than a record of TLS: what is left of one inside a session no selector would tell of.
PIECE_BYTES = 64 << 10
LOGIN_SECONDS = 10.0


class Direction:
    """Forwards the data of one end to the other."""

    def __init__(self, source: socket.socket, target: socket.socket):
        self.source = source
        self.target = target
        self.waiting = b""
        self.has_ended = False

    def go_on(self) -> None:
        """Passes on a piece, as far as the target takes it at once."""
        if self.has_ended:
            return
        try:
            self.waiting = self.waiting or self.source.recv(PIECE_BYTES)
            if self.waiting:
                self.waiting = self.waiting[self.target.send(self.waiting) :]
                return
        except NOT_YET:
            return
        except OSError:
            self.waiting = b""  # One of them has hung up.
        self.has_ended = True
        with contextlib.suppress(OSError):
            # The socket's end alone: a session that has said good-bye could not be read any more.
            socket.socket.shutdown(self.target, socket.SHUT_WR)


class Pair:
    """A client's connection, and the one to the node that stands for it."""

    def __init__(self, selector: selectors.BaseSelector, client: socket.socket, node: socket.socket):
        self._selector = selector
        self._directions = (Direction(client, node), Direction(node, client))
        self._awaited = {client: 0, node: 0}
        self._await_events()

    def go_on(self) -> None:
        """Something has happened at one of the ends."""
        for direction in self._directions:
            direction.go_on()
        self._await_events()
        if all(direction.has_ended for direction in self._directions):
            for end in self._awaited:
                end.close()

    def _await_events(self) -> None:
        """Waits for bytes from whom the last ones have left, and for room where some are held."""
        for inwards, outwards in (self._directions, self._directions[::-1]):
            events = 0 if inwards.has_ended or inwards.waiting else selectors.EVENT_READ
            self._await(inwards.source, events | (selectors.EVENT_WRITE if outwards.waiting else 0))

    def _await(self, end: socket.socket, events: int) -> None:
        if events == self._awaited[end]:
            return
        if self._awaited[end]:
            self._selector.unregister(end)
        if events:
            self._selector.register(end, events, self.go_on)
        self._awaited[end] = events


def enter(node_port: int, context: ssl.SSLContext, login: bytes, client_port: int) -> ssl.SSLSocket:
    """A connection to the node that has logged in."""
    plain = socket.socket()
    plain.settimeout(LOGIN_SECONDS)
    # Clients of other forwarders may have the same port.
    plain.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    plain.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    plain.bind((CLIENTS_ADDRESS, client_port))
    plain.connect(("127.0.0.1", node_port))
    node = context.wrap_socket(plain, server_hostname="127.0.0.1")
    node.sendall(b"set login 0 0 %d\r\n%b\r\n" % (len(login), login))
    answer = node.recv(100)
    if answer != b"STORED\r\n":
        raise ConnectionRefusedError(f"the node answered {answer!r}")
    node.setblocking(False)
    return node


def main(node_port: int, authority: str, login: bytes) -> None:
    """Forwards until the process is stopped."""
    context = ssl.create_default_context(cafile=authority)
    selector = selectors.DefaultSelector()
    listener = socket.create_server(("127.0.0.1", 0), backlog=1024)

    def accept() -> None:
        client, (_, port) = listener.accept()
        client.setblocking(False)
        client.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        try:
            Pair(selector, client, enter(node_port, context, login, port))
        except OSError:
            client.close()  # The node has refused it, or has ended.

    selector.register(listener, selectors.EVENT_READ, accept)
    print(listener.getsockname()[1], flush=True)
    while True:
        for key, _ in selector.select():
            # An earlier event of this round may have closed it.
            if key.fileobj.fileno() >= 0:
                key.data()


if __name__ == "__main__":
    main(int(sys.argv[1]), sys.argv[2], sys.argv[3].encode())
