"""Other ways to place keys, on real processes: ketama as libmemcached has it, and ranges."""

import json
import random
import socket
from collections import Counter
from contextlib import suppress
from pathlib import Path

import pylibmc
import pytest

from blackbox.cluster import Cluster, Node, run_kiln
from blackbox.servers import Server
from blackbox.timing import Timing
from blackbox.waiting import wait_until

COUNT = 100_000
#: Keys of a call of the client; a command line stays short.
BATCH = 1_000


def forwarded(cluster: Cluster) -> int:
    """Requests that nodes had to send on."""
    name = "cluster_forwarded_requests"
    return sum(int(node.statistics("cluster")[name]) for node in cluster.nodes)


def items(cluster: Cluster) -> list[int]:
    """Returns the number of items on each node."""
    return [int(node.statistics()["curr_items"]) for node in cluster.nodes]


def batches(keys: list[str]) -> list[list[str]]:
    return [keys[start : start + BATCH] for start in range(0, len(keys), BATCH)]


def free_loopback(port: int) -> str | None:
    """Returns a loopback address on which the port is free. It is never 127.0.0.1, where a user's node may run."""
    for last in random.sample(range(2, 255), 20):
        with suppress(OSError), socket.create_server((f"127.0.11.{last}", port)):
            return f"127.0.11.{last}"
    return None


class FixedPortCluster(Cluster):
    """Each node with a fixed client port has a loopback address of its own."""

    def launch(self, number: int, flags: list[str]) -> Node:
        if number not in self.client_ports:
            return Node(*flags)
        loopback = free_loopback(self.client_ports[number])
        if loopback is None:
            pytest.skip(f"port {self.client_ports[number]} is taken on all addresses")
        flags[flags.index("--peer-listen") + 1] = f"{loopback}:0"
        return Node(*flags, loopback=loopback)


@pytest.mark.parametrize(
    ("weights", "port"),
    [([1, 3], None), ([1, 2, 3, 1, 5], 11_211), ([1 + n % 4 for n in range(8)], None)],
    ids=["2 nodes", "5 nodes, one on port 11211", "8 nodes"],
)
def test_libmemcached_finds_every_owner_by_itself(weights: list[int], port: int | None) -> None:
    ports = {1: port} if port else {}
    keys = [f"user:{number}:profile" for number in range(COUNT)]
    with FixedPortCluster(weights, "--placement", "ketama", disks=False, client_ports=ports) as cluster:
        assert not port or cluster.nodes[1].port == port
        servers = [f"{node.name}:{w}" for node, w in zip(cluster.nodes, weights, strict=True)]
        client = pylibmc.Client(servers, behaviors={"ketama_weighted": True})
        for batch in batches(keys):
            assert client.set_multi(dict.fromkeys(batch, "v")) == []
        for batch in batches(keys):
            assert client.get_multi(batch) == dict.fromkeys(batch, "v")
        # Nobody was asked for a key of another: where the client went, the owner was.
        assert forwarded(cluster) == 0
        owners = Counter(cluster.owners(keys).values())
        assert items(cluster) == [owners[number] for number in range(len(weights))]
        # Proves that a wrong choice would be noticed: a client without the weights needs forwards.
        other = pylibmc.Client([node.name for node in cluster.nodes], behaviors={"ketama": True})
        assert other.get_multi(keys[:BATCH]) == dict.fromkeys(keys[:BATCH], "v")
        assert forwarded(cluster) > 0


