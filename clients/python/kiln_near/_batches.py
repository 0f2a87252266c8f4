"""Splits large multi-key commands.

pymemcache sends a whole batch before it reads a reply. With a very large batch the server stops
reading until its replies are taken, and both sides wait for each other.
"""

from collections.abc import Iterator

from pymemcache.client.base import Key
from pymemcache.exceptions import MemcacheError, MemcacheUnexpectedCloseError

from ._connection import Connection
from ._server import Server, run_on_any

#: The most keys in one round trip. Their one-line replies fit into any socket buffer.
BATCH_KEYS = 500
#: A batch is full at this size, because the timeout applies to sending all of it.
BATCH_BYTES = 1 << 20

_EXPECTED = {b"set": (b"STORED", b"NOT_STORED"), b"delete": (b"DELETED", b"NOT_FOUND")}


def write_many(
    servers: list[Server], name: bytes, commands: dict[Key, bytes], replies: dict[Key, bytes]
) -> None:
    """Runs `set` or `delete` commands and records each successful reply in `replies`.

    If a server rejects a command, the others are still sent, and the first error is raised last.
    """
    first_error = None
    for batch in _split(commands):
        try:
            _write_batch(servers, name, batch, replies)
        except MemcacheUnexpectedCloseError:
            raise
        except MemcacheError as error:
            first_error = first_error or error
    if first_error is not None:
        raise first_error


def _write_batch(
    servers: list[Server], name: bytes, pending: dict[Key, bytes], replies: dict[Key, bytes]
) -> None:
    rejections: list[bytes] = []

    def send(server: Server, connection: Connection) -> None:
        refusal = None
        lines = connection.pipeline(list(pending.values()))
        for key, line in zip(list(pending), lines, strict=True):
            if line in _EXPECTED[name]:
                replies[key] = line
            elif server.is_refusal(line.partition(b" ")[2]):
                refusal = line
                continue
            else:
                rejections.append(line)
            del pending[key]
        # Only the commands that were not executed are left for the next server.
        if refusal is not None:
            connection.raise_reply(refusal, name)
        if rejections:
            connection.raise_reply(rejections[0], name)

    run_on_any(servers, send, is_repeatable=name == b"delete")


def _split(commands: dict[Key, bytes]) -> Iterator[dict[Key, bytes]]:
    batch: dict[Key, bytes] = {}
    size = 0
    for key, command in commands.items():
        batch[key] = command
        size += len(command)
        if len(batch) == BATCH_KEYS or size >= BATCH_BYTES:
            yield batch
            batch, size = {}, 0
    if batch:
        yield batch
