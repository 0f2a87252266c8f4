#!/usr/bin/env python3
"""A near node and three members next to twemproxy and three memcached, for keys without a copy."""

import shutil
import socket
import subprocess
import sys
import tempfile
from contextlib import ExitStack
from dataclasses import asdict
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
sys.path[:0] = [str(ROOT / "Benchmarks"), str(ROOT / "Tests/Support")]

from blackbox.cluster import Cluster  # noqa: E402
from blackbox.guests import Guest  # noqa: E402
from blackbox.servers import Server  # noqa: E402
from blackbox.waiting import wait_until  # noqa: E402
from common.page import show_table, write_page  # noqa: E402
from common.pairs import Side, compare, method  # noqa: E402
from common.report import cluster_arguments, progress  # noqa: E402
from common.servers import free_port  # noqa: E402
from common.targets import at_most, conclude  # noqa: E402

KEYS = 1_000_000
MEMORY = ("-m", "256")
#: Each load's options, the figure that is compared, and the highest ratio that meets the target.
LOADS = {
    "one connection: median latency of a get": ("--clients 1 --ratio 0:1", "median_us", 0.95),
    "50 connections: CPU time per get": ("--ratio 0:1", "cpu_us", 0.8),
    "50 connections: CPU time per set": ("--ratio 1:0", "cpu_us", 0.8),
    "50 connections: CPU time per get of 20 keys": ("--ratio 0:1 --mget 20", "cpu_us", 0.8),
}


def ready_side(port: int, pids: list[int]) -> Side:
    """Waits for a port, and stores the keys through it."""

    def accepts() -> bool:
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", port)) == 0

    wait_until(accepts, f"port {port} accepts connections")
    side = Side([f"127.0.0.1:{port}"], pids)
    side.store(f"--key-count {KEYS}")
    side.pin()
    return side


def start_kiln(stack: ExitStack) -> tuple[Side, Guest]:
    cluster, port = stack.enter_context(Cluster([1, 1, 1], *MEMORY)), free_port()
    near = stack.enter_context(Guest(cluster.nodes[0].name, "-p", str(port), "-t", "1", "--near-memory", "64"))
    return ready_side(port, [near.process.pid, *(node.process.pid for node in cluster.nodes)]), near


def start_twemproxy(stack: ExitStack, program: str) -> Side:
    pool, port = [stack.enter_context(Server("memcached", "-t", "1", *MEMORY)) for _ in range(3)], free_port()
    folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="kiln-proxy-")))
    listed = "".join(f"   - {server.name}:1\n" for server in pool)
    (folder / "pool.yml").write_text(f"pool:\n  listen: 127.0.0.1:{port}\n  servers:\n{listed}")
    words = ["-c", "pool.yml", "-o", "log", "-a", "127.0.0.1", "-s", str(port + 10_000)]
    proxy = stack.enter_context(subprocess.Popen([program, *words], cwd=folder))
    stack.callback(proxy.terminate)
    return ready_side(port, [proxy.pid, *(server.process.pid for server in pool)])


def main() -> None:
    parser = cluster_arguments(__doc__)
    parser.add_argument("--pairs", type=int, default=41, help="pairs of runs for each load")
    parser.add_argument("--seconds", type=float, default=0.3, help="length of one run")
    options = parser.parse_args()
    program = shutil.which("nutcracker") or shutil.which("/usr/sbin/nutcracker")
    if program is None:
        sys.exit("twemproxy is missing: install Debian's package nutcracker")
    version = subprocess.run([program, "-V"], capture_output=True, text=True, check=True).stderr.split()[2]
    found, rows = {}, []
    with ExitStack() as stack:
        (ours, near), theirs = start_kiln(stack), start_twemproxy(stack, program)
        for name, (load, figure, _) in LOADS.items():
            keys, forwarded = near.count("client_keys"), near.count("forwarded_keys")
            one = compare(ours, theirs, f"--key-count {KEYS} {load}", options.pairs, options.seconds)[figure]
            share = (near.count("forwarded_keys") - forwarded) / (near.count("client_keys") - keys)
            rows.append([name, f"{one.ours:.1f} µs", f"{one.theirs:.1f} µs", one.ratio_text, f"{100 * share:.1f} %"])
            found[name] = one
            progress(f"{name}: {one.ratio_text}")
    blocks = [
        show_table(["load", "Kiln", "twemproxy", "ratio", "keys that Kiln forwarded"], rows),
        f"""One side is `kiln near` with three members, and the other is twemproxy ({version}, default settings) with
        three memcached. The CPU time is that of all four processes. Clients connect over TCP without pipelining, and
        nothing is encrypted. They use {KEYS:,} uniform keys with 100-byte values, in another order for each run, so
        that few have a copy. The near node still fetches one for a key that it has seen before, and the figures include
        that.""",
        method(options.pairs, options.seconds),
    ]
    write_page(options, "Is a near node as fast as a proxy?", blocks)
    verdicts = [at_most(f"{name} / twemproxy's", found[name].ratio, limit) for name, (_, _, limit) in LOADS.items()]
    conclude("proxy", options, {name: asdict(one) for name, one in found.items()}, verdicts)


if __name__ == "__main__":
    main()
