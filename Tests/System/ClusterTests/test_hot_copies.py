"""A crowd on one key: other nodes answer for it, and nobody ever reads an old value."""

import random
import select
import socket
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager

import pytest

from blackbox.cluster import Cluster, Node
from blackbox.pausing import pause, resume
from blackbox.timing import Timing
from blackbox.waiting import wait_until

KEY = "celebrity"


class Crowd:
    """Clients that read some keys at random, through each node, as fast as they are answered."""

    def __init__(self, cluster: Cluster, *keys: str):
        self._requests = [f"get {key}\r\n".encode() for key in keys or [KEY]]
        self.values: set[bytes] = set()
        self.failure: Exception | None = None
        self._ends = False
        self._threads = [
            threading.Thread(target=self._read, args=(node.port,)) for node in cluster.nodes
        ]
        for thread in self._threads:
            thread.start()

    def _read(self, port: int) -> None:
        draw = random.Random(port)
        try:
            with socket.create_connection(("127.0.0.1", port), timeout=20) as connection:
                while not self._ends:
                    connection.sendall(draw.choice(self._requests))
                    reply = b""
                    while not reply.endswith(b"END\r\n"):
                        part = connection.recv(1 << 20)
                        assert part, "the node hung up"
                        reply += part
        except Exception as error:  # noqa: BLE001 - told to the test below
            self.failure = error

    def stop(self) -> None:
        self._ends = True
        for thread in self._threads:
            thread.join()


@contextmanager
def crowd(cluster: Cluster, *keys: str) -> Iterator[Crowd]:
    readers = Crowd(cluster, *keys)
    try:
        yield readers
    finally:
        readers.stop()
    assert readers.failure is None, readers.failure


def ask(node: Node, request: bytes, end: bytes = b"\r\n") -> bytes:
    with node.connect() as connection:
        connection.send(request)
        return connection.read_until(end)


def read(node: Node, key: str = KEY) -> bytes:
    return ask(node, f"get {key}\r\n".encode(), b"END\r\n")


def value(text: bytes, key: str = KEY) -> bytes:
    return b"VALUE %s 0 %d\r\n%s\r\nEND\r\n" % (key.encode(), len(text), text)


def store(node: Node, text: bytes, key: str = KEY) -> bytes:
    return ask(node, b"set %s 0 0 %d\r\n%s\r\n" % (key.encode(), len(text), text))


def copy_reads(node: Node) -> int:
    return int(node.statistics("cluster")["cluster_copy_reads"])


def await_copies(cluster: Cluster, owner: int) -> None:
    """Waits until every node but the owner answers from a copy."""
    others = [node for number, node in enumerate(cluster.nodes) if number != owner]
    before = [copy_reads(node) for node in others]
    wait_until(
        lambda: all(copy_reads(n) > b + 100 for n, b in zip(others, before, strict=True)),
        "all nodes answer from copies",
        60,  # A holder that was slow to drop a copy gets none for 10 s, and for twice as long the next time.
    )


@pytest.fixture(scope="module", params=[1, 2], ids=["one-loop", "two-loops"])
def trio(request: pytest.FixtureRequest) -> Iterator[Cluster]:
    with Cluster([1, 1, 1], threads=request.param) as cluster:
        yield cluster
        for node in cluster.nodes:
            assert node.is_running(), f"a node died: {node.log()[-2000:]}"


def test_a_crowd_is_spread_and_every_write_is_seen_at_once(trio: Cluster) -> None:
    assert store(trio.nodes[0], b"first") == b"STORED\r\n"
    owner = trio.owner(KEY)
    with crowd(trio):
        await_copies(trio, owner)
        shown = trio.nodes[owner].verb("hotkeys n=1")["hot_keys"][0]
        assert shown["key"] == KEY
        assert len(shown["copies"]) == 2
        for number in range(60):
            writer, text = trio.nodes[number % 3], b"value-%d" % number
            assert store(writer, text) == b"STORED\r\n"
            for node in trio.nodes:
                assert read(node) == value(text)
        wait_until(
            lambda: int(trio.nodes[owner].statistics("cluster")["cluster_copy_rounds"]) > 0,
            "rounds are counted",
        )


