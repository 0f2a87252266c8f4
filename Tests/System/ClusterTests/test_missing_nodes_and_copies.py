"""The tools name dead nodes, and say why a hot key has lost copies."""

from blackbox.cluster import Cluster, run_kiln
from blackbox.pausing import pause, resume
from blackbox.servers import kiln_binary
from blackbox.waiting import wait_until
from test_hot_copies import KEY, await_copies, crowd, store
from test_live_screen import Terminal


def test_top_names_a_dead_node_until_it_is_forgotten():
    with Cluster([1, 1, 1]) as cluster:
        node = cluster.nodes[0]
        terminal = Terminal(f"{kiln_binary()} top -d 0.2 --server {node.name}", 120, 24)
        try:
            cluster.nodes[2].kill()
            cluster.await_ring(2)
            terminal.wait_for(lambda screen: screen[1].startswith("1 node DOWN: n2 is dead"), "the warning is shown")
            assert {"name": "n2", "state": "dead"} in node.verb("top")["down"]
            wait_until(lambda: run_kiln("forget", "n2", "--server", node.name).returncode == 0, "n2 is forgotten")
            terminal.wait_for(lambda screen: "DOWN" not in screen[1], "the warning is gone")
        finally:
            terminal.end()


def test_events_say_why_copies_went_and_that_they_are_back():
    with Cluster([1, 1, 1]) as cluster:
        owner = cluster.owner(KEY)
        node, slow = cluster.nodes[owner], cluster.nodes[owner - 1]

        def has_event(words):
            return any(words in event["text"] for event in node.verb("events")["events"])

        def miss_an_invalidation():
            await_copies(cluster, cluster.owner(KEY))
            pause(slow.process)
            try:
                store(node, b"new")
            finally:
                resume(slow.process)
            return has_event("too slow to confirm an invalidation")

        store(node, b"old")
        with crowd(cluster):
            wait_until(miss_an_invalidation, "an event names the cause", 120)
            wait_until(lambda: has_event("no longer withheld"), "an event reports the copies' return", 120)
