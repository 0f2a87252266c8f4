"""Three Kiln nodes or three memcached, each in its own network namespace, behind one interface."""

from abc import ABC, abstractmethod
from collections import Counter
from collections.abc import Sequence
from typing import Any

from blackbox.cluster import Node
from blackbox.faults import await_balance
from blackbox.network import Network
from blackbox.recommended import RecommendedCluster
from blackbox.servers import Server, memcached_binary
from blackbox.status import findings
from blackbox.wire import Connection

SIZE = 3
PORT = 11211
ADDRESSES = [f"{Network.address(number)}:{PORT}" for number in range(SIZE)]
#: A node counts a command where it executes it, so the sum over all nodes counts each request once.
COMMAND_COUNTERS = (
    *("cmd_get", "cmd_set", "cmd_touch", "delete_hits", "delete_misses"),
    *("incr_hits", "incr_misses", "decr_hits", "decr_misses"),
)


class Fleet(ABC):
    """The servers in an application's list. Use it from inside `network.inside()`."""

    network: Network

    def __init__(self) -> None:
        self._counts: Counter[str] = Counter()
        self._last_seen: dict[Server, Counter[str]] = {}

    @property
    @abstractmethod
    def servers(self) -> Sequence[Server]: ...

    @abstractmethod
    def restart(self, number: int) -> None:
        """Stops a server with SIGTERM if it is running, and starts it again at the same address."""

    @abstractmethod
    def await_health(self) -> None:
        """Waits until an operator would go on to the next server."""

    @abstractmethod
    def leader(self) -> int | None: ...

    @abstractmethod
    def close(self) -> None: ...

    def kill(self, number: int) -> None:
        """Kills a server's process."""
        self.servers[number].process.kill()
        self.servers[number].process.wait()

    def power_off(self, number: int) -> None:
        """Kills a server's process, and drops what its machine has in memory."""
        self.kill(number)

    def flush(self) -> None:
        for server in self.servers:
            with server.connect() as connection:
                reply = connection.ask_line(b"flush_all\r\n")
            if reply != b"OK":
                raise RuntimeError(f"{server.name} answered flush_all with {reply!r}")

    def save_counts(self, number: int) -> None:
        """Adds a server's requests to the totals. Call it before the server stops and loses its counters."""
        server = self.servers[number]
        general = server.statistics()
        cluster = server.statistics("cluster") if isinstance(server, Node) else {}
        if isinstance(server, Node) and any("each write twice" in text for text in findings(server)):
            raise RuntimeError("kiln status warns of duplicate writes, but every application writes each key once")
        seen = Counter(
            requests=sum(int(general[name]) for name in COMMAND_COUNTERS) + int(cluster.get("cluster_copy_reads", 0)),
            forwarded=int(cluster.get("cluster_forwarded_keys", 0)),
        )
        self._counts += seen - self._last_seen.get(server, Counter())
        self._last_seen[server] = seen

    def take_counts(self) -> tuple[int, int]:
        """Returns the numbers of all requests and of forwarded requests since the previous call."""
        for number, server in enumerate(self.servers):
            if not server.is_running():
                raise RuntimeError(f"{server.name} has exited:\n{server.log()[-2000:]}")
            self.save_counts(number)
        counts, self._counts = self._counts, Counter()
        return counts["requests"], counts["forwarded"]


class KilnFleet(Fleet):
    """A cluster from `kiln init` with the options `init`; `flags` are added to each node's settings."""

    def __init__(self, init: Sequence[str], flags: Sequence[str]) -> None:
        super().__init__()
        self.cluster = RecommendedCluster(SIZE, *flags, init=init, threads=1)
        self.network = self.cluster.network

    @property
    def servers(self) -> Sequence[Server]:
        return self.cluster.nodes

    def restart(self, number: int) -> None:
        self.cluster.restart(number)

    def power_off(self, number: int) -> None:
        self.cluster.power_off(number)

    def restart_in_place(self) -> None:
        """Runs `kiln restart --all`."""
        for number in range(SIZE):
            self.save_counts(number)
        self._administer("restart", "--all")
        # The counters start from 0, so the requests since `save_counts` are missing from the totals.
        self._last_seen.clear()

    def back_up(self, patterns: list[str]) -> None:
        """Makes these the backed-up keys, and waits until they are protected."""
        listed = self.cluster.nodes[self.leader()].verb("backup")["prefixes"]
        if outdated := [pattern for pattern in listed if pattern not in patterns]:
            self._administer("backup", "--remove", *outdated)
        self._administer("backup", "--force", "--wait", *patterns)

    def await_health(self) -> None:
        await_balance(self.cluster)

    def leader(self) -> int:
        return self.cluster.leader()

    def owners(self, keys: list[str]) -> list[int]:
        """Returns the number of the node that owns each key."""
        found = self.cluster.owners(keys)
        return [found[key] for key in keys]

    def clients(self) -> dict[str, Any]:
        """Returns the report of `kiln clients`."""
        return self.cluster.nodes[self.leader()].verb("clients")

    def follows_clients(self) -> bool:
        return bool(self.clients()["mode"] == "on")

    def allow_crossing(self) -> None:
        """Ends the ten minutes for which a cluster waits after it has changed its hash."""
        if self.clients()["state"] == "recent-crossing":
            self._administer("follow", "on")

    def _administer(self, *words: str) -> None:
        done = self.cluster.nodes[0].run(*words, timeout=300)
        if done.returncode != 0:
            raise RuntimeError(f"kiln {' '.join(words)} has failed: {done.stderr}")

    def close(self) -> None:
        self.cluster.stop()


class NetworkMemcached(Server):
    """A memcached in the namespace of one of the network's nodes."""

    def __init__(self, network: Network, number: int, memory: int) -> None:
        self._network, self._namespace, self._memory = network, network.names[number], memory
        super().__init__("memcached", loopback=network.address(number))

    def connect(self, timeout: float = 20.0) -> Connection:
        with self._network.inside():
            return super().connect(timeout)

    def _command(self) -> list[str]:
        return [
            *("ip", "netns", "exec", self._namespace, memcached_binary()),
            *("-l", self.loopback, "-p", str(PORT), "-U", "0", "-u", "root", "-t", "1", "-m", str(self._memory)),
        ]


class MemcachedFleet(Fleet):
    """Independent servers with `memory` MiB each."""

    def __init__(self, memory: int = 64) -> None:
        super().__init__()
        self._memory = memory
        self.network = Network(SIZE)
        self._servers: list[Server] = []
        try:
            for number in range(SIZE):
                self._servers.append(NetworkMemcached(self.network, number, memory))
        except BaseException:
            self.close()
            raise

    @property
    def servers(self) -> Sequence[Server]:
        return self._servers

    def restart(self, number: int) -> None:
        self._servers[number].stop()
        self._servers[number] = NetworkMemcached(self.network, number, self._memory)

    def await_health(self) -> None:
        """Returns at once: a memcached is ready when it accepts connections."""

    def leader(self) -> None:
        return None

    def close(self) -> None:
        for server in self._servers:
            server.process.kill()
            server.stop()
        self.network.close()
