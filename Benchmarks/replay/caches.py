"""Kiln from `kiln init` and three memcached, in one delayed network with the same application machines."""

import os
from collections import Counter
from collections.abc import Sequence
from contextlib import ExitStack, closing
from dataclasses import dataclass
from pathlib import Path
from statistics import median

from applications.fleets import COMMAND_COUNTERS, SIZE, NetworkMemcached
from blackbox.faults import await_balance
from blackbox.network import Network
from blackbox.recommended import NearService, RecommendedCluster
from blackbox.servers import Server
from common.costs import cpu_seconds
from common.pairs import Side, cpus

from .network import Relay, build

MACHINES = 4
#: Each server's memory. No load comes near it.
MEMORY_MIB = 256


@dataclass(frozen=True)
class Cache:
    """One side of the comparison."""

    name: str
    servers: Sequence[Server]
    near_nodes: Sequence[NearService] = ()

    def addresses(self, machine: int) -> list[str]:
        """Returns the server list of an application machine."""
        return [self.near_nodes[machine].name] if self.near_nodes else [server.name for server in self.servers]

    @property
    def pids(self) -> list[int]:
        return [server.process.pid for server in (*self.servers, *self.near_nodes)]

    def cpu_seconds(self) -> float:
        return sum(map(cpu_seconds, self.pids))

    def counts(self) -> Counter[str]:
        """Returns the keys that the servers have read and written, and those that near nodes have read from copies."""
        counts: Counter[str] = Counter()
        for statistics in (server.statistics() for server in self.servers):
            counts["server_reads"] += int(statistics["cmd_get"])
            counts["server_writes"] += sum(int(statistics[name]) for name in COMMAND_COUNTERS if name != "cmd_get")
        counts["copy_reads"] = sum(int(node.statistics("cluster")["cluster_copy_reads"]) for node in self.near_nodes)
        return counts


class Site:
    """All machines. Until the stack ends, this thread is in their network, and shares one CPU with all servers.

    The relay has another CPU.
    """

    def __init__(self, backups: Sequence[str], directory: Path, stack: ExitStack) -> None:
        shared_cpu, relay_cpu = cpus()
        cluster = RecommendedCluster(SIZE, backups=backups, threads=1, memory=MEMORY_MIB)
        stack.callback(cluster.stop)
        await_balance(cluster)
        self.network: Network = cluster.network
        # The machines' addresses mean something else outside of this network.
        stack.enter_context(self.network.inside())
        self.kiln = Cache("Kiln", cluster.nodes, [cluster.add_near_node() for _ in range(MACHINES)])
        #: The network's numbers of the application machines.
        self.machines = [node.number for node in self.kiln.near_nodes]
        places = [self.network.add_node() for _ in range(SIZE)]
        pool = [stack.enter_context(NetworkMemcached(self.network, place, MEMORY_MIB)) for place in places]
        self.memcached = Cache("memcached", pool)
        self._server_machines = [*range(SIZE), *places]
        self.replayer = build("replayer", directory)
        self.relay = stack.enter_context(closing(Relay(self.network, build("relay", directory), relay_cpu)))
        self.relay.reroute()
        Side([], [*self.kiln.pids, *self.memcached.pids]).pin()
        stack.callback(os.sched_setaffinity, 0, os.sched_getaffinity(0))
        os.sched_setaffinity(0, {shared_cpu})

    @property
    def caches(self) -> list[Cache]:
        return [self.kiln, self.memcached]

    def set_round_trip(self, milliseconds: float) -> None:
        self.relay.aim_at(milliseconds, self.machines[0], self._server_machines)

    def round_trip_ms(self) -> float:
        """Measures the round trip from an application machine to the servers of both sides."""
        return median(self.relay.pings_ms(self.machines[0], self._server_machines))
