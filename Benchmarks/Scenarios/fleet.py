#!/usr/bin/env python3
"""What 10, 100 and 1,000 near nodes cost their owners, and what a real one costs compared with another release.

It needs root and two cores.
"""

import argparse
import os
import random
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from dataclasses import asdict, dataclass
from pathlib import Path
from statistics import mean, median

ROOT = Path(__file__).resolve().parents[2]
sys.path[:0] = [str(ROOT / "Benchmarks"), str(ROOT / "Tests/Support")]

from blackbox.cluster import Node  # noqa: E402
from blackbox.fleet import NECESSARY_HANDSHAKES, Fleet, Start, accepted_connections, start_at_once  # noqa: E402
from blackbox.guests import SecureCluster, store  # noqa: E402
from blackbox.network import reason_to_skip  # noqa: E402
from blackbox.recommended import RecommendedCluster  # noqa: E402
from blackbox.threads import loops  # noqa: E402
from common.costs import cpu_seconds  # noqa: E402
from common.page import show_table, write_page  # noqa: E402
from common.report import add_former_option, arguments, in_turn, progress  # noqa: E402
from common.targets import Verdict, at_least, at_most, conclude  # noqa: E402

#: The machines and the owners of each fleet.
FLEETS = ((10, 1), (100, 1), (1_000, 1), (100, 3))
#: The near nodes have the last core, and the owners the others.
*OWNER_CORES, NEAR_CORE = sorted(os.sched_getaffinity(0))
WRITES = 5
#: The messages of a busy near node to each owner in a second: six renewals, and five reports.
BUSY_MESSAGES = 11
#: Light near nodes that send less than this share have lacked CPU time, and that measurement is repeated.
LEAST_PACE, BUSY_ATTEMPTS = 0.95, 12
#: The times until a new owner rests, until a fleet has a new pace, and over which CPU time is measured.
RESTING_SECONDS, SETTLING_SECONDS, WINDOW_SECONDS = 14, 6, 5
KEYS = [f"key{number}" for number in range(10)]
#: The highest ratios to the previous release that meet the targets.
LIMITS = {"busy": 1.0, "idle": 0.25}


def cpu_rate(read: Callable[[], float], seconds: float, step: Callable[[], None] = lambda: time.sleep(0.5)) -> float:
    """Repeats `step`, and returns the milliseconds by which the CPU time in `read` has grown each second."""
    before, began = read(), time.monotonic()
    while time.monotonic() < began + seconds:
        step()
    return (read() - before) * 1e3 / (time.monotonic() - began)


def pin(pid: int, cores: Sequence[int]) -> None:
    for thread in os.listdir(f"/proc/{pid}/task"):
        os.sched_setaffinity(int(thread), cores)


# Light near nodes


@dataclass(frozen=True)
class FleetCosts:
    """The costs of one fleet to each owner; CPU times are in milliseconds, or milliseconds a second."""

    alone_cpu: float
    busy_cpu: float
    busy_messages: float
    idle_cpu: float
    memory_mib: float
    connections: int
    write_ms: float
    write_cpu: float
    start: Start
    start_cpu: float
    restart_seconds: float
    restart_cpu: float
    restart_handshakes: float


def write_to_all(cluster: RecommendedCluster, fleet: Fleet, key: str) -> tuple[float, float]:
    """Writes a key that all machines hold, and returns the time and the owner's additional CPU time."""
    owner = cluster.nodes[cluster.owner(key)]
    with owner.connect() as writer:
        assert writer.set(key.encode(), b"old") == b"STORED"
        # The light near nodes acknowledge one after the other, so writes without this pause get the last ones banned.
        usual = cpu_rate(lambda: cpu_seconds(owner.process.pid), 2)
        fleet.hold(key)
        cpu, began = cpu_seconds(owner.process.pid), time.monotonic()
        assert writer.set(key.encode(), b"new") == b"STORED"
        seconds, cpu = time.monotonic() - began, cpu_seconds(owner.process.pid) - cpu
    assert fleet.holders() == 0, "a copy has outlived the write"
    return seconds * 1e3, cpu * 1e3 - usual * seconds


