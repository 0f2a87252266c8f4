"""What a process knows about a server's recent failures.

All clients of a process share this state, because Django creates a client for each thread,
greenlet or ASGI request. It needs no lock, so it is safe across forks and under monkey patching.
"""

import _socket  # Neither gevent nor eventlet patches it, so any thread may use its sockets.
import functools
import logging
import os
import time

from pymemcache.client.base import ServerSpec

from . import _near

#: How long other servers are preferred after a failure that cost no waiting.
PAUSE_SECONDS = 1.0
#: The pause doubles with each consecutive timeout, up to this limit.
LONGEST_PAUSE_SECONDS = 30.0
#: The number of logged warnings that a process remembers.
WARNING_LIMIT = 256

_logger = logging.getLogger("kiln_near")
_warned: dict[str, object] = {}


def warn_once(message: str) -> None:
    """Logs a warning unless this process has already logged it."""
    # `setdefault` is atomic, so only one of several threads logs.
    token = object()
    if _warned.setdefault(message, token) is not token:
        return
    if len(_warned) > WARNING_LIMIT:
        _warned.clear()
    _logger.warning("kiln_near: %s", message)


def file_identity(address: ServerSpec) -> tuple[int, int] | None:
    """Returns a value that changes when a socket file is replaced, or None if there is no file."""
    if not isinstance(address, str):
        return None
    try:
        status = os.stat(address)
    except OSError:
        return None
    return status.st_ino, status.st_ctime_ns


class _Probe:
    """A request to a unix socket whose reply can be checked for without waiting."""

    def __init__(self, path: str) -> None:
        self._socket = _socket.socket(_socket.AF_UNIX)
        self._path = path
        self._identity = file_identity(path)
        self._socket.setblocking(False)
        self._socket.connect(path)
        self._socket.send(b"version\r\n", _socket.MSG_NOSIGNAL)

    def is_pending(self) -> bool:
        # The reply is never read, so forked processes can share the socket.
        has_reply = _near.has_input(self._socket.fileno(), False)
        return not has_reply and file_identity(self._path) == self._identity

    def __del__(self) -> None:
        if hasattr(self, "_socket"):
            self._socket.close()


class Health:
    """Decides whether a server should be avoided."""

    def __init__(self, address: ServerSpec) -> None:
        self._address = address
        self._avoid_until = 0.0
        self._timeout_pause = PAUSE_SECONDS
        self._timeouts = 0
        self._failed_at = 0.0
        self._needs_probe = False
        self._probe: _Probe | None = None
        #: When to check again that the near node can serve.
        self.check_at = 0.0

    def record_success(self) -> None:
        self._avoid_until = 0.0
        self._timeout_pause = PAUSE_SECONDS
        self._timeouts = 0

    def record_failure(self, error: Exception) -> None:
        now, pause = time.monotonic(), PAUSE_SECONDS
        self._failed_at = now
        self._timeouts = self._timeouts + 1 if isinstance(error, TimeoutError) else 0
        if self._timeouts:
            # Requests that were in flight together count as one timeout.
            if now >= self._avoid_until:
                self._timeout_pause = min(2 * self._timeout_pause, LONGEST_PAUSE_SECONDS)
            pause = self._timeout_pause
            self._needs_probe = isinstance(self._address, str)
        self._avoid_until = now + pause
        self.check_at = 0.0

    def is_avoided(self) -> bool:
        return self.is_hung() or time.monotonic() < self._avoid_until

    def is_hung(self) -> bool:
        """Returns true if a command would probably time out, and so should fail at once."""
        if not isinstance(self._address, str):
            return self._timeouts > 1 and time.monotonic() < self._failed_at + PAUSE_SECONDS
        # A unix socket that has timed out counts as hung until it answers a probe.
        if not self._needs_probe:
            return False
        try:
            probe = self._probe = self._probe or _Probe(self._address)
        except BlockingIOError:
            return True  # The listen queue is full.
        except OSError:
            probe = None  # The server is gone, which the next command finds out without waiting.
        if probe is not None and probe.is_pending():
            return True
        self._needs_probe, self._probe = False, None
        return False


@functools.lru_cache(maxsize=256)
def health_of(address: ServerSpec, login: tuple[str, str] | None, timeout: float | None) -> Health:
    """Returns the state that clients with the same login and timeout share for a server."""
    return Health(address)
