"""What `kiln top`, `kiln why`, the dashboard and the metrics say about near nodes and about hashing clients."""

import threading
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

import pytest

from blackbox.cluster import Cluster, Node, run_kiln
from blackbox.guests import Guest
from blackbox.occupying import occupy
from blackbox.region import C, Client, Region
from blackbox.waiting import wait_until
from browser import Page
from pages import api, metrics
from test_dashboard import text
from test_http_api import judge
from test_near_region import NEAR, NearCluster, await_copy

VALUE = b"v" * 1000


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[NearCluster]:
    with NearCluster(tmp_path_factory.mktemp("near")) as cluster:
        yield cluster


@contextmanager
def repeating(action: Callable[[], object]) -> Iterator[None]:
    """Calls `action` again and again during the block."""
    ends, failures = threading.Event(), []

    def repeat() -> None:
        try:
            while not ends.is_set():
                action()
        except Exception as error:
            failures.append(error)

    thread = threading.Thread(target=repeat)
    thread.start()
    try:
        yield
    finally:
        ends.set()
        thread.join()
    assert not failures


@pytest.fixture
def application(cluster: NearCluster) -> Iterator[None]:
    """A program that reads `page` mostly from shared memory, while another machine writes it now and then."""

    def read_and_write(client: Client, region: Region) -> None:
        cluster.write("page", VALUE)
        await_copy(client, region, "page", VALUE)
        region.get("page", reads=20)
        client.get("page")
        for _ in range(15):
            region.get("page")
        time.sleep(0.3)

    with cluster.client() as client:
        region = client.region()
        with repeating(lambda: read_and_write(client, region)):
            yield
        region.close()


def machine(node: Node) -> dict:
    """Waits until `kiln top` has all figures of the near node, and returns them."""

    def complete() -> dict | None:
        (near,) = [one["near"] for one in node.verb("top n=1")["nodes"] if one["near"]]
        is_complete = all(near.values()) and near["shared_memory_share"] < near["local_share"] < 1
        return near if is_complete else None

    return wait_until(complete, lambda: str(node.verb("top n=1")["nodes"]), 60)


def test_top_shows_a_machines_local_reads_and_the_writes_that_waited(cluster: NearCluster, application: None) -> None:
    for node in (cluster.nodes[0], cluster.nodes[NEAR]):
        near = machine(node)
        assert near["name"] == f"n{NEAR}"
        # Each local read saves the value, its key, and at most a reply's other bytes.
        local_reads = near["reads_per_s"] * near["local_share"]
        assert near["saved_bytes_per_s"] / local_reads == pytest.approx(len(VALUE), rel=0.3)
    judge("cluster", api(cluster.nodes[0], "cluster"))


def test_metrics_count_the_same(cluster: NearCluster, application: None) -> None:
    machine(cluster.nodes[0])
    near, owner = metrics(cluster.nodes[NEAR]), metrics(cluster.nodes[cluster.owner("page")])
    for name in ("near_reads", "copy_reads", "forwarded_reads", "copy_saved_bytes", "near_fetches"):
        assert near[f"kiln_{name}_total"] > 0, name
    for name in ("waits", "wait_seconds"):
        assert owner[f'kiln_write_{name}_total{{holder="n{NEAR}"}}'] > 0, name


def test_the_dashboard_has_a_row_for_the_machine(cluster: NearCluster, application: None, tmp_path: Path) -> None:
    cells = "[...document.querySelectorAll('#near tbody td')].map(cell => cell.innerText)"
    with Page(tmp_path / "profile", 1400, 900) as page:
        page.open(f"http://127.0.0.1:{cluster.nodes[0].http_port}/")
        row = wait_until(lambda: "\u2013" not in (shown := page.run(cells)) and shown, "the row is complete", 60)
        assert row[0] == f"n{NEAR}" and row[2].endswith(" %") and len(row) == 8
        assert "stayed on the machine" in text(page, "#near-note")
        assert page.complaints == []


def test_the_dashboard_names_a_lost_machine_and_warns_of_a_full_one(tmp_path: Path) -> None:
    with Cluster([1]) as cluster, Page(tmp_path / "profile", 1400, 900) as page, ExitStack() as stack:
        owner = cluster.nodes[0]
        lost, full = (stack.enter_context(Guest(owner.name, "-c", "20")) for _ in range(2))
        page.open(f"http://127.0.0.1:{owner.http_port}/")

        def await_text(selector: str, phrase: str) -> None:
            wait_until(lambda: phrase in (text(page, selector) or ""), lambda: f"{phrase}: {text(page, 'body')}", 90)

        await_text("#sentence", "with 2 near nodes")
        lost.process.kill()
        await_text("body", f"The connection was lost to {lost.name} (127.0.0.1).")
        stack.enter_context(occupy(20, full.connect))
        await_text("#sentence", f"The connection limit is nearly reached on {full.name}")


def test_why_names_the_near_nodes_that_hold_a_key(cluster: NearCluster) -> None:
    cluster.write("rare", VALUE)
    assert cluster.nodes[0].why("rare")["near"]["holders"] == []
    with cluster.client() as client:
        region = client.region()

        def is_named(node: Node) -> bool:
            await_copy(client, region, "rare", VALUE)
            answers = [node.why("rare")]
            # Only a member's admin pages know the cluster.
            if node in cluster.live():
                answers.append(api(node, "why?key=rare"))
                judge("why", answers[-1])
            return all(answer["near"]["holders"] == [f"n{NEAR}"] for answer in answers)

        for node in cluster.nodes:
            wait_until(lambda node=node: is_named(node), "the near node is named", 30)
        region.close()


def test_why_names_no_refusal_for_a_value_that_is_too_large_for_shared_memory(cluster: NearCluster) -> None:
    cluster.write("large", b"v" * (C["VALUE_LIMIT"] + 1))
    assert cluster.nodes[0].why("large")["near"]["refusal"] is None


@pytest.mark.parametrize("entry", ["owner", "other"])
def test_why_says_when_a_hot_key_arrives_at_one_node(trio: Cluster, entry: str) -> None:
    key = f"hashed-{entry}"
    node = trio.nodes[(trio.owner(key) + (entry == "other")) % 3]
    connections = [one.connect() for one in trio.nodes]
    used = [connections[trio.nodes.index(node)]]
    assert used[0].set(key.encode(), b"v") == b"STORED"

    def read() -> None:
        for connection in list(used):
            connection.ask(b"get %b\r\n" % key.encode() * 50 + b"mn\r\n", b"MN\r\n")
        time.sleep(0.02)

    def advised() -> str | None:
        shown = run_kiln("why", key, "--server", trio.nodes[0].name).stdout
        return shown if "advice" in shown else None

    with repeating(read):
        shown = wait_until(advised, lambda: str(node.why(key)), 60)
        assert "kiln near" in shown
        wait_until(lambda: node.why(key)["arrives_only_at"] == node.name, "the node is named", 60)
        used[:] = connections
        wait_until(lambda: (why := node.why(key))["state"] == "hot" and not why["advice"], "the reads are spread", 60)
    for connection in connections:
        connection.close()