def test_every_kind_of_change_ends_the_copies(trio: Cluster) -> None:
    store(trio.nodes[0], b"1")
    owner = trio.owner(KEY)
    with crowd(trio):
        await_copies(trio, owner)
        changes = [
            (b"incr %s 4\r\n", b"5\r\n", b"5"),
            (b"decr %s 2\r\n", b"3\r\n", b"3"),
            (b"append %s 0 0 1\r\n7\r\n", b"STORED\r\n", b"37"),
            (b"prepend %s 0 0 1\r\n9\r\n", b"STORED\r\n", b"937"),
            (b"replace %s 0 0 2\r\nab\r\n", b"STORED\r\n", b"ab"),
            (b"ms %s 2\r\ncd\r\n", b"HD\r\n", b"cd"),
            (b"ms %s 2 MA\r\nef\r\n", b"HD\r\n", b"cdef"),
        ]
        for number, (request, answer, text) in enumerate(changes):
            node = trio.nodes[number % 3]
            assert ask(node, request % KEY.encode()) == answer
            for reader in trio.nodes:
                assert read(reader) == value(text)
        for removal in (b"delete %s\r\n", b"md %s\r\n", b"touch %s -1\r\n"):
            store(trio.nodes[1], b"there")
            await_copies(trio, owner)
            answer = ask(trio.nodes[2], removal % KEY.encode())
            assert answer in (b"DELETED\r\n", b"HD\r\n", b"TOUCHED\r\n")
            for reader in trio.nodes:
                assert read(reader) == b"END\r\n"


def test_a_connection_sees_what_it_wrote_though_it_was_not_told(trio: Cluster) -> None:
    store(trio.nodes[0], b"start")
    owner = trio.owner(KEY)
    with crowd(trio):
        await_copies(trio, owner)
        for number in range(90):
            text = b"quiet-%d" % number
            size = len(text)
            request = b"set %s 0 0 %d noreply\r\n%s\r\nget %s\r\n" % (
                KEY.encode(), size, text, KEY.encode(),
            )
            assert ask(trio.nodes[number % 3], request, b"END\r\n") == value(text)
        request = b"delete %s noreply\r\nadd %s 0 0 3\r\nnew\r\n" % (KEY.encode(), KEY.encode())
        assert ask(trio.nodes[0], request) == b"STORED\r\n"
        for node in trio.nodes:
            assert read(node) == value(b"new")


def test_a_multi_get_sees_the_write_that_is_pipelined_before_it(trio: Cluster) -> None:
    store(trio.nodes[0], b"start")
    absent = " ".join(f"absent-{number}" for number in range(20)).encode()
    with crowd(trio):
        for number in range(12):
            await_copies(trio, trio.owner(KEY))
            text = b"piped-%d" % number
            request = b"set %s 0 0 %d\r\n%s\r\nget %s %s\r\n" % (KEY.encode(), len(text), text, KEY.encode(), absent)
            assert ask(trio.nodes[number % 3], request, b"END\r\n") == b"STORED\r\n" + value(text)


def test_gets_through_a_copy_is_good_for_a_cas_at_the_owner(trio: Cluster) -> None:
    store(trio.nodes[0], b"one")
    owner = trio.owner(KEY)
    with crowd(trio):
        await_copies(trio, owner)
        for number, node in enumerate(trio.nodes):
            line = ask(node, f"gets {KEY}\r\n".encode(), b"END\r\n").split(b"\r\n")[0]
            unique = line.split()[4]
            text = b"cas-%d" % number
            request = b"cas %s 0 0 %d %s\r\n%s\r\n" % (KEY.encode(), len(text), unique, text)
            assert ask(node, request) == b"STORED\r\n"
            assert ask(node, request) == b"EXISTS\r\n"


