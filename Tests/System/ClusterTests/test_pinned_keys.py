"""Keys that somebody has pinned have their copies, whatever their traffic is and whoever owns them."""

import json
import time
from collections.abc import Iterator

import pytest

from blackbox.cluster import Cluster, Node, run_kiln
from blackbox.timing import Timing
from blackbox.waiting import wait_until
from test_hot_copies import ask, copy_reads, read, store, value


#: An election came between, or a disk was slow. Asked again, a pin changes nothing.
UNDECIDED = ("no leader", "outcome unknown")


@pytest.fixture(scope="module")
def trio() -> Iterator[Cluster]:
    with Cluster([1, 1, 1]) as cluster:
        yield cluster
        for node in cluster.nodes:
            assert node.is_running(), f"a node died: {node.log()[-2000:]}"


def row(node: Node, key: str) -> dict | None:
    # A node that needs more than half a second is left out, and named.
    answer = wait_until(lambda: (a := node.verb("hotkeys n=1000"))["silent"] == [] and a, "all nodes answer")
    found = [k for k in answer["hot_keys"] if k["key"] == key]
    return found[0] if found else None


def owner_with_copies(node: Node, key: str, count: int) -> str | None:
    """Returns the owner of the key, if it is pinned and has this many copies."""
    shown = row(node, key)
    return shown["owner"] if shown and len(shown["copies"]) == count and shown["pinned"] else None


def has_copies(node: Node, key: str, count: int) -> bool:
    return owner_with_copies(node, key, count) is not None


def pin(node: Node, key: str, copies: int) -> None:
    words = ("hotkeys", "pin", key, "--copies", str(copies), "--server", node.name)

    def is_decided() -> bool:
        done = run_kiln(*words)
        if any(reason in done.stderr for reason in UNDECIDED):
            return False
        assert done.returncode == 0, done.stderr
        return True

    wait_until(is_decided, f"{key} is pinned")


def test_an_idle_key_has_the_copies_that_its_pin_wants(trio: Cluster, timing: Timing) -> None:
    key = f"banner-{timing}"
    store(trio.nodes[0], b"welcome", key)
    pin(trio.nodes[1], key, 2)
    for node in trio.nodes:
        wait_until(lambda n=node: has_copies(n, key, 2), "it has two copies")
    owner = trio.owner(key)

    def fills_use_the_copy(node: Node) -> bool:
        before = copy_reads(node)
        assert ask(node, f"mg {key} v N30\r\n".encode() * 10 + b"mn\r\n", b"MN\r\n").count(b"VA 7\r\n") == 10
        return copy_reads(node) >= before + 9

    for number, node in enumerate(trio.nodes):
        if number != owner:
            # The first read fetches the copy, the others are answered from it.
            before = copy_reads(node)
            wait_until(
                lambda n=node, b=before: read(n, key) == value(b"welcome", key) and copy_reads(n) > b,
                "a copy answers",
            )
            # So is one that would fill the key if it were missing.
            wait_until(lambda n=node: fills_use_the_copy(n), "a copy answers them", timing.pick(idle=0, loaded=20))
        why = node.why(key)
        assert why["pinned_copies"] == 2
        assert "pinned" in why["because"]
        shown = ("hotkeys", "-n", "1000", "--server", node.name)
        wait_until(lambda words=shown: "hot, pinned" in run_kiln(*words).stdout, "it is shown as pinned")
        texts = [event["text"] for event in node.verb("events")["events"]]
        assert f"the key {key} is pinned with copies=2" in texts
    assert store(trio.nodes[0], b"new", key) == b"STORED\r\n"
    for node in trio.nodes:
        assert read(node, key) == value(b"new", key)
    pin(trio.nodes[0], key, 1)
    wait_until(lambda: has_copies(trio.nodes[2], key, 1), "it has one")
    # More than there are other nodes is as many as there are.
    pin(trio.nodes[0], key, 64)
    wait_until(lambda: has_copies(trio.nodes[2], key, 2), "it has two")
    assert run_kiln("hotkeys", "unpin", key, "--server", trio.nodes[2].name).returncode == 0
    for node in trio.nodes:
        wait_until(lambda n=node: row(n, key) is None, "it is no hot key any more")
        assert node.why(key)["pinned_copies"] is None


def test_what_cannot_be_pinned_is_refused(trio: Cluster) -> None:
    for words, error in [
        ("hotkeys pin k", "are known"),
        ("hotkeys pin k copies=0", "copies=1 through 64"),
        ("hotkeys pin k copies=65", "copies=1 through 64"),
        ("hotkeys pin %zz copies=2", "percent-encoded"),
        ("hotkeys unpin", "unknown word"),
        ("hotkeys unpin k copies=2", "are known"),
    ]:
        answer = ask(trio.nodes[0], f"kiln {words}\r\n".encode()).decode()
        assert answer.startswith("CLIENT_ERROR kiln: "), (words, answer)
    done = run_kiln("hotkeys", "pin", "k", "--copies", "65", "--server", trio.nodes[0].name)
    assert done.returncode == 64
    # Unpinning a key that is not pinned succeeds.
    assert run_kiln("hotkeys", "unpin", "never", "--server", trio.nodes[0].name).returncode == 0


