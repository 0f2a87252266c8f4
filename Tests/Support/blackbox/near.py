"""Near nodes of clusters on loopback. recommended.py has those of a cluster from `kiln init`."""

import signal
import socket
import subprocess
import tempfile
from collections.abc import Sequence
from pathlib import Path

from .servers import kiln_binary
from .waiting import wait_until

#: A script for `sh -c` that passes its standard input to a program as kiln-near.socket does; see sd_listen_fds(3).
SOCKET_ACTIVATION = 'export LISTEN_PID=$$ LISTEN_FDS=1 LISTEN_FDNAMES=kiln-socket; exec "$@" 3<&0 </dev/null'


def accepts(path: Path) -> bool:
    """Returns true if a unix socket accepts a connection. A near node's does once it serves, or after 2 s."""
    with socket.socket(socket.AF_UNIX) as probe:
        return probe.connect_ex(str(path)) == 0


class NearNode:
    """Connects to ``servers`` like a client, and shares its memory at ``path``."""

    def __init__(
        self, servers: str, path: Path, *flags: str | Path, awaits_serving: bool = True, program: Sequence[str] = ()
    ):
        def is_ready() -> bool:
            return "serving on" in self.log() if awaits_serving else path.is_socket()

        self._output = tempfile.NamedTemporaryFile(prefix="kiln-near-")
        words = [*(program or [kiln_binary()]), "near", servers, "-s", path, *flags]
        self.process = subprocess.Popen(words, stdin=subprocess.DEVNULL, stdout=self._output, stderr=self._output)
        try:
            wait_until(lambda: is_ready() or self.process.poll() is not None, self.log, 60)
            assert self.process.poll() is None, self.log()
        except BaseException:
            self.stop()
            raise

    def log(self) -> str:
        return Path(self._output.name).read_text()

    def stop(self) -> None:
        """Stops exactly this process, even if a test has made it stand still."""
        self.process.send_signal(signal.SIGCONT)
        self.process.terminate()
        self.process.wait(30)

    def __enter__(self) -> "NearNode":
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()
        self._output.close()
