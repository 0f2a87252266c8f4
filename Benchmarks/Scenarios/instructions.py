#!/usr/bin/env python3
"""Instructions that a get costs, counted by callgrind: ours beside another build of it.

    Benchmarks/Scenarios/instructions.py --former PROGRAM [--requests 4000]

Times of one build differ by a fifth from run to run; instructions don't. A get is answered by a node that is alone, by one
that remembers 4,096 flushed prefixes, by one whose items lie in a memory file, by the member that owns the key, from a copy,
and through a node that has to ask the owner, where both nodes are counted.
What the loops execute without requests in the same time is taken off.
"""

import os
import re
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
sys.path[:0] = [str(ROOT / "Benchmarks"), str(ROOT / "Tests/Support")]

from blackbox.cluster import Cluster  # noqa: E402
from blackbox.servers import Server  # noqa: E402
from common.client import Client  # noqa: E402
from common.report import cluster_arguments, progress, table  # noqa: E402
from common.targets import at_most, conclude  # noqa: E402

KEYS = 100
VALUE = b"v" * 100
#: Requests before anything is counted: memory is touched, paths are known to the caches of the program itself.
WARM_UP = 500
PREFIXES = 4_096
ADDRESS_SPACE_KIB = 50 << 20


class Counted:
    """A program whose servers run under callgrind, one file for each thread that counts."""

    def __init__(self, program: Path, directory: Path):
        self.directory = directory / program.name
        self.directory.mkdir()
        plain = self.directory / "kiln"
        # callgrind can't read all debug information that Swift writes.
        subprocess.run(["strip", "--strip-debug", "-o", str(plain), str(program)], check=True)
        self.wrapper = self.directory / "counted"
        self.wrapper.write_text(
            "#!/bin/sh\n"
            # A node whose addresses are limited reserves few of them; callgrind has not as many as the kernel.
            f"ulimit -v {ADDRESS_SPACE_KIB}\n"
            "exec valgrind --quiet --tool=callgrind --separate-threads=yes"
            f" --callgrind-out-file={self.directory}/out.%p {plain} \"$@\"\n")
        self.wrapper.chmod(0o755)

    @contextmanager
    def use(self) -> Iterator[None]:
        """Has the nodes of the tests' modules started under callgrind."""
        before = os.environ.get("KILN_BINARY")
        os.environ["KILN_BINARY"] = str(self.wrapper)
        try:
            yield
        finally:
            if before is None:
                del os.environ["KILN_BINARY"]
            else:
                os.environ["KILN_BINARY"] = before

    def during(self, nodes: list[Server], work: Callable[[], None]) -> list[dict[int, int]]:
        """Instructions of each node's threads while something happens."""
        for node in nodes:
            self._control("--zero", node)
        work()
        return [self._dump(node) for node in nodes]

    def _control(self, what: str, node: Server) -> None:
        subprocess.run(["callgrind_control", what, str(node.process.pid)], check=True, capture_output=True)

    def _dump(self, node: Server) -> dict[int, int]:
        old = set(self.directory.glob("out.*"))
        self._control("--dump", node)
        totals = {}
        for file in set(self.directory.glob(f"out.{node.process.pid}*")) - old:
            text = file.read_text(errors="replace")
            thread = re.search(r"^thread: (\d+)", text, re.MULTILINE)
            total = re.search(r"^(?:totals|summary): (\d+)", text, re.MULTILINE)
            if thread and total:
                totals[int(thread.group(1))] = int(total.group(1))
        assert totals, f"callgrind wrote nothing for {node.process.pid}"
        return totals


def per_request(counted: Counted, nodes: list[Server], requests: int, ask: Callable[[int], None]) -> float:
    """Instructions of the nodes' busiest threads for one request."""
    ask(WARM_UP)
    began = time.monotonic()
    busy = counted.during(nodes, lambda: ask(requests))
    took = time.monotonic() - began
    idle = counted.during(nodes, lambda: time.sleep(took))
    total = 0
    for working, resting in zip(busy, idle, strict=True):
        thread = max(working, key=working.__getitem__)
        total += working[thread] - resting.get(thread, 0)
    return total / requests


def reader(node: Server, keys: list[str]) -> Callable[[int], None]:
    """One client that reads keys one after the other."""
    client = Client(node.port)
    for key in keys:
        assert client.set(key.encode(), VALUE) == b"STORED", key

    def ask(requests: int) -> None:
        for number in range(requests):
            assert client.get(keys[number % len(keys)].encode()) == VALUE

    return ask