@pytest.mark.parametrize(("nodes", "in_order"), [(2, True), (5, False)])
def test_ranges_are_cut_and_spread_by_themselves(nodes: int, in_order: bool, timing: Timing) -> None:
    keys = [f"customers/europe/de/{number:08}" for number in range(COUNT)]
    order = keys if in_order else random.Random(nodes).sample(keys, COUNT)
    with Cluster([1] * nodes, "--placement", "range", disks=False) as cluster:
        assert cluster.nodes[0].verb("ring")["arcs"] == 1
        client = pylibmc.Client([node.name for node in cluster.nodes])

        for batch in batches(order):
            assert client.set_multi(dict.fromkeys(batch, "v")) == []

        def are_even(some: list[str], margin: float) -> bool:
            owned = Counter(cluster.owners(some).values())
            return all(abs(owned[number] * nodes / len(some) - 1) <= margin for number in range(nodes))

        def are_spread() -> bool:
            # Locating all keys takes seconds of CPU time, so every 200th is tried first.
            return are_even(keys[::200], 0.6) and are_even(keys, 0.5) and not hand_offs(cluster)

        wait_until(are_spread, "ranges are spread", timing.pick(idle=60, loaded=180))
        cluster.await_ring(nodes)  # Between two hand-offs there is none for a moment.
        # All items are found, whatever has moved since they were stored.
        found = {key: value for batch in batches(keys) for key, value in client.get_multi(batch).items()}
        assert len(found) == COUNT or timing.excuses_misses(cluster)
        assert cluster.nodes[0].verb("ring")["arcs"] >= COUNT / 10_000
        # Other nodes say the same, and give the same.
        for node in cluster.nodes:
            reader = pylibmc.Client([node.name])
            assert reader.get_multi(keys[::100]) == {key: "v" for key in keys[::100] if key in found}


def hand_offs(cluster: Cluster) -> list[dict]:
    return cluster.nodes[0].verb("rebalance")["hand_offs"]


def test_ranges_move_with_their_items(tmp_path: Path, timing: Timing) -> None:
    """A member is drained, and gets its part back: nothing that is stored is lost."""
    splits = tmp_path / "splits"
    splits.write_text("".join(f"user:{number:02}\n" for number in range(1, 40)))
    keys = [f"user:{number:05}" for number in range(0, 40_000, 4)]
    values = {key: f"value of {key}" for key in keys}
    flags = ["--placement", "range", "--range-splits", str(splits)]
    with Cluster([1, 1, 1], *flags, disks=False) as cluster:
        client = pylibmc.Client([node.name for node in cluster.nodes])
        for batch in batches(keys):
            assert client.set_multi({key: values[key] for key in batch}) == []

        def has_all() -> bool:
            found = {key: value for batch in batches(keys) for key, value in client.get_multi(batch).items()}
            assert found.items() <= values.items()
            return len(found) == len(values) or timing.excuses_misses(cluster)

        def await_all() -> None:
            # Ranges also move by themselves, with misses at the switch. Nobody writes: what is lost stays away.
            wait_until(has_all, "every item is found", 20)

        def part(node: str) -> float:
            members = cluster.nodes[0].verb("rebalance")["members"]
            return next(member["share"] for member in members if member["name"] == node)

        await_all()
        assert run_kiln("drain", "n1", "--server", cluster.nodes[0].name, timeout=60).returncode == 0
        wait_until(lambda: part("n1") == 0 and not hand_offs(cluster), "n1 owns nothing", 60)
        await_all()
        assert run_kiln("drain", "n1", "--cancel", "--server", cluster.nodes[0].name).returncode == 0
        wait_until(lambda: part("n1") > 0.15 and not hand_offs(cluster), "n1 has its part again", 60)
        cluster.await_ring(3)
        await_all()


@pytest.mark.parametrize("placement", ["xxh3", "ketama"])
def test_bench_finds_every_owner_by_the_table(placement: str) -> None:
    """kiln bench --routing owner: nobody forwards, and every key that was stored is found."""
    with Cluster([1, 0, 3], "--placement", placement, disks=False) as cluster:
        owners = [cluster.nodes[number].name for number in (2, 0)]
        shape = ["--clients", "4", "--time", "1", "--warmup", "0", "--key-count", "2000", "--ratio", "0:1"]
        done = run_kiln(
            "bench", "load", "--server", ",".join(owners), "--routing", "owner", "--load", *shape,
            "--quiet", "-o", "json",
        )  # fmt: skip
        assert done.returncode in (0, 1), done.stderr
        reads = json.loads(done.stdout)["runs"][-1]["operations"][0]
        assert reads["requests"] > 100 and reads["hits"] == reads["requests"], reads
        assert forwarded(cluster) == 0
        missing = run_kiln("bench", "load", "--server", owners[0], "--routing", "owner", *shape)
        assert missing.returncode == 64
        assert f"n0 owns keys, but --server does not list {owners[1]}" in missing.stderr


def test_bench_by_the_table_needs_a_cluster() -> None:
    with Server("kiln") as alone:
        done = run_kiln("bench", "load", "--server", alone.name, "--routing", "owner", "--time", "1")
        assert done.returncode == 64
        assert "sent no routing table" in done.stderr
