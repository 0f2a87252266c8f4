"""A running cluster moves its keys to where hashing clients ask for them, and keeps its items."""

import contextlib
import shutil
import zlib
from collections.abc import Callable, Iterator

import pytest

from blackbox.cluster import Cluster, Node, run_kiln
from blackbox.faults import FaultyCluster, add, await_balance, await_removal
from blackbox.timing import Timing
from blackbox.waiting import wait_until
from blackbox.wire import ServerClosed
from test_upgrade import use_previous_release

SWITCHES = "UNSAFE_FOR_TESTS_ONLY_KILN"
BATCH = 500
SAMPLE = [f"item:{number}" for number in range(3_000)]


@pytest.fixture(autouse=True)
def quickly(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv(SWITCHES, "follow-quickly,forgive-at-once")


@contextlib.contextmanager
def previous_release() -> Iterator[None]:
    with pytest.MonkeyPatch.context() as patch:
        patch.delenv(SWITCHES)
        use_previous_release(patch)
        yield


def server_of(key: str, servers: int) -> int:
    """Chooses a server as gomemcache does."""
    return zlib.crc32(key.encode()) % servers


def store(node: Node, keys: list[str], value: int = 0) -> list[str]:
    """Returns the keys whose writes were acknowledged."""
    stored = []
    with node.connect() as connection:
        for start in range(0, len(keys), BATCH):
            batch = keys[start : start + BATCH]
            connection.send(b"".join(b"set %b 0 0 4\r\n%04d\r\n" % (key.encode(), value) for key in batch))
            stored += [key for key in batch if connection.read_line() == b"STORED"]
    return stored


def read(node: Node, keys: list[str]) -> dict[str, int]:
    values = {}
    with node.connect() as connection:
        for start in range(0, len(keys), 100):
            lines = connection.ask(f"get {' '.join(keys[start : start + 100])}\r\n".encode(), b"END\r\n").split(b"\r\n")
            pairs = zip(lines[:-2:2], lines[1:-2:2], strict=True)
            values |= {head.split()[1].decode(): int(value) for head, value in pairs}
    return values


def by_server(servers: int) -> list[list[str]]:
    return [[key for key in SAMPLE if server_of(key, servers) == number] for number in range(servers)]


def read_by_hash(cluster: Cluster, servers: int) -> None:
    for node, keys in zip(cluster.nodes, by_server(servers), strict=True):
        read(node, keys)


def is_followed(cluster: Cluster, servers: int) -> bool:
    keys = SAMPLE[:100]
    homes = {key: server_of(key, servers) for key in keys}
    return cluster.owners(keys) == homes and cluster.nodes[0].verb("ring")["crossing"] is None


def await_following(cluster: Cluster, servers: int, traffic: Callable[[Cluster, int], None] = read_by_hash) -> None:
    def followed() -> bool:
        traffic(cluster, servers)
        return len(cluster.live()) == len(cluster.nodes) and is_followed(cluster, servers)

    wait_until(followed, lambda: f"homes at {servers} nodes: {[node.log()[-2000:] for node in cluster.nodes]}", 180)
    await_balance(cluster)


def test_items_outlive_crossings_after_a_failover(timing: Timing) -> None:
    """The failover leaves arcs of different ages on every node, so that items need renewal."""
    keys = [f"item:{number}" for number in range(timing.pick(idle=1_000_000, loaded=10_000))]
    with Cluster([1] * 5) as cluster:
        await_balance(cluster)
        store(cluster.nodes[0], keys)
        cluster.nodes[4].kill()
        await_removal(cluster, "n4")
        cluster.nodes.pop().stop()
        cluster.weights.pop()
        cluster.nodes[0].verb("forget n4")
        # A new machine takes the name later, and the forgotten one's data directory is banned.
        shutil.rmtree(cluster.directory / "n4")
        kept = read(cluster.nodes[0], keys)
        assert len(keys) * 0.7 < len(kept) < len(keys) or timing.excuses_misses(cluster)
        store(cluster.nodes[0], [key for key in keys if key not in kept])

        def check(step: str) -> None:
            assert len(read(cluster.nodes[1], keys)) >= len(keys) * 0.999 or timing.excuses_misses(cluster), step

        await_following(cluster, 4)
        check("the first crossing")
        add(cluster)
        await_balance(cluster)
        assert 4 not in cluster.owners(SAMPLE[:200]).values(), "no client lists the new node"
        await_following(cluster, 5)
        check("from four servers to five")
        assert run_kiln("follow", "off", "--server", cluster.nodes[2].name).returncode == 0
        wait_until(lambda: cluster.nodes[0].verb("ring")["function"] == "xxh3", "the crossing back", 120)
        await_balance(cluster)
        check("back to xxh3")


def test_a_crossing_ends_although_a_node_dies_at_each_step() -> None:
    points = ["leader-plans-crossing", "leader-begins-crossing", "target-applies", "leader-ends-crossing"]
    acknowledged = dict.fromkeys(SAMPLE, 0)
    generation = 0

    def traffic(cluster: FaultyCluster, servers: int) -> None:
        nonlocal generation
        generation += 1
        for number in cluster.fallen():
            cluster.restart(number)
        for node, keys in zip(cluster.nodes, by_server(servers), strict=True):
            # A node may die at any moment, which closes the connection.
            with contextlib.suppress(OSError, ServerClosed):
                stale = {key: value for key, value in read(node, keys).items() if value < acknowledged[key]}
                assert not stale
                acknowledged.update(dict.fromkeys(store(node, keys[generation % 8 :: 8], generation), generation))

    with FaultyCluster([1, 1, 1]) as cluster:
        await_balance(cluster)
        store(cluster.nodes[0], SAMPLE)
        for point in points:
            cluster.arm(point)

        def has_passed_all_points() -> bool:
            traffic(cluster, 3)
            return not any(cluster.points.iterdir())

        wait_until(has_passed_all_points, lambda: f"deaths at {list(cluster.points.iterdir())}", 180)
        await_following(cluster, 3, traffic)


def test_a_function_named_at_the_founding_needs_no_crossing_and_is_stored() -> None:
    with Cluster([1, 1, 1], "--client-hash", "crc32-mod-3") as cluster:
        await_following(cluster, 3)
        assert "crossing" not in cluster.nodes[0].log()
        for node in cluster.nodes:
            node.kill()
        cluster.flags = ()
        cluster.restart(0)
        wait_until(lambda: cluster.nodes[0].verb("ring").get("function") == "crc32-mod-3", "the stored table")


@pytest.mark.parametrize(
    ("flags", "complaint"),
    [
        (["--client-hash", "crc33-mod-3"], "--client-hash: "),
        (["--client-hash", "crc32-mod-3", "--placement", "ketama"], "requires --placement xxh3"),
        (["--client-hash", "crc32-mod-3", "--follow", "off"], "--follow on"),
    ],
)
def test_a_function_that_cannot_be_used_is_refused(flags: list[str], complaint: str) -> None:
    done = run_kiln("serve", "-l", "127.0.0.1", "-p", "0", *flags)
    assert done.returncode == 64 and complaint in done.stderr


def test_an_upgraded_node_that_only_observes_can_go_back() -> None:
    with previous_release():
        cluster = Cluster([1, 1, 1])
    with cluster:
        cluster.restart(2)
        cluster.await_ring(3)
        assert run_kiln("follow", "observe", "--server", cluster.nodes[2].name).returncode == 0
        with previous_release():
            cluster.restart(2)
        cluster.await_ring(3)
        assert len(store(cluster.nodes[2], SAMPLE)) == len(SAMPLE)
