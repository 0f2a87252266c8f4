"""Clusters whose nodes have a network namespace each, so that the way between them can be cut."""

import ctypes
import itertools
import os
import shutil
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from .cluster import Cluster, Node
from .servers import kiln_binary
from .wire import Connection

_LIBC = ctypes.CDLL(None, use_errno=True)
_CLONE_NEWNET = 0x4000_0000
_NETWORK = "10.77.0"
_NETWORKS = itertools.count()


def reason_to_skip() -> str | None:
    """Returns the reason why namespaces can't be used here; None if they can."""
    missing = [tool for tool in ("ip", "nft") if shutil.which(tool) is None]
    if missing:
        return f"{' and '.join(missing)} not installed"
    if os.geteuid() != 0:
        return "network namespaces need root"
    name = f"kiln{os.getpid()}try"
    made = subprocess.run(["ip", "netns", "add", name], capture_output=True, check=False)
    if made.returncode != 0:
        return f"no network namespaces: {made.stderr.decode().strip()}"
    rules = f"ip netns exec {name} nft add table inet t"
    filtered = subprocess.run(rules.split(), capture_output=True, check=False)
    subprocess.run(["ip", "netns", "delete", name], check=False)
    return None if filtered.returncode == 0 else f"no nftables: {filtered.stderr.decode().strip()}"


def with_own_ports() -> list[str]:
    """Returns a command prefix that gives a program its own loopback interface, if this user may create one.

    No other test can then take a port that the program closes and opens again.
    """
    return [] if reason_to_skip() else ["unshare", "--net", "sh", "-c", 'ip link set lo up && exec "$@"', "sh"]


def isolate_this_process() -> None:
    """Moves the calling thread, and all that it starts, to a new network namespace, if this user may create one.

    Parallel test processes then cannot take each other's ports, or those of a server that is running on the machine.
    """
    if reason_to_skip():
        return
    if _LIBC.unshare(_CLONE_NEWNET) != 0:
        raise OSError(ctypes.get_errno(), "no network namespace")
    # Some tests need an address that is not a loopback address, and find it by the route to a documentation address.
    for words in ("link set lo up", "address add 10.78.0.1/32 dev lo", "route add 192.0.2.1 dev lo src 10.78.0.1"):
        subprocess.run(["ip", *words.split()], check=True)


