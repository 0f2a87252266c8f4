"""Nodes whose items outlive their process, and what such items are compared with."""

import signal
import time

from .servers import Server
from .wire import Connection


class Keeper:
    """A node that is started again and again, on the same port and with the same flags."""

    def __init__(self, *flags: str):
        self.flags = ("-m", "64", "-t", "2", "--http-listen", "off", *flags)
        self.server = Server("kiln", *self.flags)

    def end(self, number: int = signal.SIGKILL) -> None:
        self.server.process.send_signal(number)
        self.server.process.wait(20)

    def restart(self, *flags: str) -> None:
        port = self.server.port
        self.server.stop()
        self.server = Server("kiln", *self.flags, "-p", str(port), *flags)

    def await_items(self) -> None:
        """Waits until all items are found that there are."""

        def count() -> int:
            return int(self.server.statistics()["curr_items"])

        last = -1
        while (now := count()) != last:
            last = now
            time.sleep(0.3)


def store(connection: Connection, prefix: str, value: str, keys: range, ttl: int = 0) -> None:
    for number in keys:
        connection.send(f"set {prefix}{number} 7 {ttl} {len(value)} noreply\r\n{value}\r\n".encode())
    assert connection.ask_line(b"mn\r\n") == b"MN"


def found(connection: Connection, prefix: str, keys: range) -> dict[str, bytes]:
    """The values that are there, by key."""
    values = {}
    for start in range(keys.start, keys.stop, 500):
        names = " ".join(f"{prefix}{number}" for number in range(start, min(start + 500, keys.stop)))
        lines = connection.ask(f"get {names}\r\n".encode(), b"END\r\n").split(b"\r\n")
        for head, value in zip(lines[0::2], lines[1::2], strict=False):
            if head.startswith(b"VALUE "):
                values[head.split()[1].decode()] = value
    return values
