#!/usr/bin/env python3
"""Deleting all keys that begin alike: how long it takes on one node, on three under load, and in Redis.

    Benchmarks/Scenarios/flush.py [--keys 1000000] [--flushed 100000] [--rounds 5] [--markdown FILE]

A tenth of the keys goes by `kiln flush`, first on a node that is alone, then on three that answer reads all the while. When the
answer is there every key is asked for on every node: none may be found. Beside it the same keys go from Debian's Redis by SCAN
and UNLINK, a thousand at a time, as its manual has it; without `redis-server` that is left out.
"""

import shutil
import socket
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
sys.path[:0] = [str(ROOT / "Benchmarks"), str(ROOT / "Tests/Support")]

from blackbox.cluster import Cluster  # noqa: E402
from blackbox.servers import Server, kiln_binary  # noqa: E402
from common.client import Client  # noqa: E402
from common.redis import RedisServer  # noqa: E402
from common.page import write_page  # noqa: E402
from common.report import cluster_arguments, progress, spread  # noqa: E402
from common.targets import at_most, conclude  # noqa: E402

GONE, KEPT = "gone:", "kept:"
VALUE_BYTES = 100
READS_PER_SECOND = 10_000
#: Keys in one request of the check, and in one step of Redis' SCAN.
KEYS_PER_REQUEST = 1_000


def bench(servers: list[Server], prefix: str, keys: int, *words: str) -> list[str]:
    """The command line of `kiln bench` for keys `PREFIX0`, `PREFIX1` and so on."""
    names = ",".join(server.name for server in servers)
    return [
        str(kiln_binary()), "bench", "load", "--server", names, "--key-prefix", prefix, "--key-count", str(keys),
        "--value-size", str(VALUE_BYTES), "--warmup", "0", "--quiet", "-o", "json", *words,
    ]


def store(servers: list[Server], prefix: str, keys: int) -> None:
    words = bench(servers, prefix, keys, "--load", "--clients", "4", "--requests", "4", "--ratio", "0:1")
    # An exit code of 1 says that four requests are no measurement; whether all keys are there is looked at later.
    subprocess.run(words, check=False, stdout=subprocess.DEVNULL, timeout=900)


@contextmanager
def readers(servers: list[Server], keys: int) -> Iterator[None]:
    """Clients that read the keys all the while, through all nodes."""
    rate = ["--rate", str(READS_PER_SECOND), "--ratio", "0:1", "--clients", "30", "--time", "3600"]
    process = subprocess.Popen(bench(servers, GONE, keys, *rate), stdout=subprocess.DEVNULL)
    try:
        time.sleep(1)
        yield
        assert process.poll() is None, "the readers have ended"
    finally:
        process.terminate()
        process.wait(30)


def found(client: Client, prefix: str, keys: int) -> int:
    """How many of the keys a node still answers."""
    count = 0
    for start in range(0, keys, KEYS_PER_REQUEST):
        names = (f"{prefix}{number}" for number in range(start, min(keys, start + KEYS_PER_REQUEST)))
        client.send(f"get {' '.join(names)}\r\n".encode())
        count += client.until(b"END\r\n").count(b"VALUE ")
    return count


def flush(client: Client) -> float:
    """Milliseconds until the node says that all keys are gone."""
    start = time.perf_counter()
    client.send(f"kiln flush {GONE}*\r\n".encode())
    answer = client.until(b"\r\n")
    passed = time.perf_counter() - start
    if not answer.startswith(b"VALUE "):
        sys.exit(f"kiln flush: {answer.decode()}")
    return passed * 1e3


def measure(servers: list[Server], options: object, around: Callable) -> dict[str, object]:
    """Times of some flushes through the first node, and what was found afterwards on any."""
    store(servers, KEPT, options.keys - options.flushed)
    times, old = [], 0
    for _ in range(options.rounds):
        store(servers, GONE, options.flushed)
        clients = [Client(server.port) for server in servers]
        before = found(clients[0], GONE, options.flushed)
        if before < options.flushed * 0.99:
            sys.exit(f"only {before} of {options.flushed} keys are there before the flush")
        with around(servers, options.flushed):
            times.append(flush(clients[0]))
            old += sum(found(client, GONE, options.flushed) for client in clients)
        for client in clients:
            client.socket.close()
        progress(f"{len(servers)} nodes: {times[-1]:.2f} ms, {old} old values")
    with Client(servers[0].port) as client:
        kept = found(client, KEPT, min(10_000, options.keys - options.flushed))
    return {"ms": spread(times), "old": old, "kept": kept / min(10_000, options.keys - options.flushed)}


