"""Machines with the package installed, each in its own namespaces, and an operator's machine that reaches them.

Each has its own /etc, users and processes. The scripts in stand-ins/ replace ssh, scp, sudo and systemctl.
"""

import os
import shlex
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from blackbox.network import Network
from blackbox.servers import REPOSITORY, kiln_binary
from blackbox.waiting import wait_until

STAND_INS = Path(__file__).with_name("stand-ins")
#: The manual's machines.
ADDRESSES = {**{f"cache{number}": f"10.0.0.{number}" for number in (1, 2, 3, 4)}, "web1": "10.0.0.9"}
#: The time limit for a command or a condition, in seconds, which only a failing test reaches.
TIMEOUT = 120

#: A machine's first process, which also reaps the services. Its arguments are its name and the executable.
BOOT = """
echo "$0" >/proc/sys/kernel/hostname
mount --bind "$1" local/bin/kiln
mount --rbind local /usr/local
mount --bind etc /etc
mount --bind log /var/log
mount -t tmpfs -o mode=755 none /var/lib
mount -t tmpfs -o mode=755 none /run
cd home
echo ready
sleep infinity & wait
"""


def hosts(own_name: str) -> str:
    """Returns /etc/hosts as on Debian, where a machine's own name is a loopback address."""
    names = {"localhost": "127.0.0.1", **ADDRESSES, own_name: "127.0.1.1"}
    return "".join(f"{address} {name}\n" for name, address in names.items())


def install_package(root: Path) -> None:
    """Writes a machine's files, with the package's settings, units and users."""
    packaging, units = REPOSITORY / "packaging", root / "local/lib/systemd/system"
    for folder in (units, root / "local/bin", root / "etc/kiln", root / "home", root / "log"):
        folder.mkdir(parents=True)
    (root / "local/bin/kiln").touch()
    for name in ("systemctl", "sudo"):
        shutil.copy(STAND_INS / name, root / "local/bin")
    os.chown(root / "home", 1000, 1000)
    shutil.copy(packaging / "kiln-near.socket", units)
    for name in ("kiln.conf", "near.conf"):
        shutil.copy(packaging / name, root / "etc/kiln")
    service = (packaging / "kiln.service").read_text()
    near = (packaging / "kiln-near.service").read_text() + service[service.index("\nUser=") :]
    for name, text in {"kiln.service": service, "kiln-near.service": near}.items():
        (units / name).write_text(text.replace("@PREFIX@", "/usr/local").replace("@SYSCONFDIR@", "/etc"))
    for kind in ("service", "socket"):
        template = subprocess.check_output(["sed", "-f", packaging / "instances.sed", units / f"kiln-near.{kind}"])
        (units / f"kiln-near@.{kind}").write_bytes(template)
    (root / "etc/hosts").write_text(hosts(root.name))
    (root / "etc/nsswitch.conf").write_text("passwd: files\ngroup: files\nhosts: files\n")
    users = "u root 0\nu www-data 33\nu ops 1000\n" + (packaging / "kiln.sysusers").read_text()
    subprocess.run(["systemd-sysusers", "--root", root, "-"], input=users, text=True, capture_output=True, check=True)


class Machines:
    """The shell of the operator, whose working directory is `folder`."""

    def __init__(self, folder: Path, network: Network) -> None:
        self.folder = folder
        self.network = network
        (folder / "hosts").write_text(hosts("operator"))
        (folder / "kiln").symlink_to(kiln_binary().resolve())

    def attempt(self, script: str, on: str | None = None) -> subprocess.CompletedProcess[str]:
        """Runs a script as the operator, or as root on another machine."""
        if on:
            script = shlex.join(["ssh", f"root@{on}", script])
        shell = ["unshare", "--mount", "bash", "-ec", f"mount --bind hosts /etc/hosts\n{script}"]
        return subprocess.run(
            ["ip", "netns", "exec", self.network.hub, *shell], cwd=self.folder,
            env={"PATH": f"{STAND_INS}:{self.folder}:{os.environ['PATH']}", "MACHINES": str(self.folder)},
            stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=TIMEOUT,
        )  # fmt: skip

    def run(self, script: str, on: str | None = None) -> str:
        """Returns the output of a script that must succeed."""
        done = self.attempt(script, on)
        assert done.returncode == 0, f"{script}\n{done.stdout}\n{self.logs()}"
        return done.stdout

    def wait_for(self, text: str, script: str, on: str | None = None) -> None:
        """Repeats a script until its output contains a text."""
        wait_until(
            lambda: text in self.attempt(script, on).stdout,
            lambda: f"{text!r} from {script}\n{self.attempt(script, on).stdout}\n{self.logs()}",
            TIMEOUT,
        )

    def logs(self) -> str:
        return "\n".join(f"{log}:\n{log.read_text()[-2000:]}" for log in sorted(self.folder.glob("[a-z]*/log/kiln*")))


@contextmanager
def booted(root: Path, namespace: str) -> Iterator[None]:
    install_package(root)
    command = ["ip", "netns", "exec", namespace, "unshare", "--uts", "--pid", "--kill-child", "--mount-proc"]
    command += ["bash", "-ec", BOOT, root.name, str(kiln_binary().resolve())]
    with subprocess.Popen(command, cwd=root, stdout=subprocess.PIPE, text=True) as process:
        try:
            assert process.stdout and process.stdout.readline() == "ready\n"
            (root / "pid").write_bytes(subprocess.check_output(["pgrep", "--parent", str(process.pid)]))
            yield
        finally:
            process.kill()


@contextmanager
def running_machines(folder: Path) -> Iterator[Machines]:
    """Starts all machines of `ADDRESSES`; their processes end with the block."""
    with ExitStack() as stack:
        network = Network(len(ADDRESSES))
        stack.callback(network.close)
        subprocess.run(["ip", "-n", network.hub, "address", "add", "10.0.0.254/24", "dev", "hub0"], check=True)
        for namespace, (name, address) in zip(network.names, ADDRESSES.items(), strict=True):
            subprocess.run(["ip", "-n", namespace, "address", "add", f"{address}/24", "dev", "eth0"], check=True)
            stack.enter_context(booted(folder / name, namespace))
            (folder / address).symlink_to(name)
        yield Machines(folder, network)
