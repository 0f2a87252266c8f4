"""What the libraries of c88f4cf rely on. They are installed with applications, and outlive upgrades of the node."""

import re
import select

from blackbox.cluster import Node
from blackbox.region import C, Client, Region
from blackbox.waiting import wait_until
from near_tools import ServingNearNode

#: The numbers that are compiled into those libraries. Changing one needs a second layout next to this one.
LAYOUT_1 = {
    **{"LAYOUT": 1, "CLOCK": 7, "HEADER_BYTES": 4096, "OPEN": 1, "CLOSED": 2},
    **{"AT_MAGIC": 0, "AT_LAYOUT": 8, "AT_CLOCK": 12, "AT_LIFE": 16, "AT_BYTES": 24, "AT_SECRET": 32},
    **{"AT_TIME_NAMESPACE": 40, "AT_PARTS": 44, "AT_FIRST_PART": 48, "AT_PART_BYTES": 56, "AT_BUCKETS": 64},
    **{"AT_LOG": 72, "AT_LOG_BYTES": 80, "AT_STATE": 128},
    **{"CELLS": 4096, "CELL_BYTES": 16, "CELL_END": 0, "CELL_SESSION": 8, "BUCKET_BYTES": 64, "BUCKET_WORDS": 7},
    **{"ITEM_HASH": 0, "ITEM_SESSION": 8, "ITEM_EXPIRY": 16, "ITEM_CAS": 24, "ITEM_ABOUT": 32},
    **{"ITEM_VALUE_BYTES": 40, "ITEM_BYTES": 48, "KIND_MISS": 1},
    **{"COUNTS_TAIL": 0, "COUNTS_READS": 8, "COUNTS_PERIOD": 64, "COUNTS_RING": 4096, "RING_ENTRIES": 1 << 16},
    **{"COUNTS_SEEN": 4096 + (8 << 16), "SEEN_MOST": 15},
}


def test_the_layout_is_the_one_that_they_were_built_for() -> None:
    assert {name: C[name] for name in LAYOUT_1} == LAYOUT_1


def test_plain_gets_on_another_connection_bring_values_and_misses(owner: Node, near: ServingNearNode) -> None:
    """They get the region on one connection, and send only pymemcache's commands on another."""
    with Client(near.path) as attached, Client(near.path) as commands, owner.connect() as writer:
        line, files = attached.ask_region()
        assert re.fullmatch(rb"REGION 1 \d+ \d+\r\n", line) and len(files) == 2
        region = Region(line, files)

        def is_near(key: str) -> bool:
            commands.get(key)
            return region.get(key) is not None

        assert writer.set(b"former", b"value", 5) == b"STORED"
        found = wait_until(lambda: is_near("former") and region.get("former"), "the value is in shared memory", 30)
        assert (found.value, found.flags, found.kind) == (b"value", 5, 0)
        # Without this bit they would return an empty value.
        absent = wait_until(lambda: is_near("none") and region.get("none"), "the miss is in shared memory", 30)
        assert absent.kind == LAYOUT_1["KIND_MISS"]
        # They take any byte on this connection as the end of the region.
        assert select.select([attached.socket], [], [], 0)[0] == []
        region.close()
