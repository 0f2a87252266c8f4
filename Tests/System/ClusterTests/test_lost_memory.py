"""What the cluster must remember when a node is gone: a delayed flush, fencing tokens, and `kiln forget`."""

import shutil
from collections.abc import Iterator

import pytest

from blackbox.cluster import Cluster, run_kiln
from blackbox.guests import Guest, ask, key_of_each_owner, store
from blackbox.waiting import wait_until


@pytest.fixture
def trio() -> Iterator[Cluster]:
    with Cluster([1, 1, 1]) as cluster:
        yield cluster


@pytest.mark.parametrize("is_near", [False, True], ids=["member", "near node"])
def test_a_delayed_flush_does_not_need_the_node_that_acknowledged_it(trio: Cluster, is_near: bool) -> None:
    first, key = trio.nodes[0], key_of_each_owner(trio, "page:")[0]
    store(first, key, b"old")
    if is_near:
        with Guest(first.name) as guest:
            assert ask(guest, b"flush_all 3") == b"OK"
    else:
        assert ask(trio.nodes[2], b"flush_all 3") == b"OK"
        trio.nodes[2].kill()
    wait_until(lambda: "flush_all invalidated" in str(first.verb("events")), "the flush", 30)
    assert ask(first, f"mg {key}".encode()) == b"EN"


def test_a_new_owner_refuses_the_previous_holders_token(trio: Cluster) -> None:
    first, key = trio.nodes[0], key_of_each_owner(trio, "result:")[2]
    old, new = (int(ask(first, b"ml report " + flags)[4:]) for flags in (b"T1", b"T600 W20000"))

    def write(token: int) -> bytes:
        return ask(first, f"ms {key} 1 G{token}\r\nx".encode())

    assert (write(new), write(old)) == (b"HD", b"EX")
    trio.nodes[2].kill()
    trio.await_ring(2)
    assert (write(old), write(new)) == (b"EX", b"HD")


def test_a_forgotten_machine_joins_only_with_an_empty_data_directory(trio: Cluster) -> None:
    first = trio.nodes[0]
    trio.nodes[2].kill()
    wait_until(lambda: first.run("forget", "n2").returncode == 0, "it is forgotten", 30)
    flags = ["--node-name", "n2", "--data-dir", str(trio.directory / "n2"), "--join", first.peer]
    for _ in range(2):
        done = run_kiln("serve", "-p", "0", "-t", "1", "--peer-listen", "127.0.0.1:0", *flags)
        assert done.returncode == 78 and "empty its data directory" in done.stderr
    assert first.statistics("cluster")["cluster_members"] == "2"
    shutil.rmtree(trio.directory / "n2")
    trio.restart(2)
    trio.await_ring(3)
