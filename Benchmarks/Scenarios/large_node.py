#!/usr/bin/env python3
"""A large node's restart in place, its longest pauses and its stop, and the start of a large cluster.

It needs about 12 GiB of memory, and root for the near nodes.
"""

import argparse
import os
import signal
import socket
import struct
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from functools import partial
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
sys.path[:0] = [str(ROOT / "Benchmarks"), str(ROOT / "Tests/Support")]
from blackbox.cluster import Cluster, Node  # noqa: E402
from blackbox.restarting import restart  # noqa: E402
from blackbox.servers import Server  # noqa: E402
from blackbox.waiting import wait_until  # noqa: E402
from common.costs import bench, cpu_seconds  # noqa: E402
from common.page import write_page  # noqa: E402
from common.report import cluster_arguments, progress  # noqa: E402
from common.targets import Verdict, at_least, at_most, conclude  # noqa: E402

#: The memory that an item with a value of 100 bytes takes, with its share of the index.
SMALL_BYTES = 145
SERVER_CPUS, CLIENT_CPUS = {0}, {1}
IDLE_SECONDS = 8
#: Python has no name for this socket option.
SO_TIMESTAMPNS = 35
Result = tuple[str, list[Verdict]]


def data(keys: int, size: int) -> list[str]:
    return ["--key-count", str(keys), "--value-size", str(size), "--warmup", "0", "--keys", "uniform"]


def fill(node: Server, keys: int, size: int) -> None:
    bench(node.name, [*data(keys, size), "--load", "--clients", "4", "--ratio", "0:1", "--requests", "4"], CLIENT_CPUS)


def items(node: Server) -> int:
    return int(node.statistics()["curr_items"])


def read_cost(node: Server, keys: int, size: int) -> float:
    """Returns the median CPU time of a pipelined read, in microseconds."""
    costs = []
    for _ in range(5):
        before = cpu_seconds(node.process.pid)
        run = bench(node.name, [*data(keys, size), "--ratio", "0:1", "--pipeline", "16", "--time", "1"], CLIENT_CPUS)
        costs.append((cpu_seconds(node.process.pid) - before) * 1e6 / int(run["requests"]))
    return sorted(costs)[2]


def pin(node: Server) -> None:
    """Gives a node's event loop a core of its own."""
    for task in Path(f"/proc/{node.process.pid}/task").iterdir():
        is_loop = (task / "comm").read_text().startswith("kiln-loop")
        os.sched_setaffinity(int(task.name), SERVER_CPUS if is_loop else CLIENT_CPUS)


def waits_during(node: Server, action: Callable[[], object]) -> list[float]:
    """Returns the milliseconds of each of a client's consecutive reads while the action runs."""
    thread, waits = threading.Thread(target=action), []
    with node.connect() as client:
        thread.start()
        while thread.is_alive():
            start = time.perf_counter()
            client.ask_line(b"mg absent\r\n")
            waits.append((time.perf_counter() - start) * 1e3)
    return waits


def restarting(options: argparse.Namespace) -> Result:
    size = 1_000
    keys = int(options.restart_gigabytes * 1e9) // size
    with Server("kiln", "-t", "1", "-m", str(int(options.restart_gigabytes * 1_100))) as node:
        fill(node, keys, size)
        before, reports = read_cost(node, keys, size), []
        waits = waits_during(node, lambda: reports.append(restart(node)))
        after, kept = read_cost(node, keys, size), items(node)
    stopped = sum(wait for wait in waits if wait > 2) / 1e3
    text = f"""**Restart in place.** A node holds {keys:,} values of {size:,} bytes. Its first restart reports a pause
        of {reports[0]["pause_ms"]} ms, and keeps {kept:,} items. A client that reads all the time waits for
        {stopped:.2f} s in all, counting every read over 2 ms. A pipelined read costs {before:.2f} us of CPU time before
        and {after:.2f} us right after."""
    return text, [
        at_most("seconds for which the first restart stops a client", stopped, 0.3),
        at_least("share of the items that the restart keeps", kept / keys, 1),
        at_most("cost of a read after the restart, over that before", after / before, 1.2),
    ]


