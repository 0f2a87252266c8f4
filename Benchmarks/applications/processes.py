"""Starts the programs on the applications' machine."""

import ctypes
import os
import signal
import socket
import subprocess
from pathlib import Path

from blackbox.servers import PR_SET_PDEATHSIG

_LIBC = ctypes.CDLL(None)


def start_process(command: list[str], log: Path, /, **variables: str) -> subprocess.Popen[bytes]:
    """Starts a program in the folder of its log. It does not outlive the calling thread."""
    with log.open("ab") as output:
        return subprocess.Popen(
            command,
            cwd=log.parent,
            env={**os.environ, **variables},
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=output,
            preexec_fn=lambda: _LIBC.prctl(PR_SET_PDEATHSIG, signal.SIGKILL),
        )


def accepts(process: subprocess.Popen[bytes], port: int, log: Path) -> bool:
    """Returns true if a local port accepts connections. Raises an error if its process has exited."""
    if process.poll() is not None:
        raise RuntimeError(f"{process.args!r} has exited:\n{log.read_text()[-2000:]}")
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0