def measure_fleet(machines: int, owners: int) -> FleetCosts:
    with RecommendedCluster(owners, backups=None, memory=1024) as cluster, Fleet(cluster) as fleet:

        def each_owner(read: Callable[[Node], float]) -> float:
            return mean(read(owner) for owner in cluster.nodes)

        def cpu() -> float:
            return each_owner(lambda owner: cpu_seconds(owner.process.pid))

        def connections() -> float:
            return each_owner(lambda owner: int(owner.statistics()["curr_connections"]))

        def messages() -> float:
            return each_owner(lambda owner: int(owner.statistics("cluster")["cluster_peer_messages"]))

        for owner in cluster.nodes:
            pin(owner.process.pid, OWNER_CORES)
        time.sleep(RESTING_SECONDS)
        alone, own_connections = cpu_rate(cpu, WINDOW_SECONDS), connections()
        near = cluster.add_near_node()
        memory, start_cpu = each_owner(Node.resident_bytes), cpu()
        start = start_at_once(cluster, fleet, machines, near)
        start_cpu = (cpu() - start_cpu) * 1e3
        near.stop()
        time.sleep(SETTLING_SECONDS)
        for _ in range(BUSY_ATTEMPTS):
            received, began = messages(), time.monotonic()
            busy = cpu_rate(cpu, WINDOW_SECONDS)
            rate = (messages() - received) / (time.monotonic() - began) / machines
            if rate >= LEAST_PACE * BUSY_MESSAGES:
                break
        linked = round(connections() - own_connections)
        fleet.report_keys(False)
        writes = [write_to_all(cluster, fleet, key) for key in KEYS[:WRITES]]
        fleet.report_keys(True)
        memory = each_owner(Node.resident_bytes) - memory
        fleet.set_dormant(True)
        time.sleep(SETTLING_SECONDS)
        idle = cpu_rate(cpu, 2 * WINDOW_SECONDS)
        fleet.set_dormant(False)
        time.sleep(2)
        cluster.nodes[0].kill()
        time.sleep(cluster.machines["n0"].unit.restart_seconds)
        began = time.monotonic()
        cluster.restart(0)
        pin(cluster.nodes[0].process.pid, OWNER_CORES)
        seconds, owner = fleet.await_serving(began), cluster.nodes[0]
        return FleetCosts(
            *(alone, busy, rate, idle, memory / 2**20, linked),
            *(median(write[0] for write in writes), median(write[1] for write in writes)),
            *(start, start_cpu),
            *(seconds, cpu_seconds(owner.process.pid) * 1e3, (accepted_connections(owner) - 1) / machines),
        )


ROWS: dict[str, Callable[[FleetCosts], str]] = {
    "CPU time before they start, ms/s": lambda one: f"{one.alone_cpu:.0f}",
    "CPU time while all are busy, ms/s": lambda one: f"{one.busy_cpu:.0f}",
    "messages of each machine then, 1/s": lambda one: f"{one.busy_messages:.1f}",
    "CPU time while all are idle, ms/s": lambda one: f"{one.idle_cpu:.0f}",
    "additional memory, MiB": lambda one: f"{one.memory_mib:.1f}",
    "connections": lambda one: f"{one.connections:,}",
    "a write of a key that all hold, ms": lambda one: f"{one.write_ms:.1f}",
    "its CPU time, ms": lambda one: f"{one.write_cpu:.1f}",
    "all start at once: until all serve, s": lambda one: f"{one.start.seconds:.1f}",
    "handshakes for each machine": lambda one: f"{one.start.handshakes:.1f}",
    "lost serve leases": lambda one: f"{one.start.lost_leases}",
    "failed requests of other clients": lambda one: f"{len(one.start.errors)} of {one.start.requests:,}",
    "their longest wait, ms": lambda one: f"{one.start.longest_seconds * 1e3:.0f}",
    "an owner restarts: until all serve, s": lambda one: f"{one.restart_seconds:.1f}",
    "its CPU time until then, s": lambda one: f"{one.restart_cpu / 1e3:.1f}",
    "its handshakes for each machine": lambda one: f"{one.restart_handshakes:.1f}",
}


