"""Six client libraries that keep one connection each, and notice any error, miss, stale value or lost increment."""

import threading
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any, NamedTuple

import bmemcached
import libmc
import memcache
import meta_memcache
import pylibmc
import pymemcache

from blackbox.waiting import wait_until

#: The keys that each client keeps current.
KEYS = 30
#: Large enough to be received straight into storage, and sent from there.
LARGE_BYTES = 150_000
#: The pause between two rounds, which makes the load light.
PAUSE_SECONDS = 0.01
TIMEOUT_SECONDS = 20


class Calls(NamedTuple):
    """The three calls that the load needs of a library."""

    get: Callable[[str], Any]
    set: Callable[[str, bytes], Any]
    incr: Callable[[str], Any]


def _plain(client: Any) -> Calls:
    return Calls(client.get, client.set, lambda key: client.incr(key, 1))


def _pymemcache(host: str, port: int) -> Calls:
    return _plain(pymemcache.Client((host, port), timeout=TIMEOUT_SECONDS, default_noreply=False, no_delay=True))


def _python_memcached(host: str, port: int) -> Calls:
    return _plain(memcache.Client([f"{host}:{port}"], socket_timeout=TIMEOUT_SECONDS))


def _pylibmc(host: str, port: int) -> Calls:
    return _plain(pylibmc.Client([f"{host}:{port}"], binary=True, behaviors={"tcp_nodelay": True}))


def _bmemcached(host: str, port: int) -> Calls:
    client = bmemcached.Client([f"{host}:{port}"], socket_timeout=TIMEOUT_SECONDS)
    return Calls(client.get, lambda key, value: client.set(key, value, compress_level=0), _plain(client).incr)


def _libmc(host: str, port: int) -> Calls:
    client = libmc.Client([f"{host}:{port}"])
    client.config(libmc.MC_POLL_TIMEOUT, TIMEOUT_SECONDS * 1000)
    client.config(libmc.MC_CONNECT_TIMEOUT, TIMEOUT_SECONDS * 1000)
    return _plain(client)


def _meta_memcache(host: str, port: int) -> Calls:
    client = meta_memcache.CacheClient.cache_client_from_servers(
        servers=[meta_memcache.ServerAddress(host, port)],
        connection_pool_factory_fn=meta_memcache.connection_pool_factory_builder(recv_timeout=TIMEOUT_SECONDS),
    )
    return Calls(client.get, lambda key, value: client.set(key, value, ttl=0), lambda key: client.delta_and_get(key, 1))


LIBRARIES = {
    "pymemcache": _pymemcache,
    "python-memcached": _python_memcached,
    "pylibmc": _pylibmc,
    "bmemcached": _bmemcached,
    "libmc": _libmc,
    "meta-memcache": _meta_memcache,
}


class Client(threading.Thread):
    """Reads, replaces and counts through one library until it is stopped or something is wrong."""

    def __init__(self, library: str, address: tuple[str, int]):
        super().__init__(name=f"{library}@{address[1]}", daemon=True)
        self.rounds = 0
        self.problem = ""
        self.is_done = threading.Event()
        self._connect = lambda: LIBRARIES[library](*address)

    def run(self) -> None:
        try:
            self._go_round(self._connect())
        except Exception as error:  # Each library has errors of its own.
            self.problem = f"{self.name}, round {self.rounds}: {error!r}"

    def _go_round(self, calls: Calls) -> None:
        counter = f"{self.name}:count"
        assert calls.set(counter, b"0"), "the counter is not stored"
        values: dict[str, bytes] = {}
        while not self.is_done.wait(PAUSE_SECONDS):
            key = f"{self.name}:{self.rounds % KEYS}"
            found = calls.get(key)
            assert found == values.get(key), f"{key} is {'stale' if found else 'a miss'}"
            values[key] = (b"%d," % self.rounds).ljust(LARGE_BYTES if self.rounds % KEYS == 0 else 100, b"x")
            assert calls.set(key, values[key]), f"{key} is not stored"
            count = calls.incr(counter)
            assert count == self.rounds + 1, f"the counter is {count}"
            self.rounds += 1


class Load:
    """The six libraries on each of some addresses."""

    def __init__(self, addresses: Sequence[tuple[str, int]]):
        self.clients = [Client(library, address) for address in addresses for library in LIBRARIES]
        self._ports = {f":{port:04X}" for _, port in addresses}

    def sockets(self) -> set[str]:
        """Returns the inodes of this process's open connections to the addresses.

        Some libraries reconnect without a word, so only this shows that no connection was closed.
        """
        own = set()
        for path in Path("/proc/self/fd").iterdir():
            try:
                own.add(str(path.readlink()))
            except FileNotFoundError:
                continue
        rows = [line.split() for line in Path("/proc/net/tcp").read_text().splitlines()[1:]]
        return {row[9] for row in rows if row[2][-5:] in self._ports and row[3] == "01" and f"socket:[{row[9]}]" in own}

    def await_rounds(self, count: int = 2) -> None:
        """Waits until every client has made some more rounds, and fails if one has found a problem."""
        goals = [client.rounds + count for client in self.clients]

        def has_advanced() -> bool:
            assert not (problems := [client.problem for client in self.clients if client.problem]), problems
            return all(client.rounds >= goal for client, goal in zip(self.clients, goals, strict=True))

        wait_until(has_advanced, "all clients continue", 60)


@contextmanager
def six_clients(*addresses: tuple[str, int]) -> Iterator[Load]:
    """Runs the load, and checks at the end that each client still has its first connection."""
    load = Load(addresses)
    for client in load.clients:
        client.start()
    try:
        load.await_rounds(KEYS)
        before = load.sockets()
        assert len(before) >= len(load.clients)
        yield load
        load.await_rounds(KEYS)
        # The table is not read atomically, so an entry may be missing from one reading.
        wait_until(lambda: before <= load.sockets(), "every connection is still open", 2)
    finally:
        for client in load.clients:
            client.is_done.set()
        for client in load.clients:
            client.join()
