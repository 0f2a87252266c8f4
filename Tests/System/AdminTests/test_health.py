"""Tests the probes: whether a node is alive, and whether clients should use it."""

import re
from pathlib import Path

from blackbox.cluster import Cluster
from blackbox.pausing import pause, resume
from blackbox.servers import Server
from blackbox.waiting import wait_until
from browser import Page
from pages import get, metrics


def test_a_lone_node_is_healthy_and_ready(server: Server) -> None:
    for path in ["/healthz", "/readyz"]:
        assert get(server, path)[::2] == (200, b"ok\n")


def test_ready_only_with_a_serve_lease(tmp_path: Path) -> None:
    with Cluster([1, 1, 1]) as cluster, Page(tmp_path / "profile", 1400, 900) as page:
        last = cluster.nodes[2]
        assert get(last, "/readyz")[0] == 200
        page.open(f"http://127.0.0.1:{last.http_port}/")
        for node in cluster.nodes[:2]:
            pause(node.process)
        wait_until(lambda: get(last, "/readyz")[0] == 503, "nobody gives it a lease any more")
        assert b"no serve lease" in get(last, "/readyz")[2]
        assert get(last, "/healthz")[0] == 200, "it lives: restarting it would help nobody"
        assert metrics(last)["kiln_ready"] == 0
        health = "document.querySelector('#health').innerText"
        wait_until(lambda: "This node is not serving." in page.run(health), "the page says so")
        wait_until(lambda: re.search("n[01] is (suspect|dead)", page.run(health)), "and who is missing")
        for node in cluster.nodes[:2]:
            resume(node.process)
        wait_until(lambda: get(last, "/readyz")[0] == 200, "the lease is back")
