"""One connection to a server."""

from typing import Any

from pymemcache.client import base
from pymemcache.exceptions import (
    MemcacheClientError,
    MemcacheIllegalInputError,
    MemcacheUnexpectedCloseError,
    MemcacheUnknownError,
)

from . import _near

#: The longest reply that `query` accepts.
QUERY_LIMIT_BYTES = 1 << 20
UNAUTHENTICATED = b"CLIENT_ERROR unauthenticated"

_MULTILINE_REPLIES = (b"STAT ", b"VALUE ", b"CONFIG ")


class Connection(base.Client):
    """pymemcache's client, with a login and with pipelines that report each command's result."""

    connect_timeout: float | None
    _raises_errors = True

    def open(self, login: tuple[str, str] | None, limit: float | None) -> None:
        """Connects and logs in. Each step takes at most `limit` seconds, if that is not None."""
        configured = self.connect_timeout
        self.connect_timeout = _shorter(configured, limit)
        try:
            self._connect()
        except FileNotFoundError as error:
            advice = "no near node has this socket: start one, or name its socket in KILN_NEAR"
            raise FileNotFoundError(error.errno, advice, self.server) from None
        finally:
            self.connect_timeout = configured
        self.limit_timeout(limit)
        # A server without accounts would store the login as an item. One with accounts refuses this command, even if
        # it also serves clients that do not log in.
        if login and self.query(b"version login").startswith(UNAUTHENTICATED):
            text = " ".join(login).encode()
            if self.query(b"set login 0 0 %d\r\n%b" % (len(text), text)) != b"STORED\r\n":
                raise MemcacheClientError("the login was refused")

    def limit_timeout(self, limit: float | None) -> None:
        """Applies the configured timeout, or `limit` if that is shorter."""
        timeout = _shorter(self.timeout, limit)
        if self.sock.gettimeout() != timeout:
            self.sock.settimeout(timeout)

    def is_broken(self) -> bool:
        """Returns true if the server has closed this idle connection or sent unexpected data."""
        return _near.has_input(self.sock.fileno(), self.tls_context is not None)

    def query(self, command: bytes) -> bytes:
        """Sends a command and returns its raw reply, which may be an error."""
        self.sock.sendall(command + b"\r\n")
        reply = b""
        while not reply.endswith(b"END\r\n" if reply.startswith(_MULTILINE_REPLIES) else b"\r\n"):
            more = self.sock.recv(65536)
            if not more:
                raise MemcacheUnexpectedCloseError()
            reply += more
            if len(reply) > QUERY_LIMIT_BYTES:
                raise MemcacheUnknownError(reply[:32])
        return reply

    def pipeline(self, commands: list[bytes]) -> list[bytes]:
        """Sends commands and returns the one-line reply to each, including errors.

        pymemcache stops at the first error, which leaves the outcome of later commands unknown.
        """
        self._raises_errors = False
        try:
            return self._misc_cmd(commands, b"pipeline", False)
        finally:
            self._raises_errors = True

    def _raise_errors(self, line: bytes, name: bytes) -> None:
        if self._raises_errors:
            super()._raise_errors(line, name)

    def raise_reply(self, line: bytes, name: bytes) -> None:
        """Raises the exception that pymemcache raises for an unexpected reply."""
        super()._raise_errors(line, name)
        raise MemcacheUnknownError(line[:32])

    def encode_set(self, key: base.Key, value: Any, expire: int, flags: int | None) -> bytes:
        """Returns the command that `set` would send."""
        name = self.check_key(key, self.key_prefix)
        data, value_flags = self.serde.serialize(name, value)
        if not isinstance(data, bytes):
            try:
                data = str(data).encode(self.encoding)
            except UnicodeEncodeError as error:
                raise MemcacheIllegalInputError(f"cannot encode the value: {error}") from error
        flags_text = str(value_flags if flags is None else flags).encode()
        expire_text = self._check_integer(expire, "expire")
        return b"set %b %b %b %d\r\n%b\r\n" % (name, flags_text, expire_text, len(data), data)

    def encode_delete(self, key: base.Key) -> bytes:
        """Returns the command that `delete` would send."""
        return b"delete %b\r\n" % self.check_key(key, self.key_prefix)


def _shorter(first: float | None, second: float | None) -> float | None:
    return second if first is None else first if second is None else min(first, second)
