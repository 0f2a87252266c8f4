#!/usr/bin/env python3
"""Clusters of real nodes: what a forwarded get costs, and how long a death is felt.

    Benchmarks/Scenarios/cluster.py [--deaths 20] [--markdown FILE]

Forwarding: a node that owns nothing sends all to one that owns everything; the processor time of both per get,
beside a get of the owner itself and of a node that is alone, and beside nutcracker in front of memcached where
both are installed; all in turn, in one run. Deaths: three nodes, one of them is killed (-9); how long until its
death is known and until every key can be written again.
"""

import json
import os
import shutil
import socket
import statistics
import subprocess
import sys
import tempfile
import time
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
sys.path[:0] = [str(ROOT / "Benchmarks"), str(ROOT / "Tests/Support")]

from blackbox.certificates import Authority  # noqa: E402
from blackbox.cluster import Cluster  # noqa: E402
from blackbox.faults import await_balance  # noqa: E402
from blackbox.servers import Server, kiln_binary  # noqa: E402
from blackbox.waiting import wait_until  # noqa: E402
from common.page import write_page  # noqa: E402
from common.report import cluster_arguments  # noqa: E402
from common.targets import at_most, conclude, of_deaths  # noqa: E402

KEYS = "20000"
#: CPU time of a forwarded get on both nodes, divided by that of a get on the owner.
FORWARDING_TARGET = 1.7


def processor_seconds(pid: int) -> float:
    fields = Path(f"/proc/{pid}/stat").read_text().rsplit(")", 1)[1].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def cost(server: str, pids: list[int], seconds: float, pipeline: int, keys: int = 1) -> tuple[float, float]:
    """Microseconds of all the servers' processor time per get, and the median latency."""
    before = sum(processor_seconds(pid) for pid in pids)
    done = subprocess.run(
        [
            kiln_binary(), "bench", "load", "--server", server, "--clients", "16" if pipeline * keys > 1 else "1",
            "--ratio", "0:1", "--pipeline", str(pipeline), "--mget", str(keys), "--key-count", KEYS,
            "--time", str(seconds), "--warmup", "0", "--quiet", "-o", "json",
        ],
        check=False, capture_output=True, text=True,
    )
    # Exit code 1 with results: the generator was the bottleneck, which does not change the CPU time per get.
    if done.returncode not in (0, 1) or not done.stdout:
        sys.exit(f"kiln bench: exit {done.returncode}\n{done.stderr}")
    spent = sum(processor_seconds(pid) for pid in pids) - before
    reads = next(o for o in json.loads(done.stdout)["runs"][0]["operations"] if o["operation"] in ("get", "mget"))
    if reads["hit_ratio"] < 0.99:
        sys.exit(f"{server}: hit ratio {reads['hit_ratio']:.3f} although all keys were stored")
    return spent / reads["requests"] * 1e6, reads["latency_ns"]["p50"] / 1000


def preload(server: str) -> None:
    done = subprocess.run(
        [kiln_binary(), "bench", "load", "--server", server, "--key-count", KEYS, "--load", "--time", "1", "--quiet"],
        check=False, capture_output=True, text=True,
    )
    # 1 says that the figures are not the server's own: only the keys are wanted here.
    assert done.returncode in (0, 1), done.stderr


def encrypted(folder: Path) -> list[str]:
    """One certificate for both nodes: whose it is costs nothing."""
    authority = Authority(folder)
    certificate, key = authority.sign("both", "DNS:n0,DNS:n1")
    return ["--peer-tls-cert", str(certificate), "--peer-tls-key", str(key),
            "--peer-tls-ca", str(authority.certificate)]


