"""Tests how far clients of one node can affect the others, and each other."""

import socket
import time
import urllib.request
from contextlib import suppress

import pytest

from blackbox.cluster import Cluster, Node
from blackbox.pausing import pause, resume
from blackbox.timing import Timing
from blackbox.waiting import wait_until
from blackbox.wire import Connection, ServerClosed


def owned_by(cluster: Cluster, number: int, count: int = 1) -> list[bytes]:
    owners = cluster.owners([f"k{index}" for index in range(60 * count)])
    return [key.encode() for key, owner in owners.items() if owner == number][:count]


def test_a_value_that_only_its_home_allows_closes_no_link() -> None:
    """The owner refuses it, and goes on with what other clients ask over the same link."""
    with Cluster([1, 1]) as cluster:
        owner = cluster.nodes[1]
        cluster.flags = ("-I", "8m")
        cluster.restart(0)
        cluster.await_ring(2)
        home = cluster.nodes[0]
        key, other = owned_by(cluster, 1, 2)
        with home.connect() as large, home.connect() as small:
            assert large.set(key, b"old") == b"STORED"
            for size in (1_100_000, 2_000_000, 6_000_000):
                large.send(b"set %b 0 0 %d\r\n" % (key, size) + b"x" * size + b"\r\n")
                small.send(b"set %b 0 0 2\r\nhi\r\n" % other)
                assert large.read_line() == b"SERVER_ERROR object too large for cache"
                assert small.read_line() == b"STORED"
                # As with memcached, what it would have replaced is gone.
                assert large.get(key) is None
            assert small.get(other) == b"hi"
        assert " refused: " not in owner.log()


def test_a_value_too_large_ends_one_of_the_longest_key() -> None:
    """Its home refuses it, and has the owner forget what it would have replaced."""
    with Cluster([1, 1]) as cluster, cluster.nodes[0].connect() as home:
        names = (f"{number:03}".rjust(250, "k") for number in range(100))
        key = next(name for name in names if cluster.owner(name) == 1).encode()
        assert home.set(key, b"old") == b"STORED"
        home.send(b"set %b 0 0 1100000\r\n" % key + b"x" * 1_100_000 + b"\r\n")
        assert home.read_line() == b"SERVER_ERROR object too large for cache"
        assert home.get(key) is None


def test_a_value_too_large_to_be_added_changes_nothing() -> None:
    """Through any node, as on one memcached: only what would have been replaced goes."""
    with Cluster([1, 1]) as cluster, cluster.nodes[0].connect() as home:
        value = b"x" * 1_100_000
        for key in owned_by(cluster, 0) + owned_by(cluster, 1):
            assert home.set(key, b"old") == b"STORED"
            for verb in (b"append", b"prepend", b"add", b"replace", b"cas"):
                unique = b" 1" if verb == b"cas" else b""
                home.send(b"%b %b 0 0 %d%b\r\n%b\r\n" % (verb, key, len(value), unique, value))
                assert home.read_line() == b"SERVER_ERROR object too large for cache"
                assert home.get(key) == b"old", verb


def test_any_node_takes_the_largest_values() -> None:
    with Cluster([1, 1], "-I", "16m", threads=4) as cluster, cluster.nodes[0].connect() as home:
        value = b"x" * 12_000_000
        for key in owned_by(cluster, 0) + owned_by(cluster, 1):
            assert home.set(key, value) == b"STORED"
            assert home.get(key) == value


@pytest.mark.parametrize(
    ("former", "newcomer", "size"),
    [
        # Nodes get a lower limit one after the other: the item is a miss then.
        (["-I", "8m"], ["-I", "1m"], 3_000_000),
        # It fits, though into none of the buffers that clients of a small node may have.
        (["-I", "8m", "-t", "4"], ["-I", "8m", "-t", "4"], 6_000_000),
    ],
    ids=["a lower limit", "small buffers"],
)
def test_arcs_with_a_large_item_get_another_owner(former: list[str], newcomer: list[str], size: int) -> None:
    with Cluster([1], *former) as cluster:
        home = cluster.nodes[0]
        keys = [b"large%d" % number for number in range(5)]
        with home.connect() as connection:
            for key in keys:
                assert connection.set(key, b"x" * size) == b"STORED"
        cluster.weights.append(1)
        cluster.flags = tuple(newcomer)
        cluster.nodes.append(cluster._start(1))
        cluster.await_ring(2)
        owners = cluster.owners([key.decode() for key in keys])
        assert 1 in owners.values(), "nothing of it has moved"
        fits = newcomer == former
        with home.connect() as connection:
            for key in keys:
                expected = b"x" * size if fits or owners[key.decode()] == 0 else None
                assert connection.get(key) == expected
        assert " refused: " not in cluster.nodes[1].log()
        assert "was aborted" not in home.log()


def test_clients_that_read_nothing_cost_a_share_of_memory() -> None:
    """Values of another node are copied on their way: for all clients that do not read together there is a limit."""
    with Cluster([1, 1]) as cluster:
        home = cluster.nodes[0]
        keys = owned_by(cluster, 1, 10)
        with home.connect() as connection:
            for key in keys:
                assert connection.set(key, b"x" * 1_000_000) == b"STORED"
        readers = []

        def begins() -> None:
            reader = Connection(home.address, receive_buffer=4096)
            readers.append(reader)
            reader.send(b"get " + b" ".join(keys) + b"\r\n")
            with suppress(ConnectionError):
                reader.socket.recv(5, socket.MSG_PEEK)

        def given_up() -> bool:
            # One after the other, and on until it shows: all at once would take the owner more than the second that
            # it has, and on a busy machine even one gets some of its values as misses.
            begins()
            return int(home.statistics()["curr_connections"]) < len(readers) - 10

        wait_until(given_up, "those that hold most are closed", 60)
        # The link may still be full of what they asked for: a read that waits too long is a miss.
        with home.connect() as connection:
            wait_until(lambda: connection.get(keys[0]) == b"x" * 1_000_000, "others are served")


