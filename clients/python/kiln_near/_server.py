"""Runs commands on a server, and fails over to another one if that is safe."""

import functools
import re
import time
from collections.abc import Callable
from typing import Any, TypeVar

from pymemcache.client.base import ServerSpec
from pymemcache.exceptions import MemcacheError, MemcacheServerError, MemcacheUnexpectedCloseError

from ._connection import UNAUTHENTICATED, Connection
from ._health import health_of, warn_once
from ._pool import Pool

Result = TypeVar("Result")

#: The longest wait for the near node if another server could answer instead. A working node
#: replies within about a second, even if a key's owner does not.
FAILOVER_SECONDS = 1.5
#: The interval between checks that the near node can serve.
CHECK_SECONDS = 1.0
#: How long a command waits for a hung node to recover if there is no other server.
RECOVERY_SECONDS = 0.01

#: Error texts of a node that did not execute a command, although another node might.
_REFUSALS = (b"no serve lease", b"this node belongs to no cluster yet", b"unauthenticated")
#: The near node may also be the only one that cannot reach a key's owner.
_NEAR_REFUSALS = (*_REFUSALS, b"owner unreachable")


class UnavailableError(Exception):
    """A server failed in a way that allows the command to be sent to another one."""

    def __init__(self, error: Exception) -> None:
        super().__init__(error)
        self.error = error


class Server:
    """One server, as one client sees it."""

    def __init__(
        self,
        address: ServerSpec,
        login: tuple[str, str] | None,
        *,
        is_near: bool = False,
        max_pool_size: int | None = None,
        pool_idle_timeout: float = 0,
        lock_generator: Callable[[], Any] | None = None,
        **options: Any,
    ) -> None:
        if isinstance(address, str):
            # pymemcache would set these TCP options on a unix socket and fail.
            options.update(socket_keepalive=None, tls_context=None)
        # An explicit prefix keeps pymemcache from reading a relative path as a host name.
        spec = f"unix:{address}" if isinstance(address, str) else address
        create = functools.partial(Connection, spec, **options)
        self.address = address
        self.is_near = is_near
        #: Never opened. It validates the options, checks keys and encodes commands.
        self.codec = create()
        self.health = health_of(address, login, self.codec.timeout)
        self._login = login
        self._pool = Pool(create, max_pool_size, pool_idle_timeout, lock_generator)

    def close(self) -> None:
        self._pool.close()

    def run(
        self, command: Callable[[Connection], Result], is_repeatable: bool, has_backup: bool
    ) -> Result:
        """Runs a command. Raises UnavailableError if another server may be given the command.

        A write whose outcome is unknown is not repeatable: a node that hangs may still execute
        it later, and so overwrite a newer value.
        """
        is_guarded = has_backup and self.is_near

        def prepare(connection: Connection) -> None:
            self._connect(connection, FAILOVER_SECONDS if is_guarded else None)
            if is_guarded:
                self._check(connection, is_repeatable)
                if not is_repeatable:
                    connection.limit_timeout(None)

        return self._use(prepare, command, is_repeatable)

    def query(self, command: bytes) -> bytes:
        """Returns the raw reply to a quick command that changes nothing."""
        return self._use(
            lambda connection: self._connect(connection, FAILOVER_SECONDS),
            lambda connection: connection.query(command),
            is_repeatable=True,
        )

    def _use(
        self,
        prepare: Callable[[Connection], None],
        command: Callable[[Connection], Result],
        is_repeatable: bool,
    ) -> Result:
        if self.health.is_hung():
            time.sleep(RECOVERY_SECONDS)
            if self.health.is_hung():
                raise UnavailableError(TimeoutError(f"{self.address} is not responding"))
        connection = self._pool.acquire()
        is_sent = is_complete = False
        try:
            prepare(connection)
            is_sent = True
            result = command(connection)
            is_complete = True
        except (OSError, MemcacheError) as error:
            is_refused = not is_sent or any(map(self.is_refusal, error.args))
            if not is_refused and not isinstance(error, OSError | MemcacheUnexpectedCloseError):
                raise
            self._record_failure(error)
            if is_refused or is_repeatable:
                raise UnavailableError(error) from error
            raise
        finally:
            # This also covers gevent's and eventlet's timeouts, which are not Exceptions.
            self._pool.release(connection, is_reusable=is_complete)
        self.health.record_success()
        return result

    def _connect(self, connection: Connection, limit: float | None) -> None:
        if connection.sock is not None and connection.is_broken():
            connection.close()
            self.health.check_at = 0.0
        if connection.sock is None:
            connection.open(self._login, limit)
        else:
            connection.limit_timeout(limit)

    def _check(self, connection: Connection, is_repeatable: bool) -> None:
        """Raises an error if the near node should not be given a command."""
        now = time.monotonic()
        if now >= self.health.check_at:
            # A node without a serve lease answers reads with misses, not with errors.
            reply = connection.query(b"stats cluster")
            if re.search(rb"^STAT cluster_serve_lease_ms 0\r$", reply, re.MULTILINE):
                raise MemcacheServerError(b"no serve lease")
            self.health.check_at = now + CHECK_SECONDS
        elif is_repeatable:
            return
        else:
            # Once a write is sent it cannot fail over, so first make sure that the node responds.
            reply = connection.query(b"version")
        if reply.startswith((UNAUTHENTICATED, b"ERROR Too many")):
            raise MemcacheServerError(reply.partition(b" ")[2].strip())

    def is_refusal(self, text: Any) -> bool:
        """Returns true if an error text means that another server should get the command."""
        return isinstance(text, bytes) and text in (_NEAR_REFUSALS if self.is_near else _REFUSALS)

    def _record_failure(self, error: Exception) -> None:
        self.health.record_failure(error)
        if self.is_near:
            warn_once(f"cannot use the near node at {self.address}: {_describe(error)}")


def run_on_any(
    servers: list[Server], command: Callable[[Server, Connection], Result], is_repeatable: bool
) -> Result:
    """Runs a command on the first server that is available. Avoided servers are tried last."""
    healthy = [server for server in servers if not server.health.is_avoided()]
    attempts = [(server, len(servers) > 1) for server in healthy]
    if len(servers) > 1 and healthy and healthy[0].is_near:
        # If its backups fail too, the near node gets its full timeout and may answer with a miss.
        attempts.append((healthy[0], False))
    attempts += [(server, False) for server in servers if server not in healthy]
    errors: dict[Server, Exception] = {}
    for server, has_backup in attempts:
        try:
            return server.run(functools.partial(command, server), is_repeatable, has_backup)
        except UnavailableError as unavailable:
            errors[server] = unavailable.error
    # The near node's error has been logged, and often only says that there is no such node.
    raise errors[min(errors, key=lambda server: server.is_near)]


def _describe(error: Exception) -> str:
    text = error.args[-1] if error.args else "it closed the connection"
    if text == b"no serve lease":
        return "it is still starting, or has lost contact with its cluster"
    return text.decode(errors="replace") if isinstance(text, bytes) else str(text)
