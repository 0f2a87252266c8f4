"""The ways in which applications connect to the servers: a server list, HAProxy, or a near node."""

import re
import time
from contextlib import ExitStack
from pathlib import Path
from typing import ClassVar

from blackbox.network import Network
from blackbox.servers import REPOSITORY
from blackbox.waiting import wait_until

from .fleets import ADDRESSES, PORT, SIZE, Fleet, KilnFleet
from .processes import accepts, start_process

MANUAL = REPOSITORY / "docs/using/connecting.md"
#: The `RestartSec` of a unit whose node opens its own socket.
OWN_SOCKET_RESTART_SECONDS = 1.0


class Way:
    """A server list, and the interface of the other ways. Use it from inside `network.inside()`."""

    name: ClassVar[str] = "list"
    title: ClassVar[str] = "server list"
    #: The options of `kiln init`. Clients that keep their default settings have no TLS and no login.
    init_options: ClassVar[tuple[str, ...]] = ("--server-list", "--trusted-network")

    def addresses(self, names: int) -> list[str]:
        """Returns the clients' list. A single address is listed under this many names."""
        return ADDRESSES

    def start(self, fleet: Fleet, directory: Path, stack: ExitStack) -> None:
        """Starts what is between the clients and the servers, and leaves its cleanup on the stack."""

    def log(self) -> str:
        return ""


def haproxy_settings() -> str:
    """Returns the manual's example, with the addresses of the fleet."""
    (example,) = re.findall(r"(?ms)^listen kiln$.*?(?=^```)", MANUAL.read_text())
    settings, servers = re.subn(r"10\.0\.0\.(\d)", lambda found: Network.address(int(found[1]) - 1), example)
    if servers != SIZE:
        raise RuntimeError(f"the HAProxy example in {MANUAL} has {servers} servers, not {SIZE}")
    return settings


class HAProxy(Way):
    """One balanced address on the applications' machine."""

    name = "haproxy"
    title = "HAProxy"
    init_options = ("--balancer", "127.0.0.1", "--trusted-network")

    def addresses(self, names: int) -> list[str]:
        return [f"127.0.0.{number + 1}:{PORT}" for number in range(names)]

    def start(self, fleet: Fleet, directory: Path, stack: ExitStack) -> None:
        settings, self._log = directory / "haproxy.cfg", directory / "haproxy.log"
        settings.write_text(haproxy_settings())
        # Without -n, HAProxy allocates memory for as many connections as it may open files.
        process = start_process(["haproxy", "-db", "-n", "1000", "-f", str(settings)], self._log)
        stack.callback(process.wait)
        stack.callback(process.kill)
        wait_until(lambda: accepts(process, PORT, self._log), "HAProxy accepts connections", 60)

    def log(self) -> str:
        return self._log.read_text()


class Near(Way):
    """A near node with the applications' folder of `kiln init`, so with TLS and a login."""

    name = "near"
    title = "near node"
    init_options = ()

    def __init__(self, holds_socket: bool, *flags: str) -> None:
        #: True to hold the listening socket as kiln-near.socket does; false to let the node open it.
        self.holds_socket = holds_socket
        self._flags = flags

    def addresses(self, names: int) -> list[str]:
        return [f"{self.path.parent}/{'./' * number}{self.path.name}" for number in range(names)]

    @property
    def path(self) -> Path:
        return self._node.path

    def start(self, fleet: Fleet, directory: Path, stack: ExitStack) -> None:
        assert isinstance(fleet, KilnFleet)
        self._cluster = fleet.cluster
        machine = self._cluster.add_near_machine("web1", self.holds_socket)
        self._node = self._cluster.start_near_node(machine, *self._flags)
        self.await_serving()

    def kill(self) -> None:
        self._node.kill()

    def start_again(self) -> None:
        """Starts a killed node after the unit's delay."""
        machine = self._node.machine
        time.sleep(machine.unit.restart_seconds if self.holds_socket else OWN_SOCKET_RESTART_SECONDS)
        self._node = self._cluster.start_near_node(machine, *self._flags)

    def await_serving(self) -> None:
        self._node.await_serving()

    def log(self) -> str:
        return "".join(node.log() for node in self._cluster.near_nodes)


WAYS: dict[str, type[Way]] = {way.name: way for way in (Way, HAProxy, Near)}
