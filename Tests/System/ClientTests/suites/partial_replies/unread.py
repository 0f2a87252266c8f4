"""Finds out whether a local client has read what was sent to it."""

import errno
import fcntl
import socket
import struct
import termios

#: From linux/netlink.h and linux/sock_diag.h; see sock_diag(7).
NETLINK_SOCK_DIAG = 4
SOCK_DIAG_BY_FAMILY = 20
NLM_F_REQUEST = 1
ALL_STATES = NO_COOKIE = 0xFFFFFFFF
#: The offset of `idiag_rqueue` in the kernel's answer.
RECEIVE_QUEUE_OFFSET = 72


def has_unread_bytes(connection: socket.socket) -> bool:
    # A Unix socket counts sent bytes until they are read, but a TCP socket only until they are acknowledged.
    if connection.family == socket.AF_UNIX:
        return struct.unpack("i", fcntl.ioctl(connection.fileno(), termios.TIOCOUTQ, bytes(4)))[0] > 0
    try:
        return _peer_receive_queue(connection) > 0
    except OSError as error:
        if error.errno == errno.ENOTCONN:
            raise ConnectionResetError("the client has reset the connection") from error
        raise


def _peer_receive_queue(connection: socket.socket) -> int:
    (peer_host, peer_port), (host, port) = connection.getpeername(), connection.getsockname()
    request = struct.pack("BBxxI", socket.AF_INET, socket.IPPROTO_TCP, ALL_STATES)
    request += struct.pack("!HH16s16s", peer_port, port, socket.inet_aton(peer_host), socket.inet_aton(host))
    request += struct.pack("III", 0, NO_COOKIE, NO_COOKIE)
    header = struct.pack("IHHII", 16 + len(request), SOCK_DIAG_BY_FAMILY, NLM_F_REQUEST, 0, 0)
    with socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, NETLINK_SOCK_DIAG) as kernel:
        kernel.send(header + request)
        answer = kernel.recv(4096)
    if struct.unpack_from("H", answer, 4)[0] != SOCK_DIAG_BY_FAMILY:
        raise ConnectionResetError(f"the kernel reports no socket at port {peer_port}")
    return struct.unpack_from("I", answer, RECEIVE_QUEUE_OFFSET)[0]
