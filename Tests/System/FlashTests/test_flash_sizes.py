"""Values of every size between the two limits go to flash, and come back whole."""

import pytest

from blackbox import flash
from blackbox.cluster import Cluster, run_kiln
from blackbox.faults import add, await_balance
from blackbox.servers import Server
from blackbox.waiting import wait_until

TOO_LARGE = "values over 8 MiB do not go to flash"


def store_at_the_pace_of_the_device(node, keys, size):
    step = max(1, (1 << 20) // size)
    for start in range(0, len(keys), step):
        flash.store(node, keys[start : start + step], size)
        flash.await_writes(node)


def missing(node, keys, size):
    """Reads two keys at a time, because the values of one request must fit into a thread's share of memory."""
    return [key for start in range(0, len(keys), 2) for key in flash.missing(node, keys[start : start + 2], size)]


@pytest.mark.parametrize(("limit", "size"), [("2m", 1_500_000), ("4m", 3_000_000), ("9m", 8 << 20)])
def test_large_values_are_kept_and_survive_a_stop(tmp_path, limit, size):
    keys = flash.names("chunk:", (120 << 20) // size)
    flags = ("-m", "64", "-I", limit, "--flash", f"{tmp_path}/flash:160m", "--save-to", str(tmp_path / "items"))
    with Server("kiln", *flags) as node:
        assert (TOO_LARGE in node.log()) == (limit == "9m")
        store_at_the_pace_of_the_device(node, keys, size)
        assert flash.number(node, "extstore_objects_used") > len(keys) // 3
        assert missing(node, keys, size) == []
    with Server("kiln", *flags) as node:
        wait_until(lambda: flash.number(node, "curr_items") == len(keys), "the items are loaded")
        assert missing(node, keys, size) == []


@pytest.mark.parametrize("flags", [("--flash-min-size", "200"), ("-o", "ext_item_size=200"), ()])
def test_the_lower_limit_is_a_setting(tmp_path, flags):
    keys = flash.names("row:", 2_000)
    with Server("kiln", *flash.options(tmp_path), *flags) as node:
        assert node.statistics("settings")["ext_item_size"] == ("200" if flags else "512")
        flash.store(node, keys, 450)
        flash.evict(node)
        assert bool(flash.missing(node, keys, 450)) == (not flags)


def test_a_lower_limit_out_of_range_is_refused():
    done = run_kiln("serve", "-l", "127.0.0.1", "-p", "0", "--http-listen", "off", "--flash-min-size", "8")
    assert done.returncode != 0 and "--flash-min-size" in done.stderr and "32" in done.stderr


def test_a_lower_limit_that_excludes_every_value_gets_a_warning(tmp_path):
    with Server("kiln", *flash.options(tmp_path), "--flash-min-size", "2000000") as node:
        assert "no value goes to flash" in node.log()


def test_large_values_on_flash_are_handed_off():
    keys, size = flash.names("chunk:", 30), 3_000_000
    with Cluster([1], "-m", "64", "-I", "4m", "--flash", "{directory}/flash-{node}:256m") as cluster:
        first = cluster.nodes[0]
        store_at_the_pace_of_the_device(first, keys, size)
        add(cluster)
        await_balance(cluster)
        assert flash.number(first, "extstore_objects_read") > 0
        assert missing(first, keys, size) == []
