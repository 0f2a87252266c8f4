"""The commands of docs/operating/security.md are run as they stand, in a network of their own for their fixed ports."""

import os
import re
import subprocess
from pathlib import Path

import pytest

from blackbox.servers import REPOSITORY, kiln_binary

#: The loopback interface of a new network namespace is down: SIOCSIFFLAGS with IFF_UP.
LOOPBACK_UP = (
    "import fcntl, socket, struct; "
    "fcntl.ioctl(socket.socket(), 0x8914, struct.pack('16sh14x', b'lo', 1))"
)


@pytest.mark.parametrize("block", [0, 1, 2])
def test_the_commands_work(tmp_path: Path, block: int) -> None:
    text = (REPOSITORY / "docs/operating/security.md").read_text()
    script = re.findall(r"```\n(.*?)```", text, re.DOTALL)[block]
    served = re.findall(r"(?m)^kiln serve .*$", script)
    assert len(served) == 1
    script = script.replace(served[0], f"{served[0]} --ports-file ports & until [ -e ports ]; do sleep 0.05; done")
    (tmp_path / "kiln").symlink_to(kiln_binary().resolve())
    environment = {**os.environ, "PATH": f"{tmp_path}:{os.environ['PATH']}"}
    words = ["unshare", "--net", "bash", "-c", f'python3 -c "{LOOPBACK_UP}"\nset -e\n{script}\nkill $!']
    done = subprocess.run(
        words, cwd=tmp_path, env=environment, capture_output=True, text=True, timeout=60, check=False
    )
    assert done.returncode == 0, done.stdout + done.stderr
