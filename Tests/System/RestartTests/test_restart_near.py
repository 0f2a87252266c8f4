"""Programs that read a near node's memory while it, or the owner of their key, restarts in place."""

import threading

from blackbox.restarting import restart
from blackbox.waiting import wait_until
from test_near_region import NEAR, NearCluster, await_copy


def test_programs_get_a_new_region_and_no_stale_value(tmp_path):
    with NearCluster(tmp_path) as cluster, cluster.client() as plain, cluster.client() as program:
        cluster.pin("settings", b"0")
        regions = [program.region()]
        await_copy(plain, regions[0], "settings", b"0")
        is_done = threading.Event()
        stale: list[tuple[int, bytes]] = []
        written = [0]

        def write_and_read() -> None:
            with cluster.nodes[cluster.owner("settings")].connect() as writer:
                while not is_done.wait(0.02):
                    number = written[0] + 1
                    assert writer.set(b"settings", b"%d" % number) == b"STORED"
                    copies = [region.get("settings") for region in regions]
                    stale.extend((number, copy.value) for copy in copies if copy and int(copy.value) != number)
                    # Reading through the node puts the value into its regions.
                    assert plain.get("settings").split(b"\r\n")[1] == b"%d" % number
                    written[0] = number

        def await_writes() -> None:
            goal = written[0] + 3
            wait_until(lambda: written[0] >= goal or not thread.is_alive(), "the writer continues")
            assert thread.is_alive()

        thread = threading.Thread(target=write_and_read)
        thread.start()
        try:
            await_writes()
            restart(cluster.nodes[NEAR])
            assert program.is_closed()
            with cluster.client() as again:
                regions.append(again.region())
                await_writes()
                restart(cluster.nodes[cluster.owner("settings")])
                await_writes()
                is_done.set()
                thread.join()
                await_copy(again, regions[1], "settings", b"%d" % written[0])
        finally:
            is_done.set()
            thread.join()
        assert stale == [] and regions[0].get("settings") is None