def reply_times(node: Server, action: Callable[[], object]) -> list[float]:
    """Returns the sorted milliseconds until each reply arrives, for a client that reads while the action runs.

    The kernel stamps the arrival. The client's own clock would include the time that the client waits for a CPU.
    """
    thread = threading.Thread(target=action)
    times: list[float] = []
    with node.connect() as client:
        client.socket.setsockopt(socket.SOL_SOCKET, SO_TIMESTAMPNS, 1)
        thread.start()
        while thread.is_alive():
            request, sent = b"mg key:%d\r\n" % len(times), time.time_ns()
            client.send(request)
            _, stamps, _, _ = client.socket.recvmsg(64, 64)
            # The kernel begins to stamp packets a moment after it is asked to.
            for _, _, stamp in stamps:
                seconds, nanoseconds = struct.unpack("qq", stamp)
                times.append((seconds * 10**9 + nanoseconds - sent) / 1e6)
    return sorted(times)


def pausing(options: argparse.Namespace) -> Result:
    keys = options.items
    writes = ["--key-count", str(keys), "--value-size", "100", "--warmup", "0", "--keys", "sequential"]
    writes += ["--ratio", "1:0", "--clients", "1", "--pipeline", "32", "--requests", str(keys)]
    with Server("kiln", "-t", "1", "-m", str(keys * SMALL_BYTES // 900_000)) as node, node.connect() as client:

        def flush(command: bytes, end: bytes, left: int) -> None:
            time.sleep(0.3)
            client.ask(command, end)
            deadline = time.monotonic() + 120
            while items(node) != left and time.monotonic() < deadline:
                time.sleep(1)

        pin(node)
        cpus = os.sched_getaffinity(0)
        os.sched_setaffinity(0, CLIENT_CPUS)
        waits = {"the index grows": reply_times(node, lambda: bench(node.name, writes, CLIENT_CPUS))}
        count = items(node)
        waits["nothing else happens"] = reply_times(node, lambda: time.sleep(8))
        unflushed = count - sum(str(number)[0] == "1" for number in range(keys))
        for name, command, end, left in (
            ("a prefix is flushed", b"kiln flush key:1*\r\n", b"END\r\n", unflushed),
            ("`flush_all` frees the rest", b"flush_all\r\n", b"OK\r\n", 0),
        ):
            waits[name] = reply_times(node, partial(flush, command, end, left))
            assert items(node) == left, f"the work has not ended while {name}"
        os.sched_setaffinity(0, cpus)
    lines = [
        f"- While {name}: {times[len(times) * 999 // 1000]:.2f} ms, and {times[-1]:.2f} ms at most."
        f" {sum(wait > 2 for wait in times):,} of {len(times):,} replies take over 2 ms."
        for name, times in waits.items()
    ]
    text = f"""**Pauses.** One client stores {count:,} items, and another reads all the time. The 99.9th percentile of
        the time until a reply arrives at its socket, by the wall clock:"""
    return "\n".join([text, *lines]), [
        at_most(f"longest wait in ms while {name}", times[-1], 2) for name, times in waits.items() if "else" not in name
    ]


@contextmanager
def service_manager() -> Iterator[list[bytes]]:
    """Gives nodes a socket like systemd's, and collects what they send to it."""
    messages: list[bytes] = []
    with tempfile.TemporaryDirectory() as folder, socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
        manager.bind(f"{folder}/notify")
        os.environ["NOTIFY_SOCKET"] = f"{folder}/notify"
        reader = threading.Thread(target=lambda: messages.extend(iter(lambda: manager.recv(200), b"")))
        reader.start()
        try:
            yield messages
        finally:
            del os.environ["NOTIFY_SOCKET"]
            manager.sendto(b"", f"{folder}/notify")
            reader.join()


def stopping(options: argparse.Namespace) -> Result:
    keys = options.items
    memory = str(keys * SMALL_BYTES // 900_000)
    with service_manager() as messages, Cluster([1, 0], "-m", memory, "--after-outage", "keep") as cluster:
        leaving, staying = cluster.nodes
        fill(leaving, keys, 100)
        count, size = items(leaving), leaving.resident_bytes()
        # The other node gets keys only once the first one stops.
        staying.verb("rebalance pause")
        staying.verb("weight n1 1")
        staying.verb("drain n0")
        staying.verb("rebalance resume")
        wait_until(lambda: staying.verb("rebalance")["hand_offs"], "the other node has its weight")
        start = time.monotonic()
        leaving.process.send_signal(signal.SIGTERM)
        leaving.process.wait(3_600)
        seconds, kept = time.monotonic() - start, items(staying)
    extensions = sum(message.startswith(b"EXTEND_TIMEOUT_USEC") for message in messages)
    text = f"""**Stop.** A member with {count:,} small items in {size / 1e9:.1f} GB gets SIGTERM, with the default
        `drain-timeout` and a socket like systemd's. It asks for more time {extensions} times and ends after
        {seconds:.0f} s. The other member then has {kept:,} items."""
    return text, [at_least("share of the items that a stop keeps", kept / count, 0.99)]


def is_balanced(node: Node, count: int) -> bool:
    if sum(member["in_ring"] for member in node.verb("members")["members"]) < count:
        return False
    plan = node.verb("rebalance")
    return not plan["hand_offs"] and plan["remaining_share"] == 0


def starting(options: argparse.Namespace) -> Result:
    with Cluster([1]) as cluster:
        cluster.weights += [1] * (options.nodes - 1)
        start, first = time.monotonic(), cluster.nodes[0]
        flags = ["-t", "1", "-m", "64", "--peer-listen", "127.0.0.1:0", "--join", first.peer]

        def join(number: int) -> Node:
            return Node(*flags, "--node-name", f"n{number}", "--data-dir", str(cluster.directory / f"n{number}"))

        # A node ends with the thread that has started it, so the threads must outlive the wait.
        with ThreadPoolExecutor(options.nodes) as pool:
            cluster.nodes += pool.map(join, range(1, options.nodes))
            wait_until(lambda: is_balanced(first, options.nodes), "the cluster is balanced", 300)
            seconds = time.monotonic() - start
    text = f"""**Start.** {options.nodes - 1} empty nodes are started at once, and join another one. All of them share
        this machine's cores. The cluster is balanced after {seconds:.1f} s."""
    return text, [at_most(f"seconds until {options.nodes} empty nodes are balanced", seconds, 10)]


def crowding(options: argparse.Namespace) -> Result:
    count = options.near_nodes
    with Cluster([1]) as cluster, ThreadPoolExecutor(10) as pool:
        cluster.weights += [0] * count
        start, owner = time.monotonic(), cluster.nodes[0]
        # A real owner does not compete with the near nodes for its cores.
        for thread in Path(f"/proc/{owner.process.pid}/task").iterdir():
            os.setpriority(os.PRIO_PROCESS, int(thread.name), -15)
        flags = ["-t", "1", "-m", "16", "--weight", "0", "--near-memory", "8", "--http-listen", "off"]
        flags += ["--peer-listen", "127.0.0.1:0", "--join", owner.peer]

        def join(number: int) -> Node:
            node = Node(*flags, "--node-name", f"near{number}")
            wait_until(lambda: f"near{number} joins" in owner.log(), "it has joined", 300)
            return node

        cluster.nodes += pool.map(join, range(count))
        seconds, lapses = time.monotonic() - start, owner.log().count("no leader has renewed")
        time.sleep(IDLE_SECONDS)
        before = [cpu_seconds(node.process.pid) for node in cluster.nodes]
        time.sleep(IDLE_SECONDS)
        busy = [cpu_seconds(node.process.pid) - first for node, first in zip(cluster.nodes, before, strict=True)]
        members = sum(member["in_ring"] for member in owner.verb("members")["members"])
        for node in cluster.nodes[1:]:
            node.kill()
    own, near = busy[0] / IDLE_SECONDS, sum(busy[1:]) / count / IDLE_SECONDS
    text = f"""**Near nodes.** {count} near nodes join one owner, ten at a time, which takes {seconds:.0f} s. The
        owner has a higher priority for the shared cores. When idle, it then uses {own:.1%} of a core,
        and a near node {near:.1%}."""
    return text, [at_least("members afterwards", members, count + 1), at_most("leases that the owner lost", lapses, 0)]


PLAYS = {"restart": restarting, "pauses": pausing, "stop": stopping, "start": starting, "near": crowding}


def main() -> None:
    parser = cluster_arguments(__doc__.splitlines()[0])
    parser.add_argument("--plays", nargs="+", choices=list(PLAYS), default=list(PLAYS), help="what to measure")
    parser.add_argument("--restart-gigabytes", type=float, default=8, help="the items of the node that restarts")
    parser.add_argument("--items", type=int, default=30_000_000, help="the small items of the other large nodes")
    parser.add_argument("--nodes", type=int, default=30, help="the size of the cluster that starts")
    parser.add_argument("--near-nodes", type=int, default=100, help="the near nodes that join one owner")
    options = parser.parse_args()
    blocks, verdicts = [], []
    for name in options.plays:
        progress(name)
        text, found = PLAYS[name](options)
        print(" ".join(text.split()))
        head, _, rest = text.partition("\n- ")
        blocks += [head, rest and f"- {rest}"]
        verdicts += found
    write_page(options, "Large nodes", ["Every node has one thread.", *blocks])
    conclude("large_node", options, {}, verdicts)


if __name__ == "__main__":
    main()
