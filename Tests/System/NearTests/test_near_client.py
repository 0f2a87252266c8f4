"""The Python package: reads from the region, all else by the server behind the node's socket."""

import gc
import os
import socket
import threading
import weakref
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest
from pymemcache import serde
from pymemcache.client.base import Client as PlainClient
from pymemcache.exceptions import MemcacheIllegalInputError

from blackbox.servers import Server
from blackbox.waiting import wait_until
from near_tools import Region, ToyNode

VALUES = ["text", "grüße", "", b"bytes", b"", 42, -1, 2**70, 1.5, None, {"a": [1, 2]}, "long " * 5000, b"x" * 100_000]


@pytest.fixture
def node(tmp_path: Path, region: Region, clean_server: Server) -> Iterator[ToyNode]:
    with ToyNode(tmp_path / "near.sock", region, clean_server.address) as node:
        yield node


@pytest.fixture
def connect(package: None, node: ToyNode, tmp_path: Path) -> Callable[..., Any]:
    from kiln_near import Client

    def connect(**options: Any) -> Any:
        client = Client(str(tmp_path / "near.sock"), timeout=10, **options)
        # The library waits for a tenth of a second only.
        wait_until(lambda: client.is_near, "the client attaches")
        return client

    return connect


def published(region: Region, key: bytes, value: Any) -> None:
    """Puts a value into the region as pymemcache's pickle_serde writes it."""
    stored, flags = serde.pickle_serde.serialize(key, value)
    region.put(key, stored if isinstance(stored, bytes) else stored.encode(), flags=flags)


def test_reads_come_from_the_region_and_writes_go_to_the_server(connect: Callable[..., Any], region: Region) -> None:
    client = connect()
    assert client.is_near and client.get("k") is None and client.get("k", "d") == "d"
    assert client.set("k", b"stored") is True
    assert client.get("k") == b"stored"
    region.put(b"k", b"near")
    assert client.get("k") == client.get(b"k") == client["k"] == b"near"
    region.void(b"k")
    assert client.get("k") == b"stored"
    region.put(b"none", b"", kind=1)
    client.set("none", b"1")
    # A write would have voided it.
    assert client.get("none") is None and client.get("none", "d") == "d"


def test_get_takes_names_as_pymemcache_does(connect: Callable[..., Any], region: Region) -> None:
    client = connect()
    region.put(b"k", b"near")
    assert client.get(key="k") == client.get("k", default="d") == client.get(default="d", key="k") == b"near"
    assert client.get("absent", default="d") == client.get(default="d", key="absent") == "d"
    for words, names in (((), {}), (("k", 1, 2), {}), (("k",), {"key": "k"}), (("k",), {"other": 1}), ((), {"default": 1})):
        with pytest.raises(TypeError, match="get"):
            client.get(*words, **names)


def test_many_keys_come_from_both(connect: Callable[..., Any], region: Region) -> None:
    client = connect()
    assert client.set_many({"a": b"1", "b": b"2", "c": b"3"}) == []
    region.put(b"b", b"near")
    region.put(b"c", b"", kind=1)
    assert client.get_many(["a", "b", "c", "d"]) == {"a": b"1", "b": b"near"}
    assert client.get_multi(["b"]) == {"b": b"near"} and client.get_many([]) == {}


@pytest.mark.parametrize("value", VALUES, ids=lambda value: f"{type(value).__name__}-{len(str(value))}")
def test_values_are_those_of_pymemcache(
    connect: Callable[..., Any], region: Region, clean_server: Server, value: Any
) -> None:
    plain = PlainClient(clean_server.address, serde=serde.pickle_serde, default_noreply=False)
    client = connect(serde=serde.pickle_serde)
    assert client.set("k", value) is True
    assert plain.get("k", "missing") == value
    assert client.get("k", "missing") == value
    published(region, b"near", value)
    found = client.get("near", "missing")
    assert found == value and type(found) is type(value)
    plain.close()


def test_other_ways_of_writing_values_are_kept(connect: Callable[..., Any], region: Region) -> None:
    client = connect(serde=serde.compressed_serde)
    value, flags = serde.compressed_serde.serialize(b"k", "long " * 1000)
    region.put(b"k", value, flags=flags)
    assert client.get("k") == "long " * 1000
    own = connect(deserializer=lambda key, value, flags: (key, value, flags))
    region.put(b"own", b"1", flags=9)
    assert own.get("own") == ("own", b"1", 9)


def test_a_client_that_its_own_deserializer_holds_is_freed(connect: Callable[..., Any]) -> None:
    class Store:
        def __init__(self) -> None:
            self.client = connect(deserializer=self.read)

        def read(self, _: bytes, value: bytes, flags: int) -> bytes:
            return value

    store = weakref.ref(Store())
    gc.collect()
    assert store() is None


