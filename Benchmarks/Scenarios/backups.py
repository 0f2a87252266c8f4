#!/usr/bin/env python3
"""Kiln's backups next to Valkey's replicas: lost increments, failover time, and the cost of a write.

    Benchmarks/Scenarios/backups.py [--rounds 5] [--markdown FILE]

It needs root, and `valkey-server` and `valkey-cli` on the path or in `VALKEY_DIRECTORY`.
"""

import itertools
import signal
import socket
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
sys.path[:0] = [str(ROOT / "Benchmarks"), str(ROOT / "Tests/Support")]

from blackbox.cluster import Cluster  # noqa: E402
from blackbox.network import Network, NetworkCluster  # noqa: E402
from blackbox.restarting import free_port  # noqa: E402
from blackbox.waiting import wait_until  # noqa: E402
from common import valkey  # noqa: E402
from common.page import show_table, write_page  # noqa: E402
from common.report import arguments, in_turn, progress  # noqa: E402
from common.targets import at_most, conclude  # noqa: E402

COUNTERS = 12
INCREMENT_SECONDS = 0.01
#: Longer than the 15 s after which Valkey begins a failover.
OUTAGE_SECONDS = 22.0
FAULTS = ("killed", "paused", "cut off")
WRITE_SECONDS, VALUE = 1.5, b"x" * 100

Address = tuple[str, int]


@dataclass
class Timing:
    """The settings that decide how soon a lost machine is replaced. Kiln always has its defaults."""

    valkey_timeout_milliseconds: int
    client_timeout_seconds: float


TIMINGS = {"default": Timing(15_000, 4.0), "short": Timing(1_000, 1.0)}


@dataclass
class System:
    """Three machines, of which the first one fails."""

    network: Network
    addresses: list[Address]
    victims: list["subprocess.Popen[bytes]"]
    increment: bytes
    timing: Timing


@contextmanager
def kiln_system(timing: Timing) -> Iterator[System]:
    """Runs three nodes that back up every counter."""
    with tempfile.NamedTemporaryFile() as key:
        Path(key.name).write_text("5a" * 32)
        cluster = NetworkCluster(3, Path(key.name), "--backup", "count:*")
        with cluster:
            wait_until(lambda: cluster.nodes[0].verb("backup")["is_protected"], "the keys are protected")
            wait_until(lambda: cluster.nodes[0].verb("failover")["in_force"] == "fast", "the failover is fast")
            addresses = [node.address for node in cluster.nodes]
            yield System(cluster.network, addresses, [cluster.nodes[0].process], b"ma count:%d N0 J1 v\r\n", timing)


@contextmanager
def valkey_system(timing: Timing) -> Iterator[System]:
    """Runs three primaries with one replica each."""
    with ExitStack() as stack:
        network = Network(3)
        stack.callback(network.close)
        ports = (valkey.PRIMARY_PORT, valkey.REPLICA_PORT)
        options = ("--cluster-node-timeout", str(timing.valkey_timeout_milliseconds))
        primaries, replicas = ([valkey.start_on(network, n, port, *options) for n in range(3)] for port in ports)
        for server in primaries + replicas:
            stack.callback(server.stop)
        valkey.form_cluster(network, primaries, replicas)
        victims = [primaries[0].process, replicas[0].process]
        yield System(network, [server.address for server in primaries], victims, b"INCR count:%d\r\n", timing)


def count(system: System, number: int, end: float) -> tuple[int, float]:
    """Increments one counter; returns the acknowledged increments that were lost, and the longest wait.

    After an error, the client follows a redirection, or else tries the next machine.
    """
    address, turn = system.addresses[number % 3], number
    lost, last, wait, answered = 0, 0, 0.0, time.monotonic()
    while time.monotonic() < end:
        line = b""
        try:
            with system.network.inside():
                connection = socket.create_connection(address, system.timing.client_timeout_seconds)
            with connection, connection.makefile("rb") as replies:
                while time.monotonic() < end:
                    connection.sendall(system.increment % number)
                    line = replies.readline()
                    if not line.startswith((b":", b"VA ")):
                        break
                    value, now = int(line[1:] if line.startswith(b":") else replies.readline()), time.monotonic()
                    lost, last, wait, answered = lost + max(0, last + 1 - value), value, max(wait, now - answered), now
                    time.sleep(INCREMENT_SECONDS)
        except OSError:
            line = b""  # The machine is gone or silent.
        if line.startswith(b"-MOVED"):
            host, port = line.split()[2].decode().split(":")
            address = (host, int(port))
        else:
            turn += 1
            address = system.addresses[turn % 3]
            time.sleep(5 * INCREMENT_SECONDS)
    return lost, max(wait, end - answered)


def lose_machine(system: System, fault: str) -> tuple[int, float]:
    """Returns the lost increments of all counters, and the longest time without one."""
    end = time.monotonic() + 2 + OUTAGE_SECONDS + 3
    with ThreadPoolExecutor(COUNTERS) as pool:
        counters = [pool.submit(count, system, number, end) for number in range(COUNTERS)]
        time.sleep(2)
        if fault == "cut off":
            system.network.cut([0], [1, 2])
        else:
            for process in system.victims:
                process.send_signal(signal.SIGKILL if fault == "killed" else signal.SIGSTOP)
        time.sleep(OUTAGE_SECONDS)
        system.network.heal()
        for process in system.victims:
            process.send_signal(signal.SIGCONT)
        results = [counter.result() for counter in counters]
    return sum(lost for lost, _ in results), max(wait for _, wait in results)


