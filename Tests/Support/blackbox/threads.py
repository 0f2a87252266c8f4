"""Stopping single threads of a node: one of its loops stands still while the others go on."""

import ctypes
import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

_LIBC = ctypes.CDLL(None, use_errno=True)
_SEIZE, _INTERRUPT, _DETACH = 0x4206, 0x4207, 17
_WAIT_FOR_CLONES = 0x4000_0000


def _trace(request: int, thread: int) -> None:
    arguments = [ctypes.c_long(request), ctypes.c_long(thread), ctypes.c_void_p(), ctypes.c_void_p()]
    if _LIBC.ptrace(*arguments) != 0:
        raise PermissionError(f"threads can't be stopped here: {os.strerror(ctypes.get_errno())}")


@contextmanager
def stopped(thread: int) -> Iterator[None]:
    """That thread stands still; the others of its process go on."""
    _trace(_SEIZE, thread)
    _trace(_INTERRUPT, thread)
    os.waitpid(thread, _WAIT_FOR_CLONES)
    try:
        yield
    finally:
        _trace(_DETACH, thread)


def loops(process: int) -> list[int]:
    """The threads of a node that serve."""
    tasks = Path(f"/proc/{process}/task").iterdir()
    return sorted(int(task.name) for task in tasks if (task / "comm").read_text().startswith("kiln-loop"))
