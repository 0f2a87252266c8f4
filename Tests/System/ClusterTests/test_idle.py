"""An idle node rests: its threads rarely wake up, and it still keeps its promises."""

import re
import time
from contextlib import ExitStack
from pathlib import Path

import pytest

from blackbox.cluster import Cluster
from blackbox.pausing import pause, resume
from blackbox.servers import Server
from blackbox.threads import loops, stopped
from blackbox.waiting import wait_until
from pages import get


def wakeups(node: Server, name: str) -> int:
    """Returns how often the threads whose name begins with `name` have gone to sleep."""
    texts = [(task / "status").read_text() for task in Path(f"/proc/{node.process.pid}/task").iterdir()]
    own = "".join(text for text in texts if text.startswith(f"Name:\t{name}"))
    return sum(map(int, re.findall(r"^voluntary_ctxt_switches:\s+(\d+)", own, re.MULTILINE)))


def await_rest(node: Server, name: str = "kiln-loop", most: int = 8) -> None:
    """Waits for a second with at most `most` wakeups; a loop that is awake has twelve."""

    def is_quiet() -> bool:
        before = wakeups(node, name)
        time.sleep(1)
        return wakeups(node, name) - before <= most

    wait_until(is_quiet, f"{name} rests", 60)


@pytest.mark.parametrize("threads", ["1", "64"])
def test_a_lone_node_with_idle_clients_rarely_wakes(threads: str) -> None:
    with Server("kiln", "-t", threads) as node, ExitStack() as stack:
        for _ in range(64):
            assert stack.enter_context(node.connect()).set(b"key", b"value") == b"STORED"
        await_rest(node, "", most=12)
        assert get(node, "/healthz")[0] == 200, "a sleeping loop is not hung"


def test_the_loops_of_idle_members_rarely_wake() -> None:
    with Cluster([1, 1, 1], threads=2) as cluster:
        for node in cluster.nodes:
            await_rest(node)
        with cluster.nodes[0].connect() as connection:
            assert all(connection.set(b"key%d" % number, b"1") == b"STORED" for number in range(20))


def test_a_sleep_is_no_stall_but_a_pause_during_it_is() -> None:
    write = b"set key 0 0 3\r\nnew\r\n"
    with Server("kiln", "-t", "4") as node, node.connect() as late, node.connect() as hasty:
        for client, seconds, reply in [(hasty, 0, b"STORED"), (late, 0.45, b"SERVER_ERROR not stored")]:
            await_rest(node)
            if seconds:
                pause(node.process)
            try:
                client.send(write)
                time.sleep(seconds)
                client.finish()
            finally:
                resume(node.process)
            assert client.read_to_end().startswith(reply)


def test_a_resting_loop_that_does_not_wake_is_hung() -> None:
    with Server("kiln", "-t", "64") as node:
        await_rest(node)
        with stopped(loops(node.process.pid)[-1]):
            node.statistics()
            wait_until(lambda: get(node, "/healthz")[0] == 503, "the node reports the loop", 10)


def test_a_resting_node_closes_idle_connections() -> None:
    with Server("kiln", "-t", "64", "--idle-timeout", "5") as node, node.connect(timeout=14) as client:
        assert client.read_to_end() == b""
