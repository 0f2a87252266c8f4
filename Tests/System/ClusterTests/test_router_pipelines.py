"""Pipelines through a node that owns nothing: reads travel together, and are answered like one by one."""

import random
from collections.abc import Iterator

import pytest

from blackbox.cluster import Cluster
from blackbox.pausing import pause, resume
from blackbox.timing import Timing
from blackbox.waiting import wait_until
from test_hot_copies import copy_reads
from test_pinned_keys import has_copies, pin

KEYS = [f"key-{number}" for number in range(60)]


@pytest.fixture(scope="module")
def routed() -> Iterator[Cluster]:
    with Cluster([1, 1, 0]) as cluster:
        yield cluster


def pipeline(draw: random.Random, model: dict[str, bytes]) -> tuple[bytes, list[bytes]]:
    """Some commands, mostly reads in a row, and what one memcached would answer."""
    request, answers = b"", []
    for _ in range(draw.randint(1, 120)):
        key = draw.choice(KEYS)
        value = model.get(key)
        size = draw.choice([1, 30, 700, 20_000])
        found = b"VALUE %b 0 %d\r\n%b\r\n" % (key.encode(), len(value), value) if value is not None else b""
        match draw.choice(["get"] * 12 + ["set", "quiet set", "delete", "mg", "touch"]):
            case "get":
                request += b"get %b\r\n" % key.encode()
                answers.append(found + b"END\r\n")
            case "set":
                model[key] = bytes([draw.randint(97, 122)]) * size
                request += b"set %b 0 0 %d\r\n%b\r\n" % (key.encode(), size, model[key])
                answers.append(b"STORED\r\n")
            case "quiet set":
                model[key] = bytes([draw.randint(97, 122)]) * size
                request += b"set %b 0 0 %d noreply\r\n%b\r\n" % (key.encode(), size, model[key])
            case "delete":
                request += b"delete %b\r\n" % key.encode()
                answers.append(b"DELETED\r\n" if value is not None else b"NOT_FOUND\r\n")
                model.pop(key, None)
            case "mg":
                request += b"mg %b v\r\n" % key.encode()
                answers.append(b"VA %d\r\n%b\r\n" % (len(value), value) if value is not None else b"EN\r\n")
            case "touch":
                request += b"touch %b 0\r\n" % key.encode()
                answers.append(b"TOUCHED\r\n" if value is not None else b"NOT_FOUND\r\n")
    return request, answers


@pytest.mark.parametrize("seed", range(6))
def test_replies_come_as_from_one_server(routed: Cluster, seed: int) -> None:
    draw = random.Random(seed)
    model: dict[str, bytes] = {}
    with routed.nodes[2].connect() as connection:
        assert connection.ask_line(b"flush_all\r\n") == b"OK"
        for _ in range(60):
            request, answers = pipeline(draw, model)
            wanted = b"".join(answers)
            connection.send(request)
            assert connection.read_exactly(len(wanted)) == wanted


def test_reads_keep_coming_while_their_arcs_move(routed: Cluster, timing: Timing) -> None:
    """Whole frames are refused then: each read finds its own way again, and none gets another one's value."""
    router = routed.nodes[2]
    with router.connect() as connection:
        for key in KEYS:
            assert connection.ask_line(b"set %b 0 0 %d\r\n%b\r\n" % (key.encode(), len(key), key.encode())) == b"STORED"
        weight, hits, rounds = 1, 0, 0
        request = b"".join(b"get %b\r\n" % key.encode() for key in KEYS)
        for turn in range(4):
            weight = 3 - weight
            routed.nodes[0].verb(f"weight n1 {weight}")
            epoch = int(router.statistics("cluster")["cluster_epoch"])
            for _ in range(400):
                connection.send(request)
                for key in KEYS:
                    line = connection.read_line()
                    if line == b"END":
                        continue
                    assert line == b"VALUE %b 0 %d" % (key.encode(), len(key))
                    assert connection.read_line() == key.encode()
                    assert connection.read_line() == b"END"
                    hits += 1
                rounds += 1
            if turn == 0:
                wait_until(lambda: int(router.statistics("cluster")["cluster_epoch"]) > epoch, "arcs move")
    assert hits > rounds * len(KEYS) * timing.pick(idle=0.98, loaded=0.5)


