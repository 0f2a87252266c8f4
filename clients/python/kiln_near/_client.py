"""pymemcache's methods. Reads use the near node's shared memory, all else uses a socket."""

import functools
import os
from collections.abc import Iterable
from typing import Any

from pymemcache import serde
from pymemcache.client.base import Key, ServerSpec, normalize_server_spec

from . import _near
from ._batches import BATCH_KEYS, write_many
from ._health import warn_once
from ._location import location_of
from ._server import Server, run_on_any

USUAL_PATH = "/run/kiln/near.sock"

#: Explanations of `Region.state()`. A missing node is reported when its socket is used.
_MEMORY_PROBLEMS = {
    -2: "it is not a near node, refuses this account, or is of an incompatible version",
    -3: "its time namespace has a different clock, or /proc does not show the clock's offset",
}
_MISSING = object()


@functools.lru_cache(maxsize=8)
def _region(address: ServerSpec, user: str | None, password: str | None) -> _near.Region | None:
    """Returns the mapping that all clients of this node and account share."""
    if not isinstance(address, str):
        return None
    try:
        return _near.Region(address, user, password)
    except OSError as error:
        warn_once(f"cannot use the shared memory of {address}: {error.strerror}")
        return None


class Client(_near.Reader):
    """A client that threads, greenlets and forked processes may share.

    Args:
      path: the near node's unix socket; by default ``$KILN_NEAR`` or ``/run/kiln/near.sock``.
      servers: nodes of the same cluster, in pymemcache's notation. They are used while the near
        node is missing, starting or not responding, or belongs to another cluster.
      user, password: the account, if the nodes require a login.
      ignore_exc: report errors as misses or failed writes instead of raising them.

    The other options are those of pymemcache's ``PooledClient``. ``noreply`` is accepted and has
    no effect, because only an acknowledged write is certain to be seen by later reads.
    """

    def __init__(
        self,
        path: str | os.PathLike[str] | None = None,
        servers: Iterable[ServerSpec] = (),
        *,
        user: str | None = None,
        password: str | None = None,
        ignore_exc: bool = False,
        tls_context: Any = None,
        **options: Any,
    ) -> None:
        address = _near_address(path or os.environ.get("KILN_NEAR") or USUAL_PATH)
        login = None if user is None else (user, password or "")
        options.update(default_noreply=False, tls_context=tls_context)
        others = [servers] if isinstance(servers, str) else list(servers)
        self._servers = [
            Server(address, login, is_near=True, **options),
            *(Server(normalize_server_spec(other), login, **options) for other in others),
        ]
        self._ignore_exc = ignore_exc
        self._region = _region(address, user, password)
        #: The servers that define the cache; the near node is one of them or must belong to them.
        self._listed = self._servers if self._is_listed(others) else self._servers[1:]
        addresses = tuple(server.address for server in self._servers)
        self._location = location_of(addresses, user, path is not None)
        self._boot_id: int | None = None
        if self._listed is not self._servers:
            self._apply_decision()
        codec = self._codec = self._servers[0].codec
        if self._region is None:
            return
        is_raw = not options.get("serde") and not options.get("deserializer")
        self._read_from(
            self._region,
            codec.key_prefix,
            bool(codec.allow_unicode_keys),
            None if is_raw else codec.serde.deserialize,
            type(codec.serde) is serde.PickleSerde,
            ignore_exc,
        )

    @property
    def is_near(self) -> bool:
        """True while the near node's shared memory is in use."""
        return self._uses_near() and self._region is not None and self._region.state() == 0

    def _is_listed(self, others: list[ServerSpec]) -> bool:
        """Returns true if the near node is used without comparing it with the other servers."""
        return not others

    def _apply_decision(self) -> None:
        """Restricts reads of shared memory to the node that is known to belong to this cache."""
        decision = self._location.decision
        self._boot_id = decision.boot_id if decision.uses_near else 0
        self._restrict_to(self._boot_id)

    def _uses_near(self) -> bool:
        if self._listed is self._servers:
            return True
        decision = self._location.decide(self._servers[0], self._listed, self._region)
        self._apply_decision()
        return decision.uses_near

    # Reads. `get` and `read_near` are inherited from the C extension.

    def _get_from_node(self, key: Key, default: Any) -> Any:
        """Returns the result of `get` for a key that is not in shared memory."""
        # The first read of a process finds shared memory locked until the node has been checked.
        if self._boot_id == 0 and self._uses_near() and self._boot_id != 0:
            return self.get(key, default)
        return self._call("get", (key, default), default, key, is_repeatable=True)

    def gets(self, key: Key, default: Any = None, cas_default: Any = None) -> tuple[Any, Any]:
        defaults = (default, cas_default)
        return self._call("gets", (key, *defaults), defaults, key, is_repeatable=True)

    def get_many(self, keys: Iterable[Key]) -> dict[Key, Any]:
        try:
            found = {key: self.read_near(key, _MISSING) for key in keys}
        except Exception:
            if self._ignore_exc:
                return {}
            raise
        rest = [key for key, value in found.items() if value is _near.ASK]
        if rest:
            found.update(dict.fromkeys(rest, _MISSING))
            found.update(self._read_many("get_many", rest))
        return {key: value for key, value in found.items() if value is not _MISSING}

    def gets_many(self, keys: Iterable[Key]) -> dict[Key, tuple[Any, Any]]:
        return self._read_many("gets_many", list(keys))

    # Writes.

    def set(
        self, key: Key, value: Any, expire: int = 0, noreply: Any = None, flags: int | None = None
    ) -> bool:
        return self._call("set", (key, value, expire, False, flags), False, key)

    def add(
        self, key: Key, value: Any, expire: int = 0, noreply: Any = None, flags: int | None = None
    ) -> bool:
        return self._call("add", (key, value, expire, False, flags), False, key)

    def replace(
        self, key: Key, value: Any, expire: int = 0, noreply: Any = None, flags: int | None = None
    ) -> bool:
        return self._call("replace", (key, value, expire, False, flags), False, key)

    def append(
        self, key: Key, value: Any, expire: int = 0, noreply: Any = None, flags: int | None = None
    ) -> bool:
        return self._call("append", (key, value, expire, False, flags), False, key)

    def prepend(
        self, key: Key, value: Any, expire: int = 0, noreply: Any = None, flags: int | None = None
    ) -> bool:
        return self._call("prepend", (key, value, expire, False, flags), False, key)

    def cas(
        self,
        key: Key,
        value: Any,
        cas: int | str | bytes,
        expire: int = 0,
        noreply: Any = False,
        flags: int | None = None,
    ) -> bool | None:
        return self._call("cas", (key, value, cas, expire, False, flags), False, key)

    def incr(self, key: Key, value: int, noreply: Any = False) -> int | None:
        return self._call("incr", (key, value, False), False, key)

    def decr(self, key: Key, value: int, noreply: Any = False) -> int | None:
        return self._call("decr", (key, value, False), False, key)

    def touch(self, key: Key, expire: int = 0, noreply: Any = None) -> bool:
        return self._call("touch", (key, expire, False), False, key)

    def delete(self, key: Key, noreply: Any = None) -> bool:
        # A delete that is executed twice can only cause a miss.
        return self._call("delete", (key, False), False, key, is_repeatable=True)

    def set_many(
        self, values: dict[Key, Any], expire: int = 0, noreply: Any = None, flags: int | None = None
    ) -> list[Key]:
        """Returns the keys that were not stored."""
        replies: dict[Key, bytes] = {}
        try:
            encode = self._codec.encode_set
            commands = {key: encode(key, value, expire, flags) for key, value in values.items()}
            self._write_many(b"set", commands, replies)
        except Exception:
            if not self._ignore_exc:
                raise
        return [key for key in values if replies.get(key) != b"STORED"]

    def delete_many(self, keys: Iterable[Key], noreply: Any = None) -> bool:
        try:
            self._write_many(b"delete", {key: self._codec.encode_delete(key) for key in keys}, {})
        except Exception:
            if not self._ignore_exc:
                raise
            return False
        return True

    def flush_all(self, delay: int = 0, noreply: Any = None) -> bool:
        return self._call("flush_all", (delay, False), False)

    # Other commands.

    def stats(self, *args: Any) -> dict[bytes, Any]:
        return self._call("stats", args, {}, is_repeatable=True)

    def version(self) -> bytes:
        return self._call("version", (), False, is_repeatable=True)

    def cache_memlimit(self, memlimit: int) -> bool:
        return self._call("cache_memlimit", (memlimit,), False, servers=self._first_server())

    def shutdown(self, graceful: bool = False) -> None:
        return self._call("shutdown", (graceful,), False, servers=self._first_server())

    def raw_command(self, command: str | bytes, end_tokens: str | bytes = b"\r\n") -> bytes:
        return self._call("raw_command", (command, end_tokens), False)

    def check_key(self, key: Key) -> bytes:
        return self._codec.check_key(key, self._codec.key_prefix)

    def close(self) -> None:
        """Closes the connections. Commands in flight finish first, and later ones reconnect."""
        for server in self._servers:
            server.close()

    get_multi = get_many
    gets_multi = gets_many
    set_multi = set_many
    delete_multi = delete_many
    disconnect_all = quit = close

    def __getitem__(self, key: Key) -> Any:
        value = self.get(key, _MISSING)
        if value is _MISSING:
            raise KeyError(key)
        return value

    def __setitem__(self, key: Key, value: Any) -> None:
        self.set(key, value)

    def __delitem__(self, key: Key) -> None:
        self.delete(key)

    # Routing.

    def _route(self, keys: list[Key]) -> list[tuple[list[Server], list[Key]]]:
        """Groups keys by the servers that may serve them, in order of preference."""
        if not self._uses_near():
            return [(self._listed, keys)]
        problem = None if self._region is None else _MEMORY_PROBLEMS.get(self._region.state())
        if problem is not None:
            warn_once(f"cannot use the shared memory of {self._servers[0].address}: {problem}")
        return [(self._servers, keys)]

    def _first_server(self) -> list[Server]:
        """Returns the target of a command that changes one node, and so must not fail over."""
        servers = self._route([])[0][0]
        address = servers[0].address
        is_missing = isinstance(address, str) and not os.path.exists(address)
        return servers[1:2] if is_missing and len(servers) > 1 else servers[:1]

    def _call(
        self,
        name: str,
        arguments: tuple[Any, ...],
        on_error: Any,
        key: Any = _MISSING,
        *,
        is_repeatable: bool = False,
        servers: list[Server] | None = None,
    ) -> Any:
        """Calls one of pymemcache's methods on the first available server."""
        try:
            if key is not _MISSING:
                self.check_key(key)
            return run_on_any(
                servers or self._route([] if key is _MISSING else [key])[0][0],
                lambda _, connection: getattr(connection, name)(*arguments),
                is_repeatable,
            )
        except Exception:
            if self._ignore_exc:
                return on_error
            raise

    def _read_many(self, name: str, keys: list[Key]) -> dict[Key, Any]:
        found: dict[Key, Any] = {}
        for servers, group in self._route(keys):
            for start in range(0, len(group), BATCH_KEYS):
                batch = group[start : start + BATCH_KEYS]
                values = self._call(name, (batch,), None, is_repeatable=True, servers=servers)
                if values is None:
                    break  # The error was ignored. Later batches must not each wait for it again.
                found.update(values)
        return found

    def _write_many(
        self, name: bytes, commands: dict[Key, bytes], replies: dict[Key, bytes]
    ) -> None:
        errors = []
        for servers, group in self._route(list(commands)):
            try:
                write_many(servers, name, {key: commands[key] for key in group}, replies)
            except Exception as error:
                errors.append(error)
        if errors:
            raise errors[0]


def _near_address(path: Any) -> ServerSpec:
    """Returns the socket's absolute path. As in pymemcache, `host:port` is a TCP address."""
    if isinstance(path, tuple):
        return path
    text = os.fspath(path)
    if "/" in text or text.endswith(".sock") or os.path.exists(text):
        return os.path.abspath(text.removeprefix("unix:"))
    return normalize_server_spec(text)
