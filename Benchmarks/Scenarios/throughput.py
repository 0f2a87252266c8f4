#!/usr/bin/env python3
"""The throughput of three Kiln nodes next to that of three memcached, and a member's fixed cost."""

import sys
import time
from contextlib import ExitStack
from dataclasses import asdict, replace
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
sys.path[:0] = [str(ROOT / "Benchmarks"), str(ROOT / "Tests/Support")]

from blackbox.cluster import Cluster  # noqa: E402
from blackbox.servers import Server  # noqa: E402
from common.page import show_table, write_page  # noqa: E402
from common.pairs import Side, compare, method  # noqa: E402
from common.report import arguments, progress  # noqa: E402
from common.targets import at_least, at_most, conclude  # noqa: E402
from common.teaching import teach  # noqa: E402

KEYS, CLIENTS, HASHING = 200_000, 64, "gomemcache"
COMMON = f"--key-count {KEYS} --clients {CLIENTS}"
GETS, PIPELINED, BALANCED = "server list: gets", "server list: 16 gets in a pipeline", "balanced address: gets"
LOADS = {
    GETS: f"{COMMON} --ratio 0:1",
    "server list: 10 % sets": f"{COMMON} --ratio 1:9",
    PIPELINED: f"{COMMON} --ratio 0:1 --pipeline 48",
}
#: The leader's slowest periodic work comes round once in this time.
FIXED_COST_SECONDS = 30


def side_of(servers: list[Server]) -> Side:
    side = Side([server.name for server in servers], [server.process.pid for server in servers], HASHING)
    side.store(f"--key-count {KEYS}")
    side.pin()
    return side


def background_seconds(pid: int) -> float:
    """Returns the CPU time of a node's threads other than its event loops."""
    threads = [one for one in Path(f"/proc/{pid}/task").iterdir() if "loop" not in (one / "comm").read_text()]
    return sum(int((one / "schedstat").read_text().split()[0]) for one in threads) / 1e9


def fixed_costs(cluster: Cluster, side: Side) -> dict[str, float]:
    """Returns the percent of a CPU that the leader and the busier follower spend beside serving a full load."""
    began, before = time.monotonic(), [background_seconds(pid) for pid in side.pids]
    side.run(LOADS[GETS], FIXED_COST_SECONDS)
    seconds = time.monotonic() - began
    costs = [100 * (background_seconds(pid) - old) / seconds for pid, old in zip(side.pids, before, strict=True)]
    return {"leader": costs.pop(cluster.leader()), "follower": max(costs)}


def main() -> None:
    parser = arguments(__doc__)
    parser.add_argument("--pairs", type=int, default=41, help="pairs of runs for each load")
    parser.add_argument("--seconds", type=float, default=0.3, help="length of one run")
    options = parser.parse_args()
    found = {}
    with ExitStack() as stack:
        cluster = stack.enter_context(Cluster([1, 1, 1]))
        teach(cluster, HASHING, KEYS)
        ours = side_of([*cluster.nodes])
        pool = side_of([stack.enter_context(Server("memcached", "-t", "1")) for _ in range(3)])
        # The leader samples more keys for half a minute after it has learned; that matters least with pipelines.
        for name, load in reversed(LOADS.items()):
            found[name] = compare(ours, pool, load, options.pairs, options.seconds)
            progress(f"{name}: {found[name]['rate'].ratio_text}")
        fixed = fixed_costs(cluster, ours)
        found[BALANCED] = compare(replace(ours, routing="sticky"), pool, LOADS[GETS], options.pairs, options.seconds)
    rates = {name: found[name]["rate"] for name in (*LOADS, BALANCED)}
    rows = [
        [name, f"{rate.ours:,.0f}/s", f"{rate.theirs:,.0f}/s", rate.ratio_text, found[name]["cpu_us"].ratio_text]
        for name, rate in rates.items()
    ]
    blocks = [
        show_table(["load", "Kiln", "memcached", "ratio of the rates", "ratio of CPU time per request"], rows),
        f"""- **Server list:** the clients hash each key to one of three servers, as {HASHING} does. The cluster has
        learned that before the runs. A pipelining client has 48 gets in flight, on average 16 for each server.
        - **Balanced address:** each of Kiln's clients stays with one node, which forwards two thirds of its requests.
        No balancer runs, so its cost is not included. memcached's clients still have their list.""",
        f"{CLIENTS} clients use {KEYS:,} uniform keys with 100-byte values. {method(options.pairs, options.seconds)}",
        """The generator makes as many system calls as the servers. Where it is the bottleneck, the rates differ less
        than the CPU times do.""",
        "## The fixed cost of a member",
        show_table(["node", "share of a CPU"], [[name, f"{percent:.2f} %"] for name, percent in fixed.items()]),
        f"""This is the time of all threads but the event loop during {FIXED_COST_SECONDS} s of the first load: gossip,
        Raft, hot-key detection and learning. The loop's own housekeeping is left out. The ratios include both.""",
    ]
    write_page(options, "Is a cluster as fast as a memcached pool?", blocks)
    verdicts = [
        at_least(f"{GETS}: rate / memcached's", rates[GETS].ratio, 1.2),
        at_least(f"{PIPELINED}: rate / memcached's", rates[PIPELINED].ratio, 1.4),
        *(at_most(f"fixed cost of a {name}, % of a CPU", percent, 0.5) for name, percent in fixed.items()),
    ]
    conclude("throughput", options, {name: asdict(rate) for name, rate in rates.items()} | {"fixed": fixed}, verdicts)


if __name__ == "__main__":
    main()
