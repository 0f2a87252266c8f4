"""Members of a cluster that restart in place while clients use them and the other members."""

import json
import pty
import re
import signal
import subprocess
import threading
from contextlib import ExitStack

import pytest

from bench import end_of, start, wait_for_reads
from blackbox.certificates import tls_options
from blackbox.cluster import KEEP, Cluster, run_kiln
from blackbox.lasting import LastingCluster
from blackbox.near import NearNode
from blackbox.pausing import pause, resume
from blackbox.restarting import InstalledCluster, restart
from blackbox.servers import Server, kiln_binary
from blackbox.waiting import wait_until
from blackbox.wire import Connection
from test_soft_answers import figure, refuse_sets, stored_on

KEYS = [b"kept-%d" % number for number in range(300)]
COUNTERS = [b"counter-%d" % number for number in range(24)]


def fill(connection):
    for key in KEYS + COUNTERS:
        assert connection.set(key, b"0") == b"STORED"


def missing(connection):
    return [key for key in KEYS if connection.get(key) != b"0"]


class Counting:
    """Increments and reads the counters over one connection per node, and notes every reply that is no number."""

    def __init__(self, connections):
        self.connections = connections
        self.rounds = [0] * len(connections)
        self.surprises = []
        self._done = threading.Event()
        self._threads = [threading.Thread(target=self._count, args=(n,)) for n in range(len(connections))]

    def _count(self, number):
        connection = self.connections[number]
        try:
            while not self._done.wait(0.002):
                connection.send(b"".join(b"incr %b 1\r\nmg %b s\r\n" % (key, key) for key in COUNTERS))
                replies = [connection.read_line() for _ in range(2 * len(COUNTERS))]
                self.surprises += [reply for reply in replies if not re.fullmatch(rb"(HD s)?\d+", reply)]
                self.rounds[number] += 1
        except Exception as error:
            self.surprises.append(error)

    def await_progress(self):
        before = list(self.rounds)
        wait_until(lambda: self.surprises or all(map(int.__gt__, self.rounds, before)), "every client is served")

    def __enter__(self):
        for thread in self._threads:
            thread.start()
        self.await_progress()
        return self

    def __exit__(self, *_):
        self.await_progress()
        self._done.set()
        for thread in self._threads:
            thread.join()

    def assert_exact(self):
        assert self.surprises == []
        assert {int(self.connections[0].get(key)) for key in COUNTERS} == {sum(self.rounds)}
        assert missing(self.connections[0]) == []
        for connection in self.connections:
            connection.close()


def restart_all(node):
    done = run_kiln("restart", "--all", "--server", node.name, "-o", "json", timeout=120)
    assert done.returncode == 0, done.stderr
    return json.loads(done.stdout)


def warnings(node):
    """Returns the log's warnings, except that of an expired lease, which a slow pause of the only voter causes."""
    return {line for line in node.log().splitlines() if '"warning"' in line and "cannot serve its keys" not in line}


def await_voters(cluster, count):
    wait_until(lambda: len(cluster.nodes[0].verb("raft")["voters"]) == count, f"{count} nodes vote")


@pytest.mark.parametrize(("size", "disks"), [(1, True), (1, False), (2, True), (2, False), (3, True), (3, False)])
def test_all_nodes_restart_without_a_lost_or_repeated_increment(size, disks):
    with Cluster([1] * size, disks=disks, threads=2) as cluster:
        await_voters(cluster, 3 if size == 3 and disks else 1)
        leader = cluster.leader()
        connections = [node.connect() for node in cluster.nodes]
        fill(connections[0])
        before = [warnings(node) for node in cluster.nodes]
        with Counting(connections) as counting:
            report = restart_all(cluster.nodes[0])
        assert [line for node in cluster.nodes for line in warnings(node) - before.pop(0)] == []
        assert (len(report["nodes"]), report["nodes"][-1]["name"], report["skipped"]) == (size, f"n{leader}", [])
        counting.assert_exact()
        assert [figure(node, "soft_answers") for node in cluster.nodes] == ["0"] * size


def test_copies_of_hot_keys_stay_consistent():
    with Cluster([1, 1, 1]) as cluster:
        check = start("verify", "--server", cluster.nodes[0].name, "--clients", "4", "--time", "120", "--quiet")
        try:
            wait_for_reads(cluster.nodes[0])
            restart_all(cluster.nodes[0])
            wait_for_reads(cluster.nodes[0])
        finally:
            check.send_signal(signal.SIGINT)
        done = end_of(check)
        assert done.status == 0, done.output[-2000:] + done.complaint[-2000:]


