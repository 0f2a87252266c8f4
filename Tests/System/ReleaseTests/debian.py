"""A plain Debian to install packages in."""

import os
import subprocess
from pathlib import Path

#: What changes by itself, or by the package manager's own doing.
VOLATILE = ("dev", "proc", "run", "sys", "tmp", "root", "var/cache", "var/lib/apt", "var/lib/dpkg", "var/log")


class Debian:
    """A copy of the tree that KILN_DEBIAN names, whose commands run by chroot with a network of their own."""

    def __init__(self, root: Path) -> None:
        self.root = root
        subprocess.run(["cp", "-a", "--reflink=auto", os.environ["KILN_DEBIAN"], root], check=True)

    def run(self, script: str, timeout: float = 120) -> str:
        """Returns the output of a script; all processes that it has started end with it."""
        inside = 'ip link set lo up; mount -t proc proc "$0/proc"; exec chroot "$0" /bin/bash -ec "$1"'
        spaces = ["--mount", "--net", "--pid", "--fork", "--kill-child"]
        done = subprocess.run(
            ["unshare", *spaces, "sh", "-ec", inside, self.root, script],
            env={"PATH": "/usr/sbin:/usr/bin:/sbin:/bin", "HOME": "/root", "DEBIAN_FRONTEND": "noninteractive"},
            stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=timeout,
        )  # fmt: skip
        assert done.returncode == 0, f"{script}\n{done.stdout}"
        return done.stdout

    def files(self) -> set[str]:
        """All paths that somebody has put there."""
        found = set()
        for folder, folders, files in os.walk(self.root):
            place = Path(folder).relative_to(self.root)
            folders[:] = [name for name in folders if str(place / name) not in VOLATILE]
            found |= {str(place / name) for name in folders + files}
        return found
