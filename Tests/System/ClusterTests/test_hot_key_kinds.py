"""Hot keys that are large, rewritten, short-lived or counted, read through a node that does not own them."""

import itertools
import re
import subprocess
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path
from typing import NamedTuple

import pytest

from blackbox import binary
from blackbox.cluster import Cluster, run_kiln
from blackbox.guests import write_secret
from blackbox.near import NearNode
from blackbox.network import NetworkNode
from blackbox.pausing import pause, resume
from blackbox.recommended import RecommendedCluster
from blackbox.routes import PATIENCE_SECONDS, NearCaches, Route
from blackbox.servers import Server
from blackbox.waiting import wait_until
from blackbox.wire import Connection
from fill_tools import SETTLE_SECONDS, Site, answered, delete, new_prefix

MIB = 1 << 20
#: Fits into a near node's shared memory.
LARGE_BYTES = 1_000_000
#: Does not fit there.
HUGE_BYTES = 2 * MIB
SETTINGS = {"max-item-size": "8m", "fill-wait": "patient:=20000"}
DESCRIPTION = ["wildcard-delete = true", *(f"{name} = {value}" for name, value in SETTINGS.items())]


@pytest.fixture(scope="module")
def large_item_cluster() -> Iterator[Cluster]:
    """One node that owns the keys, and two that own none."""
    flags = [f"--{name}={value}" for name, value in SETTINGS.items()]
    with Cluster([1, 0, 0], *flags, disks=False, threads=2) as cluster:
        yield cluster
        for node in cluster.nodes:
            assert node.is_running(), f"a node died: {node.log()[-2000:]}"


@pytest.fixture
def site(route: Route) -> Iterator[Site]:
    """Runs a test through cache nodes that own no keys, and through near nodes. Readers use the first entry."""
    cache = route("large_item_cluster", *DESCRIPTION)
    entries, owners = (cache.nodes, cache.cluster.nodes) if cache.is_near else (cache.nodes[1:], cache.nodes[:1])
    if not cache.is_near:
        # A cache node has memory for only three large copies.
        with cache.admin.connect() as client:
            wait_until(lambda: client.ask_line(b"flush_all\r\n") == b"OK", "a flush")
    with closing(Site(cache, entries, owners)) as site:
        yield site


@pytest.fixture
def near_site(near_caches: NearCaches) -> Iterator[Site]:
    cache = near_caches.get(DESCRIPTION)
    with closing(Site(cache, cache.nodes, cache.cluster.nodes)) as site:
        yield site
    cache.check_alive()


def value_of(version: int, size: int) -> bytes:
    """Returns a value that has its version in every part, and whose parts cannot be swapped unnoticed."""
    parts = (b"%010d%010d" % (version, offset) + b"." * 980 for offset in range(0, size, 1000))
    return b"".join(parts)[:size]


def store(client: Connection, key: bytes, value: bytes, ttl: int = 0) -> None:
    assert client.set(key, value, ttl=ttl) == b"STORED"


def hits_locally(client: Connection, key: bytes, value: bytes) -> bool:
    """Reads a key, and returns true if the node's own copy has answered with this value."""
    before = client.statistics("cluster")["cluster_copy_reads"]
    return client.get(key) == value and client.statistics("cluster")["cluster_copy_reads"] != before


def await_copy(client: Connection, key: bytes, value: bytes) -> None:
    wait_until(lambda: hits_locally(client, key, value), f"a copy of {key!r} answers")


def copy_to_first_entry(site: Site, key: bytes, value: bytes) -> None:
    if not site.cache.is_near:
        words = ("hotkeys", "pin", key.decode(), "--copies", str(len(site.entries)))
        wait_until(lambda: site.cache.admin.run(*words).returncode == 0, f"{key!r} is pinned")
    await_copy(site.connect(), key, value)


def text_values(client: Connection) -> list[bytes]:
    values = []
    while (line := client.read_line()) != b"END":
        assert line.startswith(b"VALUE "), line
        values.append(client.read_exactly(int(line.split()[3]) + 2)[:-2])
    return values


def meta_values(client: Connection) -> list[bytes]:
    line = client.read_line()
    assert line.startswith(b"VA "), line
    return [client.read_exactly(int(line.split()[1]) + 2)[:-2]]


