"""By default, an address that was down comes back empty for its own clients, and planned work costs nothing."""

import os
import shutil
import signal
import time
from collections.abc import Iterator

import pytest

from blackbox.cluster import Cluster
from blackbox.recommended import RecommendedCluster
from blackbox.restarting import restart
from blackbox.servers import kiln_binary
from blackbox.status import await_finding, findings
from blackbox.waiting import wait_until
from test_backups import SESSIONS, fill, missing

PRICES = [b"price:%d" % number for number in range(60)]
LOSS = "ok freshness: Items were hidden or discarded"


def restart_near(cluster, near):
    near = cluster.start_near_node(near.machine)
    near.await_serving()
    return near


@pytest.fixture(scope="module")
def production(recommended) -> Iterator[RecommendedCluster]:
    with recommended(backups=["session:*"], threads=1) as cluster:
        yield cluster


def test_a_crashed_near_node_hides_older_items_on_its_machine_only(production):
    near, other = production.add_near_node(), production.add_near_node()
    fill(near, PRICES + SESSIONS)
    near.kill()
    near = restart_near(production, near)
    assert missing(near, PRICES + SESSIONS) == PRICES
    assert missing(other, PRICES + SESSIONS) == missing(production.nodes[0], PRICES) == []
    await_finding(production.nodes[0], LOSS, "a near node has crashed")
    fill(other, PRICES[:20])
    fill(near, PRICES[20:40])
    assert near.run("restart").returncode == 0
    assert missing(near, PRICES) == PRICES[40:]
    # A reboot empties /run, and the stale values must stay hidden.
    assert near.stop() == 0
    (near.machine.root / "near.sock.state").unlink()
    assert missing(restart_near(production, near), PRICES) == PRICES[40:]


@pytest.mark.parametrize(("numbers", "by"), [((0, 1, 2), signal.SIGTERM), ((1, 2), signal.SIGKILL)], ids=["all", "two"])
def test_a_stop_of_the_majority_discards_all_items_without_a_backup(production, numbers, by):
    near = production.add_near_node()
    production.await_backups()
    fill(near, PRICES + SESSIONS)
    for number in numbers:
        production.nodes[number].process.send_signal(by)
    for number in numbers:
        production.nodes[number].process.wait(60)
    for number in numbers:
        production.restart(number)
    production.await_ring(3)
    near.await_serving()
    wait_until(lambda: missing(near, SESSIONS) == [], "the sessions are back", 60)
    assert missing(near, PRICES) == PRICES
    await_finding(production.nodes[0], LOSS, "a majority of the nodes was down")


def test_planned_work_with_near_nodes_discards_nothing(recommended, monkeypatch):
    ours = kiln_binary().resolve()
    monkeypatch.setenv("KILN_BINARY", os.environ.get("KILN_FORMER_BINARY", str(ours)))
    with recommended(backups=["session:*"], threads=1) as cluster:
        near = cluster.add_near_node()
        monkeypatch.undo()
        assert cluster.nodes[0].run("after-outage", "auto").returncode == 0
        fill(near, PRICES + SESSIONS)

        def check(step):
            cluster.await_ring(3)
            cluster.await_backups()
            for node in (near, *cluster.nodes):
                assert missing(node, PRICES + SESSIONS) == [], f"after {step}, at {node.name}"

        for service in (*cluster.nodes, near):
            service.machine.install(ours)
            assert service.run("restart", timeout=150).returncode == 0
            check("an upgrade")
        for number, node in enumerate(list(cluster.nodes)):
            assert node.run("set", "note", "by an operator").returncode == 0
            cluster.restart(number)
            check("the reboot of a cache machine")
        assert cluster.nodes[0].run("restart", "--all", timeout=150).returncode == 0
        check("a restart in place")

        assert near.stop() == 0
        cluster.network.isolate(near.machine.number)
        near = cluster.start_near_node(near.machine)
        wait_until(lambda: "waiting for a cluster" in near.log(), near.log, 60)
        cluster.network.heal()
        near.await_serving()
        check("the reboot of an application machine, which starts before its network")
        assert not [text for text in findings(cluster.nodes[0]) if LOSS in text]


@pytest.mark.parametrize("flags", [(), ("--follow", "off", "--save-to", "{directory}/{node}.items")], ids=["on", "off"])
def test_a_node_with_clients_hides_older_items_before_anything_is_learned(flags):
    with Cluster([1, 1, 1], *flags, "--backup", "session:*") as cluster:
        fill(cluster.nodes[1], PRICES + SESSIONS)
        cluster.restart(1)
        cluster.await_ring(3)
        assert missing(cluster.nodes[1], PRICES + SESSIONS) == PRICES
        assert missing(cluster.nodes[0], PRICES + SESSIONS) == []
        await_finding(cluster.nodes[0], LOSS, "n1 takes clients again: it hides older items")


@pytest.mark.skipif("KILN_FORMER_BINARY" not in os.environ, reason="needs an executable of the previous release")
def test_clients_that_wrote_during_an_upgrade_in_place_are_known_to_every_node(monkeypatch, tmp_path):
    ours, installed = kiln_binary().resolve(), tmp_path / "kiln"
    shutil.copy(os.environ["KILN_FORMER_BINARY"], installed)
    monkeypatch.setenv("KILN_BINARY", str(installed))
    with Cluster([1, 1, 1]) as cluster:
        installed.unlink()
        shutil.copy(ours, installed)
        for number in (1, 0, 2):
            restart(cluster.nodes[number])
            cluster.await_ring(3)
            fill(cluster.nodes[1], PRICES)
        time.sleep(1.5)  # The node reports its clients once a second.
        cluster.restart(1)
        cluster.await_ring(3)
        assert missing(cluster.nodes[1], PRICES) == PRICES
