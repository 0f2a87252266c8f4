"""The binary protocol through any node: the responses are memcached's, whoever owns the key."""

from collections.abc import Iterator

import pytest

from blackbox import binary, binary_script
from blackbox.binary import ask, drain, read, request, store
from blackbox.cluster import Cluster
from blackbox.routes import Cache, Route
from blackbox.servers import Server
from blackbox.waiting import wait_until
from test_hot_copies import copy_reads
from test_pinned_keys import pin


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with Cluster([1, 1, 1], "--fill-wait", "page:=20000", disks=False) as running:
        yield running


@pytest.fixture
def cache(route: Route) -> Cache:
    return route("cluster", "fill-wait = page:=20000")


@pytest.mark.parametrize("key", binary_script.KEYS, ids=lambda key: repr(key[:12]))
def test_responses_are_memcacheds(cluster: Cluster, reference: Server, key: bytes) -> None:
    """Through each node: one of them owns the key."""
    for name, requests in binary_script.rows(key).items():
        with reference.connect() as theirs:
            expected = binary_script.play(theirs, key, requests)
        for number, node in enumerate(cluster.nodes):
            with node.connect() as ours:
                assert binary_script.play(ours, key, requests) == expected, (name, number)


@pytest.mark.parametrize("number", range(3))
def test_pipelines_at_random(cluster: Cluster, number: int) -> None:
    with Server("memcached", "-m", "64", "-t", "1") as empty:
        with cluster.nodes[number].connect() as ours, empty.connect() as theirs:
            assert ask(ours, request(binary.FLUSH)).status == 0
            binary_script.compare_at_random(ours, theirs, number, 200)


def test_a_pipeline_keeps_its_order(cache: Cache) -> None:
    # Those with a space travel in another form than the others.
    keys = [b"order%b%d" % (b" " * (number % 5 == 0), number) for number in range(300)]
    with cache.nodes[0].connect() as connection:
        assert drain(connection, *(store(binary.SETQ, key, key) for key in keys)) == []
        responses = drain(connection, *(request(binary.GETKQ, key, opaque=n) for n, key in enumerate(keys)))
        assert [(response.opaque, response.key, response.value) for response in responses] == [
            (number, key, key) for number, key in enumerate(keys)
        ]


def test_flush_and_statistics(cache: Cache) -> None:
    with cache.nodes[0].connect() as connection:
        for number in range(20):
            assert ask(connection, store(binary.SET, b"f%d" % number, b"x")).status == 0
        assert ask(connection, request(binary.FLUSH)).status == 0
        assert drain(connection, *(request(binary.GETQ, b"f%d" % number) for number in range(20))) == []
        assert drain(connection, request(binary.FLUSHQ)) == []
        assert binary.statistics(connection, "cluster")["cluster_enabled"] == "1"


def test_a_read_waits_for_what_another_client_fetches(cache: Cache) -> None:
    """Holds for every owner of the key, and through every node."""
    for number in range(6):
        key = b"page:%d" % number
        with cache.nodes[0].connect() as first, cache.nodes[1].connect() as second:
            assert ask(first, request(binary.GET, key)).status == binary.NOT_FOUND
            second.send(request(binary.GETK, key, opaque=7))
            assert ask(first, store(binary.SET, key, b"value")).status == 0
            response = read(second)
            assert (response.opaque, response.key, response.value) == (7, key, b"value")


@pytest.mark.parametrize("name", binary_script.ON_A_STUB)
def test_what_nobody_has_filled_is_no_item(cache: Cache, name: str) -> None:
    compose, status = binary_script.ON_A_STUB[name]
    for number, node in enumerate(cache.nodes):
        key = b"stub%d:%b" % (number, name.replace(" ", "-").encode())
        with cache.nodes[0].connect() as text, node.connect() as client:
            assert text.ask_line(b"mg %b N30\r\n" % key) == b"HD W"
            assert ask(client, compose(key)).status == status
            value = text.get(key)
            assert value is not None and set(value) == set(b"1") if status == 0 else value is None


def test_a_touch_leaves_the_right_to_refresh(cache: Cache) -> None:
    for number in range(6):
        key = b"stale%d" % number
        with cache.nodes[0].connect() as connection, cache.nodes[1].connect() as text:
            assert ask(connection, store(binary.SET, key, b"v")).status == 0
            assert text.ask_line(b"md %b I\r\n" % key) == b"HD"
            assert ask(connection, binary.touch(binary.TOUCH, key, 100)).status == 0
            assert text.ask_line(b"mg %b\r\n" % key) == b"HD X W"


def test_the_nodes_are_listed_by_each(cache: Cache) -> None:
    key = b"AmazonElastiCache:cluster"
    with cache.nodes[0].connect() as text:
        expected = text.get(key)
    for node in cache.nodes:
        with node.connect() as client:
            response = ask(client, request(binary.GETK, key))
            assert (response.key, response.value) == (key, expected)
            assert response.cas == int(expected.split(b"\n")[0])


def test_copies_of_hot_keys(cluster: Cluster) -> None:
    """A copy answers binary reads, and a change waits for its end, wherever it comes from."""
    key = b"binary-celebrity"
    owner = cluster.owner(key.decode())
    pin(cluster.nodes[owner], key.decode(), 2)
    holder = cluster.nodes[(owner + 1) % 3]
    with cluster.nodes[owner].connect() as writer, holder.connect() as reader:
        for number in range(5):
            value = b"%d" % number
            written = drain(writer, store(binary.SET, key, value), request(binary.GET, key))
            assert [response.value for response in written] == [b"", value]
            assert ask(reader, request(binary.GETK, key))[4:] == (bytes(4), key, value)

            def answers_from_its_copy(value: bytes = value) -> bool:
                before = copy_reads(holder)
                assert ask(reader, request(binary.GET, key)).value == value
                return copy_reads(holder) > before

            wait_until(answers_from_its_copy, "a copy answers", 60)
        # These wait for the end of the copies in the owner's shard.
        assert ask(writer, binary.count(binary.INCREMENT, key)).number == 5
        assert ask(reader, request(binary.GET, key)).value == b"5"
        assert ask(writer, request(binary.DELETE, key)).status == 0
        assert ask(reader, request(binary.GET, key)).status == binary.NOT_FOUND


def test_without_the_owner(cluster: Cluster) -> None:
    """Reads miss, and changes fail with a status by which clients try again."""
    keys = [f"lost{number}" for number in range(60)]
    owners = cluster.owners(keys)
    lost = next(key.encode() for key in keys if owners[key] == 2)
    with cluster.nodes[0].connect() as connection:
        assert ask(connection, store(binary.SET, lost, b"x")).status == 0
        cluster.nodes[2].kill()
        response = ask(connection, store(binary.REPLACE, lost, b"y"))
        # The next owner has no item.
        if response.status != binary.NOT_FOUND:
            assert response.status in (binary.BUSY, binary.TEMPORARY_FAILURE), response
            assert response.value in (b"owner unreachable", b"outcome unknown"), response
        assert ask(connection, request(binary.GETK, lost)).key == lost