class Network:
    """A bridge in a namespace of its own, where clients are, and a namespace for each node."""

    def __init__(self, count: int):
        self._prefix = f"kiln{os.getpid()}-{next(_NETWORKS)}"
        self.hub = f"{self._prefix}hub"
        self.names = [f"{self._prefix}n{number}" for number in range(count)]
        self._made: list[str] = []
        self._detour: subprocess.Popen[bytes] | None = None
        try:
            self._make(self.hub)
            # A bridge without a MAC address of its own takes the lowest one of its ports. A new node could then
            # change it, and the other nodes would send their replies to the old one for tens of seconds.
            self._inside(self.hub, "ip link add name hub0 address 02:00:00:00:00:fe type bridge")
            self._inside(self.hub, f"ip address add {_NETWORK}.254/24 dev hub0")
            self._inside(self.hub, "ip link set hub0 up")
            self._add_filter(self.hub)
            for number, name in enumerate(self.names):
                self._connect(number, name)
        except BaseException:
            self.close()
            raise

    def add_node(self) -> int:
        """Connects one more namespace, and returns its number."""
        number = len(self.names)
        self.names.append(f"{self._prefix}n{number}")
        self._connect(number, self.names[number])
        return number

    def unplug(self, number: int) -> None:
        """Removes a node's link and namespace, so that its open sockets never send anything again."""
        self._inside(self.hub, f"ip link delete node{number}")
        subprocess.run(["ip", "netns", "delete", self.names[number]], check=True)
        self._made.remove(self.names[number])

    def replug(self, number: int) -> None:
        """Gives an unplugged node a new namespace."""
        self._connect(number, self.names[number])

    def _connect(self, number: int, name: str) -> None:
        self._make(name)
        port = f"node{number}"
        self._inside(self.hub, f"ip link add {port} type veth peer name eth0 netns {name}")
        self._inside(self.hub, f"ip link set {port} master hub0 up")
        self._inside(name, f"ip address add {self.address(number)}/24 dev eth0")
        self._inside(name, "ip link set eth0 up")
        self._add_filter(name)

    def _add_filter(self, name: str) -> None:
        self._inside(name, "nft add table inet cut")
        chain = "{ type filter hook input priority 0 ; }"
        self._inside(name, f"nft add chain inet cut input {chain}")

    def _make(self, name: str) -> None:
        subprocess.run(["ip", "netns", "add", name], check=True)
        self._made.append(name)
        self._inside(name, "ip link set lo up")

    @staticmethod
    def _inside(name: str, words: str) -> None:
        subprocess.run(["ip", "netns", "exec", name, *words.split()], check=True)

    @staticmethod
    def address(number: int) -> str:
        return f"{_NETWORK}.{number + 1}"

    def deafen(self, hearers: list[int], speakers: list[int]) -> None:
        """Nothing that a speaker sends reaches a hearer any more."""
        sources = ", ".join(self.address(number) for number in speakers)
        for number in hearers:
            rule = f"nft add rule inet cut input ip saddr {{ {sources} }} drop"
            self._inside(self.names[number], rule)

    def cut(self, one: list[int], other: list[int]) -> None:
        """Nothing passes between two groups of nodes, either way."""
        self.deafen(one, other)
        self.deafen(other, one)

    def reject(self, one: list[int], other: list[int]) -> None:
        """Each of two groups of nodes refuses the other's packets, as if no process were listening."""
        rules = ("tcp flags & rst == 0 reject with tcp reset", "udp dport 21211 reject")
        for hearers, speakers in ((one, other), (other, one)):
            sources = ", ".join(self.address(number) for number in speakers)
            for number, rule in itertools.product(hearers, rules):
                self._inside(self.names[number], f"nft add rule inet cut input ip saddr {{ {sources} }} {rule}")

    def redirect_links(self, number: int, address: str) -> None:
        """Sends the other nodes' connections to a node's peer port to an address on its loopback interface."""
        for words in (
            "sysctl -q net.ipv4.conf.eth0.route_localnet=1",
            "nft add table ip proxy",
            "nft add chain ip proxy links { type nat hook prerouting priority dstnat ; }",
            f"nft add rule ip proxy links tcp dport 21211 dnat to {address}",
        ):
            self._inside(self.names[number], words)

    def isolate(self, number: int) -> None:
        """Drops all packets between one node and the other nodes and clients, either way."""
        self._inside(self.names[number], "nft add rule inet cut input iifname eth0 drop")
        for name in [*self.names[:number], *self.names[number + 1 :], self.hub]:
            self._inside(name, f"nft add rule inet cut input ip saddr {self.address(number)} drop")

    def interrupt(self, number: int, milliseconds: int) -> None:
        """Drops all packets between one node and the other nodes for a moment, which the kernel times. Returns at once."""
        rules = f"""
            table bridge moment
            delete table bridge moment
            table bridge moment {{
                set ports {{ type ifname; flags timeout; elements = {{ "node{number}" timeout {milliseconds}ms }}; }}
                chain forward {{ type filter hook forward priority 0; iifname @ports drop; oifname @ports drop; }}
            }}
        """
        subprocess.run(["ip", "netns", "exec", self.hub, "nft", "-f", "-"], input=rules, text=True, check=True)

    def block_datagrams(self) -> None:
        """UDP reaches no node any more, TCP does."""
        for name in self.names:
            self._inside(name, "nft add rule inet cut input meta l4proto udp drop")

    def block_links(self, number: int) -> None:
        """Drops the TCP packets to a node's peer port, but not its gossip."""
        self._inside(self.names[number], "nft add rule inet cut input tcp dport 21211 drop")

    def lose(self, percent: int) -> None:
        """So many of a hundred packets between nodes are lost."""
        sources = ", ".join(self.address(number) for number in range(len(self.names)))
        for name in self.names:
            chance = f"numgen random mod 100 < {percent}"
            self._inside(name, f"nft add rule inet cut input ip saddr {{ {sources} }} {chance} drop")

    def detour(self, most_milliseconds: float) -> None:
        """Packets between nodes take up to so long each, overtake each other, and some come twice."""
        ports = [f"node{number}" for number in range(len(self.names))]
        script = Path(__file__).with_name("detour.py")
        words = [f"{self.address(number)}={port}" for number, port in enumerate(ports)]
        self._detour = subprocess.Popen(
            ["ip", "netns", "exec", self.hub, sys.executable, str(script), str(most_milliseconds), *words],
            stdout=subprocess.PIPE,
        )
        assert self._detour.stdout and self._detour.stdout.readline(), "the detour is closed"
        for port in ports:  # Nodes' ports then reach the hub alone.
            self._inside(self.hub, f"ip link set {port} type bridge_slave isolated on")

    def _end_detour(self) -> None:
        if self._detour is None:
            return
        self._detour.kill()
        self._detour.wait()
        self._detour = None
        for number in range(len(self.names)):
            self._inside(self.hub, f"ip link set node{number} type bridge_slave isolated off")

    def heal(self) -> None:
        """Everybody hears everybody again."""
        self._end_detour()
        for name in [self.hub, *self.names]:
            self._inside(name, "nft flush chain inet cut input")

    @contextmanager
    def inside(self, number: int | None = None) -> Iterator[None]:
        """Sockets that this thread opens are in the hub, where clients are, or else on a node's machine."""
        there = Path("/run/netns") / (self.hub if number is None else self.names[number])
        with Path("/proc/thread-self/ns/net").open() as home, there.open() as hub:
            self._enter(hub.fileno())
            try:
                yield
            finally:
                self._enter(home.fileno())

    @staticmethod
    def _enter(descriptor: int) -> None:
        if _LIBC.setns(descriptor, _CLONE_NEWNET) != 0:
            raise OSError(ctypes.get_errno(), "setns")

    def close(self) -> None:
        """Deletes the namespaces, and with them the links and the rules."""
        self._end_detour()
        for name in self._made:
            subprocess.run(["ip", "netns", "delete", name], check=False)
        self._made = []


