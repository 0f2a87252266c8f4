"""Drives the Python clients: `python_clients.py LIBRARY`. ../driver.py describes the protocol.

Each client imports its library itself, so that a process loads only the one that it tests.
"""

import asyncio
import socket
import sys
from functools import partial
from importlib.metadata import version


def stored(result: object) -> str:
    """Translates a result that is false for both a refusal and a failure."""
    return "yes" if result else "unclear"


def answered(result: object) -> str:
    """Translates a result of a library that raises its failures."""
    return "yes" if result else "no"


def value(result: object) -> str:
    if result is None or result is False:
        return "unclear"
    return f"value {result.decode() if isinstance(result, bytes) else result}"


def host_and_port(address: str) -> tuple[str, int]:
    host, port = address.split(":")
    return host, int(port)


def with_scheme(address: str) -> str:
    return f"unix:{address}" if address.startswith("/") else address


class Usual:
    """The methods that most libraries share."""

    translate = staticmethod(answered)

    def set(self, key):
        return "yes" if self.client.set(key, "new") else "failed"

    def add(self, key):
        return self.translate(self.client.add(key, "new"))

    def delete(self, key):
        return self.translate(self.client.delete(key))

    def incr(self, key):
        return value(self.client.incr(key, 1))

    def get(self, key):
        return value(self.client.get(key))


class Pymemcache(Usual):
    def __init__(self, address, timeout):
        from pymemcache import Client

        # By default its writes ask for no reply.
        self.client = Client(with_scheme(address), default_noreply=False, timeout=timeout)


class KilnNear(Usual):
    def __init__(self, address, timeout):
        from kiln_near import Client

        self.client = Client(address, timeout=timeout)


class Django(Usual):
    """Django's backend adds pymemcache's HashClient, which returns false while a server is banned."""

    translate = staticmethod(stored)

    def __init__(self, address, timeout):
        from django.core.cache.backends.memcached import PyMemcacheCache

        parameters = {"OPTIONS": {"timeout": timeout}, "KEY_FUNCTION": lambda key, *_: key}
        self.client = PyMemcacheCache(with_scheme(address), parameters)

    def set(self, key):
        self.client.set(key, "new")
        return "yes"


class PythonMemcached(Usual):
    translate = staticmethod(stored)

    def __init__(self, address, _):
        from memcache import Client

        self.client = Client([with_scheme(address)])


class OsloCache(PythonMemcached):
    """The pooled client of the backend `oslo_cache.memcache_pool`. A cache region has no `add` or `incr`."""

    def __init__(self, address, _):
        from oslo_cache import core
        from oslo_config import cfg

        settings = cfg.ConfigOpts()
        core.configure(settings)
        # The default ban of 300 s is too long to wait for.
        changes = {"enabled": True, "backend": "oslo_cache.memcache_pool", "memcache_dead_retry": 2}
        for name, setting in (changes | {"memcache_servers": [with_scheme(address)]}).items():
            settings.set_override(name, setting, group="cache")
        self.client = core.configure_cache_region(settings, core.create_region()).backend.client


class Pylibmc(Usual):
    def __init__(self, address, _, binary=False):
        from pylibmc import Client

        self.client = Client([address], binary=binary)


class BinaryMemcached(Usual):
    translate = staticmethod(stored)

    def __init__(self, address, timeout):
        from bmemcached import Client

        self._client = Client([address])
        self._timeout = timeout

    @property
    def client(self):
        # The library applies its own timeout only to TCP, and may reconnect in any call.
        socket.setdefaulttimeout(self._timeout)
        return self._client

    def incr(self, key):
        # It returns 0 if the server is disconnected.
        return value(self.client.incr(key, 1) or None)


class Emcache:
    def __init__(self, address, _):
        import emcache

        is_unix = address.startswith("/")
        if is_unix:
            server = emcache.MemcachedUnixSocketPath(address)
        else:
            server = emcache.MemcachedHostAddress(*host_and_port(address))
        self.library = emcache
        self.run = asyncio.new_event_loop().run_until_complete
        self.client = self.run(emcache.create_client([server]))

    def _write(self, command, refusal=()):
        try:
            self.run(command)
        except refusal:
            return "no"
        return "yes"

    def set(self, key):
        return self._write(self.client.set(key.encode(), b"new"))

    def add(self, key):
        return self._write(self.client.add(key.encode(), b"new"), self.library.NotStoredStorageCommandError)

    def delete(self, key):
        return self._write(self.client.delete(key.encode()), self.library.NotFoundCommandError)

    def incr(self, key):
        return value(self.run(self.client.increment(key.encode(), 1)))

    def get(self, key):
        item = self.run(self.client.get(key.encode()))
        return value(item and item.value)


class Memcachio:
    def __init__(self, address, timeout):
        from memcachio import Client

        self.run = asyncio.new_event_loop().run_until_complete
        self.client = Client(address if address.startswith("/") else host_and_port(address), read_timeout=timeout)

    def set(self, key):
        return answered(self.run(self.client.set(key, "new")))

    def add(self, key):
        return answered(self.run(self.client.add(key, "new")))

    def delete(self, key):
        return answered(self.run(self.client.delete(key)))

    def incr(self, key):
        return value(self.run(self.client.incr(key, 1)))

    def get(self, key):
        item = self.run(self.client.get(key)).get(key.encode())
        return value(item and item.value)


#: By the name of the distribution, which a variant follows after a colon.
CLIENTS = {
    "pymemcache": Pymemcache,
    "kiln_near": KilnNear,
    "Django": Django,
    "python-memcached": PythonMemcached,
    "oslo.cache": OsloCache,
    "pylibmc": Pylibmc,
    "pylibmc:binary": partial(Pylibmc, binary=True),
    "python-binary-memcached": BinaryMemcached,
    "emcache": Emcache,
    "memcachio": Memcachio,
}


def main(library: str) -> None:
    print(version(library.partition(":")[0]), flush=True)
    clients = {}
    for line in sys.stdin:
        address, verb, key, timeout = line.split()
        if address not in clients:
            clients[address] = CLIENTS[library](address, float(timeout) or None)
        try:
            result = getattr(clients[address], verb)(key)
        except Exception as error:  # Libraries raise errors of many kinds, and each is a result.
            result = f"failed {error!r}"
        print(result, flush=True)


if __name__ == "__main__":
    main(sys.argv[1])
