"""Nodes of two releases serve together while the cluster is upgraded.

KILN_FORMER_BINARY names an executable of the previous release, 0.5.0. Without it, this one takes its place, and in the
tests of members speaks the oldest protocol that it supports.
"""

import os
import re
import signal
import time
import urllib.request
from contextlib import ExitStack, closing
from pathlib import Path

import pytest

from bench import end_of, start, wait_for_reads
from blackbox.cluster import PATIENT, Cluster, Node, run_kiln
from blackbox.faults import add
from blackbox.guests import PATIENCE_SECONDS, Guest, key_of_each_owner, store
from blackbox.region import Client
from blackbox.restarting import refusal, restart
from blackbox.servers import kiln_binary
from blackbox.status import await_finding, findings
from blackbox.timing import Timing
from blackbox.waiting import wait_until
from test_backups import SESSIONS, assert_no_increment_lost, counting, fill, missing, protect
from test_discovery import listing
from test_hiccups import paused
from test_interruptions import Visitors
from test_soft_answers import assert_gone, refuse_sets, stored_on

KEYS = [f"kept-{number}" for number in range(2_000)]
VISITS = [b"session:visit:%d" % number for number in range(24)]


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
        # An imitation of the previous release hides values at an address that has had clients, and n0 is read last.
        with cluster.nodes[1].connect() as connection:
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


def assert_coherent(path: Path, writer: Node, cluster: Cluster) -> None:
    """Checks that writes and a flush end the copies which a near node has from each owner."""
    # The keys are new each time, because an owner stops copying one that is written as often as it is read.
    prefix = f"session:copied:{time.monotonic_ns()}:"
    written, flushed = (key_of_each_owner(cluster, prefix + name) for name in ("written", "flushed"))
    with Client(path) as client, closing(client.region()) as region:

        def hold(key: str) -> None:
            def is_copied() -> bool:
                assert client.get(key) == b"VALUE %b 0 3\r\nold\r\nEND\r\n" % key.encode()
                return region.get(key) is not None

            store(writer, key, b"old")
            wait_until(is_copied, lambda: f"a copy: {writer.why(key)['near']}, {findings(writer)}", PATIENCE_SECONDS)

        for key in written:
            hold(key)
            store(writer, key, b"new")
            assert region.get(key) is None and b"\r\nnew\r\n" in client.get(key), key
        for key in flushed:
            hold(key)
        writer.verb(f"flush {prefix}*")
        for key in flushed:
            assert region.get(key) is None and client.get(key) == b"END\r\n", key


def test_a_cluster_from_kiln_init_is_upgraded_in_place_under_load(recommended, monkeypatch) -> None:
    """One near node is upgraded before the cache nodes, and one after them."""
    ours = kiln_binary().resolve()
    monkeypatch.setenv("KILN_BINARY", os.environ.get("KILN_FORMER_BINARY", str(ours)))
    with recommended(backups=["session:*", "rate:*"]) as cluster:
        first, last = cluster.add_near_node(), cluster.add_near_node()
        pairs = [(first, last), (last, first)]
        monkeypatch.undo()
        fill(last, SESSIONS)
        # The applications' connections stay open throughout. Each machine reads what the other writes.
        with ExitStack() as stack:
            counters, crowds = [], []
            for number, (near, other) in enumerate(pairs):
                counters.append(stack.enter_context(counting(near, [b"rate:%d:%d" % (number, n) for n in range(3)])))
                crowds.append(stack.enter_context(Visitors(near, VISITS[number::2], [other] * 4).browsing(clients=2)))
            for service in (first, *cluster.nodes, last):
                name = service.machine.root.name
                service.machine.install(ours)
                done = service.run("restart", timeout=150)
                assert done.returncode == 0, done.stdout + done.stderr
                assert Path(f"/proc/{service.process.pid}/exe").readlink() == ours
                cluster.await_ring(3)
                cluster.await_backups()
                for (near, other), visitors in zip(pairs, crowds, strict=True):
                    visitors.await_calls()
                    assert missing(near, SESSIONS) == [], f"after {name}"
                    assert_coherent(near.path, other, cluster)
        for replies, visitors in zip(counters, crowds, strict=True):
            assert_no_increment_lost(replies, unknown_limit=0)
            assert (visitors.stale, visitors.errors()) == ([], [])
        cluster.power_off(0)
        assert missing(first, SESSIONS) == missing(last, SESSIONS) == []


def refused(node: Node) -> float:
    """Datagrams that a node could not read."""
    with urllib.request.urlopen(f"http://127.0.0.1:{node.http_port}/metrics", timeout=10) as answer:
        lines = answer.read().decode().splitlines()
    return float(next(line for line in lines if line.startswith("kiln_gossip_refused_total")).split()[1])


