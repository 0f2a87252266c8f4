"""How long a stopping node hands off its items, and what it says about the rest."""

import re
import signal
import socket
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from blackbox.cluster import Cluster, Node
from blackbox.keeping import found, store
from blackbox.pausing import pause, resume
from blackbox.waiting import wait_until

KEYS = range(4_000)
LEFT = r"(\d+)% of this node's keys, about (\d+) MiB of items, were not handed off"


@pytest.fixture
def manager(tmp_path: Path) -> Iterator[socket.socket]:
    """The socket on which a service manager hears from its node."""
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
        manager.bind(str(tmp_path / "notify"))
        manager.settimeout(20)
        yield manager


class ManagedPair(Cluster):
    """Two nodes with items; the first is the only voter, and the second runs under a service manager."""

    def __init__(self, manager: socket.socket, *flags: str):
        self.manager = manager
        super().__init__([1, 1], "--voters", "1", *flags)
        with self.nodes[0].connect() as client:
            store(client, "k", "v" * 2_000, KEYS)

    def launch(self, number: int, flags: list[str]) -> Node:
        with pytest.MonkeyPatch.context() as patch:
            if number == 1:
                patch.setenv("NOTIFY_SOCKET", self.manager.getsockname())
            return Node(*flags)


def await_extension(manager: socket.socket) -> None:
    while not manager.recv(100).startswith(b"EXTEND_TIMEOUT_USEC="):
        pass


def test_a_draining_node_keeps_asking_its_service_manager_for_time(manager: socket.socket) -> None:
    with ManagedPair(manager) as cluster:
        target, source = cluster.nodes
        # The drain cannot begin without the voter.
        pause(target.process)
        source.process.terminate()
        for _ in range(2):
            await_extension(manager)
        resume(target.process)
        assert source.process.wait(30) == 0
        assert not re.search(LEFT, source.log())
        with target.connect() as client:
            wait_until(lambda: len(found(client, "k", KEYS)) == len(KEYS), source.log)


def test_the_log_says_what_a_stop_has_lost(manager: socket.socket) -> None:
    with ManagedPair(manager, "--drain-timeout", "0") as cluster:
        source = cluster.nodes[1]
        source.process.terminate()
        assert source.process.wait(30) == 0
        left = re.search(LEFT + " and are lost", source.log())
        assert left and left[1] == "100" and int(left[2]) <= 5, source.log()


@pytest.mark.parametrize("has_files", [False, True])
def test_a_node_whose_drain_is_paused_takes_over_from_the_only_voter(tmp_path: Path, has_files: bool) -> None:
    with Cluster([1, 1], *["--keep-vote", "--save-to", f"{tmp_path}/items-{{node}}"] * has_files) as cluster:
        voter, other = cluster.nodes
        voter.verb("rebalance pause")
        voter.verb("drain n1")
        voter.process.terminate()
        assert voter.process.wait(30) == 0
        wait_until(lambda: other.verb("members")["leader"] == "n1", other.log)
        with other.connect() as client:
            wait_until(lambda: client.set(b"key", b"value") == b"STORED", other.log)


@pytest.mark.timed
@pytest.mark.parametrize("flags", [(), ("--drain-timeout", "10")], ids=["default", "explicit"])
def test_only_the_default_timeout_grows_while_items_move(manager: socket.socket, flags: tuple[str, ...]) -> None:
    with ManagedPair(manager, *flags) as cluster:
        target, source = cluster.nodes
        with source.connect() as client:
            store(client, "small", "v", range(400_000))
        count = sum(int(node.statistics()["curr_items"]) for node in cluster.nodes)
        source.process.terminate()
        # The target gets hardly any CPU time, but no pause is long enough to make it a suspect.
        end = time.monotonic() + 13
        while time.monotonic() < end:
            target.process.send_signal(signal.SIGSTOP)
            time.sleep(0.12)
            resume(target.process)
            time.sleep(0.001)
        assert flags or source.is_running(), source.log()
        assert source.process.wait(60) == 0
        assert bool(re.search(LEFT, source.log())) == bool(flags), source.log()
        assert (int(target.statistics()["curr_items"]) == count) == (not flags)
