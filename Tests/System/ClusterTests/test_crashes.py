"""Tests what a crash of a process reveals to others."""

import os
import signal
import time

import pytest

from blackbox.servers import Server, failed_assertions
from blackbox.timing import Timing
from blackbox.wire import ServerClosed

MEBIBYTE = 1 << 20


class PlainServer(Server):
    """As a person starts it: nothing is said about Swift's backtracer, which holds a crashed process back."""

    def _command(self) -> list[str]:
        return ["env", "-u", "SWIFT_BACKTRACE", *super()._command()]


@pytest.mark.parametrize("number", [signal.SIGILL, signal.SIGSEGV, signal.SIGABRT], ids=lambda number: number.name)
def test_a_crashed_node_hangs_up_at_once(number: signal.Signals, timing: Timing) -> None:
    """Its clients and the other nodes know within 0.2 s, also when it holds 200 MB."""
    with PlainServer("kiln", "-m", "256", "-t", "2") as server, server.connect() as connection:
        for index in range(200):
            assert connection.set(b"k%d" % index, b"x" * (MEBIBYTE - 100)) == b"STORED"
        start = time.monotonic()
        os.kill(server.process.pid, number)
        with pytest.raises((ServerClosed, ConnectionError)):
            connection.read_line()
        assert time.monotonic() - start < timing.pick(idle=0.2, loaded=10)
        assert server.process.wait(20) == -number
        assert "Backtracing" not in server.log()


def test_the_harness_notices_a_failed_assertion() -> None:
    line = "Routing/Forwarder.swift:7: Assertion failed: planted"
    with Server("kiln", "-m", "64", "-t", "1") as server:
        server.process.kill()
        server.process.wait()
        server.log_path.write_text(f"{server.log()}{line}\n")
    assert failed_assertions.pop() == line
