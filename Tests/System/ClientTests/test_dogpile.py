"""dogpile.cache: its distributed lock, made of `add` and `delete`, guards who fills a key."""

import itertools
import threading
import time
from collections.abc import Callable

import pytest
from dogpile.cache import CacheRegion, make_region

from blackbox.routes import Cache

BACKENDS = {
    "dogpile.cache.pymemcache": lambda name: {"url": [name]},
    "dogpile.cache.pylibmc": lambda name: {"url": [name]},
    "dogpile.cache.memcached": lambda name: {"url": ["unix:" * name.startswith("/") + name]},
}
CROWD = 12


@pytest.fixture(params=BACKENDS, ids=lambda name: name.rsplit(".", 1)[1])
def region(request: pytest.FixtureRequest, cache: Cache) -> Callable[[], CacheRegion]:
    """Makes regions that share nothing but the server, as processes would."""
    nodes = itertools.cycle(cache.nodes)

    def made() -> CacheRegion:
        arguments = BACKENDS[request.param](next(nodes).name)
        arguments |= {"distributed_lock": True, "lock_timeout": 30}
        return make_region().configure(request.param, expiration_time=60, arguments=arguments)

    return made


def test_one_of_a_crowd_fills(region: Callable[[], CacheRegion]) -> None:
    fills, found = [], []

    def create() -> str:
        fills.append(threading.get_ident())
        time.sleep(0.2)  # The origin is slow: all others come meanwhile.
        return "value"

    crowd = [threading.Thread(target=lambda: found.append(region().get_or_create("k", create))) for _ in range(CROWD)]
    for client in crowd:
        client.start()
    for client in crowd:
        client.join(30)
    assert found == ["value"] * CROWD
    assert len(fills) == 1


def test_the_lock_is_one_clients_at_a_time(region: Callable[[], CacheRegion]) -> None:
    first, second = (region().backend.get_mutex("k") for _ in range(2))
    assert first.acquire(False)
    assert not second.acquire(False)
    assert first.locked() and second.locked()
    first.release()
    assert second.acquire(False)
    second.release()
    assert not first.locked()