def test_a_client_gets_however_many_large_values_it_asks_for_at_once() -> None:
    """Another node would send them faster than the client reads: no more are asked for than may be kept."""
    with Cluster([1, 1], "--hot-keys", "off") as cluster:
        home = cluster.nodes[0]
        key = owned_by(cluster, 1)[0]
        value = b"x" * 1_000_000
        with home.connect() as connection:
            assert connection.set(key, value) == b"STORED"
        with Connection(home.address, receive_buffer=4096) as reader:
            reader.send((b"get %b\r\n" % key) * 300)
            for _ in range(300):
                assert reader.read_line() == b"VALUE %b 0 1000000" % key
                assert reader.read_exactly(len(value) + 2) == value + b"\r\n"
                assert reader.read_line() == b"END"


def test_other_nodes_reach_one_whose_clients_have_taken_all_files() -> None:
    """Of 256 descriptors clients get what other nodes and the admin pages don't need."""
    with Cluster([1, 1]) as cluster:
        peers = ",".join(node.peer for node in cluster.nodes)
        full = Node("-t", "2", "--node-name", "n2", "--peer-listen", "127.0.0.1:0", "--join", peers, open_files=256)
        cluster.nodes.append(full)
        cluster.await_ring(3)
        key = owned_by(cluster, 2)[0]
        clients: list[Connection] = []
        refused = 0
        for _ in range(300):
            client = full.connect(timeout=2)
            clients.append(client)
            try:
                refused += client.ask_line(b"mn\r\n") != b"MN"
            except (OSError, ServerClosed):
                refused += 1
        assert 50 < refused < 250, refused
        # A node that starts anew opens all its links while the files are taken.
        cluster.restart(0)
        with cluster.nodes[0].connect() as connection:
            wait_until(lambda: connection.set(key, b"v") == b"STORED", "it is reached again")
            assert connection.get(key) == b"v"
        with urllib.request.urlopen(f"http://127.0.0.1:{full.http_port}/healthz", timeout=5) as answer:
            assert answer.status == 200
        for client in clients:
            client.close()


def test_many_middling_values_at_once_close_no_link(timing: Timing) -> None:
    """An owner that has stood still finds the questions of many clients, and answers all of them at once."""
    with Cluster([1, 1], "--hot-keys", "off") as cluster:
        home, owner = cluster.nodes
        key = owned_by(cluster, 1)[0]
        value = b"x" * 16_000  # Just short enough to be copied into the replies.
        clients = [home.connect() for _ in range(40)]
        assert clients[0].set(key, value) == b"STORED"
        assert clients[0].get(key) == value
        pause(owner.process)
        for client in clients:
            client.send(b"get %b\r\n" % key * 40)
        time.sleep(0.2)  # They are on their way.
        resume(owner.process)
        answer = b"VALUE %b 0 16000\r\n%b\r\nEND\r\n" % (key, value)
        replies = {client.read_until(b"END\r\n") for client in clients for _ in range(40)}
        # Under load, a read that has waited for a second is a miss.
        assert replies <= timing.pick(idle={answer}, loaded={answer, b"END\r\n"})
        wait_until(lambda: clients[0].get(key) == value, "the link carries reads")
        assert "does not read its replies" not in owner.log()


def test_questions_about_the_cluster_that_wait_are_limited() -> None:
    """Each turn answers one of them; its client may have disconnected long ago."""
    with Cluster([1], "-c", "2000") as cluster:
        node = cluster.nodes[0]
        words = " ".join(f"key-{number}" for number in range(200))
        clients = [node.connect() for _ in range(900)]
        pause(node.process)
        for client in clients:
            client.send(f"kiln ring locate {words}\r\n".encode())
        resume(node.process)
        answers = [client.read_line() for client in clients]
        for client in clients:
            client.close()
        refused = answers.count(b"SERVER_ERROR kiln: too many questions, ask again")
        assert 0 < refused < 900
        assert len([answer for answer in answers if answer.startswith(b"VALUE kiln 0 ")]) == 900 - refused
        node.verb("members")


@pytest.mark.parametrize("machines", [1, 200])
def test_strangers_keep_no_node_out(machines: int) -> None:
    """A stranger that takes all connections for greetings loses them to others, and costs the node no files."""
    with Cluster([1, 1]) as cluster:
        peers = ",".join(node.peer for node in cluster.nodes)
        directory = cluster.directory / "n2"
        flags = ["-t", "2", "--node-name", "n2", "--peer-listen", "127.0.0.1:0", "--data-dir", str(directory)]
        full = Node(*flags, "--join", peers, open_files=256)
        cluster.nodes.append(full)
        cluster.await_ring(3)
        clients = [full.connect(timeout=2) for _ in range(100)]
        strangers: list[socket.socket] = []

        def crowd() -> None:
            while len(strangers) < 400:
                stranger = socket.socket()
                stranger.bind((f"127.0.1.{len(strangers) % machines + 1}", 0))
                stranger.connect(("127.0.0.1", full.peer_port))
                strangers.append(stranger)

        crowd()
        # It votes, which takes a file, and is reached by a node that starts anew.
        cluster.restart(0)
        for stranger in strangers:
            stranger.close()
        strangers.clear()
        crowd()
        cluster.await_ring(3)
        for stranger in strangers:
            stranger.close()
        for client in clients:
            client.close()
        assert full.is_running(), full.log()[-2000:]
