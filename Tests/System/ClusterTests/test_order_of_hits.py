"""Hits come in the order of the keys, wherever those are: some clients walk along their list with the answer."""

import random
from collections.abc import Iterator

import pytest
from blackbox.cluster import Cluster
from blackbox.pausing import pause, resume
from blackbox.waiting import wait_until
from blackbox.wire import Connection
from test_hot_copies import copy_reads
from test_pinned_keys import pin

KEYS = [b"order:%d" % number for number in range(600)]


def value(key: bytes) -> bytes:
    """Most are short; some are long enough to be sent from where they lie."""
    return key * (3_000 if key.endswith(b"77") else 1)


@pytest.fixture(scope="module")
def trio() -> Iterator[Cluster]:
    with Cluster([1, 1, 1], threads=2) as cluster, cluster.nodes[0].connect() as connection:
        for key in KEYS:
            assert connection.set(key, value(key)) == b"STORED"
        yield cluster


def hits(connection: Connection, line: bytes) -> list[tuple[bytes, bytes]]:
    """The keys and values of the answer, in its order."""
    connection.send(line + b"\r\n")
    found = []
    while (head := connection.read_line()) != b"END":
        word, key, _, size, *_ = head.split()
        assert word == b"VALUE", head
        found.append((key, connection.read_exactly(int(size) + 2)[:-2]))
    return found


@pytest.mark.parametrize("verb", [b"get", b"gets", b"gat 600", b"gats 600"])
def test_hits_come_in_the_order_of_the_keys(trio: Cluster, verb: bytes) -> None:
    draw = random.Random(7)
    with trio.nodes[1].connect() as connection:
        for count in [2, 3, 10, 50, 64, 65, 200]:
            keys = draw.choices(KEYS, k=count) + [b"missing"]
            draw.shuffle(keys)
            assert hits(connection, verb + b" " + b" ".join(keys)) == [
                (key, value(key)) for key in keys if key != b"missing"
            ]


def test_a_line_of_many_parts_keeps_its_order(trio: Cluster) -> None:
    keys = [key for key in KEYS if not key.endswith(b"77")] * 20
    with trio.nodes[2].connect() as connection:
        assert [key for key, _ in hits(connection, b"get " + b" ".join(keys))] == keys


def test_pipelined_lines_stay_apart(trio: Cluster) -> None:
    with trio.nodes[0].connect() as connection:
        lines = [KEYS[start : start + 7] for start in range(0, 210, 7)]
        connection.send(b"".join(b"get %b\r\nmn\r\n" % b" ".join(keys) for keys in lines))
        for keys in lines:
            answer = connection.read_until(b"MN\r\n")
            assert [line.split()[1] for line in answer.split(b"\r\n") if line.startswith(b"VALUE ")] == keys


def test_copied_keys_and_changed_ones_stay_in_their_places(trio: Cluster) -> None:
    """A pinned key is answered from its copy, and one that is touched waits for its copies' end: neither overtakes."""
    home = trio.nodes[0]
    hot = KEYS[:4]
    for key in hot:
        pin(home, key.decode(), 2)
    with home.connect() as connection:
        before = copy_reads(home)

        def copied() -> bool:
            return all(connection.get(key) for key in hot) and copy_reads(home) > before

        wait_until(copied, "copies answer")
        for verb in [b"get", b"gat 600", b"gets", b"gat 500"] * 5:
            keys = KEYS[10:14] + hot + KEYS[20:24] + hot
            assert [key for key, _ in hits(connection, verb + b" " + b" ".join(keys))] == keys


def test_the_list_of_nodes_is_a_hit_among_others(trio: Cluster) -> None:
    """Clients of ElastiCache ask for it by this key."""
    key = b"AmazonElastiCache:cluster"
    with trio.nodes[0].connect() as connection:
        for verb in [b"get", b"gets", b"gat 600"]:
            found = hits(connection, verb + b" " + b" ".join([KEYS[0], key, b"missing", KEYS[1], key]))
            assert [name for name, _ in found] == [KEYS[0], key, KEYS[1], key]
            assert found[1][1].count(b"|") == 6


def test_an_owner_that_is_gone_takes_only_its_own_keys(trio: Cluster) -> None:
    """From here on a node is lost."""
    owners = trio.owners([key.decode() for key in KEYS])
    trio.nodes[2].kill()
    with trio.nodes[0].connect() as connection:
        keys = KEYS[:50]
        answered = [key for key, _ in hits(connection, b"get " + b" ".join(keys))]
        assert answered == [key for key in keys if key in answered]
        # Of its own keys a copy may still answer for a moment.
        assert {key for key in keys if owners[key.decode()] != 2} <= set(answered)


def test_a_line_that_is_cut_off_takes_no_other_clients_answers(trio: Cluster) -> None:
    """This test comes last: the node that is left may serve nothing, and hangs up on who would expire several keys."""
    home = trio.nodes[0]
    owners = trio.owners([key.decode() for key in KEYS])
    own = next(key for key in KEYS if owners[key.decode()] == 0)
    other = next(key for key in KEYS if owners[key.decode()] == 1)
    trio.nodes[1].kill()
    with home.connect() as probe:
        wait_until(lambda: probe.ask_line(b"touch %b 60\r\n" % own) == b"SERVER_ERROR no serve lease", "it may not serve")
    for _ in range(5):
        with home.connect() as first, home.connect() as second:
            pause(home.process)
            first.send(b"gat -1 %b %b\r\n" % (other, own))
            second.send(b"version\r\nget %b %b\r\nmn\r\n" % (other, own))
            resume(home.process)
            assert second.read_until(b"MN\r\n").split(b"\r\n")[1:] == [b"END", b"MN", b""]