def test_sealed_messages_are_read_by_both_releases(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    """The previous release begins with an older cipher format towards each new address."""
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


def test_a_cluster_with_outage_answers_errors_starts_and_owes_deletes(monkeypatch, tmp_path) -> None:
    """The setting is in the nodes' file, and the previous release has also stored it in the cluster's state."""
    settings = tmp_path / "kiln.conf"
    settings.write_text("outage-answers = errors\n")
    use_previous_release(monkeypatch)
    with Cluster([1, 0], "--voters", "1", "--config", str(settings)) as cluster:
        monkeypatch.undo()
        for number in (1, 0):
            cluster.restart(number)
            cluster.await_ring(2)
            owner, home = cluster.nodes
            assert "ignoring these options: --outage-answers errors" in cluster.nodes[number].log()
            keys = stored_on(cluster, 0)
            wait_until(lambda: stores(cluster.nodes[1]), "the link is open")
            with paused(owner):
                assert refuse_sets(home, keys[:10]) == keys[:10]
            assert_gone(cluster, home, keys[:10], keys[10:])


def stores(node: Node) -> bool:
    with node.connect() as connection:
        return connection.set(b"probe", b"1") == b"STORED"


@pytest.mark.skipif("KILN_FORMER_BINARY" not in os.environ, reason="needs an executable of the previous release")
def test_the_deletes_that_the_previous_release_saved_are_sent(monkeypatch) -> None:
    use_previous_release(monkeypatch)
    with Cluster([1, 0], "--voters", "1", "--drain-timeout", "0", "--after-outage", "keep") as cluster:
        monkeypatch.undo()
        (owner, home), keys = cluster.nodes, stored_on(cluster, 0)
        with paused(owner):
            assert refuse_sets(home, keys[:10]) == keys[:10]
            home.process.terminate()
            assert home.process.wait(30) == 0
        assert (cluster.directory / "n1/owed-deletes").exists()
        cluster.restart(1)
        cluster.await_ring(2)
        assert_gone(cluster, cluster.nodes[1], keys[:10], keys[10:])
        wait_until(lambda: not any((cluster.directory / "n1").glob("owed-deletes*")), "the file is removed")


def voters(node: Node) -> set[str]:
    return {member["name"] for member in node.verb("members")["members"] if member["voter"]}


@pytest.mark.skipif("KILN_FORMER_BINARY" not in os.environ, reason="needs an executable of the previous release")
def test_near_members_become_clients_and_are_told_how(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    """The near member `early` votes, and follows the change log before the upgrade. `late` does so only when told."""
    ours, installed, key = kiln_binary().resolve(), tmp_path / "kiln", tmp_path / "cluster.key"
    installed.symlink_to(Path(os.environ["KILN_FORMER_BINARY"]).resolve())
    monkeypatch.setenv("KILN_BINARY", str(installed))
    key.touch(0o600)
    key.write_text(os.urandom(32).hex())
    step = "replace join with servers"
    shared = (*PATIENT, "--cluster-key-file", str(key), "--backup", "session:*")
    with Cluster([1, 1], *shared) as cluster, ExitStack() as stack:
        owner = cluster.nodes[0]

        def start_near(name: str, settings: str, *flags: str | Path) -> Guest:
            file = tmp_path / name / "near.conf"
            file.parent.mkdir(exist_ok=True)
            file.write_text(settings)
            return stack.enter_context(Guest(f"--config={file}", "--node-name", name, *flags))

        def convert(near: Guest, name: str, *flags: str | Path) -> Guest:
            near.process.terminate()
            assert near.process.wait(60) == 0, near.log()
            return start_near(name, f"servers = {','.join(node.name for node in cluster.nodes)}\n", *flags)

        def assert_all_serve(stage: str) -> None:
            for near in (early, late):
                assert_coherent(near.path, owner, cluster)
                assert missing(near, SESSIONS) == [], stage

        as_member, disk = f"join = {owner.peer}\ncluster-key-file = {key}\n", ("--data-dir", tmp_path / "votes")
        early, late = start_near("early", as_member, *disk), start_near("late", as_member)
        wait_until(lambda: voters(owner) == {"n0", "n1", "early"}, lambda: str(voters(owner)), 60)
        fill(owner, SESSIONS)
        assert_all_serve("members")

        add(cluster)
        cluster.await_ring(5)
        early = convert(early, "early", *disk)
        wait_until(lambda: voters(owner) == {"n0", "n1", "n2"}, lambda: str(voters(owner)), 60)
        assert_all_serve("converted")

        installed.unlink()
        installed.symlink_to(ours)
        for number, node in enumerate(cluster.nodes):
            restart(node)
            assert Path(f"/proc/{node.process.pid}/exe").readlink() == ours
            protect(node)
            assert_all_serve(f"n{number}")
        restart(str(early.path))
        assert Path(f"/proc/{early.process.pid}/exe").readlink() == ours

        await_finding(owner, "warning near-nodes: 1 near node is still a member: late.", step)
        assert step in refusal(str(late.path))
        file = str(tmp_path / "late/near.conf")
        for words in (("config", "check", file), ("near", "--config", file, "-s", str(tmp_path / "refused.sock"))):
            done = run_kiln(*words)
            assert done.returncode == 78 and step in done.stderr, done
        assert_all_serve("refused")

        late = convert(late, "late")
        await_finding(owner, "ok serving", "All 3 nodes are serving, with 2 near nodes.")
        assert "still a member" not in str(findings(owner))
        assert_all_serve("upgraded")
