"""`kiln near` in a cluster, and the Python package beside it."""

import os
import re
import resource
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from blackbox.cluster import Cluster, run_kiln
from blackbox.near import NearNode, accepts
from blackbox.pausing import pause, resume
from blackbox.region import Client as SocketClient
from blackbox.servers import kiln_binary
from blackbox.waiting import wait_until
from near_tools import NO_NODE, in_time_namespace


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with Cluster([1, 1]) as cluster:
        yield cluster


@pytest.fixture
def path(tmp_path: Path) -> Path:
    return tmp_path / "folder/near.sock"


def store(client: Any, key: str, value: bytes) -> None:
    """Stores a value as soon as the node may serve."""

    def is_stored() -> bool:
        try:
            return client.set(key, value)
        except Exception:
            return False

    wait_until(is_stored, "the near node serves", 30)


def await_copy(client: Any, key: str, value: bytes) -> None:
    """Reads a key until its value comes from the node's memory."""

    def is_near() -> bool:
        return client.get(key) == value and client.read_near(key) == value

    wait_until(is_near, f"{key} is read from memory", 30)


def test_a_pinned_key_is_read_from_memory_and_is_never_old(package: None, cluster: Cluster, path: Path) -> None:
    from kiln_near import Client

    # It makes the folder.
    with NearNode(cluster.nodes[0].name, path), cluster.nodes[1].connect() as other:
        client = Client(str(path), timeout=10)
        store(client, "settings", b"0")
        cluster.nodes[0].verb("hotkeys pin settings copies=1")
        await_copy(client, "settings", b"0")
        number = from_memory = 0
        end = time.monotonic() + 60
        # A node that was late with an answer to the owner gets no copies for some seconds.
        while number < 300 or (from_memory <= 10 and time.monotonic() < end):
            number += 1
            value = b"%d" % number
            assert other.set(b"settings", value) == b"STORED"
            # The first read asks and brings the copy back, of the others some come from there.
            assert [client.get("settings") for _ in range(5)] == [value] * 5
            if number > 300:
                # So many writes among 200 operations a second would suspend the copies.
                time.sleep(0.05)
            from_memory += client.read_near("settings") == value
        assert from_memory > 10
        client.set("settings", b"own")
        assert client.get("settings") == b"own"


def test_the_line_that_it_prints_can_be_typed(cluster: Cluster, path: Path) -> None:
    with NearNode(cluster.nodes[0].name, path) as near, cluster.nodes[0].connect() as connection:
        assert connection.set(b"KEY", b"found") == b"STORED"
        said = near.log()
        (typed,) = [line.split() for line in said.splitlines() if line.startswith("  kiln ")]
        command = [str(kiln_binary()), *typed[1:]]

        def is_found() -> bool:
            return "found" in subprocess.run(command, capture_output=True, text=True, check=False, timeout=20).stdout

        wait_until(is_found, f"{typed} finds the key", 30)


def test_it_answers_before_it_can_serve(path: Path, tmp_path: Path) -> None:
    ports, settings = tmp_path / "ports", tmp_path / "near.conf"
    settings.write_text(f"ports-file = {ports}\n")
    with Cluster([1]) as cluster:
        (owner,) = cluster.nodes
        pause(owner.process)
        with NearNode(owner.name, path, "--config", settings, awaits_serving=False):
            wait_until(ports.exists, "the node has started")
            # An operator can ask why it does not serve.
            address = f"127.0.0.1:{re.search(r'client ([0-9]+)', ports.read_text())[1]}"
            wait_until(lambda: run_kiln("stats", "cluster", "--server", address).returncode == 0, "it answers", 30)
            wait_until(lambda: accepts(path), "the socket opens", 30)
            second = run_kiln("near", owner.name, "-s", str(path), "--node-name", "second")
            assert second.returncode == 75 and str(path) in second.stderr, second
            resume(owner.process)
            with SocketClient(path) as client:
                wait_until(lambda: client.ask(b"set first 0 0 1\r\n1\r\n") == b"STORED\r\n", "it serves", 30)


def test_a_killed_node_is_missed_for_a_moment(package: None, cluster: Cluster, path: Path) -> None:
    from kiln_near import Client

    client = Client(str(path), [cluster.nodes[0].address], timeout=10)
    for value in (b"first", b"second"):
        with NearNode(cluster.nodes[0].name, path, "--node-name", f"life-{value.decode()}") as near:
            wait_until(lambda: client.is_near, "the client attaches", 30)
            store(client, "k", value)
            cluster.nodes[0].verb("hotkeys pin k copies=1")
            await_copy(client, "k", value)
            near.process.kill()
            near.process.wait()
            start = time.monotonic()
            with cluster.nodes[1].connect() as other:
                assert other.set(b"k", b"after " + value) == b"STORED"
            # Its lease has run out by then.
            assert client.get("k") == b"after " + value
            assert time.monotonic() - start < 10


def test_a_node_in_a_time_namespace_shares_memory_with_the_same_clock_only(
    site_packages: Path, cluster: Cluster, path: Path
) -> None:
    program = f"""
import kiln_near, time
client = kiln_near.Client({str(path)!r})
while client._region.state() == {NO_NODE}:
    time.sleep(0.01)
print(client.is_near, client.get("absent"))
"""
    words = [kiln_binary(), "near", cluster.nodes[0].name, "-s", path, "--node-name", "contained"]
    node = subprocess.Popen([*in_time_namespace(500), *words], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    try:
        wait_until(path.is_socket, "the node listens")
        for offset in (500, 0):
            done = subprocess.run(
                [*in_time_namespace(offset), sys.executable, "-c", program],
                env={**os.environ, "PYTHONPATH": str(site_packages)},
                capture_output=True,
                text=True,
                timeout=30,
            )
            assert done.stdout == f"{offset == 500} None\n", done
            assert done.stderr.count("different clock") == (offset != 500)
    finally:
        node.kill()
        node.wait()


def has_little_room() -> None:
    """No file may be larger, which holds for shared memory, too; what is refused is an error, and no signal."""
    signal.signal(signal.SIGXFSZ, signal.SIG_IGN)
    resource.setrlimit(resource.RLIMIT_FSIZE, (16 << 20, 16 << 20))


def test_a_node_without_room_for_its_memory_says_how_much_it_wants(cluster: Cluster, path: Path) -> None:
    words = [kiln_binary(), "near", cluster.nodes[0].name, "-s", path, "--near-memory", "40"]
    done = subprocess.run(words, capture_output=True, text=True, timeout=60, check=False, preexec_fn=has_little_room)
    assert done.returncode > 0 and re.search(r"cannot allocate 3[0-9] MiB .* lower --near-memory", done.stderr + done.stdout), done
    assert not path.exists()


def test_without_a_cluster_it_says_what_is_missing() -> None:
    environment = {name: value for name, value in os.environ.items() if not name.startswith("KILN_")}
    done = subprocess.run([kiln_binary(), "near"], env=environment, capture_output=True, text=True, timeout=20)
    assert done.returncode == 64 and "--servers" in done.stderr
