"""The network between nodes is cut: who serves, who takes over, what clients of both sides see."""

import re
import subprocess
import time
from collections import Counter
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

import pytest

from blackbox.cluster import Cluster
from blackbox.faults import await_balance
from blackbox.network import NetworkCluster
from blackbox.servers import kiln_binary
from blackbox.timing import Timing
from blackbox.waiting import wait_until

KEYS = [f"probe-{number}" for number in range(100)]
REFUSALS = {
    b"NOT_STORED",
    b"SERVER_ERROR no serve lease",
    b"SERVER_ERROR owner unreachable",
    b"SERVER_ERROR outcome unknown",
}


@pytest.fixture
def five_apart(apart: Callable[..., NetworkCluster]) -> NetworkCluster:
    """Five nodes whose network can be cut."""
    return apart(5)


def write(cluster: Cluster, number: int, value: str) -> set[bytes]:
    """The answers to a write of every key through one node."""
    with cluster.nodes[number].connect() as connection:
        text = f"0 0 {len(value)}\r\n{value}\r\n"
        connection.send("".join(f"set {key} {text}" for key in KEYS).encode())
        return {connection.read_line() for _ in KEYS}


def read(cluster: Cluster, number: int) -> dict[str, bytes]:
    """Returns the values of all keys that one node finds."""
    found = {}
    with cluster.nodes[number].connect() as connection:
        connection.send(f"get {' '.join(KEYS)}\r\n".encode())
        while (line := connection.read_line()) != b"END":
            _, key, _, count = line.split(b" ")
            found[key.decode()] = connection.read_exactly(int(count))
            connection.read_exactly(2)
    return found


def lease(cluster: Cluster, number: int) -> int:
    """Milliseconds for which a node may still serve what it owns."""
    return int(cluster.nodes[number].statistics("cluster")["cluster_serve_lease_ms"])


def sets(cluster: Cluster) -> int:
    """Returns the number of stores, over all nodes."""
    return sum(int(node.statistics()["cmd_set"]) for node in cluster.nodes)


def sides(cluster: Cluster, leader_is_apart: bool) -> tuple[list[int], list[int]]:
    """Two nodes with at most one vote, and the other three."""

    def voters() -> list[int]:
        names = cluster.nodes[cluster.leader()].verb("raft")["voters"]
        return sorted(int(name[1:]) for name in names)

    wait_until(lambda: len(voters()) == 3, "three of them vote")
    leader = cluster.leader()
    voter = leader if leader_is_apart else next(n for n in voters() if n != leader)
    apart = [voter, next(n for n in range(5) if n not in voters())]
    return apart, [n for n in range(5) if n not in apart]


@pytest.mark.parametrize(
    ("leader_is_apart", "is_one_way"),
    [(True, False), (False, False), (True, True)],
    ids=["leader in the minority", "leader in the majority", "leader that only speaks"],
)
def test_a_minority_falls_silent_and_the_majority_takes_over(
    five_apart: NetworkCluster, leader_is_apart: bool, is_one_way: bool, timing: Timing
) -> None:
    cluster = five_apart
    apart, rest = sides(cluster, leader_is_apart)
    assert write(cluster, 0, "before") == {b"STORED"}
    owned_apart = [key for key in KEYS if cluster.owner(key) in apart]
    assert owned_apart
    check = subprocess.Popen(
        [
            *("ip", "netns", "exec", cluster.network.hub, str(kiln_binary()), "bench", "verify"),
            *("--server", ",".join(node.name for node in cluster.nodes)),
            *("--clients", "10", "--time", "12", "--quiet", "-o", "json"),
        ],
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
    )
    wait_until(lambda: sets(cluster) > 2 * len(KEYS), "the check has begun")
    cluster.network.deafen(apart, rest)
    if not is_one_way:
        cluster.network.deafen(rest, apart)
    start = time.monotonic()

    # The minority serves nothing it owns once its leases are over.
    wait_until(lambda: not any(lease(cluster, n) for n in apart), "the minority's leases end")
    assert time.monotonic() - start < timing.pick(idle=4, loaded=15)
    for number in apart:
        answers = write(cluster, number, "apart")
        assert answers <= REFUSALS, (number, answers)
        assert read(cluster, number) == {}

    # The majority owns everything.
    for number in rest:
        wait_until(lambda n=number: write(cluster, n, "after") == {b"STORED"}, "all is writable")
    assert time.monotonic() - start < timing.pick(idle=10, loaded=40)
    for number in rest:
        # While an arc changes hands its keys are misses, and never anything older.
        assert set(read(cluster, number).values()) <= {b"after"}
        wait_until(lambda n=number: read(cluster, n) == dict.fromkeys(KEYS, b"after"), "all is there")
    located = cluster.nodes[rest[0]].verb(f"ring locate {' '.join(KEYS)}")["keys"]
    assert {item["owner"] for item in located} <= {f"n{number}" for number in rest}
    assert not any(lease(cluster, number) for number in apart)
    for number in apart:
        assert read(cluster, number) == {}
        assert write(cluster, number, "apart") <= REFUSALS

    # One ring again, in which nothing is from before, nor from the other side.
    cluster.network.heal()
    cluster.await_ring(5)
    for number in range(5):
        found = read(cluster, number)
        assert set(found.values()) <= {b"after"}, (number, found)
    # The ring can be whole while a link is still reconnecting.
    for number in range(5):
        wait_until(lambda n=number: write(cluster, n, "linked") == {b"STORED"}, "every link is open")
    for number in range(5):
        assert write(cluster, number, "healed") == {b"STORED"}
        for other in range(5):
            assert read(cluster, other) == dict.fromkeys(KEYS, b"healed")
    output, errors = check.communicate(timeout=60)
    assert check.returncode == 0, output[-2000:] + errors[-2000:]


