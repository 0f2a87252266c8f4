"""A cluster whose nodes keep their items in files."""

import shutil
import signal
import tempfile
from pathlib import Path

from .cluster import Cluster, Node


class LastingCluster(Cluster):
    """Three nodes that are started again on their own ports; each has a file for its items."""

    def __init__(self, option: str, folder: str | None, *flags: str):
        self.option = option
        self.files = Path(tempfile.mkdtemp(prefix="kiln-test-", dir=folder))
        self.peers: dict[int, int] = {}
        super().__init__([1] * 3, *flags)

    def launch(self, number: int, flags: list[str]) -> Node:
        flags += [self.option, str(self.files / f"n{number}")]
        if number in self.peers:
            flags += ["--peer-listen", f"127.0.0.1:{self.peers[number]}"]
        node = Node(*flags)
        self.peers[number] = node.peer_port
        self.client_ports[number] = node.port
        return node

    def end_all(self, by: signal.Signals) -> None:
        for node in self.nodes:
            node.process.send_signal(by)
        for node in self.nodes:
            node.process.wait(30)

    def restart_all(self, by: signal.Signals) -> None:
        self.end_all(by)
        self.nodes = [self._start(number) for number in range(3)]

    def stop(self) -> None:
        super().stop()
        shutil.rmtree(self.files, ignore_errors=True)
