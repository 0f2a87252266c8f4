"""A near node is a proxy: it takes what its cluster takes, counts its clients' commands, and buffers little."""

import resource
import time
import urllib.request
from contextlib import ExitStack

import pytest

from blackbox import binary
from blackbox.recommended import RecommendedCluster
from blackbox.waiting import wait_until

TOO_LARGE = b"SERVER_ERROR object too large for cache"
LARGE = [b"large:%d" % number for number in range(100)]
SIZE = 1_000_000
#: The growth of a node's peak memory that 100 MB of replies may cause, including 16 MiB of copies.
BUFFER_BYTES = 64 << 20


@pytest.fixture(scope="module")
def cluster(recommended: type[RecommendedCluster]):
    with recommended(3, "-I", "2m", backups=["large:1*"], memory=128) as cluster:
        cluster.add_near_node("--http-listen", "127.0.0.1:9150", "--near-memory", "16")
        with cluster.near_nodes[0].connect() as client:
            for key in LARGE:
                assert client.set(key, value(key)) == b"STORED"
        yield cluster


def value(key: bytes) -> bytes:
    return key.ljust(SIZE, b".")


def metrics(near) -> list[str]:
    with near.network.inside(near.number), urllib.request.urlopen("http://127.0.0.1:9150/metrics", timeout=20) as page:
        return page.read().decode().splitlines()


def read_as_one_line(client, keys, pause):
    client.send(b"get " + b" ".join(keys) + b"\r\n")
    pause()
    while (line := client.read_line()) != b"END":
        yield line.split()[1], client.read_exactly(SIZE + 2)[:-2]


def read_as_pipeline(client, keys, pause):
    client.send(b"".join(b"mg %b k v q\r\n" % key for key in keys) + b"mn\r\n")
    pause()
    while (line := client.read_line()) != b"MN":
        yield line.split()[2][1:], client.read_exactly(SIZE + 2)[:-2]


def read_as_binary(client, keys, pause):
    client.send(b"".join(binary.request(binary.GETKQ, key) for key in keys) + binary.request(binary.NOOP))
    pause()
    while (response := binary.read(client)).opcode != binary.NOOP:
        yield response.key, response.value


def await_all(client, read, keys, pause):
    """Reads until no key misses, because on a busy machine a request may time out."""

    def has_all():
        # After small replies, a connection may have the most reads in flight.
        assert list(read(client, [b"absent:%d" % number for number in range(300)], lambda: None)) == []
        found = [(key, data == value(key)) for key, data in read(client, keys, pause)]
        assert found == [(key, True) for key in keys if key in dict(found)]
        return len(found) == len(keys)

    wait_until(has_all, "all values arrive", 120)


@pytest.mark.parametrize(
    ("entry", "read"),
    [
        ("near node", read_as_one_line),
        ("near node", read_as_pipeline),
        ("near node", read_as_binary),
        ("member", read_as_one_line),
        ("member", read_as_pipeline),
    ],
)
def test_a_hundred_values_of_a_megabyte_arrive_through_small_buffers(cluster, entry, read):
    node = cluster.near_nodes[0] if entry == "near node" else cluster.nodes[0]
    node.reset_peak()
    before = node.peak_resident_bytes()
    with node.connect() as client:
        await_all(client, read, LARGE, lambda: time.sleep(0.5))
        if read is read_as_one_line:
            await_all(client, read, LARGE, lambda: None)
    assert node.peak_resident_bytes() - before < BUFFER_BYTES


def test_a_slow_client_gets_the_large_values_that_have_copies(cluster):
    near = cluster.add_near_node("--near-memory", "256")
    keys = LARGE[20:44]
    with near.connect() as client:

        def has_copies():
            before = int(client.statistics("cluster")["cluster_copy_reads"])
            assert all(client.get(key) == value(key) for key in keys)
            return int(client.statistics("cluster")["cluster_copy_reads"]) - before >= 16

        wait_until(has_copies, "the near node has copies", 60)
        await_all(client, read_as_one_line, keys, lambda: time.sleep(0.5))


