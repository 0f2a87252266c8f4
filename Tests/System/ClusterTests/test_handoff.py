"""Arcs change their owner with all that lies in them, while clients read and write."""

import signal
import threading

import pytest

from bench import end_of, start
from blackbox.cluster import Cluster, Node, run_kiln
from blackbox.faults import POINTS, add, await_balance, go_through
from blackbox.judging import judging_clients
from blackbox.timing import Timing
from blackbox.waiting import wait_until
from blackbox.wire import Connection, ServerClosed


def test_nothing_is_lost_when_a_node_joins_and_leaves() -> None:
    with Cluster([1, 1, 1], threads=2) as cluster:
        await_balance(cluster)
        keys = [b"old-%d" % number for number in range(3000)]
        large = b"v" * 300_000
        with cluster.nodes[0].connect() as connection:
            connection.send(b"".join(b"set %b 9 600 2\r\nab\r\n" % key for key in keys))
            assert {connection.read_line() for _ in keys} == {b"STORED"}
            for number in range(20):
                assert connection.set(b"large-%d" % number, large) == b"STORED"

        def check() -> None:
            with cluster.nodes[1].connect() as connection:
                connection.send(b"".join(b"mg %b f t v\r\n" % key for key in keys))
                for key in keys:
                    head, value = connection.read_line().split(), connection.read_line()
                    assert head[:3] == [b"VA", b"2", b"f9"], (key, head)
                    assert value == b"ab"
                    assert 500 < int(head[3][1:]) <= 600
                assert all(connection.get(b"large-%d" % number) == large for number in range(20))

        with judging_clients(cluster, 3) as clients:
            fourth = add(cluster)
            await_balance(cluster)
            check()
            assert int(fourth.statistics()["curr_items"]) > 500
            fourth.process.send_signal(signal.SIGTERM)
            fourth.process.wait(20)
            await_balance(cluster)
            check()
        assert [client.lost(cluster.nodes[2]) for client in clients] == [[], [], []]


class HastyClient(threading.Thread):
    """Writes without wanting an answer, and reads what it wrote in the same breath."""

    def __init__(self, node: Node, number: int):
        super().__init__(daemon=True)
        self.node = node
        self.keys = [b"h%d-%d" % (number, key) for key in range(200)]
        self.ending = threading.Event()
        self.rounds = 0
        self.misses = 0
        self.trouble: list[str] = []

    def run(self) -> None:
        try:
            with self.node.connect() as connection:
                while not self.ending.is_set():
                    self._go_round(connection, b"%08d" % self.rounds)
                    self.rounds += 1
        except (ServerClosed, OSError) as error:
            self.trouble.append(f"round {self.rounds}: {error!r}")

    def _go_round(self, connection: Connection, value: bytes) -> None:
        text = b"set %b 0 0 8 noreply\r\n%b\r\nget %b\r\nmg %b v\r\n"
        connection.send(b"".join(text % (key, value, key, key) for key in self.keys))
        for key in self.keys:
            found = [connection.read_line()]
            if found[0] != b"END":
                found = [found[0], connection.read_line(), connection.read_line()]
            good = [[b"END"], [b"VALUE %b 0 8" % key, value, b"END"]]
            meta = [connection.read_line()]
            if meta[0] != b"EN":
                meta.append(connection.read_line())
            self.misses += found == [b"END"]
            if found not in good or meta not in [[b"EN"], [b"VA 8", value]]:
                self.trouble.append(f"{key!r} was set to {value!r}: {found}, {meta}")


def test_reads_right_behind_writes_that_want_no_answer_get_theirs(timing: Timing) -> None:
    with Cluster([1, 1, 1], threads=2) as cluster:
        await_balance(cluster)
        clients = [HastyClient(node, number) for number, node in enumerate(cluster.nodes * 2)]
        for client in clients:
            client.start()
        for name in ("n0", "n1", "n2"):
            for words in (["drain", name, "--no-wait"], ["drain", name, "--cancel"]):
                assert run_kiln(*words, "--server", cluster.nodes[0].name).returncode == 0
                await_balance(cluster)
        for client in clients:
            client.ending.set()
            client.join()
        assert [client.trouble[:3] for client in clients] == [[]] * len(clients)
        read = sum(client.rounds * len(client.keys) for client in clients)
        assert sum(client.misses for client in clients) < read / timing.pick(idle=20, loaded=4)


def test_a_large_value_that_comes_while_its_key_moves_is_stored() -> None:
    with Cluster([1, 1]) as cluster:
        await_balance(cluster)
        owners = cluster.owners([f"big-{number}" for number in range(40)])
        keys = [key.encode() for key, owner in owners.items() if owner == 0][:5]
        value = bytes(range(97, 122)) * 12_000
        connections = [cluster.nodes[0].connect() for _ in keys]
        for key, connection in zip(keys, connections, strict=True):
            connection.send(b"set %b 0 0 %d\r\n%b" % (key, len(value), value[:100_000]))
        assert run_kiln("drain", "n0", "--server", cluster.nodes[1].name).returncode == 0
        for connection in connections:
            assert connection.ask_line(value[100_000:] + b"\r\n") == b"STORED"
            connection.close()
        with cluster.nodes[1].connect() as connection:
            assert all(connection.get(key) == value for key in keys)


# A node that dies often is kept out for longer each time, so a cluster has three deaths.
@pytest.mark.parametrize("points", [POINTS[first::5] for first in range(5)], ids="+".join)
def test_whoever_dies_in_a_hand_off_leaves_one_owner_and_nothing_stale(points: list[str]) -> None:
    go_through(points)


def test_writers_of_large_values_are_throttled_so_that_a_drain_ends() -> None:
    """Unless they are throttled, these writers change more bytes than a hand-off can send."""
    with Cluster([1, 30], "-m", "512", "--hot-keys", "off") as cluster:
        await_balance(cluster)
        target, source = cluster.nodes
        writers = start(
            "load", "--server", source.name, "--ratio", "1:0", "--value-size", "200000", "--clients", "8",
            "--key-count", "600", "--keys", "uniform", "--time", "120", "--warmup", "0", "--quiet", "-o", "json",
        )
        try:
            wait_until(lambda: sum(int(node.statistics()["curr_items"]) for node in cluster.nodes) == 600, "all exist")
            drained = run_kiln("drain", "n1", "--server", source.name, timeout=60)
        finally:
            writers.send_signal(signal.SIGINT)
            done = end_of(writers)
        assert drained.returncode == 0, drained.stderr
        assert done.report["runs"][-1]["errors"] == 0
        assert target.statistics()["curr_items"] == "600"
