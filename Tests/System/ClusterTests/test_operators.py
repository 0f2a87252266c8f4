"""Tests the messages of nodes and commands to operators: after restarts, deaths and wrong settings."""

import json
import re
import socket
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from blackbox.cluster import Cluster, Node, run_kiln
from blackbox.servers import Server
from blackbox.waiting import wait_until


def told(node: Node) -> list[str]:
    """The messages of a node's log."""
    return [json.loads(line)["message"] for line in node.log().splitlines() if line.startswith("{")]


def members(node: Node) -> dict[str, dict]:
    return {member["name"]: member for member in node.verb("members")["members"]}


def test_a_restart_does_not_repeat_what_was_before(tmp_path: Path) -> None:
    with Cluster([1, 1, 1]) as cluster:
        kept = [event for event in cluster.nodes[2].verb("events")["events"] if "hand-off" in event["text"]]
        assert kept
        cluster.nodes[2].stop()
        # Dates are whole seconds: what comes now must have others.
        time.sleep(2)
        start = int(time.time())
        cluster.restart(2)
        node = cluster.nodes[2]
        cluster.await_ring(3)
        log = told(node)
        assert len([line for line in log if line.startswith("caught up to epoch")]) == 1
        assert not any(f": {event['text'].split(': ', 1)[1]}" in line for line in log for event in kept[:3])
        events = node.verb("events")["events"]
        old = [event for event in events if event["time_unix_s"] < start]
        assert {event["text"] for event in kept} <= {event["text"] for event in old}
        year = time.strftime("%Y-", time.gmtime())
        shown = run_kiln("events", "--kind", "member", "--since", "1h", "--server", node.name).stdout.splitlines()[1:]
        assert shown and all(line.startswith(year) for line in shown)
        assert any("n2 joins, weight 1" in line for line in shown)
        assert not any("hand-off" in line for line in shown)


def test_whoever_is_forgotten_is_on_no_list(tmp_path: Path) -> None:
    with Cluster([1, 1, 1]) as cluster:
        cluster.nodes[1].kill()
        first, last = cluster.nodes[0], cluster.nodes[2]
        for node in (first, last):
            wait_until(lambda n=node: members(n)["n1"]["state"] == "dead", "it is dead", 30)
        assert "kiln forget" in run_kiln("members", "--server", first.name).stdout
        done = run_kiln("forget", "n1", "--server", first.name)
        assert done.returncode == 0 and "n1 is forgotten" in done.stdout
        for node in (first, last):
            wait_until(lambda n=node: set(members(n)) == {"n0", "n2"}, "nobody speaks of it")
        time.sleep(2)
        assert set(members(last)) == {"n0", "n2"}, "it stays away"


def test_changes_are_told_as_what_they_are(tmp_path: Path) -> None:
    with Cluster([1, 1]) as cluster:
        server = ("--server", cluster.nodes[0].name)
        assert "n1 has weight 3 from now on" in run_kiln("weight", "n1", "3", *server).stdout
        wait_until(lambda: members(cluster.nodes[0])["n1"]["weight_in_force"] == 3, "it holds")
        assert "was not pinned" in run_kiln("hotkeys", "unpin", "k", *server).stdout
        assert run_kiln("drain", "n1", *server).returncode == 0
        wait_until(lambda: members(cluster.nodes[0])["n1"]["weight_in_force"] == 0, "it is drained")
        assert re.search(r"n1 .* drained; weight set to 3 by", run_kiln("members", *server).stdout)
        texts = [event["text"] for event in cluster.nodes[0].verb("events")["events"]]
        assert any(text.endswith("n1 changed weight from 1 to 3") for text in texts)
        assert any(text.endswith("n1 is drained and owns no keys") for text in texts)
        assert len([text for text in texts if "n1 joins" in text]) == 1


def test_without_a_majority_a_node_says_whom_to_start() -> None:
    with Cluster([1, 1, 1]) as cluster:
        cluster.nodes[0].kill()
        cluster.nodes[1].kill()
        last = cluster.nodes[2]
        wait_until(lambda: not last.verb("members")["has_majority"], "it hears nobody", 30)
        wait_until(lambda: last.statistics("cluster")["cluster_serve_lease_ms"] == "0", "it may not serve", 30)
        answer = last.verb("members")
        assert sorted(answer["silent_voters"]) == ["n0", "n1"]
        assert "start 1 of them" in run_kiln("members", "--server", last.name).stdout
        wait_until(lambda: any("without a majority" in line for line in told(last)), "the log says so", 30)


@pytest.fixture
def founder() -> Iterator[Node]:
    with Node("-t", "1", "-m", "16", "--node-name", "n0", "--peer-listen", "127.0.0.1:0") as node:
        yield node


def free_port() -> int:
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        return probe.getsockname()[1]


@pytest.mark.parametrize(
    ("join", "more", "cause"),
    [
        ("127.0.0.1:{client}", (), "--join takes peer ports"),
        ("127.0.0.1:{own}", (), "--join has only 127.0.0.1:{own}, the address of this node itself"),
        ("127.0.0.1:{peer}", ("--advertise", "127.0.0.9"), "cannot reach this node at 127.0.0.9:{own}"),
        ("127.0.0.1:{free}", (), "127.0.0.1:{free}: Connection refused"),
    ],
)
def test_a_node_that_finds_no_cluster_says_why(founder: Node, join: str, more: tuple[str, ...], cause: str) -> None:
    places = {"client": founder.port, "peer": founder.peer_port, "own": free_port(), "free": free_port()}
    flags = ("-t", "1", "-m", "16", "--node-name", "n1", "--peer-listen", f"127.0.0.1:{places['own']}")
    with Node(*flags, "--join", join.format(**places), *more) as node:
        expected = cause.format(**places)
        wait_until(
            lambda: any("waiting for a cluster: " in line and expected in line for line in told(node)),
            lambda: f"{expected!r} is logged: {told(node)}",
            20,
        )
        assert not any(line.startswith("serving on") for line in told(node))


def test_a_name_that_is_found_at_once_is_no_trouble(founder: Node) -> None:
    flags = ("-t", "1", "-m", "16", "--node-name", "n1", "--peer-listen", "127.0.0.1:0")
    with Node(*flags, "--join", f"localhost:{founder.peer_port}") as node:
        wait_until(lambda: any(line.startswith("serving on") for line in told(node)), "it serves", 20)
        assert not any("resolve" in line for line in told(node))


def test_who_is_no_node_is_called_that(founder: Node) -> None:
    with Server("memcached", "-m", "64") as other:
        done = run_kiln("members", "--server", other.name)
        assert done.returncode == 1 and "is not a Kiln node" in done.stderr
