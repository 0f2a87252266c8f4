"""The space of replaced values is used again, and values that have moved survive restarts and crashes."""

import os
import random
import signal
from pathlib import Path

import pytest

from blackbox import flash
from blackbox.cluster import KEEP
from blackbox.keeping import Keeper
from blackbox.restarting import InstalledServer, restart
from blackbox.servers import Server, kiln_binary
from blackbox.waiting import wait_until

SIZE = 20_000
#: The values of these keys fill the memory and less than half of the file. Every eighth never changes.
KEYS = flash.names("key:", 2_000)
LASTING = KEYS[::8]
CHANGING = sorted(set(KEYS) - set(LASTING))
FILE = "64m"


def live_bytes(node: Server) -> list[int]:
    return [int(value) for name, value in node.statistics("extstore").items() if name.endswith(":bytes")]


def write(node: Server, keys: list[bytes], compacts: bool = True) -> None:
    """Stores values no faster than the node writes them and, if it compacts, makes room for them."""

    def has_caught_up() -> bool:
        numbers = node.statistics()
        added = int(numbers["extstore_objects_written"]) * SIZE + int(numbers.get("kiln_flash_moved_bytes", 0))
        has_room = not compacts or live_bytes(node).count(0) >= 2
        return has_room and added - int(numbers["extstore_bytes_written"]) < 2 << 20

    for start in range(0, len(keys), 25):
        flash.store(node, keys[start : start + 25], SIZE)
        wait_until(has_caught_up, lambda: f"room in the file: {live_bytes(node)} {node.log()}")


def rewrite(node: Server, seed: int) -> None:
    """Replaces random values until some have been moved, and compaction has restored its three empty regions."""
    draw, before = random.Random(seed), flash.number(node, "extstore_compact_rescues")
    for _ in range(100):
        write(node, draw.choices(CHANGING, k=250))
        if flash.number(node, "extstore_compact_rescues") >= before + len(LASTING):
            wait_until(lambda: live_bytes(node).count(0) >= 3, lambda: f"empty regions: {live_bytes(node)}")
            return
    raise AssertionError(f"too few values were moved: {live_bytes(node)}")


def versions(node: Server) -> list[bytes]:
    with node.connect() as connection:
        return [connection.ask_line(b"mg %b c u\r\n" % key) for key in LASTING]


def test_rewrites_cost_no_value_and_are_counted(tmp_path: Path) -> None:
    with Server("kiln", *flash.options(tmp_path, FILE), "-t", "2") as node:
        write(node, KEYS)
        before = versions(node)
        rewrite(node, 1)
        assert versions(node) == before
        assert flash.missing(node, KEYS, SIZE) == []
        numbers = node.statistics()
        assert int(numbers["kiln_flash_moved_bytes"]) == int(numbers["extstore_compact_rescues"]) * SIZE
        assert numbers["evictions"] == numbers["extstore_compact_lost"] == numbers["extstore_compact_skipped"] == "0"
        assert len(live_bytes(node)) == 64 and sum(live_bytes(node)) >= int(numbers["extstore_objects_used"]) * SIZE


@pytest.mark.parametrize("crashes", [True, False], ids=["crash with a memory file", "stop with saved items"])
def test_moved_values_outlive_their_process(tmp_path: Path, memory_file: Path, crashes: bool) -> None:
    keeping = ("--memory-file", str(memory_file)) if crashes else ("--save-to", str(tmp_path / "items"))
    keeper = Keeper(*flash.options(tmp_path, FILE), *keeping, *KEEP)
    try:
        write(keeper.server, KEYS)
        rewrite(keeper.server, 1)
        keeper.end(signal.SIGKILL if crashes else signal.SIGTERM)
        keeper.restart()
        wait_until(lambda: flash.number(keeper.server, "curr_items") == len(KEYS), keeper.server.log)
        rewrite(keeper.server, 2)
        # A crash loses the newly evicted values in the write buffer.
        assert flash.missing(keeper.server, LASTING if crashes else KEYS, SIZE) == []
    finally:
        keeper.server.stop()


def test_moved_values_survive_a_restart_in_place(tmp_path: Path) -> None:
    with InstalledServer(tmp_path, "", *flash.options(tmp_path, FILE), "-t", "2") as node:
        write(node, KEYS)
        rewrite(node, 1)
        assert not restart(node)["flash_lost"]
        wait_until(lambda: flash.number(node, "curr_items") == len(KEYS), node.log)
        rewrite(node, 2)
        assert flash.missing(node, KEYS, SIZE) == []


@pytest.mark.skipif("KILN_FORMER_BINARY" not in os.environ, reason="needs an executable of the previous release")
def test_the_previous_release_hands_over_a_log_that_has_come_round(tmp_path: Path) -> None:
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("KILN_BINARY", os.environ["KILN_FORMER_BINARY"])
        former = InstalledServer(tmp_path, "", *flash.options(tmp_path, FILE))
    with former as node:
        # The file ends up with the last 3,300 of these values, whose oldest are just ahead of the head.
        keys = flash.names("old:", 6_000)
        write(node, keys, compacts=False)
        with node.connect() as connection:
            kept = [key for key in keys if connection.ask_line(b"mg %b u\r\n" % key) == b"HD"]
        assert 3_300 < len(kept) < 4_400
        node.install(kiln_binary())
        assert not restart(node)["flash_lost"]
        with node.connect() as connection:
            left = [key for key in kept if connection.ask_line(b"mg %b u\r\n" % key) == b"HD"]
        # The file is full, so each value that the new process evicts for its own needs overwrites the oldest.
        overwritten = flash.number(node, "extstore_objects_written") + 1
        assert len(kept) - len(left) <= overwritten < 100
        assert flash.missing(node, left[100::10], SIZE) == []
