"""Networks as they are: a firewall that lets no UDP pass, a member that resolves no name, two clusters behind one list.

What is wrong with one node, or with one way to reach it, must cost the others' clients nothing.
"""

import os
import subprocess
import time
from collections import Counter
from collections.abc import Callable
from pathlib import Path

import pytest

from blackbox.cluster import Node
from blackbox.network import NetworkCluster
from blackbox.waiting import wait_until

KEYS = 60


def write(nodes: list[Node], seconds: float) -> Counter[bytes]:
    """The answers to writes of many keys through each node, for some time."""
    answers: Counter[bytes] = Counter()
    connections = [node.connect() for node in nodes]
    end = time.monotonic() + seconds
    while time.monotonic() < end:
        for connection in connections:
            connection.send("".join(f"set key-{number} 0 0 1\r\nv\r\n" for number in range(KEYS)).encode())
        for connection in connections:
            answers.update(connection.read_line() for _ in range(KEYS))
    for connection in connections:
        connection.close()
    return answers


def states(node: Node) -> list[str]:
    """Returns the states of all members, according to a node."""
    return [member["state"] for member in node.verb("members")["members"]]


@pytest.fixture
def three_apart(apart: Callable[[int], NetworkCluster]) -> NetworkCluster:
    """Three nodes in networks of their own."""
    return apart(3)


def test_tcp_alone_is_enough_and_the_log_names_the_port(three_apart: NetworkCluster) -> None:
    cluster = three_apart
    cluster.network.block_datagrams()
    hint = f"over TCP but not over UDP: is UDP port {cluster.nodes[0].peer_port} open?"
    wait_until(lambda: all(hint in node.log() for node in cluster.nodes), "each node names the port", 40)
    assert set(write(cluster.nodes, 5)) == {b"STORED"}
    assert all(states(node) == ["alive"] * 3 for node in cluster.nodes)
    # Each of the two others is named, once.
    assert all(node.log().count(hint) == 2 for node in cluster.nodes)

    # The death of a member is noticed, and so is a new one.
    victim = next(number for number in range(3) if number != cluster.leader())
    cluster.nodes[victim].kill()
    rest = [node for number, node in enumerate(cluster.nodes) if number != victim]
    wait_until(lambda: all("dead" in states(node) for node in rest), "its death is known")
    wait_until(lambda: set(write(rest, 0.1)) == {b"STORED"}, "the others have its keys")
    cluster.restart(victim)
    cluster.await_ring(3)

    cluster.network.heal()
    wait_until(lambda: all("answers over UDP again" in node.log() for node in rest), "UDP is back", 40)


class ResolvingNode(Node):
    """A node that advertises a name and knows the addresses of some."""

    def __init__(self, name: str, folder: Path, known: list[str], *flags: str):
        self._name = name
        self._hosts = folder / f"hosts-{name}"
        self._hosts.write_text(f"127.0.0.1 localhost {' '.join(known)}\n")
        self._switch = folder / "nsswitch.conf"
        self._switch.write_text("hosts: files\n")
        super().__init__(
            *("--node-name", name, "--advertise", name, "--peer-listen", "127.0.0.1:0", "-t", "1", "-m", "64"),
            *("--data-dir", str(folder / name), *flags),
        )

    def _command(self) -> list[str]:
        mounts = f"mount --bind {self._hosts} /etc/hosts && mount --bind {self._switch} /etc/nsswitch.conf"
        return ["unshare", "--mount", "sh", "-c", f'{mounts} && exec "$@"', "sh", *super()._command()]


def test_a_member_that_resolves_no_name_costs_the_others_nothing(tmp_path: Path) -> None:
    if os.geteuid() != 0:
        pytest.skip("mounts need root")
    tried = subprocess.run(
        ["unshare", "--mount", "mount", "--bind", "/etc/hosts", "/etc/hosts"], capture_output=True, check=False
    )
    if tried.returncode != 0:
        pytest.skip(f"no mounts of its own: {tried.stderr.decode().strip()}")
    names = ["cache-1", "cache-2", "cache-3"]
    with ResolvingNode(names[0], tmp_path, names) as first:
        join = ("--join", first.peer)
        with ResolvingNode(names[1], tmp_path, names, *join) as second:
            healthy = [first, second]
            wait_until(lambda: set(write(healthy, 0.2)) == {b"STORED"}, "both serve", 40)
            with ResolvingNode(names[2], tmp_path, names[2:], *join) as blind:
                wait_until(lambda: "no other member is responding" in blind.log(), "it knows that it is alone", 40)
                assert set(write(healthy, 10)) == {b"STORED"}


def test_newcomers_between_two_clusters_keep_their_leases(tmp_path: Path) -> None:
    """Both clusters hear of newcomers before those choose; the one that they do not choose buries them."""
    running: list[Node] = []

    def start(name: str, *flags: str) -> Node:
        flags = ("--node-name", name, "--data-dir", str(tmp_path / name), "-t", "1", "-m", "64", *flags)
        running.append(Node("--peer-listen", "127.0.0.1:0", *flags))
        return running[-1]

    try:
        founders = [start("a"), start("b")]
        join = ",".join(node.peer for node in founders)
        newcomers = [start(f"m{number}", "--join", join) for number in range(4)]

        def serve() -> bool:
            return all(int(node.statistics("cluster")["cluster_serve_lease_ms"]) > 0 for node in newcomers)

        wait_until(serve, "all have leases", 40)
        buried = [f"m{number} is dead" for number in range(4)]
        deadline = time.monotonic() + 10
        while time.monotonic() < deadline and not any(line in node.log() for node in founders for line in buried):
            time.sleep(0.1)  # A matter of milliseconds decides whether that happens.
        before = [node.log().count("no serve lease") for node in newcomers]
        time.sleep(3)
        assert [node.log().count("no serve lease") for node in newcomers] == before
    finally:
        for node in running:
            node.kill()
            node.stop()