def judge(name: str, costs: FleetCosts) -> list[Verdict]:
    start = costs.start
    return [
        at_least(f"{name}: messages / those of real near nodes", costs.busy_messages / BUSY_MESSAGES, LEAST_PACE),
        at_most(f"{name}: handshakes / the necessary ones", start.handshakes / NECESSARY_HANDSHAKES, 2),
        at_most(f"{name}: lost serve leases", start.lost_leases, 0),
        at_most(f"{name}: failed requests of other clients", len(start.errors), 0),
    ]


# Real near nodes


class Release:
    """One owner and real near nodes, all of one executable."""

    def __init__(self, stack: ExitStack, program: str, count: int):
        os.environ["KILN_BINARY"] = program
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="kiln-fleet-")))
        cluster = stack.enter_context(SecureCluster(folder, 1, {"app": ""}, threads=2))
        self.owner = cluster.nodes[0]
        pin(self.owner.process.pid, OWNER_CORES)
        for key in KEYS:
            store(self.owner, key, b"value")
        time.sleep(RESTING_SECONDS)
        self._alone = cpu_rate(self._cpu, WINDOW_SECONDS)
        guests = [stack.enter_context(cluster.guest("app")) for _ in range(count)]
        for guest in guests:
            pin(guest.process.pid, [NEAR_CORE])
        self.clients = [stack.enter_context(guest.connect()) for guest in guests]
        self._pages = 0

    def _cpu(self) -> float:
        pid = self.owner.process.pid
        return sum(int(Path(f"/proc/{pid}/task/{loop}/schedstat").read_text().split()[0]) for loop in loops(pid)) / 1e9

    def serve_page(self) -> None:
        """Lets the next machine read ten keys, and write one for every tenth page. Each has ten pages a second."""
        page, number = divmod(self._pages, len(self.clients))
        self._pages += 1
        self.clients[number].ask(f"get {' '.join(KEYS)}\r\n".encode(), b"END\r\n")
        if (page + number) % 10 == 0:
            assert self.clients[number].set(b"own%d" % number, b"value") == b"STORED"

    def cost(self, seconds: float, is_busy: bool) -> float:
        """Returns the owner's CPU time for each near node, in milliseconds a second."""
        if not is_busy:
            return (cpu_rate(self._cpu, seconds) - self._alone) / len(self.clients)
        due = time.monotonic()

        def step() -> None:
            nonlocal due
            due += 0.1 / len(self.clients)
            time.sleep(max(0.0, due - time.monotonic()))
            self.serve_page()

        # The near nodes have been idle while the other release was measured.
        cpu_rate(self._cpu, 1.5, step)
        return (cpu_rate(self._cpu, seconds, step) - self._alone) / len(self.clients)


def measure_releases(programs: Sequence[str], count: int, pairs: int) -> dict[str, list[list[float]]]:
    """Returns the costs of a busy and of an idle near node, for each executable and pair."""

    def alternate(seconds: float, pairs: int, is_busy: bool) -> list[list[float]]:
        costs: dict[Release, list[float]] = {release: [] for release in releases}
        for pair in range(pairs):
            for release in in_turn(releases, pair):
                costs[release].append(release.cost(seconds, is_busy))
        return list(costs.values())

    with ExitStack() as stack:
        releases = [Release(stack, program, count) for program in programs]
        os.sched_setaffinity(0, [NEAR_CORE])
        busy = alternate(2, 3 * pairs, is_busy=True)
        # Machines fall idle at different times, so an owner cannot handle their heartbeats in batches.
        for _ in range(count):
            time.sleep(random.uniform(0, 20 / count))
            for release in releases:
                release.serve_page()
        time.sleep(60)
        return {"busy": busy, "idle": alternate(2 * WINDOW_SECONDS, pairs, is_busy=False)}


