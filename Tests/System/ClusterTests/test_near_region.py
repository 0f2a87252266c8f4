"""Copies that programs read from memory, which a near node shares with them: never older than the last write."""

import re
import subprocess
import sys
import threading
import time
import urllib.request
from collections.abc import Iterator
from pathlib import Path

import pytest

from blackbox.cluster import Cluster, Node
from blackbox.pausing import pause, resume
from blackbox.region import C, Client, Region
from blackbox.servers import Server
from blackbox.waiting import wait_until

NEAR = 3


class NearCluster(Cluster):
    """Three owners, and a near node."""

    def __init__(self, folder: Path, *near_flags: str, threads: int = 1, login: bytes = b""):
        self.path = folder / "near.sock"
        self._near_flags = near_flags
        self._login = login  # For clients of the near node.
        super().__init__([1, 1, 1, 0], threads=threads, disks=False)

    def launch(self, number: int, flags: list[str]) -> Node:
        if number != NEAR:
            return Node(*flags)
        flags = [*flags, "-s", str(self.path), "-a", "777", "--near-memory", "8"]
        for option in ("--join", "--peer-listen"):
            del flags[flags.index(option) : flags.index(option) + 2]
        flags += ["--servers", ",".join(node.name for node in self.nodes[:NEAR])]
        return Node(*flags, *self._near_flags, login=self._login)

    def live(self) -> list[Node]:
        """Returns the members that are running."""
        return [node for node in self.nodes[:NEAR] if node.is_running()]

    def await_ring(self, count: int) -> float:
        """Waits until `count` nodes serve, of which the near node is one."""
        seconds = super().await_ring(count - 1)
        near = self.nodes[NEAR]
        epoch = self.live()[0].statistics("cluster")["cluster_installed_epoch"]

        def serves() -> bool:
            numbers = near.statistics("cluster")
            return int(numbers["cluster_serve_lease_ms"]) > 0 and int(numbers["cluster_installed_epoch"]) >= int(epoch)

        wait_until(serves, near.log, 60)
        return seconds

    def pin(self, key: str, value: bytes = b"first") -> None:
        """Stores a key that is to have copies whoever reads it."""
        self.write(key, value)
        self.nodes[0].verb(f"hotkeys pin {key} copies=1")

    def write(self, key: str, value: bytes, flags: int = 0) -> None:
        with self.nodes[self.owner(key)].connect() as connection:
            assert connection.set(key.encode(), value, flags) == b"STORED"

    def client(self, login: bytes = b"") -> Client:
        return Client(self.path, login)


