"""One loop of a node stands still while its others go on: what it was sent is not executed too late."""

import select
import time

import pytest

from blackbox.cluster import Cluster
from blackbox.threads import loops, stopped
from blackbox.timing import Timing
from blackbox.waiting import wait_until
from blackbox.wire import Connection

UNKNOWN = b"SERVER_ERROR outcome unknown"


def first_to_answer(connections: list[Connection], command: bytes, seconds: float) -> Connection | None:
    """Sends a command on each connection; returns one whose reply came in time, and has been read."""
    for connection in connections:
        connection.send(command)
    ready, _, _ = select.select([connection.socket for connection in connections], [], [], seconds)
    found = next((connection for connection in connections if connection.socket in ready), None)
    if found:
        found.read_line()
    return found


def test_a_write_of_unknown_outcome_does_not_undo_the_next_one(timing: Timing) -> None:
    with Cluster([1, 1], threads=2) as cluster:
        home, owner = cluster.nodes
        owners = cluster.owners([f"k{number}" for number in range(50)])
        key = next(key for key, number in owners.items() if number == 1).encode()
        # Of three connections the first and the third are served by one loop of the home node.
        first, _, second = (home.connect() for _ in range(3))
        direct = [owner.connect() for _ in range(2)]
        for connection in [first, second, *direct]:
            assert first_to_answer([connection], b"touch none 0\r\n", timing.pick(idle=0.2, loaded=20))
        for thread in list(loops(owner.process.pid)) * timing.pick(idle=1, loaded=5):
            wait_until(lambda: first.ask_line(b"delete %s\r\n" % key) == b"NOT_FOUND", "the link is up")
            with stopped(thread):
                if first_to_answer([first], b"mg %s\r\n" % key, 0.2):
                    continue
                # The link takes writes for another 0.2 s, and its first request is given up before this one expires.
                # An `incr` owes no delete, which would hide its late execution.
                second.send(b"incr %s 1\r\n" % key)
                answer = second.read_line()
                if answer != UNKNOWN and not timing.is_idle:
                    first.read_line()
                    continue  # The loop was only slow, or the write came after the link was given up.
                assert answer == UNKNOWN
                live = first_to_answer(direct, b"mn\r\n", timing.pick(idle=0.2, loaded=20))
                assert live, "the other loop answers"
                assert live.ask_line(b"set %s 0 0 3\r\n100\r\n" % key) == b"STORED"
            time.sleep(0.3)
            assert live.ask_line(b"mg %s v\r\n" % key) == b"VA 3"
            assert live.read_line() == b"100"
            return
        pytest.fail("no loop of the owner serves the home node")
