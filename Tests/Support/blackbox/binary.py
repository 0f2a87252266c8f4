"""memcached's binary protocol, as a client that hides nothing."""

import struct
from typing import NamedTuple

from .wire import Connection

GET, SET, ADD, REPLACE, DELETE, INCREMENT, DECREMENT, QUIT, FLUSH, GETQ, NOOP, VERSION, GETK, GETKQ = range(14)
APPEND, PREPEND, STAT, SETQ, ADDQ, REPLACEQ, DELETEQ, INCREMENTQ, DECREMENTQ, QUITQ, FLUSHQ = range(14, 25)
APPENDQ, PREPENDQ, TOUCH, GAT, GATQ, LIST_MECHANISMS, LOGIN, STEP, GATK, GATKQ = (
    *(0x19, 0x1A, 0x1C, 0x1D, 0x1E, 0x20, 0x21, 0x22, 0x23, 0x24),
)

NOT_FOUND, EXISTS, TOO_LARGE, INVALID, NOT_STORED, NOT_NUMERIC = range(1, 7)
AUTHENTICATION_ERROR, UNKNOWN_COMMAND, NO_MEMORY, BUSY, TEMPORARY_FAILURE = 0x20, 0x81, 0x82, 0x85, 0x86
AUTHENTICATION_CONTINUES = 0x21

#: The time to live by which a counter is not created.
CREATES_NOTHING = 0xFFFFFFFF


class Response(NamedTuple):
    """A response as it came."""

    opcode: int
    status: int
    opaque: int
    cas: int
    extras: bytes
    key: bytes
    value: bytes

    @property
    def flags(self) -> int:
        return int.from_bytes(self.extras)

    @property
    def number(self) -> int:
        return int.from_bytes(self.value)


def request(
    opcode: int,
    key: bytes = b"",
    value: bytes = b"",
    extras: bytes = b"",
    cas: int = 0,
    opaque: int = 0,
    body: int | None = None,
) -> bytes:
    """The bytes of a request; its body's length is right unless another is given."""
    count = len(key) + len(extras) + len(value) if body is None else body
    head = struct.pack(">BBHBBHIIQ", 0x80, opcode, len(key), len(extras), 0, 0, count, opaque, cas)
    return head + extras + key + value


def store(opcode: int, key: bytes, value: bytes, flags: int = 0, ttl: int = 0, cas: int = 0, opaque: int = 0) -> bytes:
    """A ``set`` or its like."""
    extras = b"" if opcode in (APPEND, PREPEND, APPENDQ, PREPENDQ) else struct.pack(">II", flags, ttl)
    return request(opcode, key, value, extras, cas, opaque)


def count(opcode: int, key: bytes, delta: int = 1, initial: int = 0, ttl: int = 0, cas: int = 0) -> bytes:
    """An ``incr`` or ``decr``."""
    return request(opcode, key, extras=struct.pack(">QQI", delta, initial, ttl), cas=cas)


def touch(opcode: int, key: bytes, ttl: int) -> bytes:
    """A ``touch`` or ``gat``."""
    return request(opcode, key, extras=struct.pack(">I", ttl))


def read(connection: Connection) -> Response:
    """The next response."""
    head = connection.read_exactly(24)
    magic, opcode, keys, extras, kind, status, body, opaque, cas = struct.unpack(">BBHBBHIIQ", head)
    assert (magic, kind) == (0x81, 0), head
    content = connection.read_exactly(body)
    return Response(
        opcode, status, opaque, cas, content[:extras], content[extras : extras + keys], content[extras + keys :]
    )


def ask(connection: Connection, data: bytes) -> Response:
    """Sends a request that is answered once."""
    connection.send(data)
    return read(connection)


def drain(connection: Connection, *requests: bytes) -> list[Response]:
    """All responses to some requests, quiet ones among them; a ``noop`` shows where they end."""
    connection.send(b"".join(requests) + request(NOOP, opaque=0xFFFFFFFF))
    responses = []
    while (response := read(connection)).opcode != NOOP or response.opaque != 0xFFFFFFFF:
        responses.append(response)
    return responses


def statistics(connection: Connection, words: str = "") -> dict[str, str]:
    """Returns the answer to ``STAT``."""
    connection.send(request(STAT, words.encode()))
    values = {}
    while (response := read(connection)).key:
        assert response.status == 0, response
        values[response.key.decode()] = response.value.decode()
    assert (response.status, response.value) == (0, b""), response
    return values