def compare_releases(options: argparse.Namespace) -> tuple[list[str], dict[str, list[list[float]]], list[Verdict]]:
    """Measures real near nodes, and returns the blocks of the page, the figures and the verdicts."""
    programs = [options.ours, *filter(None, [options.former])]
    costs = measure_releases(programs, options.real, options.pairs)
    columns = ["an owner's CPU time for one near node, ms/s", "this build"]
    rows = {state: [state, *(f"{median(side):.3f}" for side in sides)] for state, sides in costs.items()}
    verdicts = []
    if options.former:
        version = subprocess.run([options.former, "--version"], capture_output=True, text=True, check=True).stdout
        columns += [version.strip(), "ratio (range)"]
        for state, sides in costs.items():
            ratios = [ours / former for ours, former in zip(*sides, strict=True)]
            rows[state].append(f"{median(ratios):.2f} ({min(ratios):.2f} to {max(ratios):.2f})")
            verdicts.append(at_most(f"{state} near node: CPU time / the former's", median(ratios), LIMITS[state]))
    method = f"""One owner has {options.real} processes of `kiln near`, with TLS and logins, on loopback. A busy one
        reads 100 keys a second from its copies and writes one, and an idle one has read nothing for a minute. The
        figures are the CPU time of the owner's event loops, less that without near nodes. They are the medians of
        {3 * options.pairs} runs of 2 s, and of {options.pairs} runs of {2 * WINDOW_SECONDS} s. The release in
        `KILN_FORMER_BINARY` takes turns with this build."""
    return ["## Real near nodes", show_table(columns, list(rows.values())), method], costs, verdicts


def main() -> None:
    parser = arguments(__doc__)
    add_former_option(parser)
    parser.add_argument("--real", type=int, default=50, help="real near nodes of each release")
    parser.add_argument("--pairs", type=int, default=5, help="idle runs of each release; busy ones are thrice that")
    options = parser.parse_args()
    if reason := reason_to_skip():
        sys.exit(f"the fleet cannot run here: {reason}")
    if not OWNER_CORES:
        sys.exit("the fleet needs two cores")
    found = {}
    for machines, owners in FLEETS:
        name = f"{machines:,} machines" + (f", {owners} owners" if owners > 1 else "")
        found[name] = measure_fleet(machines, owners)
        progress(f"{name}: {found[name]}")
    table = show_table(["each owner", *found], [[row, *map(cell, found.values())] for row, cell in ROWS.items()])
    real_blocks, real_costs, verdicts = compare_releases(options)
    method = f"""- The cluster is from `kiln init`, and has one owner with two threads unless the column says otherwise.
        The machines are light near nodes (`Tests/Support/blackbox/light_guests.py`), which have a real one's
        connections, logins, renewals, reports, timeouts and backoff. Their TLS uses X25519.
        - A busy machine renews its lease, reports its load and ten keys that it reads, but forwards no requests.
        An idle one has read nothing for a minute.
        An owner's CPU time includes the kernel's delivery of its packets to the machines.
        - **One thread plays all machines,** on a core that the owners do not use. With many machines it limits
        the times of the write, the start and the restart, so those are upper bounds.
        - A write is the median of {WRITES}, while no keys are reported. Its CPU time is less the usual rate, which the
        machines do not keep up during a long write, so that figure is then too low.
        - Every connection that an owner accepts counts as a handshake, and a start
        needs {NECESSARY_HANDSHAKES}. The other clients use a real near node and an owner during the start.
        - The owner is killed, and started again after a second. The time counts from then."""
    load = f"The machine's load average over the last five minutes of the run was {os.getloadavg()[1]:.1f}."
    write_page(options, "What does a fleet of near nodes cost its owners?", [table, method, *real_blocks, load])
    verdicts += [verdict for name, one in found.items() for verdict in judge(name, one)]
    conclude("fleet", options, {name: asdict(one) for name, one in found.items()} | {"real": real_costs}, verdicts)


if __name__ == "__main__":
    main()
