"""An owner keeps the items that only a near node's programs read."""

import time

from blackbox.cluster import Cluster
from blackbox.migration import Item, write_items
from blackbox.near import NearNode
from blackbox.region import Client


def test_items_that_are_read_only_near_survive_a_fast_turnover(tmp_path):
    keys = [b"counter:%d" % n for n in range(500)]
    path = tmp_path / "near.sock"
    with Cluster([1], "-m", "16") as cluster, NearNode(cluster.nodes[0].name, path):
        owner, near = cluster.nodes[0].connect(), Client(path)
        write_items(owner, dict.fromkeys(keys, Item(b"1")))
        # The memory turns over twice, in 1.3 s each or longer.
        for step in range(80):
            near.ask(b"get %b\r\n" % b" ".join(keys), b"END\r\n")
            fillers = [b"filler:%d:%d" % (step, n) for n in range(300)]
            write_items(owner, dict.fromkeys(fillers, Item(b"x" * 2_000)))
            time.sleep(0.05)
        assert int(owner.statistics()["evictions"]) > 12_000
        kept = sum(owner.ask_line(b"incr %b 1\r\n" % key) == b"2" for key in keys)
        assert kept >= 490
