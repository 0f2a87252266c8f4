"""Pipelines of silent and answered commands through one node, which loses its way to the owner of some of their keys.

Every reply must belong to its command. A quiet write that gets an error closes the connection: nothing after it is
answered, but the commands that have already arrived are executed or owed.
"""

import itertools
import random
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass

import pytest

from blackbox import binary
from blackbox.recommended import RecommendedCluster
from blackbox.waiting import wait_until
from blackbox.wire import Connection, ServerClosed

SEED = 20_261
#: Pipelines that are sent once commands no longer wait for the owner.
PIPELINES = 300
#: The age of an outage from which that is so.
WAITING_SECONDS = 5


@dataclass
class Outage:
    """Node 0 of `numbers` takes the clients, node 1 leads, and node 2 is cut off from node 0 only, so it stays."""

    cluster: RecommendedCluster
    numbers: list[int]
    keys: dict[int, list[bytes]]

    def connect(self, node: int = 0) -> Connection:
        return self.cluster.nodes[self.numbers[node]].connect()

    def begin(self) -> None:
        self.cluster.network.reject([self.numbers[0]], [self.numbers[2]])


@pytest.fixture
def outage(recommended: type[RecommendedCluster]) -> Iterator[Outage]:
    # The binary clients have no login.
    with recommended(init=["--trusted-network"], threads=1) as cluster:
        numbers = [(cluster.leader() + step) % 3 for step in (1, 0, 2)]
        owners = cluster.owners([f"key{number}" for number in range(90)])
        keys = {node: [key.encode() for key, owner in owners.items() if owner == numbers[node]] for node in range(3)}
        yield Outage(cluster, numbers, keys)


@dataclass
class Command:
    request: bytes
    #: Reads the reply and checks it; None for a command that is silent unless it fails.
    check: Callable[[Connection], None] | None
    #: True if this command must close the connection in a long outage.
    cuts: bool = False


def next_line(connection: Connection) -> bytes:
    """The next reply line. A quiet write reports a miss or a refusal, which no check expects."""
    while (line := connection.read_line()) in (b"NF Oquiet", b"NS Oquiet"):
        pass
    return line


def line_in(*allowed: bytes) -> Callable[[Connection], None]:
    def check(connection: Connection) -> None:
        line = next_line(connection)
        assert line in allowed, (line, allowed)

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
            Command(b"set %b 0 0 " % key + block % b" noreply", None),
            Command(b"touch %b 0 noreply\r\n" % key, None),
            Command(b"ms %b " % key + block % b" q Oquiet", None),
            Command(b"ms %b " % key + block % b" MR q Oquiet", None, is_lost),
            Command(b"md %b q Oquiet\r\n" % key, None, is_lost),
            Command(b"set %b 0 0 " % key + block % b"", line_in(b"NOT_STORED" if is_lost else b"STORED")),
            Command(b"ms %b " % key + block % opaque, line_in((b"NS" if is_lost else b"HD") + opaque)),
            Command(b"mn\r\n", line_in(b"MN")),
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
    commands = [text_command(draw, draw.choice(outage.keys[o]), n, is_down and o == 2) for n, o in enumerate(owners)]
    commands.append(Command(b"mn\r\n", line_in(b"MN")))
    answered = list(itertools.takewhile(lambda command: not command.cuts, commands))
    with outage.connect() as connection:
        connection.send(b"".join(command.request for command in commands))
        for command in answered:
            if command.check:
                command.check(connection)
        if answered != commands:
            with pytest.raises(ServerClosed):
                next_line(connection)
    return answered != commands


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
            assert response.status == 0 or (owner, response.status) == (2, binary.NOT_STORED)
        elif response.status != binary.NOT_FOUND:
            assert (response.status, response.value) == (0, b"value of " + key)
    return sum(response.status == binary.NOT_STORED for response in responses)


def assert_commands_behind_a_failure_take_effect(outage: Outage) -> None:
    failures = [b"md %b q\r\n", b"ms %b 1 MR q\r\nx\r\n"]
    deleted = []
    with outage.connect(1) as leader:
        for number, failure in enumerate(failures):
            behind = [outage.keys[node][number + 1] for node in range(3)]
            assert {leader.set(key, b"old") for key in behind} == {b"STORED"}
            with outage.connect() as connection:
                deletes = b"".join(b"delete %b\r\n" % key for key in behind)
                connection.send(b"mn\r\n" + failure % outage.keys[2][0] + deletes + b"mn\r\n")
                assert connection.read_to_end() == b"MN\r\n", failure
            deleted += behind
        outage.cluster.network.heal()
        wait_until(lambda: not any(map(leader.get, deleted)), "every delete has taken effect")


def test_every_reply_belongs_to_its_command_and_no_command_is_dropped(outage: Outage) -> None:
    draw = random.Random(SEED)
    for _ in range(20):
        assert not run_text_pipeline(outage, draw, is_down=False)
        assert run_binary_pipeline(outage, draw) == 0
    outage.begin()
    with outage.connect() as connection:
        # A read finds the link broken, so that no write is in flight.
        assert connection.get(outage.keys[2][0]) is None
        assert connection.set(outage.keys[2][0], b"x") == b"NOT_STORED"
    end = time.monotonic() + WAITING_SECONDS
    while time.monotonic() < end:
        run_binary_pipeline(outage, draw)
    closed = failed = 0
    for _ in range(PIPELINES):
        closed += run_text_pipeline(outage, draw, is_down=True)
        failed += run_binary_pipeline(outage, draw)
    assert closed > 0 and failed > 0, "no pipeline met the outage"
    assert_commands_behind_a_failure_take_effect(outage)
