"""The connections of one client to one server."""

import os
import threading
import time
from collections.abc import Callable
from typing import Any

from ._connection import Connection


class _State:
    """The connections that one process has opened."""

    def __init__(self, lock: Any) -> None:
        self.process = os.getpid()
        self.lock = lock
        #: Each with the time of its last use.
        self.idle: list[tuple[Connection, float]] = []
        #: Each with a flag that says whether it may be reused.
        self.busy: dict[Connection, bool] = {}


class Pool:
    """A connection pool that is safe across forks and that may be closed while it is in use."""

    def __init__(
        self,
        create: Callable[[], Connection],
        max_size: int | None,
        idle_timeout: float,
        lock_generator: Callable[[], Any] | None,
    ) -> None:
        if max_size and (not isinstance(max_size, int) or max_size < 0):
            raise ValueError("max_pool_size must be a positive integer")
        self._create = create
        self._max_size = max_size
        self._idle_timeout = idle_timeout
        self._lock_generator = lock_generator
        self._state = self._new_state()

    def acquire(self) -> Connection:
        """Returns a connection for exclusive use. It may still have to be opened."""
        state = self._current_state()
        with state.lock:
            if self._max_size and len(state.busy) >= self._max_size:
                raise RuntimeError(f"Too many objects, {len(state.busy)} >= {self._max_size}")
            # Using the oldest connection first lets every one of them expire.
            connection, last_use = state.idle.pop(0) if state.idle else (self._create(), 0.0)
            state.busy[connection] = True
        if self._idle_timeout and time.monotonic() - last_use > self._idle_timeout:
            connection.close()
        return connection

    def release(self, connection: Connection, is_reusable: bool) -> None:
        state = self._current_state()
        with state.lock:
            if state.busy.pop(connection, False) and is_reusable and connection.sock is not None:
                state.idle.append((connection, time.monotonic()))
                return
        connection.close()

    def close(self) -> None:
        """Closes idle connections now, and the others when their commands have finished."""
        state = self._current_state()
        with state.lock:
            idle, state.idle = state.idle, []
            state.busy = dict.fromkeys(state.busy, False)
        for connection, _ in idle:
            connection.close()

    def _new_state(self) -> _State:
        return _State((self._lock_generator or threading.Lock)())

    def _current_state(self) -> _State:
        # uWSGI forks without running Python's fork hooks, so the process ID is checked every time.
        state = self._state
        if state.process != os.getpid():
            # The inherited lock may be held by a thread that does not exist in this process.
            inherited, state = state, self._new_state()
            self._state = state
            for connection, _ in inherited.idle:
                connection.close()
        return state
