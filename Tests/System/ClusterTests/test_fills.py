"""Leases to fill a key, through nodes that do not own it."""

import time
from collections.abc import Iterator

import pytest

from blackbox.cluster import Cluster
from blackbox.routes import Cache, Route
from blackbox.timing import Timing
from blackbox.waiting import wait_until
from blackbox.wire import Connection
from test_hot_copies import ask, copy_reads, read, store, value
from test_pinned_keys import has_copies, pin


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with Cluster([1, 1, 1], "--fill-limit", "16", "--fill-wait", "page:=3000", threads=2) as running:
        yield running


@pytest.fixture
def cache(route: Route) -> Cache:
    return route("cluster", "fill-limit = 16", "fill-wait = page:=3000")


def key_of(cluster: Cluster, owner: int, name: str) -> str:
    """A key that this node owns."""
    return next(key for key, node in cluster.owners([f"{name}{i}" for i in range(64)]).items() if node == owner)


def test_losers_wait_at_their_own_nodes(cache: Cache, timing: Timing) -> None:
    key = key_of(cache.cluster, 0, f"wait-{timing}")
    winner = cache.nodes[1].connect()
    assert winner.ask_line(f"mg {key} N30 L60000\r\n".encode()) == b"HD W"
    losers = [node.connect() for node in cache.nodes for _ in range(5)]
    for loser in losers:
        loser.send(f"mg {key} v N30 P30000\r\n".encode())
    with cache.nodes[0].connect() as probe:
        assert probe.ask_line(f"mg {key} v N30\r\n".encode()) == b"VA 0 Z"
    assert winner.ask_line(f"ms {key} 5\r\nvalue\r\n".encode()) == b"HD"
    stored = time.monotonic()
    for loser in losers:
        assert loser.read_line() == b"VA 5"
        assert loser.read_line() == b"value"
    assert time.monotonic() - stored < timing.pick(idle=1, loaded=10)
    for connection in [winner, *losers]:
        connection.close()


@pytest.mark.timed
@pytest.mark.parametrize("home", [0, 1], ids=["through the owner", "through another node"])
def test_a_lease_ends_with_its_client(cache: Cache, home: int) -> None:
    key = key_of(cache.cluster, 0, f"gone{home}-")
    winner = cache.nodes[home].connect()
    assert winner.ask_line(f"mg {key} N30 L60000\r\n".encode()) == b"HD W"
    with cache.nodes[2].connect() as next_one:
        next_one.send(f"mg {key} v N30 P30000\r\n".encode())
        winner.close()
        begin = time.monotonic()
        assert next_one.read_line() == b"VA 0 W"
        assert time.monotonic() - begin < 2


def test_classic_clients_wait_through_any_node(cache: Cache) -> None:
    keys = [key_of(cache.cluster, owner, f"page:{owner}-") for owner in range(3)]
    for key in keys:
        with cache.nodes[1].connect() as first:
            assert first.ask(f"get {key}\r\n".encode(), b"END\r\n") == b"END\r\n"
            others = [node.connect() for node in cache.nodes]
            for other in others:
                other.send(f"get {key}\r\n".encode())
            assert first.ask_line(f"set {key} 3 0 4\r\nbody\r\n".encode()) == b"STORED"
            for other in others:
                assert other.read_until(b"END\r\n") == f"VALUE {key} 3 4\r\nbody\r\nEND\r\n".encode()
                other.close()


@pytest.mark.parametrize("classic", [False, True], ids=["meta", "classic"])
def test_reads_that_wait_behind_each_other_get_their_own_values(cache: Cache, classic: bool) -> None:
    """The node that is asked holds copies of the first key, whose item has just gone."""
    first, second = key_of(cache.cluster, 0, f"copied{classic}-"), key_of(cache.cluster, 0, f"page:{classic}-")
    owner, holder = cache.nodes[:2]
    store(owner, b"old", first)
    if not cache.is_near:
        pin(owner, first, 2)
        wait_until(lambda: has_copies(holder, first, 2), "it has copies")
    before = copy_reads(holder)
    wait_until(lambda: read(holder, first) == value(b"old", first) and copy_reads(holder) > before, "a copy answers")
    assert ask(owner, f"delete {first}\r\n".encode()) == b"DELETED\r\n"
    with owner.connect() as winner, holder.connect() as loser:
        for key in (first, second):
            assert winner.ask_line(f"mg {key} N30 L60000\r\n".encode()) == b"HD W"
        reads = f"mg {first} v N30 P30000\r\n" + (f"get {second}\r\n" if classic else f"mg {second} v N30 P30000\r\n")
        loser.send(reads.encode())
        # Both are asked for before there is anything to be told.
        loser.socket.settimeout(0.5)
        with pytest.raises(TimeoutError):
            loser.read_line()
        loser.socket.settimeout(20)
        assert winner.ask_line(f"ms {second} 6\r\nsecond\r\n".encode()) == b"HD"
        assert winner.ask_line(f"ms {first} 5\r\nfirst\r\n".encode()) == b"HD"
        assert loser.read_until(b"first\r\n") == b"VA 5\r\nfirst\r\n"
        wanted = value(b"second", second) if classic else b"VA 6\r\nsecond\r\n"
        assert loser.read_exactly(len(wanted)) == wanted


def outstanding(connections: list[Connection], keys: list[str]) -> int:
    """Asks for all keys; how many may be filled now."""
    won = 0
    for start in range(0, len(keys), 100):
        part = keys[start : start + 100]
        connection = connections[start // 100 % len(connections)]
        connection.send("".join(f"mg {key} N30\r\n" for key in part).encode())
        won += sum(connection.read_line() == b"HD W" for _ in part)
    return won


def test_a_lost_node_becomes_a_queue() -> None:
    """Keys of a dead node are filled a few at a time by each of those that follow it."""
    with Cluster([1, 1, 1], "--fill-limit", "16") as cluster:
        # Since it was founded: the arcs of a new cluster are new to all of its nodes.
        with cluster.nodes[0].connect() as client:
            assert outstanding([client], [f"early{i}" for i in range(1000)]) <= 3 * 16
        names = [f"late{i}" for i in range(1500)]
        lost = [key for key, owner in cluster.owners(names).items() if owner == 2]
        cluster.nodes[2].kill()

        def writable() -> bool:
            with cluster.nodes[0].connect() as client:
                return all(client.ask_line(f"delete {key}\r\n".encode()) == b"NOT_FOUND" for key in lost[:20])

        wait_until(writable, "the lost keys have owners")
        with cluster.nodes[0].connect() as client:
            won = outstanding([client], lost)
            assert 0 < won <= 2 * 16, f"{won} of {len(lost)}"


def test_the_longest_keys_may_be_waited_for_through_any_node(cache: Cache) -> None:
    for owner in range(3):
        names = ("page:" + "x" * 240 + str(number) for number in range(64))
        key = next(name for name in names if cache.cluster.owner(name) == owner).encode()
        for node in cache.nodes:
            with node.connect() as connection:
                assert connection.set(key, b"value") == b"STORED"
                assert connection.get(key) == b"value"
