"""A healthy cluster under load gets no lasting warning while nodes come and go in good order."""

import random
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path

from blackbox.cluster import Cluster, Node, run_kiln
from blackbox.near import NearNode
from blackbox.status import findings

ROUNDS, ROUND_SECONDS = 5, 120
LONGEST_WARNING_SECONDS = 15


def load(nodes: list[Node], done: threading.Event) -> None:
    """Asks any node, as behind a balancer. Two keys get half of the reads."""
    draw = random.Random(1)
    with ExitStack() as stack:
        connections = [stack.enter_context(node.connect()) for node in nodes]
        while not done.wait(0.01):
            keys = [draw.randrange(draw.choice((2, 5_000))) for _ in range(100)]
            writes = b"".join(b"ms k%d 6\r\n%b\r\n" % (draw.randrange(5_000), draw.randbytes(6)) for _ in range(5))
            connection = draw.choice(connections)
            connection.send(writes + b"".join(b"mg k%d v\r\n" % key for key in keys) + b"mn\r\n")
            connection.read_until(b"MN\r\n")


def watch(node: Node, done: threading.Event) -> tuple[float, str]:
    """Returns the longest time for which a node did not say OK, and its last warning in that time."""
    longest, healthy_at, has_hot_keys = (0.0, ""), time.monotonic(), False
    while not done.wait(0.5):
        texts = findings(node)
        has_hot_keys |= any("keys are hot" in text for text in texts)
        if warnings := [text for text in texts if not text.startswith("ok")]:
            longest = max(longest, (time.monotonic() - healthy_at, warnings[0]))
        else:
            healthy_at = time.monotonic()
    assert has_hot_keys
    return longest


def come_and_go(member: Node, folder: Path, number: int) -> None:
    flags = ("-t", "1", "--node-name", f"extra{number}", "--peer-listen", "127.0.0.1:0", "--join", member.peer)
    time.sleep(ROUND_SECONDS / 4)
    with Node(*flags, "--data-dir", str(folder / f"extra{number}")) as node:
        time.sleep(ROUND_SECONDS / 4)
        with NearNode(member.name, folder / "near.sock", "--node-name", f"web{number}"):
            time.sleep(ROUND_SECONDS / 4)
            left = run_kiln("leave", "--server", node.name, timeout=120)
            assert left.returncode == 0, left.stderr
            time.sleep(ROUND_SECONDS / 8)
        time.sleep(ROUND_SECONDS / 8)


def test_ten_healthy_minutes(tmp_path: Path) -> None:
    done = threading.Event()
    with Cluster([1, 1, 1]) as cluster, ThreadPoolExecutor(4) as pool:
        loading = pool.submit(load, cluster.nodes, done)
        watches = [pool.submit(watch, node, done) for node in cluster.nodes]
        try:
            for number in range(ROUNDS):
                come_and_go(cluster.nodes[0], tmp_path, number)
        finally:
            done.set()
        loading.result()
        seconds, warning = max(one.result() for one in watches)
    print(f"the longest warning lasted {seconds:.1f} s: {warning}")
    assert seconds <= LONGEST_WARNING_SECONDS, warning