def alone(counted: Counted, requests: int, *flags: str, prefixes: int = 0) -> float:
    """A get that a node without others answers."""
    node = Server("kiln", "-t", "1", "-m", "64", *flags)
    try:
        ask = reader(node, [f"key{number}" for number in range(KEYS)])
        with Client(node.port) as client:
            for number in range(prefixes):
                client.send(f"kiln flush gone{number}:*\r\n".encode())
                client.until(b"\r\n")
        return per_request(counted, [node], requests, ask)
    finally:
        node.stop()


def forwarded(counted: Counted, requests: int) -> float:
    """A get through a node that has to ask the owner, on both together."""
    with Cluster([1, 1], "--hot-keys", "off") as cluster:
        owners = cluster.owners([f"key{number}" for number in range(4 * KEYS)])
        keys = [key for key, owner in owners.items() if owner == 1][:KEYS]
        return per_request(counted, cluster.nodes, requests, reader(cluster.nodes[0], keys))


def owned(counted: Counted, requests: int) -> float:
    """A get that a hashing client sends to the member that owns its key."""
    with Cluster([1, 1, 1], "--client-hash", "crc32-mod-3") as cluster:
        owners = cluster.owners([f"key{number}" for number in range(5 * KEYS)])
        keys = [key for key, owner in owners.items() if owner == 1][:KEYS]
        return per_request(counted, [cluster.nodes[1]], requests, reader(cluster.nodes[1], keys))


def copied(counted: Counted, requests: int) -> float:
    """A get that a node answers from its copy of another node's key."""
    with Cluster([1, 1]) as cluster:
        owners = cluster.owners([f"key{number}" for number in range(KEYS)])
        key = next(key for key, owner in owners.items() if owner == 1)
        holder = cluster.nodes[0]
        ask = reader(holder, [key])
        holder.verb(f"hotkeys pin {key} copies=1")
        time.sleep(2)
        figure = per_request(counted, [holder], requests, ask)
        assert int(holder.statistics("cluster")["cluster_copy_reads"]) > 0.9 * requests
        return figure


def cases(counted: Counted, requests: int, directory: Path, *, all_of_them: bool) -> dict[str, float]:
    """Instructions of a get in each case."""
    with counted.use():
        figures = {"alone": alone(counted, requests)}
        progress(f"alone {figures['alone']:.0f}")
        figures["forwarded"] = forwarded(counted, requests)
        progress(f"forwarded {figures['forwarded']:.0f}")
        figures["owned"] = owned(counted, requests)
        progress(f"owned {figures['owned']:.0f}")
        figures["copied"] = copied(counted, requests)
        progress(f"copied {figures['copied']:.0f}")
        if all_of_them:
            figures["prefixes"] = alone(counted, requests, prefixes=PREFIXES)
            progress(f"prefixes {figures['prefixes']:.0f}")
            figures["memory file"] = alone(counted, requests, "-e", str(directory / "items"))
            progress(f"memory file {figures['memory file']:.0f}")
        return figures


def main() -> None:
    parser = cluster_arguments(__doc__)
    parser.add_argument("--former", type=Path, required=True, help="the program it is held against")
    parser.add_argument("--requests", type=int, default=4_000, help="gets that are counted in each case")
    options = parser.parse_args()
    directory = Path(tempfile.mkdtemp(prefix="kiln-instructions-", dir="/dev/shm"))
    try:
        (directory / "former").mkdir()
        former = cases(Counted(options.former, directory / "former"), options.requests, directory, all_of_them=False)
        ours = cases(Counted(Path(options.ours), directory), options.requests, directory, all_of_them=True)
    finally:
        shutil.rmtree(directory, ignore_errors=True)
    table(["instructions of a get", "former", "ours"],
          [[name, f"{former[name]:.0f}" if name in former else "-", f"{figure:.0f}"] for name, figure in ours.items()])
    conclude("instructions", options, {"former": former, "ours": ours}, [
        at_most("a get of a node alone, by the former build's", ours["alone"] / former["alone"], 1.005),
        at_most("a forwarded get on both nodes, by the former build's", ours["forwarded"] / former["forwarded"], 1.01),
        at_most("a member's own key, by the former build's", ours["owned"] / former["owned"], 1.01),
        at_most("a read from a copy, by the former build's", ours["copied"] / former["copied"], 1.01),
        at_most("4,096 flushed prefixes, by none", ours["prefixes"] / ours["alone"], 1.10),
        at_most("items in a memory file, by none", ours["memory file"] / ours["alone"], 1.02),
    ])


if __name__ == "__main__":
    main()
