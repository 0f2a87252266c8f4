"""Steering how keys move: plans, pauses, drains and weights."""

import json
from collections.abc import Iterator

import pytest

from blackbox.cluster import Cluster, run_kiln
from blackbox.waiting import wait_until

KEYS = [f"some-key-{number}" for number in range(300)]


@pytest.fixture(scope="module")
def three() -> Iterator[Cluster]:
    with Cluster([1, 1, 1], disks=False) as cluster:
        wait_until(lambda: is_at_rest(cluster), "nothing moves", 60)
        yield cluster


def ask(cluster: Cluster, *words: str) -> dict:
    done = run_kiln(*words, "--server", cluster.nodes[2].name, "-o", "json", timeout=60)
    assert done.returncode == 0, done.stderr
    return json.loads(done.stdout)


def shares(cluster: Cluster) -> dict[str, float]:
    return {member["name"]: member["share"] for member in ask(cluster, "rebalance")["members"]}


def is_at_rest(cluster: Cluster) -> bool:
    status = ask(cluster, "rebalance")
    return not status["hand_offs"] and status["remaining_share"] == 0


def count_found(cluster: Cluster) -> int:
    """Counts the keys that a node finds, wherever they are stored."""
    with cluster.nodes[0].connect() as connection:
        connection.send(f"get {' '.join(KEYS)}\r\n".encode())
        return connection.read_until(b"END\r\n").count(b"VALUE ")


def test_a_plan_changes_nothing(three: Cluster) -> None:
    before = ask(three, "rebalance")
    plan = ask(three, "rebalance", "plan", "--drain", "n1")
    assert {transfer["from"] for transfer in plan["transfers"] if transfer["reason"] == "drain"} == {"n1"}
    # Nearly all that the others get, they get from it.
    assert plan["remaining_share"] >= before["members"][1]["share"] - 0.01
    for words in (["drain", "n1", "--dry-run"], ["weight", "n1", "5", "--dry-run"], ["rebalance", "pause", "--dry-run"]):
        ask(three, *words)
    after = ask(three, "rebalance")
    assert (after["epoch"], after["paused"], after["members"]) == (before["epoch"], False, before["members"])
    assert "OF THE RING" in run_kiln("rebalance", "plan", "--drain", "n1", "--server", three.nodes[0].name).stdout


def test_a_plan_tells_its_price(three: Cluster) -> None:
    wait_until(lambda: is_at_rest(three), "nothing moves", 60)
    with three.nodes[0].connect() as connection:
        connection.send(b"".join(b"set priced-%d 0 0 1000\r\n%b\r\n" % (n, b"x" * 1000) for n in range(6000)))
        assert {connection.read_line() for _ in range(6000)} == {b"STORED"}
    stored = int(three.nodes[1].statistics()["bytes"])
    assert stored > 1_000_000

    def price() -> dict | None:
        plan = ask(three, "rebalance", "plan", "--drain", "n1")
        return plan if plan["remaining_bytes"] > 0.9 * stored else None

    # Members say what they store with their next messages.
    plan = wait_until(price, f"n1's {stored} bytes are known")
    assert plan["least_bytes"] <= plan["remaining_bytes"] <= 1.1 * plan["least_bytes"]
    assert sum(transfer["bytes"] for transfer in plan["transfers"]) == plan["remaining_bytes"]
    assert 0 < plan["estimated_s"] < 60
    shown = run_kiln("rebalance", "plan", "--drain", "n1", "--server", three.nodes[2].name).stdout
    assert "any plan must move at least" in shown and "MiB" in shown


def test_all_nodes_know_of_a_pause(three: Cluster) -> None:
    ask(three, "rebalance", "pause")
    wait_until(lambda: all(node.verb("rebalance")["paused"] for node in three.nodes), "it is paused")
    ask(three, "rebalance", "resume")
    wait_until(lambda: not any(node.verb("rebalance")["paused"] for node in three.nodes), "it goes on")


def test_a_drain_that_cannot_go_on_says_so(three: Cluster) -> None:
    server = ("--server", three.nodes[0].name)
    ask(three, "rebalance", "pause")
    try:
        done = run_kiln("drain", "n2", *server)
        assert done.returncode == 75
        assert "kiln rebalance resume" in done.stderr
    finally:
        ask(three, "drain", "n2", "--cancel")
        ask(three, "rebalance", "resume")


@pytest.mark.timed  # A source that is silent for half a second costs a hand-off its items.
def test_a_drained_node_owns_nothing_and_is_taken_back(three: Cluster) -> None:
    wait_until(lambda: is_at_rest(three), "nothing moves", 60)
    with three.nodes[0].connect() as connection:
        for key in KEYS:
            assert connection.ask_line(f"set {key} 0 0 1\r\nx\r\n".encode()) == b"STORED"
    moves_items = ask(three, "rebalance")["moves_items"]
    done = ask(three, "drain", "n1")
    assert done["node"] == "n1" and done["share"] == 0
    assert shares(three)["n1"] == 0
    assert "n1" not in {key["owner"] for key in ask(three, "ring", "locate", *KEYS[:50])["keys"]}
    if moves_items:
        assert count_found(three) == len(KEYS), "its items went with the keys"
    ask(three, "drain", "n1", "--cancel")
    wait_until(lambda: shares(three)["n1"] > 0.3 and is_at_rest(three), "it has its part again", 60)
    if moves_items:
        assert count_found(three) == len(KEYS)


def test_a_weight_set_by_hand(three: Cluster) -> None:
    ask(three, "weight", "n2", "2")
    wait_until(lambda: shares(three)["n2"] > 0.47 and is_at_rest(three), "it has twice as much", 60)
    assert ask(three, "weight", "n2", "own", "--dry-run")["remaining_share"] > 0.1
    ask(three, "weight", "n2", "own")
    wait_until(lambda: shares(three)["n2"] < 0.36 and is_at_rest(three), "it has its own weight", 60)


@pytest.mark.parametrize(
    ("words", "complaint"),
    [
        (["drain", "nobody"], "no member of that name"),
        (["weight", "n1", "101"], "0 through 100"),
        (["weight", "n1", "much"], "0 through 100"),
        (["drain", "nobody", "--dry-run"], "no member of that name"),
        (["weight", "nobody", "2", "--dry-run"], "no member of that name"),
        (["weight", "n1", "101", "--dry-run"], "0 through 100"),
        (["rebalance", "plan", "--weight", "n1"], "weight=NAME:W"),
    ],
)
def test_what_makes_no_sense_is_refused(three: Cluster, words: list[str], complaint: str) -> None:
    done = run_kiln(*words, "--server", three.nodes[0].name)
    assert done.returncode != 0 and complaint in done.stderr


def test_somebody_has_to_own_the_keys() -> None:
    with Cluster([1, 0], disks=False) as cluster:
        done = run_kiln("drain", "n0", "--server", cluster.nodes[0].name)
        assert done.returncode != 0 and "somebody has to own the keys" in done.stderr
