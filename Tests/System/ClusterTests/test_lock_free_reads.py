"""Event loops answer a hot key from their own copies, wherever it is read, and never with an old value."""

from collections.abc import Callable, Iterator
from dataclasses import dataclass

import pytest

from blackbox import binary
from blackbox.cluster import run_kiln
from blackbox.servers import Server
from blackbox.waiting import wait_until
from blackbox.wire import Connection
from test_near_region import NEAR, NearCluster

LOOPS = 2


@dataclass
class Readers:
    """Enough connections to one node for each of its loops to get some."""

    node: Server
    text: list[Connection]
    binary: list[Connection]

    def lock_free_reads(self) -> int:
        return int(self.node.statistics()["kiln_lock_free_reads"])

    def read(self, protocol: str, key: bytes, value: bytes, depth: int = 20) -> int:
        """Reads a key on every connection, checks the replies, and returns their number."""
        for connection in self.binary if protocol == "binary" else self.text:
            if protocol == "binary":
                connection.send(binary.request(binary.GET, key) * depth)
                assert [binary.read(connection).value for _ in range(depth)] == [value] * depth
                continue
            request, reply = {
                "get": (b"get %b\r\n" % key, b"VALUE %b 0 %d\r\n%b\r\nEND\r\n" % (key, len(value), value)),
                "mg": (b"mg %b v\r\n" % key, b"VA %d\r\n%b\r\n" % (len(value), value)),
            }[protocol]
            connection.send(request * depth)
            assert connection.read_exactly(len(reply) * depth) == reply * depth
        return depth * len(self.text)

    def await_lock_free(self, protocol: str, key: bytes, value: bytes) -> None:
        """Reads a key until none of many reads in a row takes a lock."""

        def read_round() -> int:
            if len(value) < 1000:
                return self.read(protocol, key, value)
            # A loaded machine transfers too few large values for the key to count as hot.
            for connection in self.text:
                connection.send(b"mg %b\r\n" % key * 200)
                assert connection.read_exactly(4 * 200) == b"HD\r\n" * 200
            return 200 * len(self.text) + self.read(protocol, key, value, depth=2)

        def is_lock_free() -> bool:
            before = self.lock_free_reads()
            count = sum(read_round() for _ in range(20))
            return self.lock_free_reads() - before == count

        wait_until(is_lock_free, f"all reads of {key!r} by {protocol} are lock-free", 60)


@pytest.fixture
def readers() -> Iterator[Callable[..., Readers]]:
    opened: list[Connection] = []

    def connect(node: Server, address: str | None = None) -> Readers:
        connections = [Connection(address or node.address) for _ in range(4 * LOOPS)]
        opened.extend(connections)
        return Readers(node, connections[: 2 * LOOPS], connections[2 * LOOPS :])

    yield connect
    for connection in opened:
        connection.close()


@pytest.fixture(scope="module")
def lone() -> Iterator[Server]:
    with Server("kiln", "-t", str(LOOPS)) as node:
        yield node


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[NearCluster]:
    with NearCluster(tmp_path_factory.mktemp("near"), threads=LOOPS) as cluster:
        yield cluster


def store(node: Server, key: bytes, value: bytes) -> None:
    with node.connect() as connection:
        assert connection.set(key, value) == b"STORED"


@pytest.mark.parametrize("size", [100, 40_000])
def test_a_lone_node_needs_no_lock_in_any_protocol(lone: Server, readers: Callable[..., Readers], size: int) -> None:
    clients = readers(lone)
    for protocol in ["get", "mg", "binary"]:
        value = protocol.encode().ljust(size, b".")
        store(lone, b"hot", value)
        clients.await_lock_free(protocol, b"hot", value)
    with lone.connect() as connection:
        assert connection.ask_line(b"flush_all\r\n") == b"OK"
    assert [connection.get(b"hot") for connection in clients.text] == [None] * 2 * LOOPS


def test_a_large_value_that_is_being_sent_survives_a_write(lone: Server, readers: Callable[..., Readers]) -> None:
    old, clients = b"o" * 50_000, readers(lone)
    store(lone, b"large", old)
    clients.await_lock_free("mg", b"large", old)
    with Connection(lone.address, receive_buffer=4096) as slow:
        before = clients.lock_free_reads()
        slow.send(b"mg large v\r\n")
        assert slow.read_line() == b"VA 50000"
        assert clients.lock_free_reads() == before + 1
        store(lone, b"large", b"n" * len(old))
        clients.await_lock_free("mg", b"large", b"n" * len(old))
        assert slow.read_exactly(len(old)) == old


def test_lock_free_reads_count_as_hits_and_are_shown(lone: Server, readers: Callable[..., Readers]) -> None:
    clients = readers(lone)
    store(lone, b"shown", b"value")
    clients.await_lock_free("get", b"shown", b"value")
    before = lone.statistics()
    count = clients.read("get", b"shown", b"value")
    after = lone.statistics()
    assert [int(after[name]) - int(before[name]) for name in ["cmd_get", "get_hits"]] == [count, count]

    def shows(text: str, *words: str) -> bool:
        for _ in range(100):
            clients.read("get", b"shown", b"value")
        return text in run_kiln(*words, "--server", lone.name).stdout

    wait_until(lambda: shows("of the reads are served by threads' own copies", "why", "shown"), "`why` says so", 30)
    wait_until(lambda: shows(", lock-free", "hotkeys"), "`hotkeys` says so", 30)


@pytest.mark.parametrize("role", ["owner", "holder", "near node"])
def test_every_role_needs_no_lock(cluster: NearCluster, readers: Callable[..., Readers], role: str) -> None:
    key = role.replace(" ", "-")
    owner = cluster.owner(key)
    if role == "holder":
        cluster.nodes[0].verb(f"hotkeys pin {key} copies=3")
    node = cluster.nodes[{"owner": owner, "holder": (owner + 1) % NEAR, "near node": NEAR}[role]]
    clients = readers(node, str(cluster.path) if role == "near node" else None)
    for protocol in ["get", "mg", "binary"]:
        cluster.write(key, protocol.encode())
        clients.await_lock_free(protocol, key.encode(), protocol.encode())

    def is_reported() -> bool:
        clients.await_lock_free("binary", key.encode(), b"binary")
        return bool(cluster.nodes[owner].why(key)["lock_free_share"] > 0.5)

    wait_until(is_reported, "the owner knows of the lock-free reads", 30)