@dataclass
class Writer:
    """A server that waits for one other, with the processes whose CPU time counts."""

    address: Address
    pids: list[int]
    requests: Sequence[bytes]
    reply: bytes

    def cpu_seconds(self) -> float:
        """Returns the CPU time of all threads so far."""
        files = [file for pid in self.pids for file in Path(f"/proc/{pid}/task").glob("*/schedstat")]
        return sum(int(file.read_text().split()[0]) for file in files) / 1e9

    def measure(self, clients: int) -> tuple[float, float]:
        """Writes over each connection at once; returns the CPU time per write and a round's time, in µs."""
        with ExitStack() as stack:
            sockets = [stack.enter_context(socket.create_connection(self.address)) for _ in range(clients)]
            rounds, before, end = [], self.cpu_seconds(), time.monotonic() + WRITE_SECONDS
            while (start := time.monotonic()) < end:
                for connection, request in zip(sockets, self.requests, strict=False):
                    connection.sendall(request)
                if {connection.recv(len(self.reply), socket.MSG_WAITALL) for connection in sockets} != {self.reply}:
                    sys.exit(f"{self.address} did not confirm a write")
                rounds.append(time.monotonic() - start)
            return (self.cpu_seconds() - before) / len(rounds) / clients * 1e6, statistics.median(rounds) * 1e6


def write_costs(threads: int, rounds: int) -> list[list[float]]:
    """Returns Kiln's and Valkey's CPU time with 32 clients, and latency with one."""
    with ExitStack() as stack:
        cluster = stack.enter_context(Cluster([1, 1, 1], "--backup", "*", threads=threads))
        wait_until(lambda: cluster.nodes[0].verb("backup")["is_protected"], "the keys are protected")
        keys = [key.encode() for key, node in cluster.owners([f"k{n}" for n in range(200)]).items() if node == 0]
        primary = valkey.Valkey(("127.0.0.1", free_port()), "--io-threads", str(threads))
        stack.callback(primary.stop)
        following = ["--io-threads", str(threads), "--replicaof", *map(str, primary.address)]
        replica = valkey.Valkey(("127.0.0.1", free_port()), *following)
        stack.callback(replica.stop)
        replica.await_reply("INFO replication", "master_link_status:up")
        sets = [b"set %b 0 0 %d\r\n%b\r\n" % (key, len(VALUE), VALUE) for key in keys]
        waits = [b"SET %b %b\r\nWAIT 1 0\r\n" % (key, VALUE) for key in keys]
        writers = [
            Writer(cluster.nodes[0].address, [node.process.pid for node in cluster.nodes], sets, b"STORED\r\n"),
            Writer(primary.address, [primary.process.pid, replica.process.pid], waits, b"+OK\r\n:1\r\n"),
        ]
        runs: list[list[tuple[float, float]]] = [[], []]
        for turn in range(rounds):
            for index in in_turn([0, 1], turn):
                runs[index].append((writers[index].measure(32)[0], writers[index].measure(1)[1]))
        return [[statistics.median(figures) for figures in zip(*own, strict=True)] for own in runs]


def main() -> None:
    """Measures both systems, and prints the tables."""
    parser = arguments(__doc__.splitlines()[0])
    parser.add_argument("--rounds", type=int, default=5, help="runs in turn for the cost of a write")
    options = parser.parse_args()
    losses, costs, verdicts = [], [], []
    for (name, timing), fault in itertools.product(TIMINGS.items(), FAULTS):
        results = []
        for start in (kiln_system, valkey_system):
            with start(timing) as system:
                results.append(lose_machine(system, fault))
            progress(f"{name}, {fault}: {results[-1]}")
        (lost, wait), (peer_lost, peer_wait) = results
        losses.append([name, fault, f"{lost:,} / {peer_lost:,}", f"{wait:.1f} / {peer_wait:.1f}"])
        verdicts.append(at_most(f"{name}, {fault}: lost increments", lost, 0))
    for threads in (1, 4):
        (cpu, latency), (peer_cpu, peer_latency) = write_costs(threads, options.rounds)
        costs.append([str(threads), f"{cpu:.1f} / {peer_cpu:.1f}", f"{latency:.0f} / {peer_latency:.0f}"])
        verdicts.append(at_most(f"-t {threads}: CPU time per write, Valkey = 1", cpu / peer_cpu, 1))
        verdicts.append(at_most(f"-t {threads}: latency, Valkey = 1", latency / peer_latency, 1))
    version = subprocess.check_output([valkey.program("server"), "--version"], text=True).split("v=")[1].split()[0]
    default, short = TIMINGS.values()
    blocks = [
        f"""Each cell is Kiln / Valkey {version}, both on three machines. Valkey has one replica for each primary.
        {COUNTERS} clients increment a counter each, every {INCREMENT_SECONDS * 1e3:.0f} ms, while one machine is away
        for {OUTAGE_SECONDS:.0f} s. Clients still reach a machine that is cut off from the others.""",
        f"""With the servers' default timing, clients have a timeout of {default.client_timeout_seconds:.0f} s. The
        short timing is Valkey's `cluster-node-timeout {short.valkey_timeout_milliseconds}`, with clients that
        wait {short.client_timeout_seconds:.0f} s; Kiln keeps its defaults. A client of a paused machine always
        waits that long.""",
        show_table(["timing", "the machine is", "acknowledged increments lost", "longest time without one, s"], losses),
        f"""A `set` of {len(VALUE)} bytes at its owner, and Valkey's `SET` with `WAIT 1`. CPU time is that of all
        servers, with 32 clients; latency is for one client. Medians of {options.rounds} runs in turn.""",
        show_table(["threads", "CPU time per write, µs", "latency, µs"], costs),
    ]
    write_page(options, "How do backups compare with Valkey's replicas?", blocks)
    conclude("backups", options, {"losses": losses, "costs": costs}, verdicts)


if __name__ == "__main__":
    main()