class Style(NamedTuple):
    """A way to read a key. `neighbours` are the values of the small keys that are read with it."""

    request: Callable[[bytes], bytes]
    values: Callable[[Connection], list[bytes]]
    neighbours: tuple[bytes, ...] = ()


TEXT = Style(lambda key: b"get %b\r\n" % key, text_values)
STYLES = {
    "text": TEXT,
    "binary": Style(lambda key: binary.request(binary.GET, key), lambda client: [binary.read(client).value]),
    "meta": Style(lambda key: b"mg %b v\r\n" % key, meta_values),
}


def send_at_once(entry: Server, clients: Sequence[Connection], request: bytes) -> None:
    """Sends a request on each connection while the node is paused, so that it finds them all at once."""
    pause(entry.process)
    try:
        for client in clients:
            client.send(request)
    finally:
        resume(entry.process)


def check_replies(clients: Sequence[Connection], style: Style, value: bytes) -> None:
    """Reads all replies concurrently, and checks that each has the value."""
    expected = [*style.neighbours[:1], value, *style.neighbours[1:]]

    def outcome(client: Connection) -> str:
        values = style.values(client)
        return "right" if values == expected else f"wrong: {[one[:20] for one in values]}"

    with ThreadPoolExecutor(len(clients)) as threads:
        outcomes = Counter(threads.map(outcome, clients))
    assert outcomes == {"right": len(clients)}


@contextmanager
def crowd(site: Site, read: Callable[[Connection], object], size: int = 12) -> Iterator[Callable[[], None]]:
    """Repeats `read` on several connections, and yields a function that waits for `size` further reads."""
    stop, progress = threading.Event(), threading.Condition()
    reads = 0

    def repeat(client: Connection) -> None:
        nonlocal reads
        while not stop.is_set():
            read(client)
            with progress:
                reads += 1
                progress.notify()

    def await_reads() -> None:
        with progress:
            goal = reads + size
            assert progress.wait_for(lambda: reads >= goal, PATIENCE_SECONDS), "the readers have stopped"

    clients = [site.connect() for _ in range(size)]
    with ThreadPoolExecutor(size) as threads:
        readers = [threads.submit(repeat, client) for client in clients]
        try:
            yield await_reads
        finally:
            stop.set()
            for reader in readers:
                reader.result()


# Many readers of a large value


@pytest.mark.parametrize("has_copy", [True, False], ids=["copied", "cold"])
@pytest.mark.parametrize("style", STYLES.values(), ids=STYLES)
def test_150_readers_at_once_all_get_a_megabyte(site: Site, style: Style, has_copy: bool) -> None:
    key, value, writer = new_prefix() + b"1", value_of(1, LARGE_BYTES), site.connect(1)
    store(writer, key, value)
    for neighbour in style.neighbours:
        store(writer, b"%b-%b" % (key, neighbour), neighbour)
    if has_copy:
        copy_to_first_entry(site, key, value)
    clients = [site.connect() for _ in range(150)]
    send_at_once(site.entries[0], clients, style.request(key))
    check_replies(clients, style, value)


def test_readers_of_a_deleted_large_key_wait_for_one_fill(site: Site) -> None:
    key, writer = b"patient:" + new_prefix(), site.connect(1)
    old, new = value_of(1, LARGE_BYTES), value_of(2, LARGE_BYTES)
    store(writer, key, old)
    copy_to_first_entry(site, key, old)
    delete(writer, key)
    clients = [site.connect() for _ in range(150)]
    send_at_once(site.entries[0], clients, TEXT.request(key))
    (filler,) = answered(clients, PATIENCE_SECONDS)
    assert text_values(filler) == []
    clients.remove(filler)
    assert not answered(clients, SETTLE_SECONDS)
    store(filler, key, new)
    check_replies(clients, TEXT, new)


# Values that are too large for shared memory


def test_a_value_over_1_mib_is_copied_on_its_second_read(near_site: Site) -> None:
    value, reader, writer = value_of(1, HUGE_BYTES), near_site.connect(), near_site.connect(1)

    # On a busy machine, the near node may lack a lease for a moment.
    def third_read_is_local() -> bool:
        key = new_prefix() + b"1"
        store(writer, key, value)
        assert all(reader.get(key) == value for _ in range(2))
        return hits_locally(reader, key, value)

    wait_until(third_read_is_local, "two reads of a new key leave a copy")


