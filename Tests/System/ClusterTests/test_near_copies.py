"""A near node keeps copies of every key that is read twice, for every client and protocol."""

import time
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from blackbox import binary
from blackbox.cluster import Node, run_kiln
from blackbox.region import C, Region
from blackbox.waiting import wait_until
from blackbox.wire import Connection
from test_near_region import NEAR, NearCluster


@pytest.fixture(scope="module", params=[1, 2], ids=["one-loop", "two-loops"])
def cluster(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[NearCluster]:
    folder = tmp_path_factory.mktemp("near")
    with NearCluster(folder, "--fill-wait", "filled:=50", threads=request.param) as cluster:
        yield cluster
        for node in cluster.nodes:
            assert node.is_running(), f"a node died: {node.log()[-2000:]}"


def count(node: Node, name: str) -> int:
    return int(node.statistics("cluster")[f"cluster_{name}"])


def await_local(cluster: NearCluster, read: Callable[[], object], expected: object) -> None:
    """Repeats a read until the near node answers it without forwarding anything."""

    def is_local() -> bool:
        before = count(cluster.nodes[NEAR], "forwarded_requests")
        assert read() == expected
        return count(cluster.nodes[NEAR], "forwarded_requests") == before

    wait_until(is_local, f"{expected!r:.100} comes from a copy", 60)


def hold(cluster: NearCluster, connection: Connection, key: str, value: bytes | None) -> None:
    await_local(cluster, lambda: connection.get(key.encode()), value)


@pytest.fixture
def region(cluster: NearCluster) -> Iterator[Region]:
    with cluster.client() as client:
        region = client.region()
        yield region
        region.close()


@pytest.mark.parametrize("line", ["get KEY", "gets KEY", "mg KEY v", "mg KEY s f c k Oa v", "mg a2V5IDE= b k v"])
def test_every_kind_of_read_gets_a_copy_and_then_the_next_value(cluster: NearCluster, line: str) -> None:
    key = line.replace(" ", "-")
    request = line.replace("KEY", key).encode() + b"\r\nmn\r\n"
    name = key if "KEY" in line else "a2V5IDE="
    with cluster.nodes[NEAR].connect() as near, cluster.nodes[0].connect() as other:
        for value in (b"first", b"other"):
            write = f"ms {name} 5 F7{'' if 'KEY' in line else ' b'}\r\n".encode() + value + b"\r\n"
            assert other.ask_line(write) == b"HD"
            expected = other.ask(request, b"MN\r\n")
            assert value in expected
            await_local(cluster, lambda: near.ask(request, b"MN\r\n"), expected)


def test_binary_reads_get_copies(cluster: NearCluster) -> None:
    cluster.write("binary", b"value", flags=3)
    request = binary.request(binary.GETK, b"binary", opaque=9)
    with cluster.nodes[NEAR].connect() as near, cluster.nodes[0].connect() as other:
        await_local(cluster, lambda: binary.ask(near, request), binary.ask(other, request))
        assert binary.ask(near, binary.store(binary.SET, b"binary", b"next")).status == 0
        assert binary.ask(near, request).value == b"next"


def test_multi_gets_and_pipelines_get_copies_in_order(cluster: NearCluster) -> None:
    keys = [b"many%d" % number for number in range(200)]
    with cluster.nodes[NEAR].connect() as near, cluster.nodes[0].connect() as other:
        for key in keys[::2] + keys[1:100:2]:
            assert other.set(key, key * (4_000 if key == keys[4] else 1)) == b"STORED"
        pipeline = b"".join(b"get %b\r\n" % key for key in keys[::2])
        for request in (pipeline + b"mn\r\n", b"get " + b" ".join(keys) + b"\r\nmn\r\n"):
            expected = other.ask(request, b"MN\r\n")
            await_local(cluster, lambda request=request: near.ask(request, b"MN\r\n"), expected)


def test_a_key_that_is_read_once_is_not_kept_and_a_copy_is_stored_once(cluster: NearCluster, region: Region) -> None:
    cluster.write("once", b"1")
    cluster.write("twice", b"2")
    with cluster.nodes[NEAR].connect() as near:
        hold(cluster, near, "twice", b"2")
        assert near.get(b"once") == b"1"
        assert region.get("once") is None
        assert near.statistics()["curr_items"] == "0"


def test_a_known_miss_ends_when_the_key_is_added(cluster: NearCluster) -> None:
    with cluster.nodes[NEAR].connect() as near, cluster.nodes[0].connect() as other:
        hold(cluster, near, "absent", None)
        assert other.ask_line(b"add absent 0 0 1\r\na\r\n") == b"STORED"
        assert near.get(b"absent") == b"a"


def test_a_miss_under_a_fill_rule_is_not_kept_during_its_lease(cluster: NearCluster, region: Region) -> None:
    with cluster.nodes[NEAR].connect() as near:
        for _ in range(5):
            assert near.ask(b"get filled:a filled:b\r\n", b"END\r\n") == b"END\r\n"
        assert region.get("filled:a") is None
        assert near.set(b"filled:a", b"1") == b"STORED"
        hold(cluster, near, "filled:a", b"1")


def test_a_machine_does_not_wait_for_its_own_copy(cluster: NearCluster, region: Region) -> None:
    owner = cluster.nodes[cluster.owner("session")]
    with cluster.nodes[NEAR].connect() as near:
        time.sleep(0.25)  # The count of rounds is published every 100 ms.
        rounds = count(owner, "copy_rounds")
        for number in range(10):
            assert near.set(b"session", b"%d" % number) == b"STORED"
            assert region.get("session") is None
            hold(cluster, near, "session", b"%d" % number)
        time.sleep(0.25)
        assert count(owner, "copy_rounds") == rounds


@pytest.mark.parametrize("command", [b"flush_all\r\n", b"kiln flush gone*\r\n", b"touch gone -1\r\n"])
def test_whatever_removes_an_item_ends_its_copy(cluster: NearCluster, region: Region, command: bytes) -> None:
    cluster.write("gone", b"soon")
    with cluster.nodes[NEAR].connect() as near, cluster.nodes[0].connect() as other:
        hold(cluster, near, "gone", b"soon")
        assert b"ERROR" not in other.ask_line(command)
        assert region.get("gone") is None
        assert near.get(b"gone") is None


def test_a_hot_value_too_large_for_the_region_still_gets_a_copy(cluster: NearCluster, region: Region) -> None:
    value = b"x" * (C["VALUE_LIMIT"] + 1)
    cluster.pin("large", value)
    with cluster.nodes[NEAR].connect() as near:
        hold(cluster, near, "large", value)
        assert region.get("large") is None


def test_an_account_gets_no_copy_of_a_key_that_it_may_not_read(tmp_path: Path) -> None:
    users = tmp_path / "users"
    password = tmp_path / "password"
    password.write_text("two\n")
    password.chmod(0o600)
    hashed = run_kiln("auth", "hash", "bob", "--prefix", "bob/", "--password-file", str(password))
    users.write_text("ann:one\n" + hashed.stdout)
    users.chmod(0o600)
    with NearCluster(tmp_path, "--auth-file", str(users), "--insecure", login=b"ann one") as cluster:
        cluster.write("secret", b"hers")
        cluster.write("bob/note", b"his")
        with cluster.client(b"ann one") as ann, cluster.client(b"bob two") as bob:
            await_local(cluster, lambda: ann.get("secret"), b"VALUE secret 0 4\r\nhers\r\nEND\r\n")
            await_local(cluster, lambda: bob.get("bob/note"), b"VALUE bob/note 0 3\r\nhis\r\nEND\r\n")
            assert bob.ask(b"get secret\r\n").startswith(b"CLIENT_ERROR")
            his = bob.region()
            assert his.get("secret") is None
            his.close()
