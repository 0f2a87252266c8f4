"""A lock's time does not depend on the wall clock, which an operator or NTP can change."""

import subprocess
import time

from blackbox.cluster import Cluster
from blackbox.servers import REPOSITORY
from blackbox.waiting import wait_until

HOUR = 3_600


def test_a_lock_keeps_its_holder_when_all_wall_clocks_jump_ahead(tmp_path):
    library, offset = tmp_path / "wall_clock.so", tmp_path / "offset"
    subprocess.run(["cc", "-shared", "-fPIC", "-o", library, REPOSITORY / "Tests/Support/wall_clock.c"], check=True)
    offset.write_bytes(bytes(8))
    variables = {"LD_PRELOAD": str(library), "WALL_CLOCK_AHEAD": str(offset)}
    with Cluster([1, 1, 1], variables=variables) as cluster:
        first, second, _ = cluster.nodes
        with first.connect() as holder, second.connect() as rival:
            status, token = holder.ask_line(b"ml job T300\r\n").split()[:2]
            assert status == b"HD"
            # The nodes have mapped this file, so it must not be truncated.
            with offset.open("r+b") as file:
                file.write(HOUR.to_bytes(8, "little"))
            for node in cluster.nodes:
                wait_until(lambda node=node: int(node.statistics()["time"]) > time.time() + HOUR / 2, "the clock jumps")
            assert rival.ask_line(b"ml job T300 W1000\r\n").startswith(b"NS")
            assert holder.ask_line(b"mu job C%b\r\n" % token[1:]) == b"HD"