def test_keys_are_judged_as_by_pymemcache(connect: Callable[..., Any], region: Region) -> None:
    client, front = connect(), connect(key_prefix=b"p:", allow_unicode_keys=True)
    for key in ("a b", "a\r\nget b", "x" * 251, "grüße", "a\0"):
        with pytest.raises(MemcacheIllegalInputError):
            client.get(key)
    region.put("p:grüße".encode(), b"near")
    assert front.get("grüße") == b"near"
    with pytest.raises(MemcacheIllegalInputError):
        front.get("x" * 249)


def test_values_that_cannot_be_read_are_errors_or_misses(
    connect: Callable[..., Any], region: Region
) -> None:
    class Strict:
        def serialize(self, _: bytes, value: bytes) -> tuple[bytes, int]:
            return value, 0

        def deserialize(self, _: bytes, value: bytes, flags: int) -> bytes:
            raise ValueError(value)

    region.put(b"k", b"1")
    client = connect(serde=Strict())
    for read in (lambda: client.get("k"), lambda: client.get_many(["k"])):
        with pytest.raises(ValueError, match="1"):
            read()
    client = connect(serde=Strict(), ignore_exc=True)
    assert client.get("k", "d") == "d" and client.get_many(["k"]) == {}


def test_every_command_waits_for_its_answer(connect: Callable[..., Any]) -> None:
    client = connect(default_noreply=True)
    assert client.set("k", b"1", noreply=True) is True
    # With noreply these would be true.
    assert client.add("k", b"1", noreply=True) is False
    assert client.replace("absent", b"1") is False
    assert client.delete("absent", noreply=True) is False
    assert client.touch("absent", noreply=True) is False
    assert client.incr("k", 2, noreply=True) == 3 and client.decr("k", 1) == 2
    assert client.append("k", b"0") is True and client.gets("k")[0] == b"20"
    assert client.cas("k", b"3", client.gets("k")[1], noreply=True) is True
    assert client.delete_many(["k"], noreply=True) is True
    client["item"] = b"1"
    del client["item"]
    with pytest.raises(KeyError):
        client["item"]
    assert client.flush_all(noreply=True) is True
    assert client.version().count(b".") >= 1 and client.stats()


def test_without_a_node_other_servers_answer(
    package: None, tmp_path: Path, region: Region, clean_server: Server
) -> None:
    from kiln_near import Client

    path = tmp_path / "near.sock"
    alone, client = Client(str(path)), Client(str(path), [("127.0.0.1", 1), clean_server.address], timeout=10)
    with pytest.raises(FileNotFoundError, match=r"KILN_NEAR: '/"):
        alone.get("k")
    assert Client(str(path), ignore_exc=True).get("k", "d") == "d"
    assert client.set("k", b"1") and client.get("k") == b"1" and not client.is_near
    # It is found when it comes, and lost without an error when it ends.
    for _ in range(2):
        with ToyNode(path, region, clean_server.address):
            region.lease(1, 2**64 - 1)
            region.put(b"k", b"near")
            wait_until(lambda: client.get("k") == b"near", "the node is found")
            assert alone.set("k", b"1")
        region.lease(1, 0)
        assert client.get("k") == b"1"


def test_a_node_that_was_started_again_costs_no_command(connect: Callable[..., Any], node: ToyNode) -> None:
    client = connect()
    assert client.set("k", b"1")
    # The connection closes while nobody looks.
    for one in node.connections:
        one.shutdown(socket.SHUT_RDWR)
    assert client.set("k", b"2") is True and client.get("k") == b"2"


def test_a_login_is_used_for_both(package: None, tmp_path: Path, region: Region, clean_server: Server) -> None:
    from kiln_near import Client

    path = tmp_path / "near.sock"
    with ToyNode(path, region, clean_server.address, login=b"ann secret"):
        client = Client(str(path), user="ann", password="secret")
        wait_until(lambda: client.is_near, "the client attaches")
        assert not Client(str(path), user="ann", password="wrong").is_near


def test_a_child_has_connections_of_its_own(connect: Callable[..., Any], region: Region) -> None:
    client = connect()
    region.put(b"near", b"1")
    client.set("k", b"0")
    child = os.fork()
    if child == 0:
        try:
            good = all(client.incr("k", 1) is not None for _ in range(200))
            wait_until(lambda: client.is_near, "the child attaches")
            os._exit(0 if good and client.get("near") == b"1" else 1)
        finally:
            os._exit(2)
    for _ in range(200):
        assert client.incr("k", 1) is not None
    assert os.waitpid(child, 0)[1] == 0
    assert client.get("k") == b"400"


def test_threads_share_a_client(connect: Callable[..., Any], region: Region) -> None:
    client = connect()
    client.set("n", b"0")
    wrong = []

    def work(number: int) -> None:
        for turn in range(200):
            region.put(b"t%d" % number, b"%d" % turn)
            if client.get(f"t{number}") != b"%d" % turn or client.incr("n", 1) is None:
                wrong.append((number, turn))

    threads = [threading.Thread(target=work, args=(number,)) for number in range(4)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    assert wrong == [] and client.get("n") == b"800"
