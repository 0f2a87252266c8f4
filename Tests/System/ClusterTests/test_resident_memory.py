"""`-m` bounds the process: a full node stays within 16 MiB of it, and a burst of forwarded reads is bounded."""

import random
import selectors
from contextlib import ExitStack

import pytest

from blackbox import binary
from blackbox.cluster import Cluster
from blackbox.servers import IS_SANITIZED, Server
from blackbox.waiting import wait_until

MIB = 1 << 20
LIMIT = 64 * MIB
OVERHEAD = 16 * MIB


def value(key, size):
    return key.ljust(size, b".")


def store(server, keys, size):
    with server.connect() as connection:
        for first in range(0, len(keys), 100):
            part = keys[first : first + 100]
            connection.send(b"".join(b"set %b 0 0 %d\r\n%b\r\n" % (key, size, value(key, size)) for key in part))
            for _ in part:
                connection.read_line()


def fill(server, choose=lambda keys: keys):
    """Writes the keys that `choose` picks to a node until it evicts."""
    for start in range(0, 100_000, 2_000):
        store(server, choose([b"fill%d" % number for number in range(start, start + 2_000)]), 10_000)
        if int(server.statistics()["evictions"]) > 0:
            return
    raise AssertionError("the node does not fill up")


def fill_first_node(cluster, count, size):
    """Fills the first node, stores `count` values on the other nodes, and returns their keys.

    The other nodes keep free memory, because a full node may evict a large value that nobody has read.
    """

    def owned_by(numbers, keys):
        owners = cluster.owners([key.decode() for key in keys])
        return [key for key in keys if owners[key.decode()] in numbers]

    home = cluster.nodes[0]
    fill(home, lambda keys: owned_by({0}, keys))
    await_bound(home)
    keys = owned_by({1, 2}, [b"key%d" % number for number in range(3 * count)])[:count]
    store(home, keys, size)
    return keys


def await_bound(server):
    wait_until(
        lambda: IS_SANITIZED or server.status("VmRSS") * 1024 <= LIMIT + OVERHEAD,
        lambda: f"resident memory is bounded: { {name: server.status(name) for name in ('RssAnon', 'RssFile')} } KiB",
        90,  # Unused code is dropped once a minute.
    )


def exchange(server, conversations):
    """Sends all requests at once, each on its own connection; returns the replies, which end in the given bytes."""
    replies = [bytearray() for _ in conversations]
    with ExitStack() as stack, selectors.DefaultSelector() as selector:
        clients = [stack.enter_context(server.connect()) for _ in conversations]
        for number, (client, (request, _)) in enumerate(zip(clients, conversations, strict=True)):
            client.send(request)
            selector.register(client.socket, selectors.EVENT_READ, number)
        while selector.get_map():
            ready = selector.select(30)
            assert ready, f"{len(selector.get_map())} clients get no reply"
            for entry, _ in ready:
                data = clients[entry.data].socket.recv(MIB)
                assert data, "a connection was closed"
                replies[entry.data] += data
                if conversations[entry.data][1] in replies[entry.data][-32:]:
                    selector.unregister(entry.fileobj)
    return replies


def read_many(protocol, keys):
    """Returns a request for several keys, and the bytes with which its reply ends."""
    if protocol == "get":
        return b"get %b\r\n" % b" ".join(keys), b"END\r\n"
    if protocol == "mg":
        return b"".join(b"mg %b v q\r\n" % key for key in keys) + b"mn\r\n", b"MN\r\n"
    reads = b"".join(binary.request(binary.GETQ, key) for key in keys)
    return reads + binary.request(binary.NOOP), bytes([0x81, binary.NOOP, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0])


def count_hits(reply, keys, size):
    """Counts the values of `keys` that the reply has in the right order."""
    hits = position = 0
    for key in keys:
        found = reply.find(key + b".", position)
        if found >= 0:
            assert reply[found : found + size] == value(key, size)
            hits, position = hits + 1, found + size
    assert len(reply) < hits * (size + 50) + 50, "the reply has values out of order"
    return hits


@pytest.mark.parametrize("threads", [1, 4])
def test_a_full_node_stays_near_its_limit(threads):
    with Server("kiln", "-m", "64", "-t", str(threads)) as server:
        fill(server)
        await_bound(server)


def test_changing_sizes_neither_grow_a_full_node_nor_bring_back_old_values():
    """Each size replaces a random part of the previous values, which fragments the memory."""
    generator, sizes = random.Random(1), {}
    keys = [b"key%d" % number for number in range(30_000)]
    with Server("kiln", "-m", "64", "-t", "2") as server, server.connect() as client:
        for size in (3_000, 1_000_000, 100, 40_000, 700, 200_000, 9_000):
            written = generator.sample(keys, min(len(keys) // 2, LIMIT // size))
            store(server, written, size)
            sizes |= dict.fromkeys(written, size)
            found = {key: client.get(key) for key in generator.sample(list(sizes), 200) + written[-10:]}
            assert any(found.values())
            assert [key for key, data in found.items() if data not in (None, value(key, sizes[key]))] == []
        assert int(server.statistics()["evictions"]) > 0
        await_bound(server)


@pytest.mark.alone
@pytest.mark.parametrize("threads", [1, 4])
def test_a_burst_of_forwarded_reads_is_bounded_answered_and_released(threads):
    with Cluster([1, 1, 1], "--hot-keys", "off", threads=threads) as cluster:
        home = cluster.nodes[0]
        fill(home)
        await_bound(home)
        keys, size = [b"key%d" % number for number in range(500)], 10_000
        store(home, keys, size)
        generator = random.Random(1)
        for protocol in ("get", "mg", "binary"):
            asked = [generator.sample(keys, 50) for _ in range(200)]  # 100 MB of replies
            home.reset_peak()
            replies = exchange(home, [read_many(protocol, some) for some in asked])
            assert home.peak_resident_bytes() <= LIMIT + OVERHEAD + 24 * MIB, protocol
            hits = sum(count_hits(reply, some, size) for reply, some in zip(replies, asked, strict=True))
            assert hits == 200 * 50, protocol
        await_bound(home)


@pytest.mark.alone
def test_a_burst_of_hot_keys_without_copies_is_bounded_too():
    """Most of the pinned keys' copies do not fit, so their reads are forwarded."""
    with Cluster([1, 1, 1]) as cluster:
        home = cluster.nodes[0]
        size = 200_000
        keys = fill_first_node(cluster, 100, size)
        for key in keys:
            home.verb(f"hotkeys pin {key.decode()} copies=2")
        generator = random.Random(1)
        for protocol in ("get", "mg", "binary"):
            asked = [generator.sample(keys, 5) for _ in range(200)]  # 200 MB of replies
            home.reset_peak()
            replies = exchange(home, [read_many(protocol, some) for some in asked])
            assert home.peak_resident_bytes() <= LIMIT + OVERHEAD + 32 * MIB, protocol
            hits = sum(count_hits(reply, some, size) for reply, some in zip(replies, asked, strict=True))
            assert hits == 200 * 5, protocol
