"""Machines with the package installed, each in its own namespaces, and an operator's machine that reaches them.

Each has its own /etc, users and processes. The scripts in stand-ins/ replace ssh, scp, sudo, reboot and
systemctl.
"""

import os
import select
import shlex
import shutil
import subprocess
import uuid
from collections.abc import Callable, Iterable, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from blackbox.network import Network
from blackbox.servers import REPOSITORY, kiln_binary
from blackbox.waiting import wait_until

STAND_INS = Path(__file__).with_name("stand-ins")
SEARCH_PATH = "/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
#: The address of each name that the machines can resolve.
HOSTS = {f"cache{number}": f"10.0.0.{number}" for number in range(1, 100)}
HOSTS |= {f"web{number}": f"10.0.0.{100 + number}" for number in range(1, 100)}
#: The manual's machines.
ADDRESSES = {name: HOSTS[name] for name in ("cache1", "cache2", "cache3", "cache4", "web1")}
#: The time limit for a command or a condition, in seconds, which only a failing test reaches.
TIMEOUT = 120

#: A machine's first process, which also reaps the services. Its arguments are its name and the executable.
BOOT = """
echo "$0" >/proc/sys/kernel/hostname
mount --bind boot_id /proc/sys/kernel/random/boot_id
mount --bind "$1" local/bin/kiln
mount --rbind local /usr/local
mount --bind etc /etc
mount --bind log /var/log
mount --bind disk /var/lib
mount --bind home /var/lib/home
mount -t tmpfs -o mode=755 none /run
for unit in $(ls /etc/enabled); do systemctl start "$unit"; done
trap 'systemctl stop-all; exit' USR1
echo ready
sleep infinity & wait
"""


def hosts(own_name: str) -> str:
    """Returns /etc/hosts as on Debian, where a machine's own name is a loopback address."""
    names = {"localhost": "127.0.0.1", **HOSTS, own_name: "127.0.1.1"}
    return "".join(f"{address} {name}\n" for name, address in names.items())


def install_package(root: Path) -> None:
    """Writes a machine's files, with the package's settings, units and users."""
    packaging, units = REPOSITORY / "packaging", root / "local/lib/systemd/system"
    for folder in (units, "local/bin", "etc/kiln", "etc/enabled", "home", "disk/home", "log"):
        (root / folder).mkdir(parents=True)
    (root / "local/bin/kiln").touch()
    for name in ("systemctl", "sudo", "reboot"):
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


class Machine:
    """A machine whose services are plain processes. Its files are in the folder `root`."""

    def __init__(self, root: Path, network: Network) -> None:
        self.root = root
        self.network = network
        self.number = network.add_node()
        network.unplug(self.number)
        #: The first process; 0 while the machine is off.
        self.pid = 0

    @contextmanager
    def running(self) -> Iterator[None]:
        """Gives the machine a disk in memory, because a disk that other tests keep busy would stall its node."""
        disk = self.root / "disk"
        disk.mkdir(parents=True)
        subprocess.run(["mount", "-t", "tmpfs", "-o", "mode=755", "none", disk], check=True)
        with ExitStack() as stack:
            stack.callback(subprocess.run, ["umount", "--lazy", disk], check=True)
            stack.callback(self.cut_power)
            self.set_up()
            yield

    def set_up(self) -> None:
        """Installs the package, and boots for the first time."""
        install_package(self.root)
        self.boot()

    def boot(self) -> None:
        """Returns once the enabled services have been started."""
        self.network.replug(self.number)
        namespace = self.network.names[self.number]
        link = f"link set eth0 address 02:00:00:00:01:{self.number:02x}\n"
        link += f"address add {HOSTS[self.root.name]}/24 dev eth0\n"
        subprocess.run(["ip", "-n", namespace, "-batch", "-"], input=link, text=True, check=True)
        (self.root / "boot_id").write_text(f"{uuid.uuid4()}\n")
        self._process = subprocess.Popen(
            ["nsenter", f"--net=/run/netns/{namespace}", *self.boot_command()],
            cwd=self.root, env={"PATH": SEARCH_PATH}, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, text=True,
        )  # fmt: skip
        assert self._process.stdout
        with self._process.stdout as output:
            assert output.readline() == "ready\n"
        self.pid = int(subprocess.check_output(["pgrep", "--parent", str(self._process.pid)]))
        (self.root / "pid").write_text(str(self.pid))

    def boot_command(self) -> list[str]:
        spaces = ["unshare", "--uts", "--pid", "--kill-child", "--mount-proc"]
        return [*spaces, "bash", "-ec", BOOT, self.root.name, str(kiln_binary().resolve())]

    def await_halt(self) -> None:
        """Waits for the end of a shutdown."""
        self._process.wait(TIMEOUT)
        self.network.unplug(self.number)
        self.clean_up()

    def cut_power(self) -> None:
        """Removes the link first, so that no peer learns of the closed sockets."""
        if self.pid:
            self.network.unplug(self.number)
            if self._process.poll() is None:
                first = os.pidfd_open(self.pid)
                self._process.kill()
                # The first process is killed with its parent, and exits after all others.
                assert select.select([first], [], [], TIMEOUT)[0]
                os.close(first)
            self._process.wait(TIMEOUT)
            self.clean_up()

    def clean_up(self) -> None:
        self.pid = 0
        (self.root / "pid").unlink()

    def kiln_pids(self) -> list[int]:
        search = ["pgrep", "--ns", str(self.pid), "--nslist", "pid", "-x", "kiln"]
        return [int(pid) for pid in subprocess.check_output(search).split()]

    def log(self) -> str:
        return "".join(f"{log}:\n{log.read_text()[-2000:]}\n" for log in sorted(self.root.glob("log/kiln*")))


MakeMachine = Callable[[Path, Network], Machine]


class Machines:
    """The shell of the operator, whose working directory is `folder`."""

    def __init__(self, folder: Path, network: Network, make: MakeMachine, stack: ExitStack) -> None:
        self.folder = folder
        self.network = network
        self._make = make
        self._stack = stack
        self._machines: dict[str, Machine] = {}
        (folder / "hosts").write_text(hosts("operator"))
        (folder / "kiln").symlink_to(kiln_binary().resolve())

    def __getitem__(self, name: str) -> Machine:
        return self._machines[name]

    def add(self, name: str) -> None:
        """Boots a new machine that has the package."""
        self._machines[name] = self._make(self.folder / name, self.network)
        (self.folder / HOSTS[name]).symlink_to(name)
        self._stack.enter_context(self[name].running())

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
        return "".join(machine.log() for machine in self._machines.values())


@contextmanager
def running_machines(
    folder: Path, names: Iterable[str] = ADDRESSES, make: MakeMachine = Machine
) -> Iterator[Machines]:
    """Starts machines; their processes end with the block."""
    with ExitStack() as stack:
        network = Network(0)
        stack.callback(network.close)
        subprocess.run(["ip", "-n", network.hub, "address", "add", "10.0.0.254/24", "dev", "hub0"], check=True)
        machines = Machines(folder, network, make, stack)
        for name in names:
            machines.add(name)
        yield machines
