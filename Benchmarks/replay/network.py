"""Sends all packets between a network's machines through relay.c, which delays them."""

import fcntl
import os
import socket
import statistics
import struct
import subprocess
import time
from collections.abc import Sequence
from contextlib import ExitStack
from pathlib import Path

from blackbox.network import Network

DEVICE = "delayed0"
#: From linux/if_tun.h. The offloads are those of a network card: checksums, and the segmentation of TCP.
TUNSETIFF, TUNSETOFFLOAD = 0x400454CA, 0x400454D0
IFF_TUN, IFF_NO_PI, IFF_VNET_HDR = 0x0001, 0x1000, 0x4000
TUN_F_CSUM, TUN_F_TSO4 = 0x01, 0x02
#: An ICMP echo request with its checksum.
ECHO_REQUEST = bytes([8, 0, 0xF7, 0xFF, 0, 0, 0, 0])
#: The pings to each machine in one measurement, and the measurements from which a delay is chosen.
PINGS, CALIBRATIONS = 7, 5


def build(name: str, directory: Path) -> Path:
    """Compiles one of this folder's C programs."""
    source = Path(__file__).with_name(f"{name}.c")
    subprocess.run(["cc", "-O2", "-Wall", "-Wextra", "-o", directory / name, source], check=True)
    return directory / name


class Relay:
    """The delay between all machines that the network has so far. Only the hub still reaches them directly."""

    def __init__(self, network: Network, program: Path, cpu: int) -> None:
        self._network = network
        self._delay_ns = 0
        with ExitStack() as stack:
            devices = [self._open_device(number, stack) for number in range(len(network.names))]
            self._process = subprocess.Popen(
                [program, *(f"{network.address(number)}={device}" for number, device in enumerate(devices))],
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                text=True,
                pass_fds=devices,
            )
        os.sched_setaffinity(self._process.pid, {cpu})

    def _open_device(self, number: int, stack: ExitStack) -> int:
        with self._network.inside(number):
            device = os.open("/dev/net/tun", os.O_RDWR)
        stack.callback(os.close, device)
        fcntl.ioctl(device, TUNSETIFF, struct.pack("16sH22x", DEVICE.encode(), IFF_TUN | IFF_NO_PI | IFF_VNET_HDR))
        fcntl.ioctl(device, TUNSETOFFLOAD, TUN_F_CSUM | TUN_F_TSO4)
        self._configure(self._network.names[number], [f"link set {DEVICE} up"])
        return device

    def reroute(self) -> None:
        """Moves the machines' traffic to the relay, including their open connections, and closes the direct way."""
        addresses = [self._network.address(number) for number in range(len(self._network.names))]
        for name, own in zip(self._network.names, addresses, strict=True):
            self._configure(name, [f"route add {other} dev {DEVICE} src {own}" for other in addresses if other != own])
        ports = [f"link set node{number} type bridge_slave isolated on" for number in range(len(addresses))]
        self._configure(self._network.hub, ports)

    @staticmethod
    def _configure(namespace: str, commands: list[str]) -> None:
        subprocess.run(["ip", "-netns", namespace, "-batch", "-"], input="\n".join(commands), text=True, check=True)

    def packets(self) -> int:
        """Returns the number of packets so far."""
        return self.set_delay(self._delay_ns)

    def set_delay(self, one_way_ns: int) -> int:
        """Sets the time for which the relay holds a packet, and returns the number of packets so far."""
        assert self._process.stdin and self._process.stdout
        self._delay_ns = one_way_ns
        print(one_way_ns, file=self._process.stdin, flush=True)
        if not (answer := self._process.stdout.readline()):
            raise RuntimeError(f"the relay has exited with {self._process.wait()}")
        return int(answer)

    def pings_ms(self, source: int, targets: Sequence[int]) -> list[float]:
        """Returns the times of pings from one machine to some others."""
        with self._network.inside(source):
            probe = socket.socket(socket.AF_INET, socket.SOCK_RAW, socket.IPPROTO_ICMP)
        with probe:
            probe.settimeout(10)
            times = []
            for address in [self._network.address(target) for target in targets] * PINGS:
                start = time.perf_counter()
                probe.sendto(ECHO_REQUEST, (address, 0))
                probe.recv(128)
                times.append((time.perf_counter() - start) * 1e3)
        return times

    def aim_at(self, round_trip_ms: float, source: int, targets: Sequence[int]) -> None:
        """Chooses the delay with which a ping takes this long, including the kernel's and the relay's own time."""
        self.set_delay(round(round_trip_ms * 1e6 / 2))
        # Other programs can only lengthen a ping, so the first decile is more reliable than the median.
        times = [one for _ in range(CALIBRATIONS) for one in self.pings_ms(source, targets)]
        excess_ms = statistics.quantiles(times, n=10)[0] - round_trip_ms
        self.set_delay(max(0, round((round_trip_ms - excess_ms) * 1e6 / 2)))

    def close(self) -> None:
        """Ends the relay, and with it the devices."""
        self._process.kill()
        self._process.communicate()
