"""Nodes of two releases serve together while the cluster is upgraded.

KILN_FORMER_BINARY names an executable of the previous release, 0.4.0. Without it, this one takes its place, and in the
tests of members speaks the oldest protocol that it supports.
"""

import os
import re
import signal
import time
import urllib.request
from pathlib import Path

import pytest

from bench import end_of, start, wait_for_reads
from blackbox.cluster import Cluster, Node, run_kiln
from blackbox.guests import Guest, key_of_each_owner, store
from blackbox.restarting import restart
from blackbox.servers import kiln_binary
from blackbox.timing import Timing
from blackbox.waiting import wait_until
from test_backups import SESSIONS, assert_no_increment_lost, counting, fill, missing, protect
from test_discovery import listing

KEYS = [f"kept-{number}" for number in range(2_000)]


def found(cluster: Cluster, number: int) -> int:
    with cluster.nodes[number].connect() as connection:
        connection.send(b"".join(b"get %s\r\n" % key.encode() for key in KEYS))
        return sum(connection.read_until(b"END\r\n") != b"END\r\n" for _ in KEYS)


def spoken(cluster: Cluster, number: int) -> dict[str, str]:
    """The version of the protocol that a node speaks with each other one, by their names."""
    return dict(re.findall(r"peer (\w+) reached, protocol (\d+)", cluster.nodes[number].log()))


def use_previous_release(monkeypatch: pytest.MonkeyPatch) -> None:
    """Makes new nodes run the previous release, or imitate it; a release build refuses the switch for that."""
    if "KILN_FORMER_BINARY" in os.environ:
        monkeypatch.setenv("KILN_BINARY", os.environ["KILN_FORMER_BINARY"])
    else:
        monkeypatch.setenv("UNSAFE_FOR_TESTS_ONLY_KILN", "former-protocol")


@pytest.mark.parametrize("flags", [(), ("--backup", "kept-*", "--backup", "key:*")], ids=["plain", "backups"])
def test_an_upgrade_node_by_node_under_load_loses_nothing(
    monkeypatch: pytest.MonkeyPatch, timing: Timing, flags: tuple[str, ...]
) -> None:
    use_previous_release(monkeypatch)
    with Cluster([1, 1, 1], *flags) as cluster:
        with cluster.nodes[0].connect() as connection:
            for key in KEYS:
                assert connection.ask_line(f"set {key} 0 0 5\r\nvalue\r\n".encode()) == b"STORED"
        monkeypatch.undo()
        former = 0
        told = listing(cluster.nodes[0])
        for number in range(3):
            other = (number + 1) % 3
            check = start(
                "verify", "--server", cluster.nodes[other].name, "--time", "120", "--quiet", "-o", "json"
            )
            try:
                wait_for_reads(cluster.nodes[other], 5_000)
                if flags:
                    protect(cluster.nodes[other])
                if flags and number == 1:
                    # Its keys survive only as backups, in a cluster that has both releases.
                    cluster.nodes[number].kill()
                    cluster.await_ring(2)
                else:
                    drained = run_kiln("drain", f"n{number}", "--server", cluster.nodes[number].name)
                    assert drained.returncode == 0, drained.stderr
                cluster.restart(number)
                cluster.await_ring(3)
                wait_for_reads(cluster.nodes[other], 5_000)
            finally:
                check.send_signal(signal.SIGINT)
            done = end_of(check)
            assert done.status == 0, done.output[-2000:] + done.complaint[-2000:]
            assert done.report["hits"] > 1_000
            assert found(cluster, other) == len(KEYS) or timing.excuses_misses(cluster), f"after n{number}"
            # Clients take a list only where its number is higher, whichever node they ask.
            lists = [listing(node) for node in cluster.nodes]
            assert all(one == lists[0] for one in lists), lists
            assert lists[0][0] > told[0]
            told = lists[0]
            if number == 0:
                (former,) = {int(version) for version in spoken(cluster, 0).values()}
        newest = wait_until(lambda: spoken(cluster, 2).get("n1"), "the last one has reached the others")
        assert int(newest) >= former > 0


