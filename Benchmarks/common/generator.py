"""The load: `kiln bench`, called with a plain description of what to ask and read by its JSON.

Python is too slow to load a fast server, so it only starts what can. The generator is the release
build in this checkout whatever server is measured; `KILN_BENCH` names another one.
"""

import sys
from dataclasses import dataclass

from .costs import GENERATOR_CPUS, bench
from .redis import KEY_BYTES

# Clients of a run that only stores keys.
STORE_CLIENTS = 4


@dataclass(frozen=True)
class Load:
    """Reads of stored keys."""

    depth: int = 1
    connections: int = 50
    keys: int = 1_000_000
    value_bytes: int = 100
    # Operations a second that are due whatever the server does; None: the next follows the answer.
    rate: float | None = None

    @property
    def data(self) -> list[str]:
        """The options that describe its keys and values."""
        return f"--key-count {self.keys} --key-size {KEY_BYTES} --value-size {self.value_bytes}".split()


def store(server, load: Load):
    """Stores every key of a load once."""
    words = f"--load --warmup 0 --clients {STORE_CLIENTS} --requests {STORE_CLIENTS} --ratio 0:1"
    bench(server.name, [*load.data, *words.split()], GENERATOR_CPUS)


def measure(server, load: Load, seconds) -> dict[str, float]:
    """Runs a load: requests a second, the server's CPU and latency percentiles in us.

    Every read must hit, or the figures mean nothing.
    """
    words = f"--clients {load.connections} --pipeline {load.depth} --ratio 0:1 --warmup 0.5 --time {seconds}"
    words += f" --server-pid {server.process.pid}" + (f" --rate {load.rate}" if load.rate else "")
    run = bench(server.name, [*load.data, *words.split()], GENERATOR_CPUS)
    reads = next(one for one in run["operations"] if one["operation"] == "get")
    if reads["hit_ratio"] < 1:
        sys.exit(f"{server.kind}: hit ratio {reads['hit_ratio']} where all keys were stored")
    latency = reads["latency_ns"]
    return {
        "rps": run["rate"], "srv_us/req": run["server_cpu_s_per_request"] * 1e6,
        "p50_us": latency["p50"] / 1e3, "p99_us": latency["p99"] / 1e3,
        "p999_us": latency["p99_9"] / 1e3,
    }
