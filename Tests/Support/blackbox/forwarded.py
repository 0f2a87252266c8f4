"""A server that wants TLS and a login, for suites whose clients do neither."""

import os
import subprocess
import sys
from pathlib import Path

from .forwarder import CLIENTS_ADDRESS
from .servers import REPOSITORY, Server
from .wire import Connection


def is_asked_for() -> bool:
    """True if ``KILN_TESTS_OVER`` puts TLS and a login between the suites' clients and the server under test."""
    over = os.environ.get("KILN_TESTS_OVER", "")
    if over not in ("", "tls-and-login"):
        raise ValueError(f"KILN_TESTS_OVER is {over!r}; it must be tls-and-login, or nothing")
    return bool(over)


class ForwardedServer(Server):
    """Names the port of a :mod:`forwarder` as its own, which ends with it."""

    sees_clients_at = CLIENTS_ADDRESS

    def __init__(self, authority: Path, login: bytes, kind: str, *flags: str, open_files: int | None = None):
        self._entry = [str(authority), login.decode()]
        self._forwarder: subprocess.Popen[bytes] | None = None
        super().__init__(kind, *flags, open_files=open_files)

    def connect(self, timeout: float = 20.0) -> Connection:
        """Comes back when the way to the server is open, as it is at once where nobody stands in between."""
        connection = super().connect(timeout)
        assert connection.ask_line(b"mn\r\n") == b"MN"
        return connection

    def stop(self) -> int:
        status = super().stop()
        if self._forwarder is not None:
            self._forwarder.kill()
            self._forwarder.communicate()
            self._forwarder = None
        return status

    def _read_port(self) -> int | None:
        port = super()._read_port()
        if port is None:
            return None
        self._forwarder = subprocess.Popen(
            [sys.executable, "-m", "blackbox.forwarder", str(port), *self._entry],
            cwd=REPOSITORY / "Tests/Support",
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            preexec_fn=self._prepare_child,
        )
        assert self._forwarder.stdout
        line = self._forwarder.stdout.readline()
        assert line, "the forwarder did not start"
        return int(line)
