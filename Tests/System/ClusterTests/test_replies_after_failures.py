"""Pipelines of silent and answered commands through one node, while the owner of some of their keys dies.

Every reply must belong to its command. A silent write that fails closes the connection: nothing after it is answered,
and nothing is executed once the failure is known.
"""

import random
from collections.abc import Callable, Iterator
from dataclasses import dataclass

import pytest

from blackbox import binary
from blackbox.cluster import ERRORS, Cluster
from blackbox.waiting import wait_until
from blackbox.wire import Connection, ServerClosed

SEED = 20_261
#: Pipelines that are sent while the owner is known to be unreachable.
PIPELINES = 300


@dataclass
class Outage:
    """Node 0 takes the clients, node 1 stays, and node 2 is killed."""

    cluster: Cluster
    keys: dict[int, list[bytes]]

    def connect(self) -> Connection:
        return self.cluster.nodes[0].connect()

    def is_unreachable(self) -> bool:
        with self.connect() as connection:
            return connection.ask_line(b"touch %b 0\r\n" % self.keys[2][0]).startswith(b"SERVER_ERROR")


@pytest.fixture
def outage() -> Iterator[Outage]:
    with Cluster([1, 1, 1], *ERRORS) as cluster:
        owners = cluster.owners([f"key{number}" for number in range(90)])
        keys = {node: [key.encode() for key, owner in owners.items() if owner == node] for node in range(3)}
        with cluster.nodes[0].connect() as connection:
            for key in owners:
                assert connection.set(key.encode(), b"value of " + key.encode()) == b"STORED"
        yield Outage(cluster, keys)


@dataclass
class Command:
    request: bytes
    #: Reads the reply and checks it; None for a command that is silent unless it fails.
    check: Callable[[Connection], None] | None
    #: True if this command must close the connection while the killed node is unreachable.
    cuts: bool = False


def next_line(connection: Connection) -> bytes:
    """The next reply line. A quiet delete reports a miss, which no check expects."""
    while (line := connection.read_line()) == b"NF Oquiet":
        pass
    return line


def line_in(*allowed: bytes, may_fail: bool) -> Callable[[Connection], None]:
    def check(connection: Connection) -> None:
        line = next_line(connection)
        assert line in allowed or (may_fail and line.startswith(b"SERVER_ERROR")), (line, allowed)

    return check


def value_or_miss(hit: bytes, miss: bytes, key: bytes, end: bytes) -> Callable[[Connection], None]:
    def check(connection: Connection) -> None:
        line = next_line(connection)
        if line != miss:
            assert line == hit, (line, hit)
            assert connection.read_exactly(len(key) + 11 + len(end)) == b"value of %b\r\n%b" % (key, end)

    return check


def text_command(draw: random.Random, key: bytes, number: int, is_lost: bool) -> Command:
    """A classic or meta command that leaves the key with its one value, or without any."""
    value = b"value of " + key
    block = b"%d%%b\r\n%b\r\n" % (len(value), value)
    opaque = b" O%d" % number
    return draw.choice(
        [
            Command(b"set %b 0 0 " % key + block % b" noreply", None, is_lost),
            Command(b"touch %b 0 noreply\r\n" % key, None, is_lost),
            Command(b"ms %b " % key + block % b" q", None, is_lost),
            Command(b"md %b q Oquiet\r\n" % key, None, is_lost),
            Command(b"set %b 0 0 " % key + block % b"", line_in(b"STORED", may_fail=is_lost)),
            Command(b"ms %b " % key + block % opaque, line_in(b"HD" + opaque, may_fail=is_lost)),
            Command(b"mn\r\n", line_in(b"MN", may_fail=False)),
            Command(b"get %b\r\n" % key, value_or_miss(b"VALUE %b 0 %d" % (key, len(value)), b"END", key, b"END\r\n")),
            Command(
                b"mg %b v%b\r\n" % (key, opaque),
                value_or_miss(b"VA %d%b" % (len(value), opaque), b"EN" + opaque, key, b""),
            ),
        ]
    )