#: The flags that make a node in a namespace listen on its own loopback address too.
LOOPBACK = ("-l", "127.0.0.1")


class NetworkNode(Node):
    """A node in a namespace of its own, on the usual ports."""

    def __init__(self, network: Network, number: int, *flags: str):
        self.network = network
        self.number = number
        # Nobody else is in these networks.
        super().__init__("--insecure", *flags)

    @property
    def address(self) -> tuple[str, int]:
        return (self.network.address(self.number), self.port)

    @property
    def name(self) -> str:
        return f"{self.network.address(self.number)}:{self.port}"

    @property
    def peer(self) -> str:
        return f"{self.network.address(self.number)}:{self.peer_port}"

    def connect(self, timeout: float = 20.0) -> Connection:
        with self.network.inside():
            return super().connect(timeout)

    def cli(self, *words: str) -> list[str]:
        """Returns the command line of an administrator on this node's machine; the node needs `LOOPBACK`."""
        return ["ip", "netns", "exec", self.network.names[self.number], str(kiln_binary()), *words]

    def _command(self) -> list[str]:
        # `ip` becomes the node: the process is ours to stop.
        return [
            *("ip", "netns", "exec", self.network.names[self.number], str(kiln_binary()), "serve"),
            *("-l", self.network.address(self.number), "--ports-file", str(self._ports_file)),
            *self.flags,
        ]


class NetworkCluster(Cluster):
    """Nodes with disks and a cluster key, each in its namespace. `{node}` in a flag becomes the node's name."""

    def __init__(self, count: int, key_file: Path, *flags: str):
        self.network = Network(count)
        try:
            super().__init__([1] * count, "--cluster-key-file", str(key_file), *flags)
        except BaseException:
            self.network.close()
            raise

    def _start(self, number: int) -> Node:
        flags = ["-t", "1", "-m", "64", "--node-name", f"n{number}"]
        flags += self._filled_in(number, self.flags)
        flags += ["--data-dir", str(self.directory / f"n{number}")]
        others = [node.peer for node in self.nodes if node.is_running()]
        if others:
            flags += ["--join", ",".join(others)]
        return NetworkNode(self.network, number, *flags)

    def stop(self) -> None:
        super().stop()
        self.network.close()