def test_a_large_copy_is_sent_to_many_from_where_it_lies(trio: Cluster, timing: Timing) -> None:
    """A holder keeps it once, however many clients are in the middle of reading it."""
    text = bytes(range(65, 91)) * 7_000
    store(trio.nodes[0], text)
    owner = trio.owner(KEY)
    holder = trio.nodes[(owner + 1) % 3]
    with crowd(trio):
        await_copies(trio, owner)
    before, reads = holder.resident_bytes(), copy_reads(holder)
    clients = []
    try:
        for _ in range(60):
            client = socket.socket()
            client.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
            client.connect(("127.0.0.1", holder.port))
            client.sendall(f"get {KEY}\r\n".encode())
            clients.append(client)
        wait_until(lambda: len(select.select(clients, [], [], 0)[0]) == 60, "all replies have begun")
        # A holder that stalls for half a second has no lease, and asks the owner.
        if timing.is_idle or copy_reads(holder) >= reads + 60:
            wait_until(lambda: copy_reads(holder) >= reads + 60, "all are answered from the copy")
            # Sixty of them would be 11 MB.
            assert holder.resident_bytes() < before + 4_000_000
        assert store(holder, b"small") == b"STORED\r\n"
        for client in clients:
            with client.makefile("rb") as file:
                assert file.read(len(value(text))) == value(text)
    finally:
        for client in clients:
            client.close()
    assert read(holder) == value(b"small")


def test_large_values_and_flush_all(trio: Cluster) -> None:
    store(trio.nodes[0], b"a" * 200_000)
    owner = trio.owner(KEY)
    with crowd(trio):
        await_copies(trio, owner)
        for number in range(6):
            text = bytes([98 + number]) * (200_000 + number)
            assert store(trio.nodes[number % 3], text) == b"STORED\r\n"
            for node in trio.nodes:
                assert read(node) == value(text)
        assert ask(trio.nodes[1], b"flush_all\r\n") == b"OK\r\n"
        for node in trio.nodes:
            assert read(node) == b"END\r\n"


def test_a_holder_that_stands_still_delays_a_write_by_its_lease_only(timing: Timing) -> None:
    with Cluster([1, 1, 1]) as cluster:
        store(cluster.nodes[0], b"before")
        owner = cluster.owner(KEY)
        holder, other = [number for number in range(3) if number != owner]
        with crowd(cluster):
            await_copies(cluster, owner)
            pause(cluster.nodes[holder].process)
            try:
                start = time.monotonic()
                # Under load, the lease could take up the whole second that a forwarded write has.
                assert store(cluster.nodes[timing.pick(idle=other, loaded=owner)], b"after") == b"STORED\r\n"
                stall = time.monotonic() - start
                assert read(cluster.nodes[owner]) == value(b"after")
                assert read(cluster.nodes[other]) == value(b"after")
            finally:
                resume(cluster.nodes[holder].process)
            # A read lease of half a second, its margin, and what a busy machine adds; a forwarded
            # write is given up after a second.
            assert stall < timing.pick(idle=0.95, loaded=10)
            assert read(cluster.nodes[holder]) in (value(b"after"), b"END\r\n")


def test_a_value_refused_as_too_large_leaves_no_copy_to_read() -> None:
    """As with memcached, what it would have replaced is gone when its client reads on."""
    with Cluster([1, 1, 1]) as cluster:
        store(cluster.nodes[0], b"before")
        owner = cluster.owner(KEY)
        holder, home = [number for number in range(3) if number != owner]
        other = next(key for key, number in cluster.owners([f"k{n}" for n in range(60)]).items() if number == owner)
        with crowd(cluster):
            await_copies(cluster, owner)
        pause(cluster.nodes[holder].process)  # The deletion waits for its copy to end.
        try:
            with cluster.nodes[home].connect() as connection:
                connection.send(b"set %b 0 0 1100000\r\n%b\r\n" % (KEY.encode(), b"x" * 1_100_000))
                assert connection.read_line() == b"SERVER_ERROR object too large for cache"
                assert connection.get(other.encode()) is None
                assert connection.get(KEY.encode()) is None
        finally:
            resume(cluster.nodes[holder].process)


@pytest.mark.parametrize("victim", ["holder", "owner"])
def test_after_a_death_the_last_write_counts(victim: str) -> None:
    with Cluster([1, 1, 1]) as cluster:
        store(cluster.nodes[0], b"before")
        owner = cluster.owner(KEY)
        holder, other = [number for number in range(3) if number != owner]
        readers = Crowd(cluster)
        try:
            await_copies(cluster, owner)
            cluster.nodes[holder if victim == "holder" else owner].kill()
            if victim == "owner":
                # Copies end with the lease that they were given under: the old value, or a miss.
                assert read(cluster.nodes[other]) in (value(b"before"), b"END\r\n")
            wait_until(
                lambda: store(cluster.nodes[other], b"after") == b"STORED\r\n", "it is stored"
            )
            for node in cluster.live():
                assert read(node) == value(b"after")
        finally:
            readers.stop()


