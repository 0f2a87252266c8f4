"""A node refuses files that are not its own, and turns damage to its own into misses."""

import fcntl
import json
import os
import tempfile
import time
from collections.abc import Callable
from pathlib import Path

import pytest

from blackbox import flash
from blackbox.cluster import run_kiln
from blackbox.disks import can_stall, stalled_flash
from blackbox.servers import Server
from blackbox.waiting import wait_until
from pages import api, metrics

KEYS = flash.names("key:", 500)
WARNING = "The flash file of"


def refusal(*flags: str) -> tuple[int, str]:
    done = run_kiln("serve", "-l", "127.0.0.1", "-p", "0", "--http-listen", "off", *flags)
    return done.returncode, done.stderr


def findings(node: Server) -> str:
    """Returns the problems that `kiln status` reports."""
    checks = json.loads(run_kiln("status", "--server", node.name, "-o", "json").stdout)["checks"]
    return " ".join(check["finding"] for check in checks if check["level"] != "ok")


@pytest.mark.parametrize("size", ["64m", "64MB", "64MiB", "64Mi", "0.0625g"])
def test_the_log_names_the_file_and_its_size(tmp_path: Path, size: str) -> None:
    with Server("kiln", "-t", "1", "--flash", f"{tmp_path}/flash:{size}") as node:
        assert f"evicted values go to flash: {tmp_path}/flash, 64 MiB" in node.log()


@pytest.mark.parametrize(
    "size", ["", ":", ":64", ":15m", ":64k", ":1.5.1g", ":64mx", ":0.01g", ":-1g", ":99999999999999999999g"]
)
def test_a_malformed_size_is_refused(tmp_path: Path, size: str) -> None:
    code, message = refusal("--flash", f"{tmp_path}/flash{size}")
    assert code == 64 and "a size of 16m or more" in message
    assert list(tmp_path.iterdir()) == []


@pytest.mark.parametrize(
    ("setting", "flags", "code", "words"),
    [
        ("flash:16m", ["-M"], 64, "cannot be used with -M"),
        ("nowhere/flash:16m", [], 78, "No such file or directory"),
        (".:16m", [], 78, "Is a directory"),
        ("flash:1p", [], 78, "its disk has room for"),
    ],
)
def test_an_unusable_setting_is_refused(tmp_path: Path, setting: str, flags: list[str], code: int, words: str) -> None:
    found, message = refusal("--flash", f"{tmp_path}/{setting}", *flags)
    assert found == code and words in message, message


def test_saved_items_cannot_share_the_file(tmp_path: Path) -> None:
    code, message = refusal(*flash.options(tmp_path), "--save-to", str(tmp_path / "flash"))
    assert code == 64 and "needs a file of its own" in message


def test_the_file_can_be_in_a_new_data_directory(tmp_path: Path) -> None:
    folder = tmp_path / "new"
    with Server("kiln", "--data-dir", str(folder), "--peer-listen", "127.0.0.1:0", *flash.options(folder, "16m")):
        assert (folder / "flash").stat().st_size == 16 << 20


def test_a_foreign_file_is_never_changed(tmp_path: Path) -> None:
    file = tmp_path / "letter"
    file.write_text("Dear reader")
    file.chmod(0o644)
    code, message = refusal("--flash", f"{file}:16m")
    assert code == 78 and "not written by Kiln" in message
    with Server("kiln", "-o", f"ext_path={file}:16m") as node:
        assert "running without flash" in node.log()
        assert "extstore_limit_maxbytes" not in node.statistics()
        wait_until(lambda: WARNING in findings(node), "kiln status warns")
    assert (file.read_text(), file.stat().st_mode & 0o777) == ("Dear reader", 0o644)


def test_a_second_file_gets_a_warning(tmp_path: Path) -> None:
    with Server("kiln", "-o", f"ext_path={tmp_path}/first:16m,ext_path={tmp_path}/second:16m") as node:
        (line,) = (line for line in node.log().splitlines() if "a node has one flash file" in line)
        assert "warning" in line


def test_two_processes_cannot_share_a_file(tmp_path: Path) -> None:
    with Server("kiln", *flash.options(tmp_path)) as node:
        flash.store(node, KEYS)
        flash.evict(node)
        code, message = refusal(*flash.options(tmp_path, "32m"))
        assert code == 75 and "another process uses the flash file" in message
        assert flash.missing(node, KEYS) == []


