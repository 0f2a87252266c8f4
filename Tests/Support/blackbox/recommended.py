"""The setup that README recommends: the files of `kiln init`, on machines that each have a network namespace.

The nodes get their settings from those files, so the tests follow every change of `kiln init`. Only the paths differ.
"""

import base64
import shutil
import ssl
import tempfile
import time
import urllib.request
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from pathlib import Path
from typing import Any

from .cluster import Cluster, Node, run_kiln
from .network import Network, NetworkNode
from .servers import Server, kiln_binary
from .units import Unit
from .waiting import wait_until
from .wire import Connection, ServerClosed

#: The time limit for a near node to serve, and for backups to be complete.
READY_SECONDS = 120


class Machine:
    """A namespace with one folder of `kiln init` installed, and its unit."""

    def __init__(self, network: Network, number: int, root: Path, source: Path, unit: str):
        self.network, self.number, self.root = network, number, root
        etc = root / "etc"
        shutil.copytree(source, etc)
        if certificates := sorted(etc.glob("node-*.pem")):
            certificates[-1].rename(etc / "node.pem")
        #: The unit's StateDirectory.
        self.state = root / "state"
        self.state.mkdir()
        (self.settings,) = etc.glob("*.conf")
        text = self.settings.read_text()
        for path, own in {"/etc/kiln": etc, "/var/lib/kiln": self.state / "data", "/run/kiln": root}.items():
            text = text.replace(path, str(own))
        self.settings.write_text(text)
        self.unit = Unit(unit, root)
        #: The executable; a test may replace this link to upgrade the machine.
        self.executable = root / "kiln"
        self.install(kiln_binary())
        #: Runs in each process before it becomes the node.
        self.prepare_process: Callable[[], None] = lambda: None

    def install(self, binary: Path) -> None:
        self.executable.unlink(missing_ok=True)
        self.executable.symlink_to(binary.resolve())


class Service(NetworkNode):
    """One process of kiln.service. Its clients and commands come from the network's hub, as the administrator."""

    def __init__(self, machine: Machine, admin: Path, *flags: str, **options: Any):
        self.machine, self.network, self.number = machine, machine.network, machine.number
        self._unit_prefix, descriptors = machine.unit.prepare_start()
        self.operator = ["ip", "netns", "exec", self.network.hub, "sh", "-c", '. "$0"; exec "$@"', str(admin / "env")]
        if (admin / "ca.pem").exists():
            options["context"] = ssl.create_default_context(cafile=admin / "ca.pem")
            options["login"] = b"admin " + (admin / "admin.password").read_bytes().strip()
        Server.__init__(self, "kiln", *flags, descriptors=descriptors, **options)
        self.peer_port = 21211

    def command(self, *words: str) -> list[str]:
        if self.login or not self.operator:
            return super().command(*words)
        # Without accounts, only the node's own machine has an administrator's rights.
        return self.cli(*words)

    def metrics(self) -> str:
        """Returns the page /metrics, which only the node's own machine can reach."""
        login = base64.b64encode(self.login.replace(b" ", b":", 1)).decode()
        headers = {"Authorization": f"Basic {login}"} if login else {}
        request = urllib.request.Request(f"http://127.0.0.1:{self.http_port}/metrics", headers=headers)
        with self.network.inside(self.number), urllib.request.urlopen(request, timeout=20) as answer:
            return answer.read().decode()

    def _words(self) -> list[str]:
        return ["serve", "--ports-file", str(self._ports_file)]

    def _command(self) -> list[str]:
        inside = ["ip", "netns", "exec", self.network.names[self.number]]
        settings = ["--config", str(self.machine.settings)]
        inside += ["env", f"STATE_DIRECTORY={self.machine.state}"]
        return [*inside, *self._unit_prefix, str(self.machine.executable), *self._words(), *settings, *self.flags]

    def _prepare_child(self) -> None:
        super()._prepare_child()
        self.machine.prepare_process()


class NearService(Service):
    """One process of kiln-near.service. Its clients and commands use its socket, and need no login."""

    def __init__(self, machine: Machine, admin: Path, *flags: str):
        self.path = machine.root / "near.sock"
        super().__init__(machine, admin, *flags)
        self.operator, self.login = [], b""

    @property
    def address(self) -> str:
        return str(self.path)

    @property
    def name(self) -> str:
        return str(self.path)

    def connect(self, timeout: float = 20.0) -> Connection:
        return Connection(self.name, timeout)

    def await_serving(self) -> None:
        def serves() -> bool:
            assert self.is_running(), f"the near node has exited:\n{self.log()[-2000:]}"
            try:
                with self.connect(timeout=1) as connection:
                    return int(connection.statistics("cluster")["cluster_serve_lease_ms"]) > 0
            except (OSError, ServerClosed):
                return False

        wait_until(serves, lambda: f"the near node serves:\n{self.log()[-2000:]}", READY_SECONDS)

    def _words(self) -> list[str]:
        return ["near", "--unix-socket", self.name]

    def _await_start(self) -> None:
        """Returns at once, because a near node has no port to wait for."""


