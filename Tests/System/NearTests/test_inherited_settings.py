"""A near node takes the settings that change what a client sees from the cluster, also after a reload."""

import json
import signal
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager

import pytest

from blackbox.region import Client
from blackbox.waiting import wait_until
from blackbox.wire import ServerClosed


@pytest.fixture(scope="module")
def cluster(recommended):
    with recommended(3) as running:
        running.add_near_node("-t", "2")
        yield running


@pytest.fixture
def near(cluster):
    return cluster.near_nodes[0]


def in_force(node, name):
    rows = json.loads(node.run("config", "running", "-o", "json").stdout)["settings"]
    return next((row["value"], row["source"]) for row in rows if row["name"] == name)


@contextmanager
def reloaded(nodes, line, near):
    """Adds a line to the nodes' files for a while, and waits for the near node to follow both changes."""
    name, before = line.split()[0], [node.machine.settings.read_text() for node in nodes]

    def load(more):
        previous = in_force(near, name)
        for node, text in zip(nodes, before, strict=True):
            node.machine.settings.write_text(f"{text}{more}\n")
            node.process.send_signal(signal.SIGHUP)
        wait_until(lambda: in_force(near, name) != previous, lambda: f"{name} is still {previous}")

    load(line)
    try:
        yield
    finally:
        load("")


def replies(near, request):
    """Returns the replies on several connections, which all event loops share."""
    found = set()
    for _ in range(4):
        with near.connect() as connection:
            found.add(connection.ask_line(request + b"\r\n"))
    return found


@pytest.mark.parametrize(
    ("line", "request_line", "usual", "changed"),
    [
        ("wildcard-delete = true", b"delete user:*", b"NOT_FOUND", b"DELETED"),
        ("disable-flush-all = true", b"flush_all", b"OK", b"CLIENT_ERROR flush_all not allowed"),
        ("disable-dumping = true", b"stats detail off", b"OK", b"CLIENT_ERROR stats detail not allowed"),
        ("disable-watching = true", b"watch", b"OK", b"CLIENT_ERROR watch commands not allowed"),
    ],
)
def test_a_reload_of_any_owner_turns_a_flag_on_and_off(cluster, near, line, request_line, usual, changed):
    with reloaded(cluster.nodes[1:2], line, near):
        assert in_force(near, line.split()[0]) == ("true", "cluster")
        assert replies(near, request_line) == {changed}
    assert replies(near, request_line) == {usual}


def test_the_longest_list_of_fill_rules_arrives(cluster, near):
    rules = [f"{number:0250}=1" for number in range(63)]
    together = threading.Barrier(8)

    def fills(_):
        with near.connect() as connection:
            together.wait(20)
            if missed := connection.get(b"page:front") is None:
                time.sleep(0.3)
                assert connection.set(b"page:front", b"html") == b"STORED"
            return missed

    with reloaded(cluster.nodes, f"fill-wait = page:=10000 {' '.join(rules)}", near), ThreadPoolExecutor(8) as pool:
        assert in_force(near, "fill-wait") == (" ".join(["page:=10000", *rules]), "cluster")
        assert sum(pool.map(fills, range(8))) == 1


def test_the_idle_timeout_spares_shared_memory_and_yields_to_a_near_nodes_own(cluster, near):
    patient = cluster.add_near_node("--idle-timeout", "0")
    with patient.connect() as kept, Client(near.path) as program, closing(program.region()):
        with reloaded(cluster.nodes, "idle-timeout = 2", near), near.connect() as idle, pytest.raises(ServerClosed):
            idle.read_line()
        assert kept.statistics("settings")["idle_timeout"] == "0"
        assert program.get("absent") == b"END\r\n"


def test_a_reload_leaves_the_links_for_requests_open(cluster, near):
    def openings():
        return near.log().count("reached, protocol")

    before = openings()
    with reloaded(cluster.nodes, "disable-flush-all = true", near):
        assert near.statistics("settings")["flush_enabled"] == "no"
    assert openings() == before >= 3


def test_a_near_node_that_has_met_no_owner_does_not_guess_what_a_star_means(cluster):
    machine = cluster.add_near_machine("lonely")
    lonely = cluster.start_near_node(machine, "--servers", "127.0.0.1:1")
    (reply,) = replies(lonely, b"delete user:*")
    assert reply.startswith(b"SERVER_ERROR cannot tell yet")
