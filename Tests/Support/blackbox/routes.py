"""The two routes of a test's clients: directly to the servers, or through the near nodes of `kiln init`."""

from collections.abc import Callable, Sequence
from contextlib import ExitStack, closing
from functools import partial
from pathlib import Path

from .cluster import Cluster
from .recommended import NearService, RecommendedCluster
from .region import Client
from .servers import Server
from .waiting import wait_until
from .wire import Connection

#: Long enough for two bans in a row, which a busy machine can cause.
PATIENCE_SECONDS = 60
#: A near node keeps a value from its second read on, and a miss from its third.
READS_FOR_A_COPY = 3


class Cache:
    """What a test's clients connect to."""

    is_near = False

    def __init__(self, target: Server | Cluster):
        self._target = target
        #: The entry points for clients. A standalone server is listed three times, so that tests can pick any.
        self.nodes: Sequence[Server] = target.nodes if isinstance(target, Cluster) else [target] * 3
        #: A node that accepts an administrator's commands.
        self.admin = self.nodes[0]

    @property
    def cluster(self) -> Cluster:
        """The nodes that own the keys."""
        assert isinstance(self._target, Cluster), "the server is standalone"
        return self._target

    def log_in(self, login: bytes) -> Connection:
        """Returns a connection with the rights of the account in `login`, which is `user password`."""
        connection = Connection(self.nodes[0].address)
        assert connection.set(b"login", login) == b"STORED"
        return connection

    def warm(self, *keys: bytes) -> None:
        """Reads keys until every near node has a copy or a known miss of each. The direct route has no near nodes."""


class NearCache(Cache):
    """Three cache nodes and three near nodes, with further lines in the description of `kiln init`."""

    is_near = True

    def __init__(self, cluster: RecommendedCluster):
        super().__init__(cluster)
        self._recommended = cluster
        self.nodes = [cluster.start_near_node(cluster.add_near_machine(f"web{number}")) for number in (1, 2, 3)]
        self._by_account: dict[str, NearService] = {}
        for node in cluster.near_nodes:
            node.await_serving()

    def log_in(self, login: bytes) -> Connection:
        """Connects to the account's own near node, which has the password that `kiln init` chose."""
        account = login.decode().split()[0]
        if account not in self._by_account:
            machine = self._recommended.add_near_machine(f"{account}1", account=account)
            self._by_account[account] = node = self._recommended.start_near_node(machine)
            wait_until(lambda: "serving on" in node.log(), node.log, PATIENCE_SECONDS)
        return self._by_account[account].connect()

    def warm(self, *keys: bytes) -> None:
        for node in self.nodes:
            wait_until(partial(_holds, node, keys), f"{node.name} holds {keys[:3]}", PATIENCE_SECONDS)

    def reset(self) -> None:
        """Removes the items and the counts of earlier tests."""
        with self.admin.connect() as connection:
            if connection.statistics("settings")["flush_enabled"] == "yes":
                # On a busy machine, the nodes may not all confirm a flush in time.
                wait_until(lambda: connection.ask_line(b"flush_all\r\n") == b"OK", "a flush", PATIENCE_SECONDS)
        for node in self.nodes:
            with node.connect() as connection:
                assert connection.ask_line(b"stats reset\r\n") == b"RESET"
                if connection.statistics("settings")["detail_enabled"] == "yes":
                    assert connection.ask_line(b"stats detail off\r\n") == b"OK"

    def check_alive(self) -> None:
        for node in [*self.cluster.nodes, *self._recommended.near_nodes]:
            assert node.is_running(), f"a node died: {node.log()[-2000:]}"


def _holds(node: Server, keys: Sequence[bytes]) -> bool:
    """Reads keys through a near node, and returns true if they are all in its shared memory."""
    with Client(Path(node.name)) as client, closing(client.region()) as region, node.connect() as connection:
        for key in keys * READS_FOR_A_COPY:
            connection.get(key)
        return all(region.get(key.decode()) is not None for key in keys)


class NearCaches:
    """Starts a `NearCache` for each description, and keeps the most recently used ones for later tests."""

    #: An idle one still takes 8 % of a core.
    LIMIT = 2

    def __init__(self) -> None:
        #: Ordered by their last use.
        self._running: dict[frozenset[str], NearCache] = {}

    def get(self, settings: Sequence[str]) -> NearCache:
        """Returns the cache with these lines in its description, emptied unless they forbid flushes."""
        lines = frozenset(settings)
        cache = self._running.pop(lines, None)
        if len(self._running) == self.LIMIT:
            self._running.pop(next(iter(self._running))).cluster.stop()
        with ExitStack() as on_failure:
            cluster = cache.cluster if cache else RecommendedCluster(backups=None, settings=settings)
            on_failure.push(cluster)
            cache = cache or NearCache(cluster)
            cache.reset()
            on_failure.pop_all()
        self._running[lines] = cache
        return cache

    def close(self) -> None:
        while self._running:
            self._running.popitem()[1].cluster.stop()


#: The type of the fixture `route`.
Route = Callable[..., Cache]
