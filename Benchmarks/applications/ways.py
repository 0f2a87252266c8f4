"""The ways in which applications connect to the servers: a server list, HAProxy, or a near node."""

import re
import signal
import socket
import time
from contextlib import ExitStack
from pathlib import Path
from typing import ClassVar

from blackbox.near import SOCKET_ACTIVATION
from blackbox.network import Network
from blackbox.servers import REPOSITORY, kiln_binary
from blackbox.waiting import wait_until

from .fleets import ADDRESSES, PORT, SIZE
from .processes import accepts, start_process

MANUAL = REPOSITORY / "docs/using/connecting.md"
#: The `RestartSec` of a unit whose node opens its own socket.
OWN_SOCKET_RESTART_SECONDS = 1.0


class Way:
    """A server list, and the interface of the other ways. Use it from inside `network.inside()`."""

    name: ClassVar[str] = "list"
    title: ClassVar[str] = "server list"
    #: The options that the cluster's nodes need.
    kiln_flags: ClassVar[tuple[str, ...]] = ()

    def addresses(self, names: int) -> list[str]:
        """Returns the clients' list. A single address is listed under this many names."""
        return ADDRESSES

    def start(self, directory: Path, stack: ExitStack) -> None:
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
    kiln_flags = ("--http-listen", "0.0.0.0:31211")

    def addresses(self, names: int) -> list[str]:
        return [f"127.0.0.{number + 1}:{PORT}" for number in range(names)]

    def start(self, directory: Path, stack: ExitStack) -> None:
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
    """A near node on the applications' machine. This class plays the part of systemd."""

    name = "near"
    title = "near node"

    def __init__(self, holds_socket: bool) -> None:
        #: True to hold the listening socket as kiln-near.socket does; false to let the node open it.
        self.holds_socket = holds_socket
        self._listener: socket.socket | None = None

    def addresses(self, names: int) -> list[str]:
        return [f"{self._directory}/{'./' * number}near.sock" for number in range(names)]

    def start(self, directory: Path, stack: ExitStack) -> None:
        self._directory = directory
        if self.holds_socket:
            self._listener = stack.enter_context(socket.socket(socket.AF_UNIX))
            self._listener.bind(self.addresses(1)[0])
            self._listener.listen(socket.SOMAXCONN)
        self._start_process()
        stack.callback(self.kill)
        self.await_serving()

    def kill(self) -> None:
        self._process.send_signal(signal.SIGKILL)
        self._process.wait()

    def start_again(self) -> None:
        """Starts a killed node after the unit's delay."""
        if not self.holds_socket:
            time.sleep(OWN_SOCKET_RESTART_SECONDS)
        self._start_process()

    def await_serving(self) -> None:
        wait_until(self._answers, lambda: f"the near node serves:\n{self.log()[-2000:]}", 60)

    def log(self) -> str:
        return (self._directory / "near.log").read_text()

    def _start_process(self) -> None:
        command = [str(kiln_binary().absolute()), "near", ",".join(ADDRESSES), "-s", self.addresses(1)[0]]
        log = self._directory / "near.log"
        if self._listener is None:
            self._process = start_process(command, log, SWIFT_BACKTRACE="enable=no")
            return
        # systemd clears O_NONBLOCK before each start.
        self._listener.setblocking(True)
        command = ["sh", "-c", SOCKET_ACTIVATION, "sh", *command]
        self._process = start_process(command, log, self._listener.fileno(), SWIFT_BACKTRACE="enable=no")

    def _answers(self) -> bool:
        if self._process.poll() is not None:
            hint = "A build that cannot take a socket from systemd needs --near-socket own.\n" * self.holds_socket
            raise RuntimeError(f"the near node has exited. {hint}{self.log()[-2000:]}")
        with socket.socket(socket.AF_UNIX) as probe:
            probe.settimeout(1)
            try:
                probe.connect(self.addresses(1)[0])
                probe.sendall(b"mn\r\n")
                return probe.recv(100).startswith(b"M")
            except (ConnectionError, FileNotFoundError, TimeoutError):
                return False


WAYS: dict[str, type[Way]] = {way.name: way for way in (Way, HAProxy, Near)}