@pytest.mark.parametrize("writer_entry", [0, 1], ids=["same machine", "other machine"])
@pytest.mark.parametrize(
    ("command", "reply", "result"),
    [
        pytest.param(b"set %b1 0 0 3\r\nnew\r\n", b"STORED", b"new", id="set"),
        pytest.param(b"delete %b1\r\n", b"DELETED", None, id="delete"),
        pytest.param(b"delete %b*\r\n", b"DELETED", None, id="prefix flush"),
    ],
)
def test_a_change_invalidates_the_copy_of_a_value_over_1_mib(
    near_site: Site, command: bytes, reply: bytes, result: bytes | None, writer_entry: int
) -> None:
    prefix, value = new_prefix(), value_of(1, HUGE_BYTES)
    key, reader, writer = prefix + b"1", near_site.connect(), near_site.connect(writer_entry)
    store(writer, key, value)
    await_copy(reader, key, value)
    assert writer.ask_line(command % prefix) == reply
    assert reader.get(key) == result


@pytest.fixture
def shared_near_node(large_item_cluster: Cluster, tmp_path: Path) -> Iterator[Callable[[bytes], Connection]]:
    """Logs in at one near node that has the accounts `blog` and `shop`, each with its name as its prefix."""
    owner, path = large_item_cluster.nodes[0], tmp_path / "near.sock"
    password = write_secret(tmp_path / "password", "secret")
    users = write_secret(tmp_path / "users", "".join(account_line(name, password) for name in ("blog", "shop")))
    with NearNode(owner.name, path, "--auth-file", users), ExitStack() as clients:

        def log_in(account: bytes) -> Connection:
            client = clients.enter_context(Connection(str(path)))
            store(client, b"login", account + b" secret")
            return client

        yield log_in


def account_line(name: str, password: Path) -> str:
    words = ("--rights", "read,write,near,stats", "--prefix", f"{name}:", "--password-file", str(password))
    done = run_kiln("auth", "hash", name, *words)
    assert done.returncode == 0, done.stderr
    return done.stdout


def test_the_copy_of_a_value_over_1_mib_is_hidden_from_other_accounts(
    shared_near_node: Callable[[bytes], Connection],
) -> None:
    values = {b"blog": value_of(1, HUGE_BYTES), b"shop": value_of(2, HUGE_BYTES)}
    for account, value in values.items():
        client = shared_near_node(account)
        store(client, account + b":all", value)
        await_copy(client, account + b":all", value)
    for account, other in itertools.permutations(values):
        for request in (b"get %b:all\r\n", b"gets %b:all\r\n", b"mg %b:all v\r\n"):
            assert shared_near_node(account).ask_line(request % other) == b"CLIENT_ERROR this user may not do that"
        assert shared_near_node(account).get(account + b":all") == values[account]


def test_large_copies_keep_a_near_node_within_its_memory(recommended: type[RecommendedCluster]) -> None:
    # The manual allows the rest of the process and the unread replies 16 MiB each.
    memory_mib, shared_mib, further_mib = 32, 8, 32
    values = {b"report:%d" % number: value_of(number, (2 + number % 3) * MIB) for number in range(18)}
    with recommended(1, settings=["max-item-size = 8m"], memory=256) as cluster, ExitStack() as stack:
        near = cluster.add_near_node("-m", str(memory_mib), "--near-memory", str(shared_mib))
        clients = [stack.enter_context(near.connect()) for _ in range(4)]
        for key, value in values.items():
            store(clients[0], key, value)
        sizes = []
        for key, value in [*values.items()] * 2:
            for _ in range(2):
                send_at_once(near, clients, TEXT.request(key))
                assert answered(clients, PATIENCE_SECONDS)
                sizes.append(near.resident_bytes())
                check_replies(clients, TEXT, value)
                sizes.append(near.resident_bytes())
        assert int(near.statistics("cluster")["cluster_copy_reads"]) > 0
        assert max(sizes) <= (memory_mib + shared_mib + further_mib) * MIB


# Short-lived items


@pytest.mark.parametrize(("size", "ttl"), [(100, 1), (HUGE_BYTES, 1), (HUGE_BYTES, 2)])
def test_a_copy_of_a_short_lived_item_is_made_and_expires_with_it(near_site: Site, size: int, ttl: int) -> None:
    value, reader, writer = value_of(1, size), near_site.connect(), near_site.connect(1)

    # On a busy machine, an item may expire before its copy is made.
    def copied_item() -> tuple[bytes, float] | None:
        key = new_prefix() + b"1"
        store(writer, key, value, ttl)
        latest_expiry = time.monotonic() + ttl
        return (key, latest_expiry) if any(hits_locally(reader, key, value) for _ in range(4)) else None

    key, latest_expiry = wait_until(copied_item, "a copy answers")
    # The owner gets no request for the key, so the copy has to expire by itself.
    while (start := time.monotonic()) and reader.get(key) is not None:
        assert start < latest_expiry
        time.sleep(0.002)