def test_no_write_goes_into_a_link_that_a_partition_has_left_in_a_backoff(apart: Callable[..., NetworkCluster]) -> None:
    cluster = apart(3)
    wait_until(lambda: len(cluster.nodes[cluster.leader()].verb("raft")["voters"]) == 3, "all of them vote")
    assert write(cluster, 2, "before") == {b"STORED"}
    cluster.network.cut([2], [0, 1])

    def is_backed_off() -> bool:
        """The kernel goes on retransmitting if the node has closed the link."""
        states = ("state", "established", "state", "fin-wait-1")
        command = ["ip", "netns", "exec", cluster.network.names[2], "ss", "-tno", *states, "dport = :21211"]
        counts = re.findall(r"timer:\(on,[^,]*,(\d+)\)", subprocess.check_output(command, text=True))
        return sum(int(count) >= 5 for count in counts) >= 2

    wait_until(is_backed_off, "both links wait over 6 s for their next retransmission", 30)
    cluster.network.heal()
    cluster.await_ring(3)

    def is_writable() -> bool:
        answers = write(cluster, 2, "healed")
        assert b"SERVER_ERROR outcome unknown" not in answers, cluster.nodes[2].log()
        assert cluster.nodes[2].statistics("cluster")["cluster_late_answers"] == "0", cluster.nodes[2].log()
        return answers == {b"STORED"}

    wait_until(is_writable, "every link is open")


def test_a_write_in_flight_does_not_fail_while_its_owner_may_still_execute_it(
    apart: Callable[..., NetworkCluster],
) -> None:
    """Gossip about the owner arrives while TCP is retransmitting."""
    cluster = apart(3)
    keys = [key for key, owner in cluster.owners(KEYS).items() if owner == 2]

    def timed_write(number: int) -> tuple[bytes, float]:
        with cluster.nodes[number % 2].connect() as connection:
            time.sleep(number // 2 * 0.1)
            start = time.monotonic()
            return connection.ask_line(b"touch %b 0\r\n" % keys[number % len(keys)].encode()), time.monotonic() - start

    for _ in range(4):
        cluster.await_ring(3)
        for number in (0, 1):
            wait_until(lambda n=number: write(cluster, n, "linked") == {b"STORED"}, "every link is open")
        cluster.network.block_links(2)
        with ThreadPoolExecutor(20) as pool:
            writes = pool.map(timed_write, range(20))
            time.sleep(0.65)
            cluster.network.deafen([2], [0, 1])
            time.sleep(0.45)
            cluster.network.heal()
            assert not [seconds for answer, seconds in writes if answer.endswith(b"unknown") and seconds < 0.9]


def test_a_hand_off_between_two_that_can_not_reach_each_other_is_called_off(five_apart: NetworkCluster) -> None:
    """All others hear both, so both stay members: without an end to it, they could take part in no other."""
    cluster = five_apart
    await_balance(cluster)
    keys = [f"k{number}" for number in range(400)]
    target = next(number for number in range(5) if number != cluster.leader())
    cluster.nodes[target].stop()
    cluster.await_ring(4)
    # The member that owns the most hands off first.
    owned = Counter(cluster.owners(keys).values())
    source = max((number for number in owned if number != cluster.leader()), key=owned.__getitem__)
    told = len(cluster.nodes[source].log())
    cluster.network.cut([source], [target])
    cluster.restart(target)
    line = f"from n{source} to n{target} was aborted"
    wait_until(lambda: line in cluster.nodes[source].log()[told:], "the hand-off between them ends", 60)
    wait_until(lambda: target in cluster.owners(keys).values(), "the others give it their part", 30)
    cluster.network.heal()
    await_balance(cluster)