def forwarding(rounds: int, seconds: float) -> tuple[list[str], dict[str, list[tuple[float, ...]]], float]:
    """Returns the page's blocks, each path's three figures in each round, and the cost of forwarding as a ratio."""
    rows: dict[str, list[tuple[float, ...]]] = {}
    with (
        tempfile.TemporaryDirectory() as folder,
        Server("kiln", "-t", "1", "-m", "64") as alone,
        Cluster([1, 0]) as pair,
        Cluster([1, 1]) as halves,
        Cluster([1, 0], *encrypted(Path(folder))) as secret,
    ):
        owner, router = pair.nodes
        setups = {
            "a standalone node": (alone.name, [alone.process.pid]),
            "the owner itself": (owner.name, [owner.process.pid]),
            "through a node that owns nothing": (router.name, [owner.process.pid, router.process.pid]),
            "the same over TLS": (secret.nodes[1].name, [node.process.pid for node in secret.nodes]),
            "through one of two that share the keys": (
                halves.nodes[0].name, [node.process.pid for node in halves.nodes],
            ),
        }
        proxy = Proxy.start()
        if proxy:
            setups["memcached itself"] = (proxy.memcached.name, [proxy.memcached.process.pid])
            setups["memcached through nutcracker"] = (
                f"127.0.0.1:{proxy.port}", [proxy.memcached.process.pid, proxy.process.pid],
            )
        for name, (server, _) in setups.items():
            if "nutcracker" not in name:  # Its memcached has been loaded directly.
                preload(server)
        for _ in range(rounds):
            for name, (server, pids) in setups.items():
                deep = cost(server, pids, seconds, 16)
                rows.setdefault(name, []).append(
                    (deep[0], cost(server, pids, seconds, 1)[1], cost(server, pids, seconds, 1, keys=50)[0])
                )
        if proxy:
            proxy.stop()
    lines = [
        "| path of a get | CPU per get, depth 16 | median latency, depth 1 | CPU per get of 50 keys |",
        "|---|---:|---:|---:|",
    ]
    for name, figures in rows.items():
        cpu = statistics.median(f[0] for f in figures)
        latency = statistics.median(f[1] for f in figures)
        many = statistics.median(f[2] for f in figures)
        lines.append(f"| {name} | {cpu:.2f} us | {latency:.0f} us | {many:.0f} us |")
    local = statistics.median(f[0] for f in rows["the owner itself"])
    far = statistics.median(f[0] for f in rows["through a node that owns nothing"])
    ratios = [
        dark[0] / plain[0]
        for dark, plain in zip(rows["the same over TLS"], rows["through a node that owns nothing"], strict=True)
    ]
    summary = f"""A forwarded get costs {far / local:.2f} times a get on the owner. It needs a second node's work and six
        socket calls instead of two. Over TLS it costs {statistics.median(ratios):.2f} times the plain forwarded get
        ({min(ratios):.2f} to {max(ratios):.2f} in {rounds} pairs)."""
    return ["\n".join(lines), summary], rows, far / local


class Proxy:
    """nutcracker in front of memcached."""

    @classmethod
    def start(cls) -> "Proxy | None":
        if not shutil.which("nutcracker") or not shutil.which("memcached"):
            return None
        return cls()

    def __init__(self) -> None:
        self.memcached = Server("memcached", "-t", "1", "-m", "64")
        with socket.create_server(("127.0.0.1", 0)) as free, socket.create_server(("127.0.0.1", 0)) as other:
            self.port = free.getsockname()[1]
            report = other.getsockname()[1]
        self.directory = Path(tempfile.mkdtemp(prefix="nutcracker-"))
        (self.directory / "c.yml").write_text(
            f"pool:\n  listen: 127.0.0.1:{self.port}\n  hash: fnv1a_64\n  distribution: ketama\n"
            f"  servers:\n   - {self.memcached.name}:1\n"
        )
        self.process = subprocess.Popen(
            ["nutcracker", "-c", str(self.directory / "c.yml"), "-s", str(report)],
            stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL,
        )
        wait_until(self._accepts, "nutcracker accepts")

    def _accepts(self) -> bool:
        try:
            socket.create_connection(("127.0.0.1", self.port)).close()
        except OSError:
            return False
        return True

    def stop(self) -> None:
        self.process.kill()
        self.process.wait()
        self.memcached.stop()
        shutil.rmtree(self.directory)