@pytest.mark.parametrize("order", ["web1 n0 n1 n2", "n0 n1 n2 web1"], ids=["near node first", "near node last"])
def test_a_cluster_from_kiln_init_is_upgraded_in_place_under_load(recommended, monkeypatch, order: str) -> None:
    ours = kiln_binary().resolve()
    monkeypatch.setenv("KILN_BINARY", os.environ.get("KILN_FORMER_BINARY", str(ours)))
    with recommended(backups=["session:*", "rate:*"]) as cluster:
        near = cluster.add_near_node()
        monkeypatch.undo()
        services = {node.machine.root.name: node for node in [near, *cluster.nodes]}
        fill(near, SESSIONS)
        # The application's connections stay open throughout.
        with counting(near, [b"rate:%d" % number for number in range(6)]) as replies:
            for name in order.split():
                services[name].machine.install(ours)
                done = services[name].run("restart", timeout=150)
                assert done.returncode == 0, done.stdout + done.stderr
                assert Path(f"/proc/{services[name].process.pid}/exe").readlink() == ours
                cluster.await_ring(3)
                cluster.await_backups()
                assert missing(near, SESSIONS) == [], f"after {name}"
        assert_no_increment_lost(replies, unknown_limit=0)
        cluster.power_off(0)
        assert missing(near, SESSIONS) == []


def refused(node: Node) -> float:
    """Datagrams that a node could not read."""
    with urllib.request.urlopen(f"http://127.0.0.1:{node.http_port}/metrics", timeout=10) as answer:
        lines = answer.read().decode().splitlines()
    return float(next(line for line in lines if line.startswith("kiln_gossip_refused_total")).split()[1])


def test_sealed_messages_are_read_by_both_releases(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    """Each upgraded node speaks in the newer form to its like, and in the older one to the others."""
    file = tmp_path / "cluster.key"
    file.write_text(os.urandom(32).hex())
    file.chmod(0o600)
    use_previous_release(monkeypatch)
    with Cluster([1, 1, 1], "--cluster-key-file", str(file)) as cluster:
        monkeypatch.undo()
        for number in range(3):
            cluster.restart(number)
            cluster.await_ring(3)
            time.sleep(1)  # Some rounds of gossip.
            assert [refused(node) for node in cluster.nodes] == [0, 0, 0], f"after n{number}"


needs_former = pytest.mark.skipif(
    "KILN_FORMER_BINARY" not in os.environ, reason="needs an executable of the previous release"
)


def assert_coherent(near: Guest, cluster: Cluster, prefix: str) -> None:
    for key in key_of_each_owner(cluster, prefix):
        near.hold(near, key, b"old")
        store(cluster.nodes[0], key, b"new")
        assert b"old" not in (near.copy(key), near.get(key))


@needs_former
@pytest.mark.parametrize("order", ["near 0 1 2", "0 1 2 near"], ids=["first", "last"])
def test_near_nodes_are_upgraded_with_their_options(monkeypatch: pytest.MonkeyPatch, tmp_path: Path, order: str) -> None:
    ours, installed, key = kiln_binary().resolve(), tmp_path / "kiln", tmp_path / "cluster.key"
    installed.symlink_to(Path(os.environ["KILN_FORMER_BINARY"]).resolve())
    monkeypatch.setenv("KILN_BINARY", str(installed))
    key.write_text(os.urandom(32).hex())
    key.chmod(0o600)
    flags = ("--cluster-key-file", str(key))
    with Cluster([1, 1, 1], *flags) as cluster, Guest(f"--join={cluster.nodes[0].peer}", *flags) as member:
        assert_coherent(member, cluster, "before:")
        # This one connects like a client, and keeps the previous release.
        with Guest(cluster.nodes[0].name) as guest:
            installed.unlink()
            installed.symlink_to(ours)
            for name in order.split():
                node = member if name == "near" else cluster.nodes[int(name)]
                restart(str(member.path) if node is member else node.name)
                assert Path(f"/proc/{node.process.pid}/exe").readlink() == ours
                member.detach()
                assert_coherent(member, cluster, f"after-{name}:")
                assert_coherent(guest, cluster, f"guest-after-{name}:")
