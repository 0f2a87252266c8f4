"""Large values that pass through a node which does not own them."""

import random
import socket
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path

import pytest

from blackbox import binary
from blackbox.cluster import Cluster, Node
from blackbox.near import NearNode
from blackbox.restarting import restart
from blackbox.waiting import wait_until
from blackbox.wire import Connection

SIZE = 1_000_000
#: The values of `SIZE` for which one thread of a default node has buffers.
BUFFERS = 16
#: Enough of a value for the node to give it a buffer.
BEGINNING = 40_000
CLOSED = "it is sending a value too slowly"
#: On both sides of 32 KiB, from which a value takes another path.
SIZES = [10, 32_700, 32_750, 32_768, 5, 70_000, SIZE, 300, 250_000]
#: Values are cut from this, because a client that takes long to generate them would count as stalled.
NOISE = random.Random(1).randbytes(2 * SIZE)


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    """An owner, and a node that forwards everything to it."""
    with Cluster([1, 0], "--hot-keys", "off", "-v") as cluster:
        yield cluster


@pytest.fixture
def entry(cluster: Cluster) -> Node:
    return cluster.nodes[1]


def value(number: int, size: int = SIZE) -> bytes:
    return NOISE[number : number + size]


def command(number: int, size: int = SIZE) -> bytes:
    return b"set k%d 0 0 %d\r\n%b\r\n" % (number, size, value(number, size))


def begin_sets(stack: ExitStack, address: tuple[str, int] | str, numbers: range) -> dict[int, Connection]:
    """Sends the beginning of a `set` on each of several connections, and returns when the node has seen them."""
    clients = {number: stack.enter_context(Connection(address)) for number in numbers}
    with Connection(address) as observer:
        for client in clients.values():
            assert client.ask_line(b"mn\r\n") == b"MN"
        for number, client in clients.items():
            client.send(command(number)[:BEGINNING])
        # A connection is read once a turn, and its second read asks for the buffer.
        for _ in range(3):
            assert observer.ask_line(b"mn\r\n") == b"MN"
    return clients


def finish_sets(clients: dict[int, Connection], owner: Node) -> None:
    """Sends the rest on all connections at once, and checks that every value is stored."""
    with ThreadPoolExecutor(len(clients)) as pool:
        replies = list(pool.map(lambda number: clients[number].ask_line(command(number)[BEGINNING:]), clients))
    assert replies == [b"STORED"] * len(clients)
    with owner.connect() as reader:
        assert [number for number in clients if reader.get(b"k%d" % number) != value(number)] == []


def test_a_default_near_node_stores_24_values_of_a_megabyte_at_once(cluster: Cluster, tmp_path: Path) -> None:
    path = tmp_path / "near.sock"
    with NearNode(cluster.nodes[0].name, path), ExitStack() as stack:
        with Connection(str(path)) as client:
            wait_until(lambda: client.set(b"probe", b"v") == b"STORED", "the near node serves")
        finish_sets(begin_sets(stack, str(path), range(24)), cluster.nodes[0])


def test_an_owner_makes_uploads_wait_that_would_fill_its_memory(cluster: Cluster) -> None:
    owner = cluster.nodes[0]
    with ExitStack() as stack:
        clients = begin_sets(stack, (owner.loopback, owner.port), range(3 * BUFFERS))
        with ThreadPoolExecutor(len(clients)) as pool:
            replies = list(pool.map(lambda number: clients[number].ask_line(command(number)[BEGINNING:]), clients))
    assert replies == [b"STORED"] * len(clients)


def test_a_value_is_not_stored_if_its_client_gave_up_while_it_waited_for_a_buffer(entry: Node) -> None:
    with ExitStack() as stack, entry.connect() as patient, entry.connect() as impatient:
        holders = begin_sets(stack, entry.address, range(900, 900 + BUFFERS))
        # The hang-up stays in the client's socket, behind the value.
        impatient.socket.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 4 << 20)
        impatient.send(command(999))
        time.sleep(0.6)  # The client's timeout.
        impatient.finish()
        assert patient.set(b"k999", b"new") == b"STORED"
        for client in holders.values():
            client.reset()
        impatient.read_to_end()
        assert patient.get(b"k999") in (b"new", None)