@pytest.fixture(scope="module", params=[1, 2], ids=["one-loop", "two-loops"])
def cluster(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[NearCluster]:
    with NearCluster(tmp_path_factory.mktemp("near"), threads=request.param) as cluster:
        yield cluster
        for node in cluster.nodes:
            assert node.is_running(), f"a node died: {node.log()[-2000:]}"


def await_copy(client: Client, region: Region, key: str, value: bytes) -> None:
    """Reads a key as a program does, until its memory has it."""

    def is_there() -> bool:
        found = region.get(key)
        if found is None:
            client.get(key)
        return found is not None and found.value == value

    wait_until(is_there, f"{key} is in the region", 30)


def test_what_is_read_once_is_in_memory_from_then_on(cluster: NearCluster) -> None:
    cluster.write("settings", b"dark", flags=5)
    cluster.nodes[0].verb("hotkeys pin settings copies=1")
    with cluster.client() as client:
        region = client.region()
        await_copy(client, region, "settings", b"dark")
        found = region.get("settings")
        assert found and found.flags == 5
        # The connection is like any other still, and knows the same unique number.
        reply = client.ask(b"gets settings\r\n", b"END\r\n")
        assert reply == b"VALUE settings 5 4 %d\r\ndark\r\nEND\r\n" % found.cas
        assert region.get("another") is None
        region.close()


def test_no_client_is_sent_to_a_near_node_and_no_alert_counts_it(cluster: NearCluster) -> None:
    ports = sorted(node.port for node in cluster.nodes[:NEAR])
    for node in cluster.nodes:
        with node.connect() as connection:
            listing = connection.ask(b"config get cluster\r\n", b"END\r\n").decode()
            assert sorted(int(port) for port in re.findall(r"\|(\d+)[ \n]", listing)) == ports
    # The alert on missing members goes by this figure.
    url = f"http://127.0.0.1:{cluster.nodes[0].http_port}/metrics"
    with urllib.request.urlopen(url, timeout=20) as reply:
        assert b'kiln_members{state="alive"} 3\n' in reply.read()


def test_no_read_is_older_than_the_last_answered_write(cluster: NearCluster) -> None:
    keys = [f"counter{number}" for number in range(4)]
    for key in keys:
        cluster.pin(key, b"0")
    answered = dict.fromkeys(keys, 0)
    reads, failures, ends = [0], [], threading.Event()

    def read() -> None:
        with cluster.client() as client:
            region = client.region()
            while not ends.is_set():
                for key in keys:
                    least = answered[key]
                    found = region.get(key)
                    if found is None:
                        client.get(key)
                        continue
                    reads[0] += 1
                    if int(found.value) < least:
                        failures.append(f"{key}: {found.value!r} after {least} was answered")
            region.close()

    reader = threading.Thread(target=read)
    reader.start()
    try:
        for number in range(1, 400):
            key = keys[number % len(keys)]
            with cluster.nodes[number % 3].connect() as connection:
                assert connection.set(key.encode(), b"%d" % number) == b"STORED"
            answered[key] = number
            time.sleep(0.002)
        wait_until(lambda: reads[0] > 500 or failures, "copies are read between the writes")
    finally:
        ends.set()
        reader.join()
    assert not failures, failures[:3]


def test_a_node_that_stands_still_keeps_writes_waiting_and_nobody_reads_old(cluster: NearCluster) -> None:
    cluster.pin("held", b"old")
    with cluster.client() as client:
        region = client.region()
        await_copy(client, region, "held", b"old")
        pause(cluster.nodes[NEAR].process)
        try:
            assert region.get("held")
            cluster.write("held", b"new")
            assert region.get("held") is None
        finally:
            resume(cluster.nodes[NEAR].process)
        region.close()


def test_reads_are_counted_where_they_keep_a_key_hot(cluster: NearCluster) -> None:
    cluster.pin("asked")
    with cluster.client() as client:
        region = client.region()
        await_copy(client, region, "asked", b"first")

        def is_listed() -> bool:
            region.get("asked", reads=500)
            near = cluster.nodes[NEAR]
            shown = [key["key"] for key in near.verb("hotkeys n=5")["hot_keys"]]
            own = [key["key"] for key in cluster.nodes[cluster.owner("asked")].verb("hotkeys n=5")["hot_keys"]]
            return "asked" in shown and "asked" in own and int(near.statistics("cluster")["cluster_near_reads"]) > 500

        wait_until(is_listed, "the node and the key's owner list what is read in memory", 30)
        region.close()


def test_rubbish_in_the_counts_harms_nobody(cluster: NearCluster) -> None:
    cluster.pin("steady")
    with cluster.client() as client:
        region = client.region()
        for data in (b"\xff", b"\x00\x80\x01", bytes(range(256))):
            region.scribble(data)
            time.sleep(0.3)
            await_copy(client, region, "steady", b"first")
        region.scribble(b"\x00")
        region.close()


TRIES = """
import ctypes, mmap, os, sys
region, counts, user = map(int, sys.argv[1:])
os.setuid(user)
ctypes.CDLL(None).prctl(4, 1, 0, 0, 0)  # Its own /proc/self/fd is its own again.
size = os.fstat(region).st_size
mmap.mmap(region, size, mmap.MAP_SHARED, mmap.PROT_READ)
mmap.mmap(counts, os.fstat(counts).st_size)
tries = {
    "map": lambda: mmap.mmap(region, size, mmap.MAP_SHARED, mmap.PROT_READ | mmap.PROT_WRITE),
    "write": lambda: os.pwrite(region, b"x", 0),
    "cut": lambda: os.ftruncate(region, 0),
    "grow": lambda: os.ftruncate(region, size + 4096),
    "cut counts": lambda: os.ftruncate(counts, 0),
    "open anew": lambda: os.pwrite(os.open(f"/proc/self/fd/{region}", os.O_RDWR), b"x", 0),
}
for name, attempt in tries.items():
    try:
        attempt()
    except (OSError, PermissionError):
        continue
    print(name)
"""


@pytest.mark.parametrize("user", [0, 65534])
def test_programs_can_only_read(cluster: NearCluster, user: int) -> None:
    with cluster.client() as client:
        region = client.region()
        done = subprocess.run(
            [sys.executable, "-c", TRIES, *map(str, region.files), str(user)],
            pass_fds=region.files,
            capture_output=True,
            text=True,
            check=False,
        )
        assert (done.returncode, done.stdout) == (0, ""), done
        region.close()


def test_who_else_asks_is_told_why_not(cluster: NearCluster, tmp_path: Path) -> None:
    with cluster.nodes[NEAR].connect() as connection:
        assert connection.ask_line(b"kiln region\r\n").startswith(b"CLIENT_ERROR kiln: region: ")
        assert connection.ask_line(b"version\r\n").startswith(b"VERSION ")
    path = tmp_path / "alone.sock"
    with Server("kiln", unix_socket=path), Client(path) as client:
        line, files = client.ask_region()
        assert line.startswith(b"SERVER_ERROR kiln: ")
        assert not files
        assert client.ask(b"version\r\n").startswith(b"VERSION ")


def test_a_new_life_has_a_new_region(tmp_path: Path) -> None:
    with NearCluster(tmp_path) as cluster:
        cluster.pin("kept", b"old")
        client = cluster.client()
        region = client.region()
        await_copy(client, region, "kept", b"old")
        life = region.word(C["AT_LIFE"])
        cluster.nodes[NEAR].kill()
        cluster.write("kept", b"new")
        assert region.get("kept") is None
        cluster.restart(NEAR)
        cluster.await_ring(4)
        with cluster.client() as again:
            fresh = again.region()
            assert fresh.word(C["AT_LIFE"]) > life
            # After its crash, the near node hides what was written before its start.
            assert fresh.get("kept") is None
            cluster.write("kept", b"new")
            await_copy(again, fresh, "kept", b"new")
            cluster.write("kept", b"newer")
            assert region.get("kept") is None
            fresh.close()
        region.close()
        client.close()


def test_each_user_has_memory_of_its_own(tmp_path: Path) -> None:
    users = tmp_path / "users"
    users.write_text("ann:one\nbob:two\n")
    users.chmod(0o600)
    with NearCluster(tmp_path, "--auth-file", str(users), "--insecure", login=b"bob two") as cluster:
        cluster.pin("secret")
        near = cluster.nodes[NEAR]
        with cluster.client(b"ann one") as ann, cluster.client(b"bob two") as bob, cluster.client(b"ann one") as twin:
            hers, his, same = ann.region(), bob.region(), twin.region()
            await_copy(ann, hers, "secret", b"first")
            assert same.get("secret")
            assert his.get("secret") is None
            assert hers.word(C["AT_SECRET"]) == same.word(C["AT_SECRET"]) != his.word(C["AT_SECRET"])
            # Who is no user any more has nothing from then on.
            users.write_text("bob:two\n")
            assert bob.ask(b"refresh_certs\r\n") == b"OK\r\n"
            wait_until(lambda: not hers.is_open, "her region is closed")
            assert hers.get("secret") is None
            wait_until(lambda: ann.is_closed() and twin.is_closed(), "her connections are closed")
            assert his.is_open
            assert not bob.is_closed()
            for region in (hers, his, same):
                region.close()
        assert near.is_running()