KEYS_WRITTEN = [f"probe-{number}" for number in range(200)]


def refused(cluster: Cluster, number: int) -> int:
    with cluster.nodes[number].connect() as connection:
        connection.send(b"".join(f"set {key} 0 0 1\r\nx\r\n".encode() for key in KEYS_WRITTEN))
        return sum(connection.read_line() != b"STORED" for _ in KEYS_WRITTEN)


def deaths(count: int) -> tuple[list[str], dict[str, dict[str, list[float]]]]:
    """The table, and how long each death was felt, in seconds."""
    lines = ["| killed node | suspected: median / worst | every key writable: median / worst |", "|---|---:|---:|"]
    found = {}
    for victim in ("leader", "follower"):
        known: list[float] = []
        taken: list[float] = []
        for _ in range(count):
            # A cluster of its own for each death: one who dies often is kept out for longer each time.
            with Cluster([1, 1, 1]) as cluster:
                leader = cluster.leader()
                number = leader if victim == "leader" else (leader + 1) % 3
                asked = (number + 1) % 3
                cluster.nodes[number].kill()
                start = time.monotonic()

                def doubted(asked: int = asked, number: int = number, cluster: Cluster = cluster) -> bool:
                    members = cluster.nodes[asked].verb("members")["members"]
                    return members[number]["state"] != "alive"

                wait_until(doubted, "it is doubted")
                known.append(time.monotonic() - start)
                wait_until(lambda asked=asked, cluster=cluster: refused(cluster, asked) == 0, "every key is writable")
                taken.append(time.monotonic() - start)
        found[victim] = {"suspected_s": known, "writable_s": taken}
        lines.append(
            f"| {victim} ({count} times) | {statistics.median(known):.2f} / {max(known):.2f} s"
            f" | {statistics.median(taken):.2f} / {max(taken):.2f} s |"
        )
    return lines, found


def idle() -> list[float]:
    """Measures the processor time of three idle nodes, in percent of a core."""
    with Cluster([1, 1, 1]) as cluster:
        # New members first get their part of the keys.
        await_balance(cluster)
        time.sleep(3)
        before = [node.cpu_seconds() for node in cluster.nodes]
        time.sleep(20)
        return [(node.cpu_seconds() - first) / 20 * 100 for node, first in zip(cluster.nodes, before, strict=True)]


def main() -> None:
    parser = cluster_arguments(__doc__.splitlines()[0])
    parser.add_argument("--deaths", type=int, default=20, help="of a leader, and as many of a follower")
    parser.add_argument("--rounds", type=int, default=5, help="measurements of each path of a get")
    parser.add_argument("--seconds", type=float, default=3, help="length of a measurement")
    options = parser.parse_args()
    costs, paths, ratio = forwarding(options.rounds, options.seconds)
    felt, times = deaths(options.deaths)
    spent = idle()
    shares = ", ".join(f"{share:.1f} %" for share in spent)
    results = [costs[0], "\n".join(felt), f"Three idle nodes use {shares} of a core."]
    verdicts = [at_most("CPU time of a forwarded get / a get on the owner", ratio, FORWARDING_TARGET)]
    for victim, found in times.items():
        verdicts += of_deaths(victim, found["suspected_s"], found["writable_s"])
    print("\n\n".join(results))
    write_page(options, "The cost of forwarding, of a death, and of an idle cluster", [
        "## What a forwarded get costs",
        f"""Each node has one thread. The load reads {int(KEYS):,} keys with 100-byte values; depth is the pipeline
        length. CPU time is that of all servers involved. Figures are medians of {options.rounds} runs of
        {options.seconds:g} s.""",
        *costs,
        "## How long a death affects clients",
        "Each time, one node of a new cluster of three is killed with `kill -9`.",
        results[1],
        "## Idle cluster",
        results[2],
        "## Targets",
    ])
    conclude("cluster", options, {"cpu_and_latency_us": paths, "deaths": times, "idle_percent": spent}, verdicts)


if __name__ == "__main__":
    main()
