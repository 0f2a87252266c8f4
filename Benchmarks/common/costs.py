"""What a run of `kiln bench` costs the servers, read from the kernel's counters."""

import json
import os
import subprocess
import sys
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from blackbox.servers import Server, kiln_binary

SERVER_CPUS, GENERATOR_CPUS = {0}, {1}
#: The servers that are compared, as `Server` names them.
KINDS = ("kiln", "memcached")


@dataclass(frozen=True)
class Costs:
    """The servers' CPU time and page faults for each request, and the generator's report."""

    cpu_us: float
    faults: float
    run: dict[str, Any]


def pinned(kind: str, memory_mib: int, *flags: str) -> Server:
    """Starts Kiln or memcached with one thread on the servers' CPU."""
    return Server(kind, "-t", "1", "-m", str(memory_mib), *flags, cpus=SERVER_CPUS)


def cpu_seconds(pid: int) -> float:
    """Returns the CPU time of a process's threads."""
    return sum(int(path.read_text().split()[0]) for path in Path(f"/proc/{pid}/task").glob("*/schedstat")) / 1e9


def page_faults(pid: int) -> int:
    """Returns the minor page faults of a process."""
    return int(Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[7])


def bench(address: str, words: Sequence[str], cpus: set[int] | None = None) -> dict[str, Any]:
    """Runs `kiln bench load`, in which no request may fail, and returns its last run."""
    program = os.environ.get("KILN_BENCH", str(kiln_binary()))
    command = [program, "bench", "load", "--server", address, "--quiet", "-o", "json", *words]
    pin = (lambda: os.sched_setaffinity(0, cpus)) if cpus else None
    done = subprocess.run(command, capture_output=True, text=True, preexec_fn=pin, check=False)
    # Exit code 1 with a report means that the generator was the bottleneck.
    if done.returncode not in (0, 1) or not done.stdout:
        sys.exit(f"kiln bench: exit {done.returncode}\n{done.stderr}")
    run: dict[str, Any] = json.loads(done.stdout)["runs"][-1]
    if run["errors"] or run["unanswered"]:
        sys.exit(f"kiln bench: {run['errors']} errors, {run['unanswered']} unanswered")
    return run


def run_load(servers: Sequence[Server], words: Sequence[str], cpus: set[int] | None = None) -> Costs:
    """Sends a load without a warm-up to the first server, and returns what it costs all of them."""
    pids = [server.process.pid for server in servers]
    cpu, faults = sum(map(cpu_seconds, pids)), sum(map(page_faults, pids))
    run = bench(servers[0].name, words, cpus)
    cpu = sum(map(cpu_seconds, pids)) - cpu
    faults = sum(map(page_faults, pids)) - faults
    return Costs(cpu * 1e6 / run["requests"], faults / run["requests"], run)
