"""Nodes die, hang and leave: what clients see, and for how long."""

import signal
import time

import pytest

from bench import end_of, start, wait_for_reads
from blackbox.cluster import Cluster, run_kiln
from blackbox.pausing import pause, resume
from blackbox.timing import IDLE, LOADED, Timing
from blackbox.waiting import wait_until

KEYS = [f"probe-{number}" for number in range(200)]


def refused(cluster: Cluster, number: int, verb: str = "set") -> list[bytes]:
    """The answers other than STORED to a write of every key through one node."""
    with cluster.nodes[number].connect() as connection:
        connection.send(b"".join(f"{verb} {key} 0 0 1\r\nx\r\n".encode() for key in KEYS))
        answers = [connection.read_line() for _ in KEYS]
    return [answer for answer in answers if answer != b"STORED"]


def take_over_seconds(cluster: Cluster, number: int) -> float:
    """Measures the time until every key can be written again through a node."""
    start = time.monotonic()
    wait_until(lambda: not refused(cluster, number), "every key can be written")
    return time.monotonic() - start


@pytest.fixture
def three():  # noqa: ANN201
    with Cluster([1, 1, 1]) as cluster:
        yield cluster


@pytest.mark.parametrize(
    ("victim", "timing"),
    [
        ("leader", LOADED),
        pytest.param("leader", IDLE, marks=pytest.mark.timed),
        pytest.param("follower", IDLE, marks=pytest.mark.timed),
    ],
    ids=str,
)
def test_a_killed_nodes_keys_have_a_new_owner_in_time(three: Cluster, victim: str, timing: Timing) -> None:
    leader = three.leader()
    number = leader if victim == "leader" else (leader + 1) % 3
    asked = (number + 1) % 3
    assert refused(three, asked) == []
    lost = {key for key in KEYS if three.owner(key) == number}
    three.nodes[number].kill()
    start = time.monotonic()
    wait_until(lambda: len(refused(three, asked)) <= len(lost), "only the lost keys fail")
    answers = set(refused(three, asked))
    assert answers <= {b"NOT_STORED", b"SERVER_ERROR outcome unknown"}, answers
    take_over_seconds(three, asked)
    taken = time.monotonic() - start
    # 1.82 s of lease and 1 s to 3 s of suspicion run side by side; the rest is this machine's.
    assert taken < timing.pick(idle=6, loaded=20), f"{taken:.2f} s"
    three.restart(number)
    three.await_ring(3)
    assert refused(three, number) == []


def test_verify_finds_nothing_stale_while_nodes_die_and_return(three: Cluster) -> None:
    check = start("verify", "--server", three.nodes[1].name, "--time", "120", "--quiet", "-o", "json")
    try:
        for number in (0, 2):
            wait_for_reads(three.nodes[1], 5_000)
            three.nodes[number].kill()
            wait_until(lambda: not refused(three, 1), "the keys have a new owner")
            three.restart(number)
            three.await_ring(3)
        wait_for_reads(three.nodes[1], 5_000)
    finally:
        check.send_signal(signal.SIGINT)
    done = end_of(check)
    assert done.status == 0, done.output[-2000:] + done.complaint[-2000:]


def test_keys_of_a_dead_owner_are_misses(three: Cluster) -> None:
    """Many in one line, of which others are served, and of it alone."""
    number = (three.leader() + 1) % 3
    asked = (number + 1) % 3
    owners = three.owners(KEYS)
    assert refused(three, asked) == []
    lost = [key for key in KEYS if owners[key] == number]
    three.nodes[number].kill()
    with three.nodes[asked].connect() as connection:
        for keys in (lost, lost[:2], KEYS):
            reply = connection.ask(f"get {' '.join(keys)}\r\n".encode(), b"END\r\n")
            assert reply.count(b"VALUE") == len(keys) - len(set(keys) & set(lost))
        assert connection.ask_line(b"mn\r\n") == b"MN"


def test_a_stopped_node_is_taken_out_and_comes_back(three: Cluster) -> None:
    number = (three.leader() + 1) % 3
    asked = (number + 1) % 3
    pause(three.nodes[number].process)
    try:
        take_over_seconds(three, asked)

        def states() -> dict[str, str]:
            return {m["name"]: m["state"] for m in three.nodes[asked].verb("members")["members"]}

        # The fast failover does not wait for gossip.
        wait_until(lambda: states()[f"n{number}"] in ("dead", "suspect"), "gossip notices the silence")
    finally:
        resume(three.nodes[number].process)
    three.await_ring(3)
    with three.nodes[number].connect() as connection:
        assert connection.ask_line(b"set back 0 0 1\r\nx\r\n") == b"STORED"


def test_a_node_that_is_asked_to_stop_leaves_first(three: Cluster, timing: Timing) -> None:
    number = three.leader()
    asked = (number + 1) % 3
    start = time.monotonic()
    assert three.nodes[number].stop() == 0
    assert time.monotonic() - start < timing.pick(idle=8, loaded=20)
    assert refused(three, asked) == []
    members = {m["name"]: m for m in three.nodes[asked].verb("members")["members"]}
    assert members[f"n{number}"]["state"] == "left"
    assert not members[f"n{number}"]["in_ring"]
    three.restart(number)
    three.await_ring(3)


def test_two_of_three_dead_serve_nothing_they_own_and_come_back(three: Cluster) -> None:
    for number in (1, 2):
        three.nodes[number].kill()
    lease = "cluster_serve_lease_ms"
    wait_until(lambda: three.nodes[0].statistics("cluster")[lease] == "0", "the lease runs out")
    answers = set(refused(three, 0, "replace"))
    assert answers == {b"SERVER_ERROR no serve lease", b"SERVER_ERROR owner unreachable"}
    with three.nodes[0].connect() as connection:
        assert connection.ask(f"get {' '.join(KEYS[:50])}\r\n".encode(), b"END\r\n") == b"END\r\n"
    for number in (1, 2):
        three.restart(number)
    three.await_ring(3)
    assert refused(three, 0) == []


def test_a_whole_cluster_that_was_killed_comes_back(three: Cluster) -> None:
    for node in three.nodes:
        node.kill()
    for number in range(3):
        three.restart(number)
    three.await_ring(3)
    for number in range(3):
        assert refused(three, number) == []


def test_a_dead_voter_is_forgotten_and_a_live_one_is_not(three: Cluster) -> None:
    server = ("--server", three.nodes[0].name)
    alive = run_kiln("forget", "n1", *server)
    assert alive.returncode == 1
    assert "is alive" in alive.stderr
    assert "no member" in run_kiln("forget", "nobody", *server).stderr
    three.nodes[2].kill()
    wait_until(
        lambda: not three.nodes[0].verb("members")["members"][2]["in_ring"], "it is out of the ring", 30
    )
    assert run_kiln("forget", "n2", *server).returncode == 0
    wait_until(lambda: "n2" not in three.nodes[0].verb("raft")["voters"], "its vote is free")
