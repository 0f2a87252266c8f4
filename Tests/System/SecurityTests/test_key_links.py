"""Links between nodes that have the cluster's key and no certificates: they are encrypted by it."""

import contextlib
import os
import signal
import socket
import ssl
from pathlib import Path

import pytest

from blackbox.certificates import Authority
from blackbox.cluster import Cluster, Node
from blackbox.waiting import wait_until
from test_key_rotation import write
from test_peer_tls import heard, peer_flags

OFF = ["--peer-tls-mode", "off"]
PREFER = ["--peer-tls-mode", "prefer"]
KEYS = [b"key-%d" % number for number in range(100)]


class KeyedCluster(Cluster):
    """Nodes with the same key, and flags of their own."""

    def __init__(self, folder: Path, *more: list[str]):
        self.more = list(more)
        write(folder / "cluster.key", "07" * 32)
        super().__init__([1] * len(more), "--cluster-key-file", str(folder / "cluster.key"))

    def launch(self, number: int, flags: list[str]) -> Node:
        return Node(*flags, *self.more[number])

    def check(self) -> None:
        """Each node answers for the others."""
        for writer in self.nodes:
            value = os.urandom(8).hex().encode()
            with writer.connect() as connection:
                assert {connection.set(key, value) for key in KEYS} == {b"STORED"}
            for reader in self.nodes:
                with reader.connect() as connection:
                    assert {connection.get(key) for key in KEYS} == {value}


def encrypted(node: Node) -> list[bool]:
    """For each link that a node has opened, the oldest first, whether it is encrypted."""
    lines = [line for line in node.log().splitlines() if " reached" in line and "can't" not in line]
    return ["over TLS" in line for line in lines]


@pytest.mark.skipif(os.geteuid() != 0, reason="packets are shown to root only")
@pytest.mark.parametrize("more", [[], OFF])
def test_the_network_reads_requests_only_where_it_may(tmp_path: Path, more: list[str]) -> None:
    with KeyedCluster(tmp_path, more, more) as cluster:
        assert heard(cluster) == (more == OFF, more == OFF)


def test_nodes_with_and_without_encrypted_links_serve_together(tmp_path: Path) -> None:
    with KeyedCluster(tmp_path, PREFER, OFF) as cluster:
        cluster.check()
        assert encrypted(cluster.nodes[0]) and not any(encrypted(cluster.nodes[0]))
        cluster.more[1] = []
        cluster.nodes[1].process.send_signal(signal.SIGTERM)
        cluster.nodes[1].process.wait(30)
        cluster.restart(1)
        cluster.await_ring(2)
        cluster.check()
        wait_until(lambda: encrypted(cluster.nodes[0])[-1], "the other link is encrypted, too")
        assert encrypted(cluster.nodes[1]) and all(encrypted(cluster.nodes[1]))


@pytest.mark.parametrize("step", ["the first has them", "all have them"])
def test_a_cluster_changes_over_to_certificates(tmp_path: Path, authority: Authority, step: str) -> None:
    """A node that has a certificate, and prefers it, still uses the key with nodes that have none."""
    flags = [peer_flags(authority.sign(f"n{number}", f"DNS:n{number}"), authority) for number in range(2)]
    others = [] if step == "the first has them" else flags[1]
    with KeyedCluster(tmp_path, [*flags[0], *PREFER], others) as cluster:
        cluster.check()
        for node in cluster.nodes:
            assert encrypted(node) and all(encrypted(node))


@pytest.mark.parametrize(
    ("certified", "own"), [(False, "its cluster key is different ("), (True, "it has no certificate (")]
)
def test_strangers_are_refused_and_both_sides_say_why(
    tmp_path: Path, authority: Authority, certified: bool, own: str
) -> None:
    """One has another key; one has the right one, and goes by certificates. In brackets is what TLS says."""
    write(tmp_path / "other.key", ("07" if certified else "08") * 32)
    flags = ["--node-name", "stranger", "--peer-listen", "127.0.0.1:0"]
    flags += ["--cluster-key-file", str(tmp_path / "other.key")]
    if certified:
        flags += peer_flags(authority.sign("stranger", "DNS:stranger"), authority)
    with KeyedCluster(tmp_path, []) as cluster, Node(*flags, "--join", cluster.nodes[0].peer) as stranger:
        node = cluster.nodes[0]
        wait_until(lambda: own in stranger.log(), lambda: f"the stranger says why: {stranger.log()[-2000:]}")
        wait_until(lambda: "its cluster key is different (" in node.log(), lambda: f"so does {node.log()[-2000:]}")


def test_who_shows_a_certificate_instead_is_not_even_greeted(tmp_path: Path, authority: Authority) -> None:
    write(tmp_path / "cluster.key", "07" * 32)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(*authority.sign("impostor"))
    with socket.create_server(("127.0.0.1", 0)) as impostor:
        impostor.settimeout(20)
        flags = ["--peer-listen", "127.0.0.1:0", "--cluster-key-file", str(tmp_path / "cluster.key")]
        with Node(*flags, "--node-name", "n", "--join", f"127.0.0.1:{impostor.getsockname()[1]}") as node:

            def is_refused() -> bool:
                link = impostor.accept()[0]
                link.settimeout(10)
                with link, contextlib.suppress(OSError), context.wrap_socket(link, server_side=True):
                    pytest.fail("it goes on with a stranger")
                return "does not have this node's cluster key" in node.log()

            wait_until(is_refused, "it says why")
