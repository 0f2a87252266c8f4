"""A rate limiter that counts each user's pages with pymemcache, as Flask-Limiter's fixed window does."""

import os

from json_pages import Report, serve
from pymemcache import HashClient, PooledClient
from pymemcache.exceptions import MemcacheError

#: Longer than a round, so that no counter expires.
WINDOW_SECONDS = 3600

ADDRESSES = os.environ["CACHE_SERVERS"].split(",")
client = HashClient(ADDRESSES) if len(ADDRESSES) > 1 else PooledClient(ADDRESSES[0])


def increment(key: str) -> int:
    if (value := client.incr(key, 1, noreply=False)) is not None:
        return int(value)
    if client.add(key, 1, WINDOW_SECONDS, noreply=False):
        return 1
    return int(client.incr(key, 1) or 1)


def view(query: dict[str, str]) -> Report:
    try:
        return {"views": increment(f"LIMITER/{query['user']}/1/hour")}
    except (OSError, MemcacheError) as error:
        return {"failure": f"{type(error).__name__}: {error}"}


def lesson(query: dict[str, str]) -> Report:
    first, count = int(query["first"]), int(query["count"])
    client.get_many([f"LIMITER/lesson{number}/1/hour" for number in range(first, first + count)])
    return {}


application = serve(view, lesson, errors=[])
