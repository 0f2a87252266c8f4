#!/usr/bin/env python3
"""Locks: how long it takes to have one and give it back, on three nodes, beside etcd and ZooKeeper.

Each system runs three voting nodes on this machine, one after the other, with every write synced to
the same disk. Its clients are as light as Python allows: a socket for Kiln, bare gRPC calls with
ready bytes for etcd's own lock service, kazoo's lock for ZooKeeper. `ETCD` names etcd's program and
`ZOOKEEPER_CLASSPATH` ZooKeeper's jars; a system that is not there is left out. Needs `grpcio` and
`kazoo`.
"""

import os
import re
import shutil
import socket
import subprocess
import sys
import tempfile
import threading
import time
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1]))
from common.page import show_table, write_page
from common.report import add_markdown_option, arguments, progress
from common.targets import at_least, conclude

TOGETHER = 16
START_SECONDS = 60.0
TTL = 30


def free_port() -> int:
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        return probe.getsockname()[1]


def version_of(*words) -> str:
    """Returns the first version number that a command prints."""
    return re.search(r"\d+\.\d+\.\d+", subprocess.check_output(words, text=True))[0]


class System:
    """Three nodes of one system and their directory."""

    name = ""

    def __init__(self):
        self.directory = Path(tempfile.mkdtemp(prefix="locks-", dir=os.environ.get("LOCKS_DIR")))
        self.processes = []
        self.ports = [free_port() for _ in range(3)]

    def run(self, words, number):
        log = (self.directory / f"log{number}").open("wb")
        self.processes.append(
            subprocess.Popen(words, stdout=log, stderr=log, cwd=self.directory))

    def stop(self):
        for process in self.processes:
            process.terminate()
        for process in self.processes:
            try:
                process.wait(15)
            except subprocess.TimeoutExpired:
                process.kill()
                process.wait()
        shutil.rmtree(self.directory, ignore_errors=True)

    def client(self, number):
        """A function that has the lock `number` and gives it back, by a connection of its own."""
        raise NotImplementedError

    def await_ready(self):
        end = time.monotonic() + START_SECONDS
        while True:
            try:
                for number in range(3):
                    self.client(number)()
                return
            except Exception:
                if time.monotonic() > end:
                    raise
                time.sleep(0.5)


class Kiln(System):
    name = "Kiln"

    def __init__(self):
        super().__init__()
        peers = [free_port() for _ in range(3)]
        for number in range(3):
            words = [os.environ["KILN_BINARY"], "serve", "-t", "1", "-p", str(self.ports[number]),
                     "--node-name", f"n{number}", "--peer-listen", f"127.0.0.1:{peers[number]}",
                     "--data-dir", str(self.directory / f"n{number}")]
            if number:
                words += ["--join", f"127.0.0.1:{peers[0]}"]
            self.run(words, number)
            time.sleep(1)
        time.sleep(3)  # Until all three vote.

    def client(self, number):
        connection = socket.create_connection(("127.0.0.1", self.ports[number % 3]), 10)
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        acquire = b"ml lock%d T%d W5000\r\n" % (number, TTL)

        def cycle():
            connection.sendall(acquire)
            answer = connection.recv(100)
            assert answer.startswith(b"HD c"), answer
            connection.sendall(b"mu lock%d C%b\r\n" % (number, answer[4:-2]))
            answer = connection.recv(100)
            assert answer == b"HD\r\n", answer

        return cycle


def varint(value) -> bytes:
    digits = b""
    while value > 127:
        digits += bytes([value & 127 | 128])
        value >>= 7
    return digits + bytes([value])


def field(number, value) -> bytes:
    """A field in Protobuf's wire format."""
    if isinstance(value, int):
        return varint(number << 3) + varint(value)
    return varint(number << 3 | 2) + varint(len(value)) + value


def read_fields(message) -> dict:
    """The top-level fields of a Protobuf message."""
    found, position = {}, 0

    def number():
        nonlocal position
        value, shift = 0, 0
        while True:
            byte = message[position]
            position += 1
            value |= (byte & 127) << shift
            shift += 7
            if byte < 128:
                return value

    while position < len(message):
        key = number()
        if key & 7 == 0:
            found[key >> 3] = number()
        else:
            count = number()
            found[key >> 3] = message[position : position + count]
            position += count
    return found


class Etcd(System):
    name = "etcd"

    def __init__(self):
        super().__init__()
        self.name += " " + version_of(os.environ["ETCD"], "--version")
        peers = [free_port() for _ in range(3)]
        members = ",".join(f"e{n}=http://127.0.0.1:{peers[n]}" for n in range(3))
        for number in range(3):
            client = f"http://127.0.0.1:{self.ports[number]}"
            peer = f"http://127.0.0.1:{peers[number]}"
            self.run(
                [os.environ["ETCD"], "--name", f"e{number}", "--data-dir", f"e{number}",
                 "--listen-client-urls", client, "--advertise-client-urls", client,
                 "--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer,
                 "--initial-cluster", members, "--initial-cluster-state", "new"], number)

    def client(self, number):
        import grpc

        channel = grpc.insecure_channel(f"127.0.0.1:{self.ports[number % 3]}")

        def call(method):
            return channel.unary_unary(method, lambda m: m, lambda m: m)

        lease = read_fields(call("/etcdserverpb.Lease/LeaseGrant")(field(1, TTL), timeout=10))[2]
        lock, unlock = call("/v3lockpb.Lock/Lock"), call("/v3lockpb.Lock/Unlock")
        acquire = field(1, b"lock%d" % number) + field(2, lease)

        def cycle():
            key = read_fields(lock(acquire, timeout=10))[2]
            unlock(field(1, key), timeout=10)

        return cycle


