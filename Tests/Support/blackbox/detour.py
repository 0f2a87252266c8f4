"""A way that packets of some nodes take instead of the bridge: late, out of order, and some of them twice.

Run in the namespace of the bridge by :meth:`Network.detour`, with the most milliseconds a packet takes and,
for each node, its address and the bridge's port to it. What is on its way when it ends is lost.
"""

import heapq
import itertools
import random
import select
import socket
import sys
import time

SOL_PACKET = 263
PACKET_VNET_HDR = 15
PACKET_IGNORE_OUTGOING = 23
ETH_P_ALL = 3
#: Bytes of the virtio header, with which frames larger than a wire's, and without checksums yet, stay valid.
HEAD = 10
FRAME_BYTES = 70_000
IPV4 = b"\x08\x00"
ARP = b"\x08\x06"
#: Of a hundred packets, so many come twice, and so many take ten times as long as the others.
TWICE = 3
STRAYED = 2
#: More than that would be memory; what comes then is lost, as on a full wire.
WAITING_LIMIT = 20_000


def open_port(name: str) -> socket.socket:
    """Opens a socket from which the node's output can be read, and through which it gets its input."""
    port = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, 0)
    port.setsockopt(SOL_PACKET, PACKET_VNET_HDR, 1)
    port.setsockopt(SOL_PACKET, PACKET_IGNORE_OUTGOING, 1)
    port.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 8 << 20)
    port.bind((name, ETH_P_ALL))
    port.setblocking(False)
    return port


def receiver(packet: bytes, ports: dict[bytes, socket.socket]) -> socket.socket | None:
    """The port of the node that a frame is for; the hub's own are delivered by the bridge."""
    kind = packet[HEAD + 12 : HEAD + 14]
    address = packet[HEAD + 30 : HEAD + 34] if kind == IPV4 else packet[HEAD + 38 : HEAD + 42] if kind == ARP else b""
    return ports.get(address)


def main(most_milliseconds: float, ports: dict[bytes, socket.socket]) -> None:
    """Passes packets on until the process is stopped."""
    waiting: list[tuple[float, int, socket.socket, bytes]] = []
    numbers = itertools.count()
    poll = select.poll()
    by_descriptor = {port.fileno(): port for port in ports.values()}
    for descriptor in by_descriptor:
        poll.register(descriptor, select.POLLIN)
    print("open", flush=True)
    while True:
        rest = (waiting[0][0] - time.monotonic()) * 1000 if waiting else None
        for descriptor, _ in poll.poll(None if rest is None else max(0, rest)):
            source = by_descriptor[descriptor]
            for _ in range(64):
                try:
                    packet = source.recv(FRAME_BYTES)
                except BlockingIOError:
                    break
                port = receiver(packet, ports)
                if port is None or port is source or len(waiting) >= WAITING_LIMIT:
                    continue
                for _ in range(2 if random.random() * 100 < TWICE else 1):
                    delay = random.uniform(0, most_milliseconds) * (10 if random.random() * 100 < STRAYED else 1)
                    heapq.heappush(waiting, (time.monotonic() + delay / 1000, next(numbers), port, packet))
        while waiting and waiting[0][0] <= time.monotonic():
            _, _, port, packet = heapq.heappop(waiting)
            try:
                port.send(packet)
            except OSError:
                pass  # A full queue loses packets, as a wire does.


if __name__ == "__main__":
    pairs = (word.split("=") for word in sys.argv[2:])
    main(float(sys.argv[1]), {socket.inet_aton(address): open_port(name) for address, name in pairs})