def test_locks_and_their_waiters_carry_on():
    with Cluster([1, 1, 1]) as cluster, cluster.nodes[1].connect() as holder, cluster.nodes[2].connect() as waiter:
        await_voters(cluster, 3)
        token = int(holder.ask_line(b"ml job T60\r\n").removeprefix(b"HD c"))
        waiter.send(b"ml job T60 W60000\r\n")
        restart_all(cluster.nodes[0])
        assert holder.ask_line(b"ml job T60 C%d\r\n" % token) == b"HD c%d" % token
        assert holder.ask_line(b"mu job C%d\r\n" % token) == b"HD"
        assert int(waiter.read_line().removeprefix(b"HD c")) > token


def test_the_successor_delivers_the_owed_deletes():
    # The only owner is never replaced, so the deletes stay owed until it wakes.
    with Cluster([1, 0], "--voters", "1") as cluster:
        owner, home = cluster.nodes
        keys = stored_on(cluster, 0)
        pause(owner.process)
        try:
            assert refuse_sets(home, keys[:20]) == keys[:20]
            restart(home)
            assert figure(home, "owed_deletes") == "20"
        finally:
            resume(owner.process)
        wait_until(lambda: figure(home, "owed_deletes") == "0", "the owed deletes are delivered")
        with owner.connect() as connection:
            assert [key for key in keys[:20] if connection.get(key)] == []


def test_both_ends_of_a_hand_off_restart():
    with Cluster([1, 1]) as cluster:
        connections = [node.connect() for node in cluster.nodes]
        fill(connections[0])
        with Counting(connections) as counting:
            cluster.nodes[0].verb("weight n1 8")
            restart_all(cluster.nodes[0])
            cluster.await_ring(2)
        # A read may miss at the moment when its key changes owners.
        counting.surprises = [reply for reply in counting.surprises if reply != b"EN"]
        counting.assert_exact()


def test_a_slow_reader_keeps_the_replies_of_other_nodes():
    value = b"x" * 500_000
    with Cluster([1, 1], "--hot-keys", "off") as cluster:
        node, key = cluster.nodes[0], stored_on(cluster, 1)[0]
        with Connection(node.address, receive_buffer=4096) as slow:
            assert slow.set(key, value) == b"STORED"
            slow.send(b"get %b\r\n" % key * 60)
            header = b"VALUE %b 0 %d" % (key, len(value))
            assert slow.read_line() == header
            restart(node)
            assert [slow.read_line(), slow.read_line()] == [value, b"END"]
            for _ in range(59):
                assert [slow.read_line() for _ in range(3)] == [header, value, b"END"]


def test_a_near_node_restarts_and_waits_for_members_that_do(tmp_path):
    path = tmp_path / "near.sock"
    with Cluster([1, 1]) as cluster, NearNode(cluster.nodes[0].name, path):
        connections = [Connection(str(path)), cluster.nodes[1].connect()]
        fill(connections[0])
        assert missing(connections[0]) == []
        with Counting(connections) as counting:
            restart(str(path))
            report = restart_all(cluster.nodes[0])
        assert (len(report["nodes"]), len(report["skipped"])) == (2, 0)
        counting.assert_exact()


def test_a_rolling_restart_stops_at_the_first_failure_and_spares_a_weakened_cluster():
    with InstalledCluster([1, 1, 1]) as cluster:
        await_voters(cluster, 3)
        leader = cluster.leader()
        first, second = (number for number in range(3) if number != leader)
        cluster.nodes[second].settings.write_text("no-such-setting = 1\n")
        done = run_kiln("restart", "--all", "--server", cluster.nodes[0].name)
        assert done.returncode == 1 and "no-such-setting" in done.stderr and cluster.nodes[second].name in done.stderr
        assert re.fullmatch(rf"n{first}  kiln \S+, paused \d+ ms, .* 0 closed, items kept\n", done.stdout)
        assert cluster.nodes[leader].verb("restart status")["state"] == "none"

        cluster.nodes[second].kill()
        wait_until(lambda: cluster.nodes[first].verb("members")["members"][second]["state"] != "alive", "it is missed")
        done = run_kiln("restart", "--all", "--server", cluster.nodes[first].name)
        assert done.returncode == 1 and f"the voter n{second} is" in done.stderr