class ZooKeeper(System):
    name = "ZooKeeper"

    def __init__(self):
        super().__init__()
        self.name += " " + version_of(
            "java", "-cp", os.environ["ZOOKEEPER_CLASSPATH"], "org.apache.zookeeper.version.VersionInfoMain")
        peers = [(free_port(), free_port()) for _ in range(3)]
        servers = "".join(f"server.{n + 1}=127.0.0.1:{a}:{b}\n" for n, (a, b) in enumerate(peers))
        for number in range(3):
            data = self.directory / f"z{number}"
            data.mkdir()
            (data / "myid").write_text(str(number + 1))
            settings = data / "zoo.cfg"
            settings.write_text(
                f"tickTime=2000\ninitLimit=10\nsyncLimit=5\ndataDir={data}\nforceSync=yes\n"
                f"clientPortAddress=127.0.0.1\nclientPort={self.ports[number]}\n"
                f"admin.enableServer=false\nmaxClientCnxns=0\n{servers}")
            self.run(
                ["java", "-Xmx512m", "-cp", os.environ["ZOOKEEPER_CLASSPATH"],
                 "org.apache.zookeeper.server.quorum.QuorumPeerMain", str(settings)], number)

    def client(self, number):
        from kazoo.client import KazooClient

        client = KazooClient(f"127.0.0.1:{self.ports[number % 3]}", timeout=TTL)
        client.start(10)
        lock = client.Lock(f"/lock{number}")

        def cycle():
            lock.acquire()
            lock.release()

        return cycle


def work(cycle, seconds) -> list:
    """Repeats a cycle; how long each took."""
    times = []
    now = time.perf_counter()
    end = now + seconds
    while now < end:
        cycle()
        then, now = now, time.perf_counter()
        times.append(now - then)
    return times


def measure(system, seconds) -> list:
    system.await_ready()
    alone = sorted(work(system.client(0), seconds))
    cycles = [system.client(number) for number in range(TOGETHER)]
    together = []
    threads = [
        threading.Thread(target=lambda c=c: together.append(work(c, seconds)))
        for c in cycles
    ]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    assert len(together) == TOGETHER, "a client failed"
    all_times = sorted(t for times in together for t in times)

    def milliseconds(times, share):
        return f"{times[int(len(times) * share)] * 1000:.2f}"

    return [
        system.name, milliseconds(alone, 0.5), milliseconds(alone, 0.99),
        f"{len(alone) / seconds:.0f}", milliseconds(all_times, 0.5),
        milliseconds(all_times, 0.99), f"{len(all_times) / seconds:.0f}"]


def main():
    parser = arguments(__doc__)
    add_markdown_option(parser)
    parser.add_argument("--seconds", type=float, default=8, help="length of a measurement")
    options = parser.parse_args()
    os.environ["KILN_BINARY"] = options.ours
    systems = [Kiln]
    if "ETCD" in os.environ:
        systems.append(Etcd)
    if "ZOOKEEPER_CLASSPATH" in os.environ:
        systems.append(ZooKeeper)
    rows = []
    for kind in systems:
        progress(f"{kind.name}: three nodes")
        system = kind()
        try:
            rows.append(measure(system, options.seconds))
        finally:
            system.stop()
    names = ["system", "p50 ms, 1 client", "p99 ms", "locks/s"]
    names += [f"p50 ms, {TOGETHER} clients", "p99 ms", "locks/s"]
    text = show_table(names, rows)
    # At least as fast as the better one, alone and together.
    verdicts = [
        at_least(f"locks/s with {clients}: Kiln / {row[0]}", int(rows[0][column]) / int(row[column]), 1)
        for row in rows[1:] for clients, column in (("1 client", 3), (f"{TOGETHER} clients", 6))]
    write_page(options, "Locks compared with etcd and ZooKeeper", [
        f"""Time to acquire and release a lock on three voting nodes, all on one machine and syncing to one disk. The
        clients are in Python: a plain socket for Kiln, bare gRPC calls for etcd, and kazoo's lock for ZooKeeper. One
        client runs alone for {options.seconds:g} s, then {TOGETHER} clients with one lock each run for as long.""",
        text,
        """On a machine that is short of CPU, etcd can be faster with a single client. Its leader replicates an entry
        while it syncs it, whereas Kiln's [syncs first](../../docs/internals/consensus.md#rules-of-the-log).""",
    ])
    conclude("locks", options, [dict(zip(names[:4], row)) for row in rows], verdicts)


if __name__ == "__main__":
    main()
