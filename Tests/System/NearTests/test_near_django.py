"""Django's cache on a node's memory, beside the backend that it takes the place of."""

import asyncio
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest
from django.core.cache.backends.base import InvalidCacheKey
from django.core.cache.backends.memcached import PyMemcacheCache

from blackbox.servers import Server
from near_tools import Region, ToyNode


@pytest.fixture
def make(package: None, tmp_path: Path, region: Region, clean_server: Server) -> Iterator[Callable[..., Any]]:
    """Makes a backend with the settings of one, but for the node's path."""
    from kiln_near.django import NearCache

    path = tmp_path / "near.sock"
    with ToyNode(path, region, clean_server.address):

        def make(**params: Any) -> Any:
            options = {"path": str(path), **params.pop("OPTIONS", {})}
            return NearCache(clean_server.name, {"OPTIONS": options, **params})

        yield make


def publish(region: Region, server: Server, key: str) -> None:
    """Copies an item into the region, as a node does."""
    with server.connect() as connection:
        _, _, flags, size = connection.ask_line(b"get %b\r\n" % key.encode()).split()
        region.put(key.encode(), connection.read_exactly(int(size)), flags=int(flags))


@pytest.mark.parametrize("value", ["text", b"bytes", 42, None, {"a": [1]}, "grüße" * 2000], ids=repr)
def test_both_backends_read_the_same(
    make: Callable[..., Any], region: Region, clean_server: Server, value: Any
) -> None:
    cache, former = make(KEY_PREFIX="site", VERSION=3), PyMemcacheCache(
        clean_server.name, {"KEY_PREFIX": "site", "VERSION": 3}
    )
    former.set("k", value)
    assert cache.get("k", "missing") == value
    publish(region, clean_server, "site:3:k")
    clean_server.statistics()
    former.delete("k")
    # Now only the region has it.
    assert cache.get("k", "missing") == value and cache.get_many(["k", "l"]) == {"k": value}
    assert asyncio.run(cache.aget("k", "missing")) == value
    region.void(b"site:3:k")
    assert asyncio.run(cache.aget("k", "missing")) == "missing"
    cache.set("k", value, version=4)
    assert former.get("k", "missing", version=4) == value
    cache.close()
    former.close()


def test_keys_are_named_and_refused_as_ever(make: Callable[..., Any], region: Region) -> None:
    cache = make(KEY_FUNCTION=lambda key, prefix, version: f"own-{key}")
    region.put(b":1:k", b"near")
    region.put(b"own-k", b"own")
    assert make().get("k") == b"near" and cache.get("k") == b"own"
    for key in ("a b", "x" * 250):
        with pytest.raises(InvalidCacheKey):
            make().get(key)


def test_keys_are_written_out_as_by_django(make: Callable[..., Any], region: Region) -> None:
    class Color(str):
        """As an enumeration of texts in Python 3.10: formatted, it is another text."""

        def __format__(self, _: str) -> str:
            return "red"

    region.put(b":1:red", b"of red")
    region.put(b":1:blue", b"of blue")
    assert make().get(Color("blue")) == b"of blue"


def test_options_of_the_former_backend_are_accepted(make: Callable[..., Any], clean_server: Server) -> None:
    options = {"use_pooling": True, "max_pool_size": 4, "ignore_exc": True, "retry_attempts": 1, "timeout": 10}
    cache = make(OPTIONS=options)
    cache.set("k", 1)
    assert cache.incr("k") == 2 and cache.get_or_set("l", "m") == "m" and cache.add("k", 2) is False
    assert cache.touch("k", 100) is True and cache.delete("k") is True and cache.get("k") is None
    cache.set_many({"a": 1, "b": 2})
    cache.clear()
    assert cache.get_many(["a", "b"]) == {}


def test_the_location_may_be_the_nodes_socket(package: None, tmp_path: Path, clean_server: Server) -> None:
    from kiln_near.django import NearCache

    path = tmp_path / "near.sock"
    with ToyNode(path, None, clean_server.address, answer=lambda connection: connection.sendall(b"ERROR\r\n")):
        cache = NearCache(f"unix:{path}", {})
        cache.set("k", "v")
        assert cache.get("k") == "v"
