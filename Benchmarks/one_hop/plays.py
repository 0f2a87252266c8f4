"""The plays. Each starts its own servers and returns its figures with their targets."""

import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, replace
from pathlib import Path

from blackbox.cluster import Cluster, Node, run_kiln
from blackbox.faults import add, await_balance, await_removal
from blackbox.servers import Server
from blackbox.waiting import wait_until
from common.targets import Verdict, at_most, holds

from .clients import ANY_NODE, LIBRARIES, Client, Library
from .watching import FORWARDED_LIMIT, Observation, clients_report, watch

NAMING_SECONDS = 30
FOLLOWING_SECONDS = 120
#: Twice the time after which a cluster acts on a rule.
UNCHANGED_SECONDS = 50
LOSS_LIMIT_PERCENT = 0.1


@dataclass(frozen=True)
class Job:
    """One play with one library."""

    play: str
    library: str
    keys_per_second: int
    items: int
    #: Multiplies the limits on times.
    patience: float


class AliasCluster(Cluster):
    """Nodes that clients know as cache0, cache1 and so on."""

    def __init__(self, size: int, *flags: str, tells_aliases: bool) -> None:
        self._tells_aliases = tells_aliases
        super().__init__([1] * size, *flags)

    def launch(self, number: int, flags: list[str]) -> Node:
        return Node(*flags, *(["--known-as", f"cache{number}"] if self._tells_aliases else []))


class ReadmeCluster(Cluster):
    """Three nodes with only the options that the README gives, on free ports."""

    def __init__(self) -> None:
        super().__init__([1, 1, 1])

    def launch(self, number: int, flags: list[str]) -> Node:
        join = ["--join", self.nodes[0].peer] if number else []
        return Node("--data-dir", str(self.directory / f"n{number}"), "--peer-listen", "127.0.0.1:0", *join)


def names(servers: Sequence[Server]) -> list[str]:
    return [server.name for server in servers]


def alias_list(cluster: Cluster) -> list[str]:
    """Returns the server list of an `AliasCluster`, in another order than the one in which the nodes joined."""
    return [f"cache{number}:{node.port}" for number, node in enumerate(cluster.nodes)][::-1]


def command(cluster: Cluster, *words: str) -> None:
    """Runs `kiln WORDS` against the cluster."""
    done = run_kiln(*words, "--server", cluster.live()[0].name, timeout=300)
    if done.returncode != 0:
        raise RuntimeError(f"kiln {' '.join(words)} exited with {done.returncode}: {done.stderr}")


@contextmanager
def traffic(job: Job, servers: Sequence[str], *libraries: Library) -> Iterator[list[Client]]:
    """Starts clients, which store their items and then send steady traffic. The default is the job's library."""
    with ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="kiln-one-hop-")))
        clients = [
            stack.enter_context(Client(library, servers, directory, job.keys_per_second))
            for library in libraries or [LIBRARIES[job.library]]
        ]
        for client in clients:
            client.store_items()
        for client in clients:
            client.start_traffic()
        yield clients


def naming_verdict(job: Job, seen: Observation) -> Verdict:
    return at_most("seconds until named", seen.named_after, NAMING_SECONDS * job.patience)


def follow(
    job: Job, cluster: Cluster, clients: Sequence[Client], *, is_named: bool = False, since: float | None = None
) -> list[Verdict]:
    """Waits until the cluster follows the clients, and counts their items. Times count from their first request."""
    limit = FOLLOWING_SECONDS * job.patience
    seen = watch(cluster, clients, limit, since=since or min(client.began for client in clients))
    if seen.one_hop_after is None:
        print(f"{job.play}, {job.library}: kiln clients says {seen.report}", flush=True)
    lost = max(client.share_of_items_lost() for client in clients)
    return [
        *([naming_verdict(job, seen)] if is_named else []),
        at_most("seconds until one hop", seen.one_hop_after, limit),
        at_most("% forwarded", 100 * seen.forwarded, 100 * FORWARDED_LIMIT),
        at_most("% of items lost", 100 * lost, LOSS_LIMIT_PERCENT),
    ]


def in_step(step: str, verdicts: list[Verdict]) -> list[Verdict]:
    return [replace(verdict, figure=f"{step}: {verdict.figure}") for verdict in verdicts]


def epoch(cluster: Cluster) -> int:
    return int(cluster.live()[0].statistics("cluster")["cluster_epoch"])


def readme(job: Job) -> list[Verdict]:
    with ReadmeCluster() as cluster, traffic(job, names(cluster.nodes)) as clients:
        return follow(job, cluster, clients, is_named=True)


def aliases(job: Job) -> list[Verdict]:
    with (
        AliasCluster(5, tells_aliases=job.library == "django") as cluster,
        traffic(job, alias_list(cluster)) as clients,
    ):
        return follow(job, cluster, clients, is_named=True)


def founded(job: Job) -> list[Verdict]:
    """The operator names the hash when the cluster is founded, so no crossing is needed."""
    rule = {"pylibmc": "oaat-mod-5", "dalli": "crc32-ring"}[job.library]
    with (
        AliasCluster(5, "--client-hash", rule, tells_aliases=False) as cluster,
        traffic(job, alias_list(cluster)) as clients,
    ):
        verdicts = follow(job, cluster, clients)
        return [*verdicts, holds("the hash is the one that was named", clients_report(cluster)["placement"] == rule)]


def unchanged(job: Job, cluster: Cluster, clients: Sequence[Client]) -> tuple[Observation, Verdict]:
    """Watches for longer than a cluster needs to act, and checks that its table stays the same."""
    before = epoch(cluster)
    seen = watch(cluster, clients, UNCHANGED_SECONDS, until="over")
    return seen, holds("the table is unchanged", epoch(cluster) == before)


