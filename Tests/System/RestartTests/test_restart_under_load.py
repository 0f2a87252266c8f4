"""Restarts in place under the load of six client libraries.

`make restarts` runs this with KILN_RESTARTS=100. KILN_NEWER_BINARY names another build to alternate with.
"""

import os
import statistics
from pathlib import Path

import pytest

from blackbox.cluster import Cluster
from blackbox.keeping import found, store
from blackbox.restarting import InstalledServer, restart
from blackbox.servers import kiln_binary
from six_clients import Load, six_clients

RESTARTS = int(os.environ.get("KILN_RESTARTS", "1"))
KEYS = range(5_000)


def summarize(what: str, reports: list[dict], load: Load) -> None:
    assert {(report["items"], report["closed_connections"]) for report in reports} == {("kept", 0)}
    pauses = [report["pause_ms"] for report in reports]
    print(
        f"\n{what}: {len(reports)} restarts, {3 * sum(client.rounds for client in load.clients)} requests,"
        f" pause {statistics.median(pauses):.0f} ms in the median and {max(pauses)} ms at most"
    )


@pytest.mark.parametrize("has_file", [False, True], ids=["default", "memory-file"])
def test_a_standalone_node(has_file, tmp_path):
    builds = [kiln_binary(), Path(os.environ.get("KILN_NEWER_BINARY", kiln_binary()))]
    settings = f"memory-file = {tmp_path}/memory\n" if has_file else ""
    with InstalledServer(tmp_path, settings) as node, node.connect() as client, six_clients(node.address) as load:
        store(client, "k", "value", KEYS)
        reports = []
        for number in range(RESTARTS):
            node.install(builds[(number + 1) % 2])
            client.send(b"set half 0 0 5\r\nab")
            reports.append(restart(node))
            assert client.ask_line(b"cde\r\n") == b"STORED"
            load.await_rounds()
        assert len(found(client, "k", KEYS)) == len(KEYS)
        summarize("a standalone node", reports, load)


def test_each_node_of_three():
    with Cluster([1, 1, 1]) as cluster, six_clients(*(node.address for node in cluster.nodes)) as load:
        holder, waiter = cluster.nodes[0].connect(), cluster.nodes[1].connect(timeout=60)
        store(holder, "k", "value", KEYS)
        held = holder.ask_line(b"ml report T86400\r\n")
        assert held.startswith(b"HD c")
        waiter.send(b"ml report T60 W3600000 Otag\r\nmn\r\n")
        reports = []
        for node in cluster.nodes * RESTARTS:
            holder.send(b"set half 0 0 5\r\nab")
            reports.append(restart(node))
            assert holder.ask_line(b"cde\r\n") == b"STORED"
            load.await_rounds()
        assert holder.ask_line(b"mu report C%b\r\n" % held[4:]) == b"HD"
        word, token, tag = waiter.read_line().split()
        assert (word, tag, waiter.read_line()) == (b"HD", b"Otag", b"MN") and int(token[1:]) > int(held[4:])
        assert len(found(waiter, "k", KEYS)) == len(KEYS)
        summarize("three nodes", reports, load)
        holder.close()
        waiter.close()