class RecommendedCluster(Cluster):
    """The nodes n0, n1 and so on, with TLS, accounts, a cluster key and memory files.

    `backups` and `init` are for `kiln init`. No key is backed up unless `backups` names prefixes, or is None for the
    default ones. `settings` are lines that an operator adds to the description before installing the folders.
    `flags` are added to each node's command line, with the placeholders of `Cluster`.
    `node.kill()` leaves a node down; `crash` also restarts it as its unit does.
    """

    def __init__(
        self,
        count: int = 3,
        *flags: str,
        backups: Sequence[str] | None = (),
        init: Sequence[str] = (),
        settings: Sequence[str] = (),
        threads: int = 2,
        memory: int = 64,
    ):
        self.directory = Path(tempfile.mkdtemp(prefix="kiln-cluster-"))
        self.weights, self.flags, self.threads = [1] * count, flags, threads
        self.nodes: list[Node] = []
        self.near_nodes: list[NearService] = []
        self.machines: dict[str, Machine] = {}
        self._folders = self.directory / "kiln-cluster"
        self._cleanup = ExitStack()
        self._cleanup.callback(shutil.rmtree, self.directory, ignore_errors=True)
        try:
            self.network = Network(count)
            self._cleanup.callback(self.network.close)
            choices = [*init, "--memory", str(memory), *(f"--backup={pattern}" for pattern in backups or ())]
            if backups is not None and not backups:
                choices.append("--no-backup")
            self._init(*(f"n{number}={Network.address(number)}" for number in range(count)), *choices)
            if settings:
                with (self._folders / "admin/cluster.conf").open("a") as description:
                    description.writelines(f"{line}\n" for line in settings)
                self._init("--apply")
            for number in range(count):
                self._install(f"n{number}", number, f"n{number}", "kiln")
            for number in range(count):
                self.nodes.append(self._start(number))
            Cluster.await_ring(self, count)
            if count > 1 and (backups or backups is None):
                self.await_backups()
        except BaseException:
            self.stop()
            raise

    def _init(self, *words: str) -> None:
        done = run_kiln("init", *words, "--directory", str(self._folders))
        assert done.returncode == 0, done.stderr

    def _install(self, name: str, number: int, folder: str, unit: str) -> Machine:
        machine = Machine(self.network, number, self.directory / name, self._folders / folder, unit)
        self._cleanup.callback(machine.unit.close)
        self.machines[name] = machine
        return machine

    def _start(self, number: int) -> Node:
        name = f"n{number}"
        if name not in self.machines:
            place = self.network.add_node()
            self._init("--add", f"{name}={Network.address(place)}")
            self._install(name, place, name, "kiln")
        return self.launch(number, ["-t", str(self.threads), *self._filled_in(number, self.flags)])

    def launch(self, number: int, flags: list[str]) -> Node:
        return Service(self.machines[f"n{number}"], self._folders / "admin", *flags)

    def restart(self, number: int) -> None:
        """Starts a node again. It finds its memory file if it was killed, but not if it was stopped in order."""
        if self.nodes[number].stop() == 0:
            self.machines[f"n{number}"].unit.empty_store()
        self.nodes[number] = self._start(number)

    def crash(self, number: int, delay: float | None = None) -> None:
        """Kills a node's process, and starts it again with its memory file, by default after the unit's delay."""
        self.nodes[number].kill()
        time.sleep(self.machines[f"n{number}"].unit.restart_seconds if delay is None else delay)
        self.restart(number)

    def power_off(self, number: int) -> None:
        """Kills a node together with its memory file."""
        self.nodes[number].kill()
        self.machines[f"n{number}"].unit.empty_store()

    def await_backups(self) -> None:
        done = self.live()[0].run("backup", "--wait", "--timeout", str(READY_SECONDS), timeout=2 * READY_SECONDS)
        assert done.returncode == 0, done.stderr

    def add_near_machine(self, name: str, holds_socket: bool = True, account: str = "app") -> Machine:
        """Installs an account's folder on a new machine. Without `holds_socket`, the node opens its socket."""
        machine = self._install(name, self.network.add_node(), account, "kiln-near")
        if holds_socket:
            machine.unit.hold_socket(machine.root / "near.sock")
        return machine

    def start_near_node(self, machine: Machine, *flags: str) -> NearService:
        """Starts a machine's near node, which may not serve yet. All machines have one host name, so it gets a name."""
        named = () if "--node-name" in flags else ("--node-name", machine.root.name)
        self.near_nodes.append(NearService(machine, self._folders / "admin", *named, *flags))
        return self.near_nodes[-1]

    def add_near_node(self, *flags: str) -> NearService:
        """Adds the application machine web1, web2 and so on, and waits until its near node serves."""
        name = f"web{1 + sum(name.startswith('web') for name in self.machines)}"
        near = self.start_near_node(self.add_near_machine(name), *flags)
        near.await_serving()
        return near

    def stop(self) -> None:
        with self._cleanup:
            for node in [*self.near_nodes, *self.nodes]:
                node.kill()
                node.stop()
