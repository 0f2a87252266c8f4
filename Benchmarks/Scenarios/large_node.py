#!/usr/bin/env python3
"""A large node's restart in place, and its longest pauses. It needs about 12 GiB of memory."""

import argparse
import os
import socket
import struct
import sys
import threading
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
sys.path[:0] = [str(ROOT / "Benchmarks"), str(ROOT / "Tests/Support")]
from blackbox.restarting import restart  # noqa: E402
from blackbox.servers import Server  # noqa: E402
from common.costs import GENERATOR_CPUS, SERVER_CPUS, bench, cpu_seconds  # noqa: E402
from common.page import write_page  # noqa: E402
from common.report import arguments, progress  # noqa: E402
from common.targets import Verdict, at_least, at_most, conclude  # noqa: E402

#: The memory that an item with a value of 100 bytes takes, with its share of the index.
SMALL_BYTES = 145
#: Python has no name for this socket option.
SO_TIMESTAMPNS = 35
Result = tuple[str, list[Verdict]]


def data(keys: int, size: int) -> list[str]:
    return ["--key-count", str(keys), "--value-size", str(size), "--warmup", "0", "--keys", "uniform"]


def fill(node: Server, keys: int, size: int) -> None:
    words = ["--load", "--clients", "4", "--ratio", "0:1", "--requests", "4"]
    bench(node.name, [*data(keys, size), *words], GENERATOR_CPUS)


def items(node: Server) -> int:
    return int(node.statistics()["curr_items"])


def read_cost(node: Server, keys: int, size: int) -> float:
    """Returns the median CPU time of a pipelined read, in microseconds."""
    costs = []
    for _ in range(5):
        before = cpu_seconds(node.process.pid)
        words = [*data(keys, size), "--ratio", "0:1", "--pipeline", "16", "--time", "1"]
        run = bench(node.name, words, GENERATOR_CPUS)
        costs.append((cpu_seconds(node.process.pid) - before) * 1e6 / int(run["requests"]))
    return sorted(costs)[2]


def pin(node: Server) -> None:
    """Gives a node's event loop a core of its own."""
    for task in Path(f"/proc/{node.process.pid}/task").iterdir():
        is_loop = (task / "comm").read_text().startswith("kiln-loop")
        os.sched_setaffinity(int(task.name), SERVER_CPUS if is_loop else GENERATOR_CPUS)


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
        os.sched_setaffinity(0, GENERATOR_CPUS)
        waits = {"the index grows": reply_times(node, lambda: bench(node.name, writes, GENERATOR_CPUS))}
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


PLAYS = {"restart": restarting, "pauses": pausing}


def main() -> None:
    parser = arguments(__doc__.splitlines()[0])
    parser.add_argument("--plays", nargs="+", choices=list(PLAYS), default=list(PLAYS), help="what to measure")
    parser.add_argument("--restart-gigabytes", type=float, default=8, help="the items of the node that restarts")
    parser.add_argument("--items", type=int, default=30_000_000, help="the small items for the pauses")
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
