"""A Django cache backend that reads from the memory of a Kiln node on the same machine.

    CACHES = {"default": {"BACKEND": "kiln_near.django.NearCache", "LOCATION": "cache1:11211"}}

Keys and values are stored as Django's PyMemcacheCache stores them, so both backends share them.
"""

from collections.abc import Callable, Iterable
from typing import Any

from django.core.cache.backends.base import default_key_func
from django.core.cache.backends.memcached import BaseMemcachedCache, PyMemcacheCache
from pymemcache.client.base import Key, ServerSpec, normalize_server_spec
from pymemcache.client.rendezvous import RendezvousHash

from ._client import Client
from ._location import server_name
from ._near import ASK
from ._server import Server

#: HashClient's options for dead servers. This client has its own failover.
_IGNORED_OPTIONS = ("retry_attempts", "retry_timeout", "dead_timeout")
#: HashClient ignores these options unless `use_pooling` is set.
_POOL_OPTIONS = ("max_pool_size", "pool_idle_timeout", "lock_generator")
#: The fast path skips these methods, so it is off in a subclass that overrides one.
_KEY_METHODS = ("make_key", "make_and_validate_key", "validate_key")


class _Client(Client):
    """A client with HashClient's arguments that never leaves the cache that LOCATION names."""

    def __init__(
        self,
        servers: Iterable[ServerSpec],
        path: str | None = None,
        hasher: Callable[[], Any] = RendezvousHash,
        use_pooling: bool = False,
        **options: Any,
    ) -> None:
        for name in _IGNORED_OPTIONS if use_pooling else _IGNORED_OPTIONS + _POOL_OPTIONS:
            options.pop(name, None)
        names = [server.strip() if isinstance(server, str) else server for server in servers]
        addresses = [normalize_server_spec(name) for name in names if name]
        sockets = [address for address in addresses if isinstance(address, str)]
        path = path or (sockets[0] if sockets else None)
        others = [address for address in addresses if address != path]
        self._lists_near = len(others) < len(addresses)
        self._hasher = hasher
        super().__init__(path, [_as_spec(address) for address in others], **options)

    def _is_listed(self, others: list[ServerSpec]) -> bool:
        return self._lists_near or not others

    def _is_sharded(self, uses_near: bool) -> bool:
        """Returns true if LOCATION names several servers that are not known to form a cluster."""
        if len(self._listed) == 1:
            return False
        is_cluster = self._location.is_cluster(self._listed)
        return not uses_near if is_cluster is None else not is_cluster

    def _route(self, keys: list[Key]) -> list[tuple[list[Server], list[Key]]]:
        if not self._is_sharded(self._uses_near()):
            return super()._route(keys)
        # Independent servers each hold a share of the keys, assigned as HashClient assigns them.
        # There is no failover, because a server that came back would have stale values.
        by_name = {server_name(server.address): server for server in self._listed}
        hasher = self._hasher()
        for name in by_name:
            hasher.add_node(name)
        groups: dict[str, list[Key]] = {}
        for key in keys:
            groups.setdefault(hasher.get_node(key), []).append(key)
        routes = [([by_name[name]], group) for name, group in groups.items()]
        return routes or [([server], []) for server in self._listed]

    def flush_all(self, delay: int = 0, noreply: Any = None) -> bool:
        routes = self._route([])
        results = [self._call("flush_all", (delay, False), False, servers=to) for to, _ in routes]
        return all(results)


def _as_spec(address: ServerSpec) -> ServerSpec:
    return f"unix:{address}" if isinstance(address, str) else address


class NearCache(PyMemcacheCache):
    """A cache whose ``LOCATION`` names nodes of the cluster, or the near node's unix socket.

    ``OPTIONS`` are those of ``PyMemcacheCache`` and ``kiln_near.Client``.
    """

    def __init__(self, server: Any, params: dict[str, Any]) -> None:
        super().__init__(server, params)
        self._class = _Client
        self._has_usual_names = self.key_func is default_key_func and all(
            getattr(type(self), name, None) is getattr(BaseMemcachedCache, name, None)
            for name in _KEY_METHODS
        )

    def _near(self, key: Any, default: Any, version: int | None) -> Any:
        if not self._has_usual_names:
            return ASK
        # This is what default_key_func returns. An invalid key gives ASK, and Django rejects it.
        name = f"{self.key_prefix!s}:{self.version if version is None else version!s}:{key!s}"
        try:
            return self._cache.read_near(name, default)
        except Exception:
            # Django's own path raises the error again, unless `ignore_exc` is set.
            return ASK

    def get(self, key: Any, default: Any = None, version: int | None = None) -> Any:
        value = self._near(key, default, version)
        return super().get(key, default, version) if value is ASK else value

    async def aget(self, key: Any, default: Any = None, version: int | None = None) -> Any:
        """Uses a thread only if the key is not in shared memory."""
        value = self._near(key, default, version)
        return await super().aget(key, default, version) if value is ASK else value
