"""Workers that read one key through Django's cache. Arguments: METHOD SERVER DATABASE KEY TTL WORKERS."""

import os
import random
import select
import socket
import sys

import django
import pymemcache
from django.conf import settings
from django.core.cache import cache
from django.core.signals import request_finished

method, server, database, key, ttl, workers = sys.argv[1:]
timeout = int(ttl) or None


def query() -> str:
    with socket.socket(socket.AF_UNIX) as link:
        link.connect(database)
        return link.makefile().read()


def work() -> None:
    while not select.select([sys.stdin], [], [], random.uniform(0.02, 0.06))[0]:
        if method == "get_or_set":
            cache.get_or_set(key, query, timeout)
        elif cache.get(key) is None:
            cache.set(key, query(), timeout)
        # Django closes its cache connections after each request.
        request_finished.send(sender=None)


location = f"unix:{server}" if server.startswith("/") else server
backend = "django.core.cache.backends.memcached.PyMemcacheCache"
settings.configure(CACHES={"default": {"BACKEND": backend, "LOCATION": location}})
print(f"Django {django.__version__} with pymemcache {pymemcache.__version__}", flush=True)
for _ in range(int(workers)):
    if os.fork() == 0:
        work()
        sys.exit()
sys.exit(any([os.wait()[1] for _ in range(int(workers))]))