class RedisClient:
    """One connection that sends commands in Redis' protocol."""

    def __init__(self, port: int):
        self.socket = socket.create_connection(("127.0.0.1", port), timeout=60)
        self.replies = self.socket.makefile("rb")

    @staticmethod
    def command(*words: bytes) -> bytes:
        return b"*%d\r\n" % len(words) + b"".join(b"$%d\r\n%b\r\n" % (len(word), word) for word in words)

    def reply(self) -> object:
        line = self.replies.readline()
        kind, rest = line[:1], line[1:-2]
        if kind == b"*":
            return [self.reply() for _ in range(int(rest))]
        if kind == b"$":
            return self.replies.read(int(rest) + 2)[:-2]
        if kind == b"-":
            sys.exit(f"redis: {rest.decode()}")
        return rest

    def ask(self, *words: bytes) -> object:
        self.socket.sendall(self.command(*words))
        return self.reply()

    def store(self, prefix: str, keys: int) -> None:
        value = b"x" * VALUE_BYTES
        for start in range(0, keys, KEYS_PER_REQUEST):
            names = [f"{prefix}{number}".encode() for number in range(start, min(keys, start + KEYS_PER_REQUEST))]
            self.socket.sendall(b"".join(self.command(b"SET", name, value) for name in names))
            for _ in names:
                self.reply()

    def flush(self, prefix: str) -> float:
        """Milliseconds that SCAN and UNLINK take for all keys that begin so."""
        start, cursor = time.perf_counter(), b"0"
        while True:
            cursor, names = self.ask(
                b"SCAN", cursor, b"MATCH", f"{prefix}*".encode(), b"COUNT", b"%d" % KEYS_PER_REQUEST
            )
            if names:
                self.ask(b"UNLINK", *names)
            if cursor == b"0":
                return (time.perf_counter() - start) * 1e3


def measure_redis(options: object) -> dict[str, object] | None:
    if shutil.which("redis-server") is None:
        return None
    server = RedisServer("Redis", memory_mb=1024)
    try:
        client = RedisClient(server.port)
        client.store(KEPT, options.keys - options.flushed)
        times = []
        for _ in range(options.rounds):
            client.store(GONE, options.flushed)
            times.append(client.flush(GONE))
            progress(f"Redis: {times[-1]:.2f} ms")
        return {"ms": spread(times)}
    finally:
        server.stop()


@contextmanager
def nobody(*_: object) -> Iterator[None]:
    yield


def main() -> None:
    parser = cluster_arguments(__doc__.splitlines()[0])
    parser.add_argument("--keys", type=int, default=1_000_000, help="stored in all")
    parser.add_argument("--flushed", type=int, default=100_000, help="of these, the ones that are deleted")
    parser.add_argument("--rounds", type=int, default=5, help="flushes of each kind; the slowest counts")
    options = parser.parse_args()
    memory = str(max(64, options.keys // 2_000))
    lone = Server("kiln", "-t", "1", "-m", memory)
    try:
        alone = measure([lone], options, nobody)
    finally:
        lone.stop()
    with Cluster([1, 1, 1], "-m", memory) as cluster:
        together = measure(cluster.nodes, options, readers)
    redis = measure_redis(options)
    rows = [("one node", alone), (f"three nodes under {READS_PER_SECOND:,} reads/s", together)]
    rows += [("Redis, SCAN and UNLINK", redis)] if redis else []
    lines = ["| system | median | slowest |", "|---|---:|---:|"]
    lines += [f"| {name} | {one['ms']['median']:.2f} ms | {one['ms']['high']:.2f} ms |" for name, one in rows]
    print("\n".join(lines))
    verdicts = [
        at_most("one node: milliseconds", alone["ms"]["high"], 10),
        at_most("three nodes under load: milliseconds", together["ms"]["high"], 200),
        at_most("stale values afterwards", alone["old"] + together["old"], 0),
        at_most("other keys lost", 1 - min(alone["kept"], together["kept"]), 0.01),
    ]
    write_page(options, "Deleting keys by prefix", [
        f"""Time to delete {options.flushed:,} of {options.keys:,} keys, over {options.rounds} runs. After each
        `kiln flush`, every deleted key is read through every node, and none may be found.""",
        "\n".join(lines),
    ])
    conclude("flush", options, {"one node": alone, "three nodes": together, "redis": redis}, verdicts)


if __name__ == "__main__":
    main()