def any_node(job: Job) -> list[Verdict]:
    with Cluster([1] * 5) as cluster, traffic(job, names(cluster.nodes), ANY_NODE) as clients:
        seen, verdict = unchanged(job, cluster, clients)
        return [verdict, holds("no rule is found", seen.report is not None and seen.report["rules"] == [])]


def one_node(job: Job) -> list[Verdict]:
    with Cluster([1] * 3) as cluster, traffic(job, names(cluster.nodes[1:2])) as clients:
        return [unchanged(job, cluster, clients)[1]]


def mixed(job: Job) -> list[Verdict]:
    libraries = [LIBRARIES[name] for name in ("django", "dalli", "sessions")]
    with AliasCluster(5, tells_aliases=True) as cluster, traffic(job, alias_list(cluster), *libraries) as clients:
        return follow(job, cluster, clients)


def pool(job: Job) -> list[Verdict]:
    """Three memcached are replaced one at a time. The first replacement is a cluster of one, which forwards nothing."""
    verdicts = []
    with ExitStack() as stack:
        servers = [stack.enter_context(Server("memcached", "-t", "1")) for _ in range(3)]
        cluster = stack.enter_context(Cluster([1]))
        for number in range(3):
            servers[number] = add(cluster) if number else cluster.nodes[0]
            await_balance(cluster)
            # Switching to `on` ends the ten minutes' pause after a crossing. Nodes check the mode once a second.
            command(cluster, "follow", "observe")
            time.sleep(2)
            command(cluster, "follow", "on")
            with traffic(job, names(servers)) as clients:
                verdicts += in_step(f"{number + 1} of 3 replaced", follow(job, cluster, clients))
    return verdicts


def fill(job: Job, cluster: Cluster) -> None:
    """Stores the keys item:0, item:1 and so on, where gomemcache would."""
    words = ["bench", "load", "--server", ",".join(names(cluster.live())), "--routing", "gomemcache", "--load"]
    words += ["--key-prefix", "item:", "--key-count", str(job.items), "--value-size", "10"]
    done = run_kiln(*words, "--requests", "100", "--warmup", "0", "--quiet", timeout=600)
    # Exit code 1 only says that the load generator lacked CPU time.
    if done.returncode not in (0, 1):
        raise RuntimeError(f"kiln bench exited with {done.returncode}: {done.stderr}")


def items_verdict(job: Job, cluster: Cluster) -> Verdict:
    """Reads all the items that `fill` stored."""
    found = 0
    with cluster.live()[0].connect() as connection:
        for first in range(0, job.items, 1000):
            keys = b" ".join(b"item:%d" % number for number in range(first, min(first + 1000, job.items)))
            found += connection.ask(b"get %b\r\n" % keys, b"END\r\n").count(b"VALUE ")
    return at_most(f"% of {job.items:,} items lost", 100 * (1 - found / job.items), LOSS_LIMIT_PERCENT)


def failover(job: Job) -> list[Verdict]:
    """A full cluster that has lost a node follows its clients, and then returns to its own hash."""
    with Cluster([1] * 5, "-m", "256") as cluster:
        fill(job, cluster)
        cluster.nodes[4].kill()
        await_removal(cluster, "n4")
        command(cluster, "forget", "n4")
        await_balance(cluster)
        # Only the lost items are stored again, so that the others keep their versions from before the failover.
        with cluster.nodes[0].connect() as connection:
            for first in range(0, job.items, 1000):
                numbers = range(first, min(first + 1000, job.items))
                adds = b"".join(b"add item:%d 0 0 1 noreply\r\nx\r\n" % number for number in numbers)
                connection.ask(adds + b"mn\r\n", b"MN\r\n")
        with traffic(job, names(cluster.live())) as clients:
            verdicts = follow(job, cluster, clients)
        verdicts = in_step("following", [*verdicts, items_verdict(job, cluster)])
        command(cluster, "follow", "off")

        def is_back() -> bool:
            report = clients_report(cluster)
            return bool(report["placement"] == "xxh3" and report["state"] != "crossing")

        wait_until(is_back, "the cluster is back at its own hash", FOLLOWING_SECONDS * job.patience)
        await_balance(cluster)
        return [*verdicts, *in_step("off", [items_verdict(job, cluster)])]


def grow(job: Job) -> list[Verdict]:
    """A full cluster follows a list of four servers, which then gets a fifth."""
    with Cluster([1] * 4, "-m", "256", "--client-hash", "crc32-mod-4") as cluster:
        with traffic(job, names(cluster.nodes)) as clients:
            verdicts = in_step("4 servers", follow(job, cluster, clients))
        fill(job, cluster)
        add(cluster)
        await_balance(cluster)
        with traffic(job, names(cluster.nodes)) as clients:
            grown = follow(job, cluster, clients)
        return [*verdicts, *in_step("5 servers", [*grown, items_verdict(job, cluster)])]


#: Each play with its libraries, the longest first.
PLAYS: dict[str, tuple[Callable[[Job], list[Verdict]], Sequence[str]]] = {
    "failover": (failover, ["gomemcache"]),
    "grow": (grow, ["gomemcache"]),
    "pool": (pool, [name for name in LIBRARIES if name != "sessions"]),
    "mixed": (mixed, ["django"]),
    "aliases": (aliases, list(LIBRARIES)),
    "readme": (readme, list(LIBRARIES)),
    "founded": (founded, ["pylibmc", "dalli"]),
    "any-node": (any_node, ["django"]),
    "one-node": (one_node, ["pylibmc"]),
}
