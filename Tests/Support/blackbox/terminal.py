"""Runs a command whose output goes to a terminal."""

import errno
import os
import subprocess
import termios

from .servers import kiln_binary


def on_terminal(*words: str, columns: int = 100) -> str:
    """Returns what a successful command shows on a terminal without colours."""
    outer, inner = os.openpty()
    termios.tcsetwinsize(inner, (24, columns))
    shown = b""
    with subprocess.Popen([kiln_binary(), *words], stdout=inner, env={**os.environ, "NO_COLOR": "1"}) as command:
        os.close(inner)
        try:
            while part := os.read(outer, 65536):
                shown += part
        except OSError as error:
            # Linux reports the end of a terminal's output as EIO.
            if error.errno != errno.EIO:
                raise
        finally:
            os.close(outer)
    assert command.returncode == 0, shown
    return shown.decode()
