"""Values on flash move in hand-offs, and are backed up."""

import tempfile
from pathlib import Path

import pytest

from blackbox import flash
from blackbox.cluster import Cluster, Node, run_kiln
from blackbox.disks import can_stall, stalled_flash
from blackbox.faults import add, await_balance
from blackbox.restarting import restart
from blackbox.waiting import wait_until
from test_backups import backup, keys_of, protect

KEYS = flash.names("session:", 900)
#: Lets backed-up values go to flash, as they do beyond their reserve.
NO_RESERVE = ("--backup-reserve", "0")


class FlashCluster(Cluster):
    def launch(self, number: int, flags: list[str]) -> Node:
        folder = self.directory / f"flash-{number}"
        folder.mkdir(exist_ok=True)
        return Node(*flags, *flash.options(folder, "128m"))


def fill(cluster: Cluster) -> None:
    """Evicts the keys to flash, and then flushes the other values so that all keys fit into any node's memory."""
    flash.store(cluster.nodes[0], KEYS)
    flash.evict(cluster.nodes[0], cluster.nodes)
    with cluster.nodes[0].connect() as connection:
        assert connection.ask(b"kiln flush filler:*\r\n", b"END\r\n").startswith(b"VALUE ")


def test_values_move_to_a_node_that_joins_and_from_one_that_drains() -> None:
    with FlashCluster([1]) as cluster:
        first = cluster.nodes[0]
        fill(cluster)
        second = add(cluster)
        await_balance(cluster)
        moved = keys_of(cluster, 1, KEYS)
        assert flash.number(first, "extstore_objects_read") >= len(moved) > 0
        assert flash.missing(second, moved) == []
        drained = run_kiln("drain", "n0", "--server", second.name, timeout=120)
        assert drained.returncode == 0, drained.stderr
        assert flash.missing(second, KEYS) == []


def test_a_backup_has_the_values_that_were_on_flash_and_serves_them_from_its_own() -> None:
    with FlashCluster([1, 1, 1], *NO_RESERVE) as cluster:
        fill(cluster)
        victim = (cluster.leader() + 1) % 3
        entry = cluster.nodes[cluster.leader()]
        assert backup(entry, "session:*").returncode == 0
        protect(entry)
        flash.evict(entry, cluster.nodes)
        lost = keys_of(cluster, victim, KEYS)
        cluster.nodes[victim].kill()
        assert flash.missing(entry, lost[::2]) == []
        cluster.await_ring(2)
        assert flash.missing(entry, KEYS) == []


def test_values_within_the_reserve_return_from_flash_and_stay_in_memory() -> None:
    with FlashCluster([1]) as cluster:
        node, keys = cluster.nodes[0], KEYS[:200]
        flash.store(node, keys)
        flash.evict(node, [node])
        assert backup(node, "session:*").returncode == 0
        wait_until(lambda: flash.number(node, "extstore_objects_read") == len(keys), "the values are read back")
        flash.evict(node, [node])
        assert flash.missing(node, keys) == []
        assert flash.number(node, "extstore_objects_read") == len(keys)


@pytest.mark.skipif(not can_stall(Path(tempfile.gettempdir())), reason="needs root and the blkio cgroup")
@pytest.mark.usefixtures("disk")
def test_a_stop_with_a_stalled_device_hands_off_the_items_in_memory() -> None:
    small = flash.names("small:", 300)
    with FlashCluster([1, 1], "--after-outage", "keep") as cluster:
        staying, leaving = cluster.nodes
        fill(cluster)
        flash.store(staying, small, 100)
        with stalled_flash(leaving.process.pid, cluster.directory):
            leaving.process.terminate()
            wait_until(lambda: not staying.verb("members")["members"][1]["in_ring"], "the node has left")
        cluster.await_ring(1)
        assert flash.missing(staying, small, 100) == []


def test_copying_more_values_than_memory_holds_evicts_no_small_item() -> None:
    pages, small = flash.names("page:", 20_000), flash.names("small:", 300)
    with FlashCluster([1, 1]) as cluster:
        entry = cluster.nodes[0]
        for start in range(0, len(pages), 1000):
            flash.store(entry, pages[start : start + 1000])
            for node in cluster.nodes:
                flash.await_writes(node)
        # These stay unread, because eviction would spare an item that was read.
        flash.store(entry, small, 100)
        assert backup(entry, "page:*").returncode == 0
        protect(entry)
        assert flash.missing(entry, small, 100) == []


def test_a_backup_node_rewrites_a_value_that_is_in_use_before_its_log_passes_it() -> None:
    with FlashCluster([1, 1, 0], "--backup", "session:*", *NO_RESERVE) as cluster:
        owner, entry, owners = cluster.nodes[0], cluster.nodes[2], cluster.nodes[:2]
        protect(entry)
        keys = keys_of(cluster, 0, KEYS[:100])
        flash.store(entry, keys)
        flash.evict(entry, owners, until=105 << 20)
        with entry.connect() as client:
            for key in keys:
                client.send(b"gat 3600 %b\r\n" % key)
                assert flash.read_values(client) == [(key, flash.value_of(key))]
        flash.evict(entry, owners, until=40 << 20)
        owner.kill()
        assert flash.missing(entry, keys) == []


def test_a_value_that_was_read_once_is_sent_to_its_backup_node_only_once_more() -> None:
    with FlashCluster([1, 1], "--backup", "session:*", *NO_RESERVE) as cluster:
        protect(cluster.nodes[0])
        fill(cluster)
        assert flash.missing(cluster.nodes[0], KEYS) == []
        before = sum(flash.number(node, "extstore_objects_read") for node in cluster.nodes)
        flash.evict(cluster.nodes[0], cluster.nodes)
        assert sum(flash.number(node, "extstore_objects_read") for node in cluster.nodes) <= before + len(KEYS)


def test_a_backup_node_that_restarts_with_another_file_gets_its_copies_again(tmp_path: Path) -> None:
    def configure(number: int, size: str) -> str:
        settings = tmp_path / f"{number}.conf"
        settings.write_text(f"flash = {tmp_path}/flash-{number}:{size}\n")
        return str(settings)

    class Configured(Cluster):
        def launch(self, number: int, flags: list[str]) -> Node:
            return Node(*flags, "-m", str(flash.MEMORY), "--config", configure(number, "96m"))

    with Configured([1, 1, 0], "--backup", "session:*", *NO_RESERVE) as cluster:
        owner, keeper, entry = cluster.nodes
        keys = keys_of(cluster, 0, KEYS)
        flash.store(entry, keys)
        flash.evict(entry, [owner, keeper])
        assert protect(entry)["is_protected"]
        configure(1, "128m")
        restart(keeper)
        wait_until(lambda: protect(entry)["is_protected"], lambda: backup(entry).stdout)
        owner.kill()
        assert flash.missing(entry, keys) == []