def test_there_are_256_pins_and_no_more(trio: Cluster) -> None:
    node = trio.nodes[1]
    with node.connect() as connection:

        def change(words: str) -> bytes:
            def answer() -> bytes | None:
                head = connection.ask_line(f"kiln hotkeys {words}\r\n".encode())
                if head.startswith(b"VALUE"):
                    connection.read_until(b"END\r\n")
                return None if any(reason in head.decode() for reason in UNDECIDED) else head

            return wait_until(answer, words)

        for number in range(256):
            assert change(f"pin many:{number} copies=1").startswith(b"VALUE"), number
        refused = change("pin one-more copies=1")
        assert refused == b"SERVER_ERROR kiln: 256 keys are pinned, and no more can be: unpin one first"
        assert change("unpin many:3").startswith(b"VALUE")
        assert change("pin one-more copies=1").startswith(b"VALUE")
        wait_until(
            lambda: sum(k["pinned"] for k in trio.nodes[0].verb("hotkeys n=1000")["hot_keys"]) == 256,
            "all nodes know them",
        )
        for number in range(256):
            change(f"unpin many:{number}")
        change("unpin one-more")


def test_a_key_stays_pinned_when_its_owner_dies_and_when_all_restart() -> None:
    key = "banner"
    with Cluster([1, 1, 1]) as cluster:
        pin(cluster.nodes[0], key, 1)
        wait_until(lambda: has_copies(cluster.nodes[0], key, 1), "it has a copy")
        owner = cluster.owner(key)
        cluster.nodes[owner].kill()
        live = cluster.live()
        wait_until(lambda: cluster.owner(key) != owner, "it has another owner")
        for node in live:
            wait_until(
                lambda n=node: owner_with_copies(n, key, 1) not in {None, cluster.nodes[owner].name},
                "the new owner has seen to it",
            )
        cluster.restart(owner)
        cluster.await_ring(3)
        # The plan decides which arcs a node gets when it returns.
        owner = cluster.owner(key)
        for node in cluster.nodes:
            wait_until(
                lambda n=node: owner_with_copies(n, key, 1) == cluster.nodes[owner].name,
                "its owner has seen to it",
            )


def test_a_pinned_key_that_is_written_often_says_so(trio: Cluster) -> None:
    key = "counter"
    store(trio.nodes[0], b"0", key)
    pin(trio.nodes[0], key, 2)
    try:
        wait_until(lambda: has_copies(trio.nodes[0], key, 2), "it has copies")

        def written() -> bool:
            with trio.nodes[1].connect() as connection:
                connection.send(b"".join(b"incr %s 1\r\n" % key.encode() for _ in range(300)))
                for _ in range(300):
                    assert connection.read_until(b"\r\n")[:1].isdigit()
            return trio.nodes[1].why(key)["state"] == "write-hot"

        wait_until(written, "it is write-hot")
        wait_until(lambda: row(trio.nodes[2], key)["copies"] == [], "it has no copies")
        shown = row(trio.nodes[2], key)
        assert shown["pinned"]
        assert shown["state"] == "write-hot"
        # Left alone, it has its copies again.
        wait_until(lambda: has_copies(trio.nodes[2], key, 2), "it has copies again", 60)
    finally:
        run_kiln("hotkeys", "unpin", key, "--server", trio.nodes[0].name)


def test_a_lone_node_has_nobody_to_pin_for() -> None:
    with Cluster([1]) as cluster:
        # A cluster of one takes it, for those to come.
        pin(cluster.nodes[0], "k", 2)
        wait_until(lambda: (row(cluster.nodes[0], "k") or {}).get("pinned"), "it is pinned")
        assert row(cluster.nodes[0], "k")["copies"] == []
        answer = json.loads(run_kiln("why", "k", "--server", cluster.nodes[0].name, "-o", "json").stdout)
        assert answer["pinned_copies"] == 2


def test_a_read_is_not_overtaken_by_the_next_write_of_its_connection(trio: Cluster) -> None:
    """Each write ends the copies: a read that is sent to a holder comes back, and the write is ahead by then."""
    key = "ticker"
    owner = trio.owner(key)
    store(trio.nodes[owner], b"-1", key)
    pin(trio.nodes[0], key, 1)
    for node in trio.nodes:
        wait_until(lambda n=node: has_copies(n, key, 1), "it has a copy")
    holder = row(trio.nodes[0], key)["copies"][0]
    home = next(node for node in trio.nodes if node.name not in (holder, trio.nodes[owner].name))
    with home.connect() as connection:
        for number in range(1_500):
            connection.send(f"get {key}\r\n".encode())
            time.sleep(number % 5 * 20e-6)
            connection.send(b"set %s 0 0 4\r\n%04d\r\n" % (key.encode(), number))
            if connection.read_line() != b"END":
                assert int(connection.read_line()) == number - 1
                assert connection.read_line() == b"END"
            assert connection.read_line() == b"STORED"