# Keys that are written


@pytest.mark.parametrize("size", [500_000, HUGE_BYTES])
def test_readers_of_a_rewritten_key_never_get_an_older_version(site: Site, size: int) -> None:
    key, writer = new_prefix() + b"1", site.connect(1)
    versions, acknowledged = [value_of(version, size) for version in range(20)], 0

    def read(client: Connection) -> None:
        oldest, value = acknowledged, client.get(key)
        assert value is not None
        version = int(value[:10])
        assert version >= oldest
        is_intact = value == versions[version]
        assert is_intact

    store(writer, key, versions[0])
    with crowd(site, read) as await_reads:
        for version in range(1, len(versions)):
            await_reads()
            store(writer, key, versions[version])
            acknowledged = version
        await_reads()


def received_bytes(node: Server) -> int:
    """Returns the bytes that a node's open TCP connections have received."""
    inside = ["ip", "netns", "exec", node.network.names[node.number]] if isinstance(node, NetworkNode) else []
    sockets = subprocess.check_output([*inside, "ss", "--tcp", "--numeric", "--info", "--processes", "--oneline"])
    return sum(map(int, re.findall(rb"pid=%d,.*bytes_received:(\d+)" % node.process.pid, sockets)))


@pytest.mark.parametrize("prefix", [b"", b"memc.sess.key."], ids=["plain", "backed up if near"])
def test_the_owner_sends_few_copies_of_each_version(site: Site, prefix: bytes) -> None:
    size, versions = 500_000, 10
    key, writer = prefix + new_prefix() + b"1", site.connect(1)
    clients = [site.connect() for _ in range(40)]

    def rewrite_and_read(version: int) -> None:
        value = value_of(version, size)
        store(writer, key, value)
        send_at_once(site.entries[0], clients, TEXT.request(key))
        check_replies(clients, TEXT, value)

    # The first replies tell the node that the value is large.
    rewrite_and_read(0)
    before = received_bytes(site.entries[0])
    for version in range(1, versions + 1):
        rewrite_and_read(version)
    copies = (received_bytes(site.entries[0]) - before) / size / versions
    # Each of a node's two event loops may fetch a version, and one that waits too long for a copy fetches again.
    assert 1 <= copies <= 3


@pytest.mark.parametrize("size", [100, 300_000])
def test_a_pipelined_get_set_and_get_keep_their_order_in_a_crowd(site: Site, size: int) -> None:
    key, client = new_prefix() + b"1", site.connect()
    versions = [value_of(version, size) for version in range(40)]
    store(client, key, versions[0])
    with crowd(site, lambda reader: reader.get(key)) as await_reads, ThreadPoolExecutor(1) as sender:
        for old, new in itertools.pairwise(versions):
            await_reads()
            # A node may stop reading the set until the client has read the first reply.
            sender.submit(client.send, b"get %b\r\nset %b 0 0 %d\r\n%b\r\nget %b\r\n" % (key, key, size, new, key))
            first, reply, second = text_values(client), client.read_line(), text_values(client)
            assert [value[:10] for value in first + second] == [old[:10], new[:10]]
            assert reply == b"STORED"


def test_bursts_of_increments_all_count_while_another_machine_reads(site: Site) -> None:
    burst, total = 3000, 0
    key, reader = new_prefix() + b"1", site.connect()
    writers = [site.connect(1), site.connect(-1)]
    store(reader, key, b"0")
    copy_to_first_entry(site, key, b"0")
    for _ in range(4):
        for writer in writers:
            writer.send(b"incr %b 1\r\n" % key * burst)
        replies = [writer.read_line() for writer in writers for _ in range(burst)]
        assert {reply for reply in replies if not reply.isdigit()} == set()
        assert sorted(map(int, replies)) == list(range(total + 1, total + len(replies) + 1))
        total += len(replies)
        assert {reader.get(key) for _ in range(100)} == {b"%d" % total}