def run_text_pipeline(outage: Outage, draw: random.Random, is_down: bool) -> bool:
    """Returns whether the node closed the connection."""
    owners = draw.choices([0, 1, 2], weights=[3, 2, 1], k=draw.randint(2, 12))
    commands = [text_command(draw, draw.choice(outage.keys[o]), n, o == 2) for n, o in enumerate(owners)]
    commands.append(Command(b"mn\r\n", line_in(b"MN", may_fail=False)))
    answered_behind_cut = False
    with outage.connect() as connection:
        connection.send(b"".join(command.request for command in commands))
        try:
            for place, command in enumerate(commands):
                if command.check:
                    command.check(connection)
                    answered_behind_cut |= any(earlier.cuts for earlier in commands[:place])
        except ServerClosed:
            assert any(command.cuts for command in commands), "closed without a failed silent write"
            is_closed = True
        else:
            is_closed = False
    # The owner was unreachable before and after the pipeline, so each silent write to it has failed.
    assert not (is_down and answered_behind_cut and outage.is_unreachable()), [c.request for c in commands]
    return is_closed


def run_binary_pipeline(outage: Outage, draw: random.Random) -> int:
    """Quiet binary commands report their failures, so the connection stays open. Returns the number of failures."""
    sent = []
    for number in range(draw.randint(2, 12)):
        owner = draw.randrange(3)
        key = draw.choice(outage.keys[owner])
        opcode = draw.choice([binary.SET, binary.SETQ, binary.GET, binary.GETQ])
        if opcode in (binary.SET, binary.SETQ):
            sent.append((opcode, key, owner, binary.store(opcode, key, b"value of " + key, opaque=number)))
        else:
            sent.append((opcode, key, owner, binary.request(opcode, key, opaque=number)))
    with outage.connect() as connection:
        responses = binary.drain(connection, *(request for *_, request in sent))
    numbers = [response.opaque for response in responses]
    assert numbers == sorted(set(numbers))
    assert set(numbers) >= {n for n, (opcode, *_) in enumerate(sent) if opcode in (binary.SET, binary.GET)}
    for response in responses:
        opcode, key, owner, _ = sent[response.opaque]
        assert response.opcode == opcode
        if opcode in (binary.SET, binary.SETQ):
            assert response.status == 0 or (owner, response.status) == (2, binary.TEMPORARY_FAILURE)
        elif response.status != binary.NOT_FOUND:
            assert (response.status, response.value) == (0, b"value of " + key)
    return sum(response.status == binary.TEMPORARY_FAILURE for response in responses)


def test_every_reply_belongs_to_its_command(outage: Outage) -> None:
    draw = random.Random(SEED)
    for _ in range(20):
        assert not run_text_pipeline(outage, draw, is_down=False)
        assert run_binary_pipeline(outage, draw) == 0
    outage.cluster.nodes[2].kill()
    closed = failed = 0
    for _ in range(PIPELINES):
        closed += run_text_pipeline(outage, draw, is_down=outage.is_unreachable())
        failed += run_binary_pipeline(outage, draw)
    assert closed > 0 and failed > 0, "no pipeline met the outage"


def test_nothing_is_executed_after_a_known_failure(outage: Outage) -> None:
    here, elsewhere, lost = (outage.keys[node][1] for node in range(3))
    outage.cluster.nodes[2].kill()
    wait_until(outage.is_unreachable, "the killed node is unreachable")
    failures = [b"delete %b noreply\r\n" % lost, b"md %b q\r\n" % lost, b"gat 0 %b %b\r\n" % (lost, outage.keys[2][2])]
    followers = [b"delete %b\r\n" % here, b"delete %b noreply\r\n" % elsewhere, b"flush_all\r\n", b"stats\r\n"]
    for failure in failures:
        for follower in followers:
            with outage.connect() as connection:
                connection.send(b"mn\r\n" + failure + follower + b"mn\r\n")
                connection.finish()
                assert connection.read_to_end() == b"MN\r\n", (failure, follower)
    with outage.connect() as connection:
        assert [connection.get(key) for key in (here, elsewhere)] == [b"value of " + here, b"value of " + elsewhere]