def test_the_file_is_not_shared_with_memcached_in_either_order(tmp_path: Path) -> None:
    """memcached takes a record lock."""
    with (tmp_path / "flash").open("wb") as file:
        fcntl.lockf(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        code, message = refusal(*flash.options(tmp_path))
        assert code == 75 and "another process uses the flash file" in message
        assert (tmp_path / "flash").stat().st_size == 0
        fcntl.lockf(file, fcntl.LOCK_UN)
        with Server("kiln", *flash.options(tmp_path)), pytest.raises(BlockingIOError):
            fcntl.lockf(file, fcntl.LOCK_EX | fcntl.LOCK_NB)


def test_a_file_in_memory_gets_a_warning(memory_file: Path) -> None:
    with Server("kiln", "--flash", f"{memory_file}:16m") as node:
        assert f"{memory_file} is on tmpfs, so it takes 16 MiB of memory" in node.log()


@pytest.mark.parametrize("size", ["96m", "64m"], ids=["same size", "other size"])
def test_an_empty_start_leaves_no_old_value_in_the_file(tmp_path: Path, size: str) -> None:
    with Server("kiln", *flash.options(tmp_path)) as node:
        flash.store(node, KEYS)
        flash.evict(node)
    assert flash.value_of(KEYS[0]) in (tmp_path / "flash").read_bytes()
    with Server("kiln", *flash.options(tmp_path, size)):
        assert (tmp_path / "flash").read_bytes()[4096:].count(0) == (int(size[:-1]) << 20) - 4096


def test_ext_path_turns_flash_on_and_statistics_follow_the_values(tmp_path: Path) -> None:
    file = tmp_path / "flash"
    with Server("kiln", "-m", str(flash.MEMORY), "-o", f"ext_path={file}:64M,ext_threads=4") as node:
        assert (file.stat().st_size, file.stat().st_mode & 0o777) == (64 << 20, 0o600)
        assert node.statistics("settings")["kiln_flash"] == str(file)
        flash.store(node, KEYS)
        flash.evict(node)
        assert flash.missing(node, KEYS) == []
        numbers = {name: int(value) for name, value in node.statistics().items() if value.isdigit()}
        assert numbers["get_extstore"] == numbers["extstore_objects_read"] == len(KEYS)
        assert numbers["extstore_bytes_read"] == len(KEYS) * 3000
        assert len(KEYS) < numbers["extstore_objects_used"] <= numbers["extstore_objects_written"]
        assert 0 < numbers["extstore_bytes_written"] <= numbers["extstore_bytes_used"] < 64 << 20
        assert numbers["evictions"] == numbers["miss_from_extstore"] == numbers["kiln_flash_errors"] == 0
        samples = metrics(node)
        assert samples["memcached_extstore_objects_read_total"] == len(KEYS)
        assert samples["memcached_extstore_bytes_limit"] == numbers["extstore_limit_maxbytes"] == (64 << 20) - 4096
        assert samples["kiln_flash_misses_total"] == 0
        assert WARNING not in findings(node)
        with node.connect() as client:
            assert client.ask_line(b"stats reset\r\n") == b"RESET"
        after = node.statistics()
        assert (after["get_extstore"], int(after["extstore_objects_read"])) == ("0", len(KEYS))


def test_the_oldest_values_are_evicted_when_the_log_wraps(tmp_path: Path) -> None:
    with Server("kiln", *flash.options(tmp_path, "16m")) as node:
        flash.store(node, KEYS)
        flash.evict(node)
        assert flash.missing(node, KEYS) == KEYS
        assert flash.number(node, "badcrc_from_extstore") == 0
        assert (tmp_path / "flash").stat().st_size == 16 << 20


def flip_bytes(file: Path) -> None:
    """Changes one byte in every fourth block of the log's start."""
    with file.open("r+b") as opened:
        for offset in range(5000, flash.MEMORY << 20, 16384):
            (byte,) = os.pread(opened.fileno(), 1, offset)
            os.pwrite(opened.fileno(), bytes([byte ^ 1]), offset)
        os.fsync(opened.fileno())


@pytest.mark.parametrize("damage", [flip_bytes, lambda file: os.truncate(file, 8192)], ids=["damaged", "shortened"])
def test_damage_costs_only_misses(tmp_path: Path, damage: Callable[[Path], None]) -> None:
    with Server("kiln", *flash.options(tmp_path)) as node:
        flash.store(node, KEYS)
        flash.evict(node)
        damage(tmp_path / "flash")
        lost = flash.missing(node, KEYS)
        assert len(lost) > 0 and (damage is not flip_bytes or len(lost) < len(KEYS))
        assert metrics(node)["kiln_flash_misses_total"] == flash.number(node, "miss_from_extstore") == len(lost)
        assert node.log().count("has lost or damaged values") == 1
        wait_until(lambda: WARNING in findings(node), "kiln status warns")
        with node.connect() as connection:
            assert {connection.ask_line(b"add %b 0 0 1\r\nx\r\n" % key) for key in lost} == {b"STORED"}


@pytest.mark.skipif(not can_stall(Path(tempfile.gettempdir())), reason="needs root and the blkio cgroup")
def test_a_single_late_read_is_counted_once_and_loses_nothing(disk: Path) -> None:
    with Server("kiln", *flash.options(disk)) as node:
        flash.store(node, KEYS)
        flash.evict(node)
        with stalled_flash(node.process.pid, disk):
            assert flash.missing(node, KEYS[:1]) == KEYS[:1]
            # The device counts the read's time from a little later than the reply does.
            time.sleep(0.2)
        flash.await_log(node, "is too slow, so reads miss")
        assert flash.number(node, "get_aborted_extstore") == flash.number(node, "get_extstore") == 1
        assert api(node, "cluster")["flash"]["misses"] == 1
        wait_until(lambda: flash.missing(node, KEYS) == [], "all values are read")


def test_a_deleted_file_serves_until_the_node_stops(tmp_path: Path) -> None:
    with Server("kiln", *flash.options(tmp_path)) as node:
        flash.store(node, KEYS)
        (tmp_path / "flash").unlink()
        flash.evict(node)
        assert flash.missing(node, KEYS) == []