def test_a_stalled_upload_is_closed_only_when_others_wait(cluster: Cluster, entry: Node) -> None:
    with ExitStack() as stack:
        earlier = entry.log().count(CLOSED)
        stalled = begin_sets(stack, entry.address, range(100, 100 + BUFFERS))
        late = int(entry.statistics()["uptime"]) + 4
        wait_until(lambda: int(entry.statistics()["uptime"]) >= late, "the uploads count as stalled")
        assert entry.log().count(CLOSED) == earlier
        assert int(entry.statistics()["curr_connections"]) > BUFFERS

        finish_sets(begin_sets(stack, entry.address, range(200, 202)), cluster.nodes[0])
        assert [client.read_to_end() for client in stalled.values()] == [b""] * BUFFERS
        wait_until(lambda: entry.log().count(CLOSED) > earlier, entry.log)


def test_a_client_that_leaves_passes_its_buffer_or_its_turn_on(cluster: Cluster, entry: Node) -> None:
    with ExitStack() as stack:
        holders = begin_sets(stack, entry.address, range(300, 300 + BUFFERS))
        leavers = begin_sets(stack, entry.address, range(400, 400 + BUFFERS))
        waiters = begin_sets(stack, entry.address, range(500, 504))
        for client in [*leavers.values(), *holders.values()]:
            client.reset()
        finish_sets(waiters, cluster.nodes[0])


def test_uploads_that_wait_for_a_buffer_survive_a_restart_in_place(cluster: Cluster, entry: Node) -> None:
    with ExitStack() as stack:
        holders = begin_sets(stack, entry.address, range(600, 600 + BUFFERS))
        waiters = begin_sets(stack, entry.address, range(700, 704))
        restart(entry)
        # On a slow machine, the holders may count as stalled by now.
        for client in holders.values():
            client.reset()
        finish_sets(waiters, cluster.nodes[0])


@pytest.mark.parametrize("receive_buffer", [0, 4_096], ids=["fast reader", "slow reader"])
def test_pipelined_values_arrive_intact_and_in_order(entry: Node, receive_buffer: int) -> None:
    requests, replies = [], []
    previous = b""
    for number, size in enumerate(SIZES * 2, start=800 + receive_buffer):
        hit = b"VALUE k%d 0 %d\r\n%b\r\n" % (number, size, value(number, size))
        requests += [command(number, size), b"get k%d\r\nmn\r\nmg k%d v\r\n" % (number, number)]
        replies += [b"STORED\r\n", hit, b"END\r\nMN\r\nVA %d\r\n%b\r\n" % (size, value(number, size))]
        requests.append(b"get k%d absent k%d\r\n" % (number - 1, number))
        replies += [previous, hit, b"END\r\n"]
        previous = hit
    with Connection(entry.address, receive_buffer=receive_buffer) as client, ThreadPoolExecutor(1) as pool:
        sending = pool.submit(client.send, b"".join(requests))
        for place, reply in enumerate(replies):
            is_expected = client.read_exactly(len(reply)) == reply
            assert is_expected, f"reply {place} is not {reply[:40]!r}"
        sending.result()


def test_large_values_in_the_binary_protocol(entry: Node) -> None:
    with entry.connect() as client:
        values = {b"k%d" % number: value(number, size) for number, size in enumerate(SIZES, start=900)}
        assert binary.drain(client, *(binary.store(binary.SETQ, *item) for item in values.items())) == []
        responses = binary.drain(client, *(binary.request(binary.GETKQ, key) for key in values))
        assert [response.key for response in responses if response.value == values[response.key]] == list(values)