def test_the_item_size_limit_is_the_clusters_unless_it_is_set(cluster):
    near = cluster.near_nodes[0]
    assert near.statistics("settings")["item_size_max"] == str(2 << 20)
    with near.connect() as client:
        assert client.set(b"page", b"x" * 1_500_000) == b"STORED"
        assert client.get(b"page") == b"x" * 1_500_000
        assert client.set(b"page", b"x" * 3_000_000) == TOO_LARGE
        assert client.get(b"page") is None
    strict = cluster.add_near_node("-I", "1m", "-c", "50")
    settings = strict.statistics("settings")
    assert (settings["item_size_max"], settings["maxconns"]) == (str(1 << 20), "50")
    with strict.connect() as client:
        assert client.set(b"page", b"x" * 1_500_000) == TOO_LARGE


def test_the_connection_limit_follows_the_limit_on_open_files(cluster):
    machine = cluster.add_near_machine("crowded")
    machine.prepare_process = lambda: resource.setrlimit(resource.RLIMIT_NOFILE, (1024, 2096))
    near = cluster.start_near_node(machine)
    near.await_serving()
    assert near.statistics()["max_connections"] == "1500"
    with ExitStack() as stack:
        limits = resource.getrlimit(resource.RLIMIT_NOFILE)
        resource.setrlimit(resource.RLIMIT_NOFILE, (limits[1], limits[1]))
        stack.callback(resource.setrlimit, resource.RLIMIT_NOFILE, limits)
        for _ in range(1_200):
            assert stack.enter_context(near.connect()).ask_line(b"mn\r\n") == b"MN"


COMMANDS = [
    b"set a 0 0 1\r\n1", b"set b 0 0 1 noreply\r\n2", b"add a 0 0 1\r\n1", b"ms c 1\r\n3",
    b"get a", b"get x", b"gets a x b y c z", b"get a\r\nget x\r\nget b", b"mg a v", b"mg x v q", *[b"get c"] * 5,
    b"touch a 0", b"touch x 0", b"gat 0 a x b", b"incr a 1", b"incr x 1", b"decr a 1", b"decr x 1", b"ma a",
    b"cas a 0 0 1 1\r\n1", b"cas x 0 0 1 1\r\n1", b"delete a", b"delete x", b"md b",
    b"set d 0 0 3000000\r\n" + b"x" * 3_000_000,
]  # fmt: skip
COUNTS = {
    "cmd_get": 19, "get_hits": 13, "get_misses": 6, "cmd_set": 7, "store_too_large": 1,
    "cmd_touch": 5, "touch_hits": 3, "touch_misses": 2, "incr_hits": 2, "incr_misses": 1, "decr_hits": 1,
    "decr_misses": 1, "cas_hits": 1, "cas_misses": 1, "cas_badval": 1, "delete_hits": 2, "delete_misses": 1,
}  # fmt: skip


def test_stats_count_the_commands_of_the_machine(cluster):
    near = cluster.near_nodes[0]
    with near.connect() as client:
        assert client.ask_line(b"stats reset\r\n") == b"RESET"
        for command in COMMANDS:
            client.ask(command + b"\r\nmn\r\n", b"MN\r\n")
        version = client.ask_line(b"mg c c\r\n").split()[1][1:]
        assert client.ask_line(b"cas c 0 0 1 %b\r\n4\r\n" % version) == b"STORED"
        statistics = client.statistics()
    assert {name: int(statistics[name]) for name in COUNTS} == COUNTS
    lines = metrics(near)
    assert 'kiln_near_commands_total{command="delete",status="hit"} 2' in lines
    assert 'memcached_commands_total{command="delete",status="hit"} 0' in lines


def test_a_healthy_near_node_exports_no_warning(cluster):
    levels = ['kiln_status_level{topic="serving"} 0', 'kiln_status_level{topic="resilience"} 0']
    wait_until(lambda: set(levels) <= set(metrics(cluster.near_nodes[0])), "both levels are 0")
