"""Restarts in place under the load of six client libraries.

`make restarts` runs this with KILN_RESTARTS=100. KILN_NEWER_BINARY names another build to alternate with; the
default is a copy of the executable.
"""

import os
import shutil
import statistics
from pathlib import Path

import pytest

from blackbox.keeping import found, store
from blackbox.restarting import InstalledCluster, InstalledServer, restart
from blackbox.servers import kiln_binary
from six_clients import Load, six_clients

RESTARTS = int(os.environ.get("KILN_RESTARTS", "1"))
KEYS = range(5_000)


@pytest.fixture
def builds(tmp_path) -> list[Path]:
    """The executables to restart with, in turn: the newer one first."""
    newer = os.environ.get("KILN_NEWER_BINARY") or shutil.copy(kiln_binary(), tmp_path / "newer")
    return [Path(newer).resolve(), kiln_binary().resolve()]


def upgrade(node, build: Path) -> dict:
    node.install(build)
    report = restart(node)
    assert node.running_executable() == build
    return report


def summarize(what: str, reports: list[dict], load: Load) -> None:
    assert {(report["items"], report["closed_connections"]) for report in reports} == {("kept", 0)}
    pauses = [report["pause_ms"] for report in reports]
    print(
        f"\n{what}: {len(reports)} restarts, {3 * sum(client.rounds for client in load.clients)} requests,"
        f" pause {statistics.median(pauses):.0f} ms in the median and {max(pauses)} ms at most"
    )


@pytest.mark.parametrize("has_file", [False, True], ids=["default", "memory-file"])
def test_a_standalone_node(has_file, builds, tmp_path):
    settings = f"memory-file = {tmp_path}/memory\n" if has_file else ""
    with InstalledServer(tmp_path, settings) as node, node.connect() as client, six_clients(node.address) as load:
        store(client, "k", "value", KEYS)
        reports = []
        for number in range(RESTARTS):
            client.send(b"set half 0 0 5\r\nab")
            reports.append(upgrade(node, builds[number % 2]))
            assert client.ask_line(b"cde\r\n") == b"STORED"
            load.await_rounds()
        assert len(found(client, "k", KEYS)) == len(KEYS)
        summarize("a standalone node", reports, load)


def test_each_node_of_three(builds):
    with InstalledCluster([1, 1, 1]) as cluster, six_clients(*(node.address for node in cluster.nodes)) as load:
        holder, waiter = cluster.nodes[0].connect(), cluster.nodes[1].connect(timeout=60)
        store(holder, "k", "value", KEYS)
        held = holder.ask_line(b"ml report T86400\r\n")
        assert held.startswith(b"HD c")
        waiter.send(b"ml report T60 W3600000 Otag\r\nmn\r\n")
        reports = []
        for number, node in enumerate(cluster.nodes * RESTARTS):
            holder.send(b"set half 0 0 5\r\nab")
            reports.append(upgrade(node, builds[number // 3 % 2]))
            assert holder.ask_line(b"cde\r\n") == b"STORED"
            load.await_rounds()
        assert holder.ask_line(b"mu report C%b\r\n" % held[4:]) == b"HD"
        word, token, tag = waiter.read_line().split()
        assert (word, tag, waiter.read_line()) == (b"HD", b"Otag", b"MN") and int(token[1:]) > int(held[4:])
        assert len(found(waiter, "k", KEYS)) == len(KEYS)
        summarize("three nodes", reports, load)
        holder.close()
        waiter.close()