@pytest.mark.parametrize(
    ("heir", "harm"),
    [("sleep 2", "the cluster counted a crash"), ('set -- "$@" -t 4 -m 1024', "without its items")],
    ids=["late", "empty"],
)
def test_a_rolling_restart_stops_after_a_harmful_restart(heir, harm, tmp_path):
    script = tmp_path / "harmful"
    script.write_text(f'#!/bin/bash\n[ -z "$_KILN_HANDOVER" ] || {heir}\nexec "{kiln_binary().resolve()}" "$@"\n')
    script.chmod(0o755)
    with InstalledCluster([1, 1]) as cluster:
        leader, first = cluster.nodes[cluster.leader()], cluster.nodes[1 - cluster.leader()]
        first.install(script)
        done = run_kiln("restart", "--all", "--server", leader.name, timeout=120)
        assert done.returncode == 1 and harm in done.stderr, done
        assert "has restarted, but" in done.stderr and "cannot restart" not in done.stderr
        assert (first.verb("restart status")["state"], leader.verb("restart status")["state"]) == ("done", "none")


def test_a_rolling_restart_of_a_standalone_node():
    with Server("kiln", "-t", "1") as node:
        done = run_kiln("restart", "--all", "--server", node.name, timeout=120)
        line = rf"{node.name}  kiln \S+, paused \d+ ms, 1 connection kept, 0 closed, items kept"
        assert re.fullmatch(line + "\nrestarted 1 of 1 node\n", done.stdout), done
        assert [(entry["name"], entry["restart"]["attempt"]) for entry in restart_all(node)["nodes"]] == [
            (node.name, 2)
        ]


def test_a_crash_after_a_restart_in_place_is_still_reported():
    with Cluster([1, 1]) as cluster:
        restart(cluster.nodes[1])
        cluster.nodes[1].kill()
        for text in (f"{cluster.nodes[1].peer} can't be reached", f"{cluster.nodes[1].peer} is unavailable"):
            wait_until(lambda text=text: text in cluster.nodes[0].log(), cluster.nodes[0].log)


@pytest.mark.parametrize("step", ["prepared", "clients-held", "lease-returned", "heir-has-items", "heir-admitted"])
def test_a_node_that_is_killed_at_any_step_returns_without_an_old_value(step, tmp_path, monkeypatch):
    monkeypatch.setenv("KILN_FAULT_POINTS", str(tmp_path))
    with LastingCluster("--memory-file", "/dev/shm", *KEEP) as cluster, cluster.nodes[0].connect() as connection:
        await_voters(cluster, 3)
        node, keys = cluster.nodes[1], stored_on(cluster, 1)
        (tmp_path / f"restart-{step}").touch()
        node.verb("restart")
        # The whole message is needed, because "n1 has restarted in place" is logged before the last step.
        wait_until(lambda: not node.is_running() or '"restarted in place"' in node.log(), "the restart ends")
        if (tmp_path / f"restart-{step}").exists():
            pytest.skip("a release build has no fault points")
        answered = [key for key in keys[::2] if connection.set(key, b"new") in (b"STORED", b"NOT_STORED")]
        cluster.restart(1)
        wait_until(lambda: figure(cluster.nodes[0], "owed_deletes") == "0", "the owed deletes are delivered")
        with cluster.nodes[1].connect() as returned:
            wait_until(lambda: any(map(returned.get, keys[1::2])), "the node serves its other items", 60)
            assert answered and {returned.get(key) for key in answered} <= {b"new", None}


def test_a_rolling_restart_stops_when_a_closed_writer_makes_the_cluster_forget(authority, identity):
    flags = ("--after-outage", "forget", *tls_options(identity))
    with Cluster([1, 1], *flags, context=authority.context()) as cluster, ExitStack() as stack:
        tls = ("--tls", "--ca-file", str(authority.certificate))
        command = ("restart", "--all", "--server", cluster.nodes[0].name, *tls)
        done = run_kiln(*command, timeout=120)
        assert done.returncode == 0 and not done.stderr, done
        for node in cluster.nodes:
            assert stack.enter_context(node.connect()).set(b"k", b"v") == b"STORED"
        # At a terminal the command asks first.
        leader, follower = pty.openpty()
        with open(leader), open(follower) as terminal:
            streams = {"stdin": terminal, "stdout": terminal, "stderr": subprocess.PIPE}
            asked = subprocess.run([kiln_binary(), *command], **streams, text=True, timeout=60)
        assert asked.returncode == 1 and re.search(r"discards the items of n\d, n\d.*--force", asked.stderr), asked
        assert [node.verb("restart status")["attempt"] for node in cluster.nodes] == [1, 1]
        done = run_kiln(*command, timeout=120)
        assert done.stderr.startswith("kiln: warning: a restart discards the items of n"), done
        assert done.returncode == 1 and "closed connections and came back without its items" in done.stderr, done
        assert sorted(node.verb("restart status")["items"] for node in cluster.nodes) == ["kept", "lost"]
