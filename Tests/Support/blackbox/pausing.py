"""Processes that hang: they keep their sockets and do nothing."""

import os
import signal
import subprocess
from pathlib import Path

from blackbox.waiting import wait_until


def pause(process: subprocess.Popen) -> None:
    """Stops a process; on return none of its threads runs.

    The signal alone says less: until one thread has taken it, which needs a free core, the others go on and answer
    what they are asked.
    """
    process.send_signal(signal.SIGSTOP)
    wait_until(lambda: is_paused(process.pid), f"process {process.pid} has stopped")


def resume(process: subprocess.Popen) -> None:
    """Lets a paused process go on."""
    process.send_signal(signal.SIGCONT)


def is_paused(pid: int) -> bool:
    """Returns true if every thread of a process is stopped."""
    tasks = Path(f"/proc/{pid}/task")
    try:
        return all(state_of(tasks / task / "stat") == "T" for task in os.listdir(tasks))
    except (FileNotFoundError, ProcessLookupError):
        return False  # A thread has ended between the two looks.


def state_of(status: Path) -> str:
    """The letter that tells what a thread does; the name before it may hold blanks and brackets."""
    return status.read_text().rsplit(")", 1)[1].split()[0]
