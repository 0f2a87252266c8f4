"""`kiln bench` runs on kernels and in containers that lack a recent system call."""

import ctypes
import errno
import struct
import subprocess

import pytest

from blackbox.exits import has_succeeded
from blackbox.servers import kiln_binary

EPOLL_PWAIT2 = 441
PR_SET_SECCOMP, PR_SET_NO_NEW_PRIVS, SECCOMP_MODE_FILTER = 22, 38, 2


def refuse_call(number, code):
    """Makes one system call fail in this process and its children."""
    load_number, jump_if_equal, result = 0x20, 0x15, 0x06
    allow, fail = 0x7FFF0000, 0x00050000 | code
    steps = [(load_number, 0, 0, 0), (jump_if_equal, 1, 0, number), (result, 0, 0, allow), (result, 0, 0, fail)]
    program = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *step) for step in steps))
    description = struct.pack("HP", len(steps), ctypes.addressof(program))
    prctl = ctypes.CDLL(None).prctl
    assert prctl(PR_SET_NO_NEW_PRIVS, *map(ctypes.c_ulong, (1, 0, 0, 0))) == 0
    assert prctl(PR_SET_SECCOMP, ctypes.c_ulong(SECCOMP_MODE_FILTER), description) == 0


@pytest.mark.parametrize("code", [errno.ENOSYS, errno.EPERM])
def test_a_run_without_epoll_pwait2(reference, code):
    def served():
        numbers = reference.statistics()
        return int(numbers["cmd_get"]) + int(numbers["cmd_set"])

    before = served()
    words = [kiln_binary(), "bench", "--server", reference.name, "--requests", "400", "--warmup", "0"]
    done = subprocess.run(
        words,
        preexec_fn=lambda: refuse_call(EPOLL_PWAIT2, code),
        capture_output=True,
        text=True,
        timeout=120,
        check=False,
    )
    assert has_succeeded(done), done
    assert served() >= before + 400