def test_reads_travel_together_while_copies_of_one_key_end(routed: Cluster) -> None:
    """A write of a hot key waits for its copies; reads that come along get their own answers, and not its."""
    router, holder = routed.nodes[2], routed.nodes[1]
    routed.await_ring(3)  # The test before has moved arcs.
    first, hot, last = [key for key, owner in routed.owners(KEYS).items() if owner == 0][:3]
    pin(router, hot, 2)
    with router.connect() as writer, router.connect() as reader, holder.connect() as other:
        for key in (first, last):
            assert writer.set(key.encode(), key.encode()) == b"STORED"
        former = b"0"
        assert writer.set(hot.encode(), former) == b"STORED"
        wait_until(lambda: has_copies(router, hot, 2), "it has copies", 60)
        waited = 0
        for number in range(1, 10_000):
            if number >= 600 and waited > 50:
                break
            # Copies come back with the next reads, sooner or later.
            before = copy_reads(holder)
            for _ in range(3):
                assert other.get(hot.encode()) == former
            if number >= 600:
                wait_until(lambda: other.get(hot.encode()) == former and copy_reads(holder) > before, "a copy", 60)
            waited += copy_reads(holder) > before
            value = b"%d" % number
            reads = b"".join(b"get %b\r\n" % key.encode() for key in (first, hot, last, hot))
            answers = [
                b"VALUE %b 0 %d\r\n%b\r\nEND\r\n" % (key.encode(), len(item), item)
                for key, item in ((first, first.encode()), (hot, value), (last, last.encode()), (hot, value))
            ]
            writer.send(b"set %b 0 0 %d\r\n%b\r\n" % (hot.encode(), len(value), value) + reads)
            reader.send(reads)
            wanted = b"STORED\r\n" + b"".join(answers)
            assert writer.read_exactly(len(wanted)) == wanted
            for key in (first, hot, last, hot):
                line = reader.read_line()
                assert line.startswith(b"VALUE %b 0 " % key.encode()), line
                item = reader.read_line()
                assert item in ((former, value) if key == hot else (key.encode(),))
                assert reader.read_line() == b"END"
            former = value
        assert waited > 50, "hardly ever there was a copy that had to end"


def test_half_a_line_leaves_other_clients_alone() -> None:
    """Keys of a line whose end has yet to come are asked for by themselves, whoever else is served in the same turn."""
    with Cluster([1, 1]) as cluster:
        home = cluster.nodes[0]
        names = [f"{number:04}".rjust(100, "k") for number in range(200)]
        foreign = [name.encode() for name in names if cluster.owner(name) == 1]
        own = next(name.encode() for name in names if cluster.owner(name) == 0)
        with home.connect() as slow, home.connect() as quick, home.connect() as other:
            for key in [own, *foreign]:
                assert quick.set(key, key[-4:]) == b"STORED"
            pause(home.process)
            slow.send(b"get " + b" ".join(foreign) + b" ")
            quick.send(b"get %b\r\n" % own)
            other.send(b"get %b %b\r\n" % (foreign[0], foreign[1]))
            resume(home.process)
            assert quick.read_until(b"END\r\n") == b"VALUE %b 0 4\r\n%b\r\nEND\r\n" % (own, own[-4:])
            assert other.read_until(b"END\r\n").count(b"VALUE ") == 2
            slow.send(b"\r\n")
            found = slow.read_until(b"END\r\n")
            assert found == b"".join(b"VALUE %b 0 4\r\n%b\r\n" % (key, key[-4:]) for key in foreign) + b"END\r\n"


def test_pipelined_reads_of_larger_values(routed: Cluster) -> None:
    with routed.nodes[2].connect() as connection:
        for size in (30_000, 600_000):
            value = b"x" * size
            for key in KEYS[:4]:
                assert connection.set(key.encode(), value) == b"STORED"
            wanted = [key.encode() for key in KEYS[:4] for _ in range(3)]
            for _ in range(3):
                connection.send(b"".join(b"get %b\r\n" % key for key in wanted))
                for key in wanted:
                    answer = b"VALUE %b 0 %d\r\n%b\r\nEND\r\n" % (key, size, value)
                    assert connection.read_exactly(len(answer)) == answer
