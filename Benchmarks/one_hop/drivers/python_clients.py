"""Drives a Python client: `python_clients.py LIBRARY SERVER...`. clients.py describes the protocol."""

import random
import sys
from collections.abc import Callable

Get = Callable[[str], object]
Set = Callable[[str, str, int], object]
SECONDS_TO_LIVE = 3600


def connect(library: str, servers: list[str]) -> tuple[Get, Set]:
    if library == "django":
        from django.conf import settings
        from django.core.cache import cache

        backend = "django.core.cache.backends.memcached.PyMemcacheCache"
        settings.configure(CACHES={"default": {"BACKEND": backend, "LOCATION": servers}})
        return cache.get, cache.set
    if library == "pylibmc":
        import pylibmc

        client = pylibmc.Client(servers)
        return client.get, client.set
    from pymemcache import Client

    clients = [Client(server, default_noreply=False) for server in servers]
    return (lambda key: random.choice(clients).get(key)), (lambda *item: random.choice(clients).set(*item))


def main() -> None:
    get, store = connect(sys.argv[1], sys.argv[2:])
    for line in sys.stdin:
        misses = 0
        for key in line.split():
            if get(key) is None:
                misses += 1
                store(key, "value", SECONDS_TO_LIVE)
        print(misses, flush=True)


if __name__ == "__main__":
    main()
