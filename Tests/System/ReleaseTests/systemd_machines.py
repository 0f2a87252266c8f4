"""Machines of machines.py that boot a plain Debian with a real systemd, each in its own namespaces and cgroup."""

import os
import shutil
import subprocess
import uuid
from pathlib import Path

from blackbox.network import Network
from blackbox.waiting import wait_until
from machines import STAND_INS, TIMEOUT, Machine, hosts

#: Mounts the machine's file systems, and becomes systemd. Its arguments are the machine's name and the Debian tree.
#: /proc/sys, /sys and the dropped capabilities keep systemd from changing the kernel that all machines share.
BOOT = """
echo "$0" >/proc/sys/kernel/hostname
mount -t overlay -o "lowerdir=$1,upperdir=disk/files,workdir=disk/work" overlay tree
mount --bind home tree/var/lib/home
mount --bind log tree/var/log
mount -t proc proc tree/proc
mount --bind -o ro tree/proc/sys tree/proc/sys
mount --bind boot_id tree/proc/sys/kernel/random/boot_id
mount -t sysfs -o ro sysfs tree/sys
mount -t cgroup2 cgroup2 tree/sys/fs/cgroup
mount -t tmpfs -o mode=755 none tree/run
mount -t tmpfs -o mode=755 none tree/dev
cp -a /dev/{null,zero,full,random,urandom,tty} tree/dev
mkdir tree/dev/pts
mount -t devpts -o newinstance,ptmxmode=666 devpts tree/dev/pts
ln -s pts/ptmx tree/dev/ptmx
cd tree
pivot_root . mnt
umount --lazy /mnt
mount --make-rshared /
echo ready
exec setpriv --bounding-set -sys_time,-sys_module,-sys_rawio,-syslog \\
    env -i container=other /lib/systemd/systemd &>/dev/null
"""


class SystemdMachine(Machine):
    """A machine whose disk is an overlay of the tree that KILN_DEBIAN names."""

    def __init__(self, root: Path, network: Network, package: Path) -> None:
        super().__init__(root, network)
        self.package = package
        mounts = subprocess.check_output(["findmnt", "-n", "-t", "cgroup2", "-o", "TARGET"], text=True)
        self.cgroup = Path(mounts.splitlines()[0]) / network.names[self.number]

    def set_up(self) -> None:
        disk = self.root / "disk/files"
        for folder in ("disk/work", "tree", "home", "log/journal"):
            (self.root / folder).mkdir(parents=True)
        for folder in ("etc", "var/lib/home", "usr/local/bin"):
            (disk / folder).mkdir(parents=True)
        os.chown(self.root / "home", 1000, 1000)
        shutil.copy(STAND_INS / "sudo", disk / "usr/local/bin")
        shutil.copy(self.package, disk / "first.deb")
        (disk / "etc/hosts").write_text(hosts(self.root.name))
        (disk / "etc/hostname").write_text(f"{self.root.name}\n")
        (disk / "etc/machine-id").write_text(f"{uuid.uuid4().hex}\n")
        self.boot()
        done = self._attempt("useradd --uid 1000 ops && dpkg -i /first.deb")
        assert done.returncode == 0, done.stdout + done.stderr

    def boot(self) -> None:
        self.cgroup.mkdir()
        super().boot()
        wait_until(lambda: self._attempt("systemctl is-active multi-user.target").returncode == 0, self.log, TIMEOUT)

    def boot_command(self) -> list[str]:
        in_cgroup = ["sh", "-ec", 'echo $$ >"$0/cgroup.procs"; exec "$@"', str(self.cgroup)]
        spaces = ["unshare", "--mount", "--uts", "--ipc", "--cgroup", "--pid", "--kill-child"]
        return [*in_cgroup, *spaces, "bash", "-ec", BOOT, self.root.name, os.environ["KILN_DEBIAN"]]

    def clean_up(self) -> None:
        super().clean_up()
        for folder, _, _ in os.walk(self.cgroup, topdown=False):
            os.rmdir(folder)

    def log(self) -> str:
        journal = ["journalctl", "--directory", str(self.root / "log/journal"), "-u", "kiln*", "-n", "25", "-o", "cat"]
        done = subprocess.run(journal, capture_output=True, text=True, check=False)
        return f"{self.root.name}:\n{done.stdout}{done.stderr}"

    def _attempt(self, script: str) -> subprocess.CompletedProcess[str]:
        return subprocess.run(
            [STAND_INS / "ssh", f"root@{self.root.name}", script],
            env={"PATH": os.environ["PATH"], "MACHINES": str(self.root.parent)},
            stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=TIMEOUT, check=False,
        )  # fmt: skip