def test_observing_makes_no_copies() -> None:
    with Cluster([1, 1, 1], "--hot-keys", "observe") as cluster:
        store(cluster.nodes[0], b"here")
        owner = cluster.owner(KEY)
        with crowd(cluster):
            wait_until(
                lambda: cluster.nodes[owner].why(KEY)["state"] == "hot", "the key is hot"
            )
            # A decision is acted on within a quarter of a second.
            seen = cluster.nodes[owner].verb("hotkeys n=1")["hot_keys"][0]["ops_per_s"]
            assert seen > 0
        for node in cluster.nodes:
            assert int(node.statistics("cluster")["cluster_copies"]) == 0
            assert copy_reads(node) == 0


def test_a_router_beside_one_cache_is_its_coherent_near_cache() -> None:
    with Cluster([1, 0]) as cluster:
        cache, router = cluster.nodes
        store(cache, b"first")
        with crowd(cluster):
            await_copies(cluster, 0)
            for number in range(20):
                text = b"value-%d" % number
                assert store((cache, router)[number % 2], text) == b"STORED\r\n"
                assert read(router) == value(text)
                assert read(cache) == value(text)


def test_a_line_of_several_keys_can_shorten_the_life_of_a_hot_one() -> None:
    with Cluster([1, 0]) as cluster:
        cache, router = cluster.nodes
        store(cache, b"hot")
        store(cache, b"cold", "other")
        with crowd(cluster):
            await_copies(cluster, 0)
            found = ask(router, b"gat 30 other %b\r\n" % KEY.encode(), b"END\r\n")
            assert b"hot" in found and b"cold" in found
        for key in (KEY.encode(), b"other"):
            assert 0 < int(ask(cache, b"mg %b t\r\n" % key).split(b"t")[1]) <= 30


@pytest.mark.parametrize("balance", ["p2c", "least-connections", "round-robin"])
def test_whoever_has_no_copy_asks_one_that_has(balance: str) -> None:
    with Cluster([1, 1, 1, 1], "--balance", balance) as cluster:
        store(cluster.nodes[0], b"x")
        owner = cluster.owner(KEY)
        cluster.nodes[owner].verb(f"hotkeys pin {KEY} copies=1")
        holders: list[str] = []

        def has_holder() -> bool:
            rows = [row for row in cluster.nodes[owner].verb("hotkeys n=1000")["hot_keys"] if row["key"] == KEY]
            holders[:] = list(rows[0]["copies"]) if rows else []
            return len(holders) == 1

        wait_until(has_holder, "one node is to hold a copy")
        holder = [node.name for node in cluster.nodes].index(holders[0])
        others = [node for number, node in enumerate(cluster.nodes) if number not in (owner, holder)]

        def answers_for_others() -> bool:
            before = copy_reads(cluster.nodes[holder])
            for _ in range(50):
                assert all(read(node) == value(b"x") for node in others)
            return copy_reads(cluster.nodes[holder]) > before + 10

        wait_until(answers_for_others, "the holder answers for others")


def test_a_right_to_fill_that_had_to_wait_for_copies_ends_with_its_connection(timing: Timing) -> None:
    with Cluster([1, 0]) as cluster:
        cache, _ = cluster.nodes
        store(cache, b"hot")
        question = b"mg %b v c N30 L60000\r\n" % KEY.encode()
        with crowd(cluster):
            await_copies(cluster, 0)
            assert ask(cache, b"touch %b 1\r\n" % KEY.encode()) == b"TOUCHED\r\n"
            wait_until(lambda: read(cache) == b"END\r\n", "it has ended")
            with cache.connect() as winner:
                assert winner.ask_line(question).endswith(b" W")
                assert ask(cache, question).rstrip().endswith(b" Z")
            begin = time.monotonic()
            wait_until(lambda: ask(cache, question).rstrip().endswith(b" W"), "the next one may fill")
            assert time.monotonic() - begin < timing.pick(idle=1, loaded=10)
