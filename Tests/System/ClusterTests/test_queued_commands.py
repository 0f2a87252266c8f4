"""Commands that wait for the end of copies, on an owner that loses its right to serve meanwhile."""

import time
from collections.abc import Iterator

import pytest

from blackbox.cluster import Cluster
from blackbox.pausing import pause, resume
from blackbox.waiting import wait_until
from test_hot_copies import copy_reads, read, store
from test_pinned_keys import pin


@pytest.fixture
def trio() -> Iterator[Cluster]:
    """Without disks the founder alone has a vote: where it stands still, nobody gets a lease."""
    with Cluster([1, 1, 1], disks=False) as cluster:
        yield cluster
        for node in cluster.nodes:
            resume(node.process)


@pytest.mark.parametrize(
    ("commands", "replies"),
    [
        (b"gat 5 %s\r\n", [b"END"]),
        (b"set %s 0 0 1\r\nx\r\nget %s\r\n", [b"NOT_STORED", b"END"]),
        (b"set %s 0 0 1\r\nx\r\nget none %s\r\n", [b"NOT_STORED", b"END"]),
    ],
    ids=["gat", "get", "get of several"],
)
def test_each_command_has_one_reply(trio: Cluster, commands: bytes, replies: list[bytes]) -> None:
    founder, owner, holder = trio.nodes
    owners = trio.owners([f"k{number}" for number in range(50)])
    key = next(key for key, number in owners.items() if number == 1)
    store(owner, b"old", key)
    pin(founder, key, 2)

    def is_held() -> bool:
        before = copy_reads(holder)
        read(holder, key)
        return copy_reads(holder) > before

    def lease() -> int:
        read(holder, key)
        return int(owner.statistics("cluster")["cluster_serve_lease_ms"])

    def answers() -> list[bytes]:
        """Returns the owner's answers at the end of its lease, while it can't reach the node with the copy."""
        wait_until(is_held, "a copy answers", 60)
        pause(founder.process)
        with owner.connect() as connection:
            wait_until(lambda: lease() < 250, "the owner's lease is nearly over")
            pause(holder.process)
            connection.send(commands.replace(b"%s", key.encode()) + b"mn\r\n")
            return connection.read_until(b"MN\r\n").split(b"\r\n")[:-2]

    for _ in range(5):
        found = answers()
        if found[0] == replies[0]:
            break
        # The copy had just ended, and the command did not have to wait.
        for node in (founder, holder):
            resume(node.process)
        trio.await_ring(3)
        store(owner, b"old", key)
    assert found == replies


def test_what_has_waited_too_long_is_not_run(trio: Cluster) -> None:
    """The node that asked has said `outcome unknown` by then, and its client may have written something else."""
    founder, owner, holder = trio.nodes
    owners = trio.owners([f"k{number}" for number in range(50)])
    key = next(key for key, number in owners.items() if number == 1)
    pin(founder, key, 2)

    def is_held() -> bool:
        before = copy_reads(holder)
        read(holder, key)
        return copy_reads(holder) > before

    for attempt in range(5):
        store(owner, b"%d0" % (attempt + 1), key)
        # A holder that did not acknowledge in time gets none for ten seconds.
        wait_until(is_held, "a copy answers", 60)
        with founder.connect() as connection:
            pause(holder.process)
            connection.send(b"incr %b 1\r\n" % key.encode())
            time.sleep(0.05)  # The owner waits for the holder, for half a second at most.
            pause(owner.process)
            answer = connection.read_line()
            resume(owner.process)
            resume(holder.process)
        if answer.isdigit():
            continue  # This machine was too slow to stop the owner in time.
        assert answer == b"SERVER_ERROR outcome unknown"
        with owner.connect() as connection:
            value = wait_until(lambda c=connection: c.get(key.encode()), "the owner serves")
        assert value == b"%d0" % (attempt + 1)
        return
    pytest.fail("the owner was never stopped in time")
