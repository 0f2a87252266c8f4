"""Clients, fixtures and retries for the tests of fills by unchanged clients."""

import functools
import itertools
import select
import socket
import subprocess
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager
from typing import TypeVar

import pytest

from blackbox.cluster import Cluster
from blackbox.routes import Cache, Route
from blackbox.servers import Server
from blackbox.wire import Connection

Result = TypeVar("Result")

#: After a fill of this length, clients wait as long as they ever do: 3 times the fill plus 50 ms exceeds 0.4 s.
FILL_SECONDS = 0.12
#: An exchange that ends within this time has not waited for that limit.
PROMPT_SECONDS = 0.3
#: Long enough for a request to arrive and, unless it waits, to be answered.
SETTLE_SECONDS = 0.05
#: The shortest time after which a lease runs out.
LEASE_SECONDS = 2.0
ATTEMPTS = 8
#: Values of 65 bytes, the smallest that make an `add` count as a fill.
OLD, NEW = b"o" * 65, b"n" * 65
RULES = "exempt:=0 patient:=20000"
_FLAGS = [word for rule in RULES.split() for word in ("--fill-wait", rule)]
_NAMES = ("".join(letters) for letters in itertools.product("abcdefghijklmnopqrstuvwxyz", repeat=4))
_CONNECT = "import socket, sys; socket.socket(fileno=int(sys.argv[1])).connect(sys.argv[2])"


class TooSlow(AssertionError):
    """Steps took so long that Kiln's own time limits may have changed their outcome."""


@contextmanager
def within(seconds: float) -> Iterator[None]:
    """Raises `TooSlow` if the block takes longer. Check the block's results after it."""
    start = time.monotonic()
    yield
    if (elapsed := time.monotonic() - start) > seconds:
        raise TooSlow(f"took {elapsed:.3f} s, more than {seconds} s")


def repeated_if_slow(steps: Callable[..., Result]) -> Callable[..., Result]:
    """Repeats steps after `TooSlow`, and after no other failure. A busy machine delays some attempts, a fault all."""

    @functools.wraps(steps)
    def attempts(*arguments: object, **named: object) -> Result:
        for _ in range(ATTEMPTS - 1):
            try:
                return steps(*arguments, **named)
            except TooSlow:
                continue
        return steps(*arguments, **named)

    return attempts


def new_prefix() -> bytes:
    """Returns a prefix that no key has had, so that its keys inherit nothing."""
    return next(_NAMES).encode() + b":"


def add(client: Connection, key: bytes, value: bytes, ttl: int = 0) -> bytes:
    return client.ask_line(b"add %b 0 %d %d\r\n%b\r\n" % (key, ttl, len(value), value))


def delete(client: Connection, key: bytes) -> None:
    assert client.ask_line(b"delete %b\r\n" % key) in (b"DELETED", b"NOT_FOUND")


def miss_without_waiting(client: Connection, key: bytes) -> None:
    assert client.ask(b"get %b\r\nmn\r\n" % key, b"MN\r\n") == b"END\r\nMN\r\n"


def read_value(client: Connection) -> bytes | None:
    """Reads the reply to `get` or `gets`, and returns its last value."""
    lines = client.read_until(b"END\r\n").split(b"\r\n")
    return lines[-3] if len(lines) > 2 else None


def answered(clients: Sequence[Connection], seconds: float = SETTLE_SECONDS) -> list[Connection]:
    """Waits for the first reply, and returns the clients that have one."""
    ready = select.select([client.socket for client in clients], [], [], seconds)[0]
    return [client for client in clients if client.socket in ready]


class Site:
    """An application's connections to `entries`, and the `owners` of its keys."""

    def __init__(self, cache: Cache, entries: Sequence[Server], owners: Sequence[Server]):
        self.cache, self.entries, self.owners = cache, entries, owners
        self._open = ExitStack()

    def connect(self, entry: int = 0) -> Connection:
        """Returns a connection of this process and address."""
        return self._open.enter_context(self.entries[entry % len(self.entries)].connect())

    def connect_stranger(self, number: int = 0) -> Connection:
        """Returns a connection to the first entry from another process or address, a different one for each number."""
        address = self.entries[0].address
        if not isinstance(address, str):
            return self._open.enter_context(Connection(address, source=f"127.0.0.{2 + number}"))
        # The node sees the process that connected the socket, whichever uses it later.
        client = Connection(address)
        client.close()
        client.socket = socket.socket(socket.AF_UNIX)
        descriptor = client.socket.fileno()
        subprocess.run([sys.executable, "-Sc", _CONNECT, str(descriptor), address], pass_fds=[descriptor], check=True)
        client.socket.settimeout(20)
        return self._open.enter_context(client)

    @repeated_if_slow
    def learned_key(self, prefix: bytes = b"", seconds: float = FILL_SECONDS) -> bytes:
        """Returns an absent key of a new pattern, whose owner has seen one fill of this length."""
        key, client = prefix + new_prefix() + b"1", self.connect()
        with within(seconds + 0.1):
            assert client.get(key) is None
            time.sleep(seconds)
            assert client.set(key, OLD) == b"STORED"
        delete(client, key)
        return key

    def waits_for_fill(self, key: bytes) -> bool:
        """Fills an absent key while a second client reads it, and returns true if that client got the value."""
        filler, reader = self.connect(), self.connect(1)
        with within(PROMPT_SECONDS):
            assert filler.get(key) is None
            reader.send(b"get %b\r\n" % key)
            time.sleep(FILL_SECONDS)
            assert filler.set(key, NEW) == b"STORED"
            value = read_value(reader)
        reader.close()
        return value == NEW

    def close(self) -> None:
        self._open.close()


@pytest.fixture(scope="module", name="standalone_node")
def standalone_node_fixture() -> Iterator[Server]:
    with Server("kiln", "-m", "64", "-t", "2", *_FLAGS) as node:
        yield node
        assert node.is_running(), f"the node died: {node.log()[-2000:]}"


@pytest.fixture(scope="module", name="forwarding_cluster")
def forwarding_cluster_fixture() -> Iterator[Cluster]:
    """Two nodes that own the keys, and two that own none."""
    with Cluster([1, 1, 0, 0], *_FLAGS, disks=False, threads=2) as cluster:
        yield cluster
        for node in cluster.nodes:
            assert node.is_running(), f"a node died: {node.log()[-2000:]}"


_STANDALONE = pytest.param("standalone", marks=pytest.mark.direct_only(reason="a near node needs a cluster"))


@pytest.fixture(name="site", params=[_STANDALONE, "cluster"])
def site_fixture(request: pytest.FixtureRequest, route: Route) -> Iterator[Site]:
    """Runs a test on a standalone node, through cache nodes that own no keys, and through near nodes."""
    is_standalone = request.param == "standalone"
    cache = route("standalone_node" if is_standalone else "forwarding_cluster", f"fill-wait = {RULES}")
    if is_standalone:
        site = Site(cache, cache.nodes[:1], cache.nodes[:1])
    elif cache.is_near:
        site = Site(cache, cache.nodes, cache.cluster.nodes)
    else:
        site = Site(cache, cache.nodes[2:], cache.nodes[:2])
    with closing(site):
        yield site
