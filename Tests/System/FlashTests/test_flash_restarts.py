"""Values on flash survive restarts and crashes, and deleted ones stay deleted."""

import signal
from pathlib import Path

import pytest

from blackbox import flash
from blackbox.archives import unpack
from blackbox.cluster import KEEP
from blackbox.keeping import Keeper
from blackbox.restarting import InstalledServer, refusal, restart
from blackbox.servers import Server
from blackbox.waiting import wait_until

KEYS = flash.names("kept:", 600)
DELETED, REPLACED = flash.names("deleted:", 50), flash.names("replaced:", 50)


def fill(node: Server) -> None:
    """Evicts all keys to flash, and then deletes or replaces some."""
    flash.store(node, KEYS + DELETED + REPLACED)
    flash.evict(node)
    flash.store(node, REPLACED, 100)
    with node.connect() as connection:
        assert {connection.ask_line(b"delete %b\r\n" % key) for key in DELETED} == {b"DELETED"}


def assert_kept(node: Server, keys: list[bytes] = KEYS) -> None:
    reads = flash.number(node, "extstore_objects_read")
    assert flash.missing(node, keys) == []
    assert flash.number(node, "extstore_objects_read") == reads + len(keys)
    assert flash.missing(node, DELETED) == DELETED
    assert flash.missing(node, REPLACED, 100) == []


def test_a_restart_in_place_keeps_values_until_the_file_changes(tmp_path: Path) -> None:
    with InstalledServer(tmp_path, "", "-m", str(flash.MEMORY), "-t", "2") as node, node.connect() as connection:

        def loses_values_with(setting: str) -> bool:
            node.settings.write_text(setting)
            return restart(node)["flash_lost"]

        assert not loses_values_with(f"flash = {tmp_path}/flash:64m")
        fill(node)
        assert not restart(node)["flash_lost"]
        assert_kept(node, KEYS[:200])
        assert connection.get(KEYS[200]) == flash.value_of(KEYS[200])

        (tmp_path / "letter").write_text("Dear reader")
        node.settings.write_text(f"flash = {tmp_path}/letter:64m")
        assert "not written by Kiln" in refusal(node)
        assert_kept(node, KEYS[201:300])

        assert loses_values_with(f"flash = {tmp_path}/flash:48m")
        assert (tmp_path / "flash").stat().st_size == 48 << 20
        assert "the values on flash are lost" in node.log()
        assert flash.missing(node, KEYS[300:]) == KEYS[300:]
        assert flash.missing(node, REPLACED, 100) == []


def test_values_do_not_come_back_after_a_time_without_flash(tmp_path: Path) -> None:
    setting = f"flash = {tmp_path}/flash:64m"
    with InstalledServer(tmp_path, setting, "-m", str(flash.MEMORY), "-t", "2") as node:
        fill(node)
        for settings, keys in (("", KEYS[:300]), (setting, KEYS[300:])):
            node.settings.write_text(settings)
            assert restart(node)["flash_lost"] == (settings == "")
            assert flash.missing(node, keys) == keys
            assert flash.missing(node, REPLACED, 100) == []
        assert flash.number(node, "badcrc_from_extstore") == 0


def test_a_crash_with_a_memory_file_keeps_values(tmp_path: Path, memory_file: Path) -> None:
    keeper = Keeper(*flash.options(tmp_path), "--memory-file", str(memory_file), *KEEP)
    try:
        fill(keeper.server)
        count = flash.number(keeper.server, "curr_items")
        keeper.end(signal.SIGKILL)
        keeper.restart()
        wait_until(lambda: flash.number(keeper.server, "curr_items") >= count, keeper.server.log)
        assert_kept(keeper.server)
    finally:
        keeper.server.stop()


def test_saved_items_keep_their_values_on_flash(tmp_path: Path) -> None:
    keeper = Keeper(*flash.options(tmp_path), "--save-to", str(tmp_path / "items"))
    try:
        fill(keeper.server)
        keeper.end(signal.SIGTERM)
        keeper.restart()
        flash.await_log(keeper.server, "of saved items in")
        keeper.await_items()
        assert_kept(keeper.server)
    finally:
        keeper.server.stop()


def test_a_node_that_keeps_no_items_starts_empty(tmp_path: Path) -> None:
    with Server("kiln", *flash.options(tmp_path)) as node:
        fill(node)
    with Server("kiln", *flash.options(tmp_path)) as node:
        assert flash.missing(node, KEYS) == KEYS
        assert flash.number(node, "extstore_bytes_used") == 0


@pytest.mark.parametrize(
    ("commit", "count"), [("b021df7", 2_999), ("540e782", 4_699), ("8a689a2", 4_699)], ids=["0.3.0", "0.4.0", "0.5.0"]
)
def test_the_saved_items_and_the_flash_file_of_a_release_open(tmp_path: Path, commit: str, count: int) -> None:
    unpack(Path(__file__).with_name("data") / f"saved-flash-{commit}.tar.xz", tmp_path)
    files = ("--save-to", str(tmp_path / "items"), "--flash", f"{tmp_path}/items.flash:64m")
    with Server("kiln", "-m", "16", *files) as node, node.connect() as connection:
        wait_until(lambda: flash.number(node, "curr_items") == count, node.log)
        # The files have no item 7.
        wrong = [n for n in range(3_000) if connection.get(b"item:%d" % n) != (None if n == 7 else b"%d," % n * 2_000)]
        assert wrong == []
