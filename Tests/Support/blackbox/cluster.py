"""Clusters of real nodes on this machine: started on ports they choose themselves, stopped by id."""

import json
import re
import shutil
import signal
import subprocess
import tempfile
import time
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any, Self

from .servers import Server, kiln_binary
from .waiting import wait_until

RING_SECONDS = 60.0
#: The flags of a cluster in which a lost node's keys have no owner for about 2 s.
PATIENT = ("--failover", "patient")
#: The flags of a node or cluster that hides and discards nothing after an outage.
KEEP = ("--after-outage", "keep")


class Node(Server):
    """One node of a cluster."""

    def __init__(self, *flags: str, **options: Any):
        super().__init__("kiln", *flags, **options)
        if "--servers" in flags:
            return  # A near node that is no member has no peer port.
        match = re.search(r"^peer (\d+)$", self._ports_file.read_text(), re.MULTILINE)
        assert match, f"no peer port: {self._ports_file.read_text()}"
        self.peer_port = int(match.group(1))

    @property
    def peer(self) -> str:
        return f"{self.loopback}:{self.peer_port}"

    def verb(self, words: str) -> dict:
        """Returns the node's answer to ``kiln <words>``."""
        head, answer = self._ask(words)
        assert answer is not None, head
        return answer

    def why(self, key: str) -> dict:
        """Returns the answer to ``kiln why``. Waits until the key's owner replies within its half second."""

        def answered() -> dict | None:
            head, answer = self._ask(f"why {key}")
            assert answer is not None or head.endswith(b" does not answer"), head
            return answer

        return wait_until(answered, f"the owner of {key} answers")

    def _ask(self, words: str) -> tuple[bytes, dict | None]:
        """Returns the first line of the reply, and its JSON unless that line is an error."""
        with self.connect() as connection:
            head = connection.ask_line(f"kiln {words}\r\n".encode())
            if not head.startswith(b"VALUE kiln 0 "):
                return head, None
            return head, json.loads(connection.read_until(b"END\r\n").split(b"\r\n")[0])

    def kill(self) -> None:
        """kill -9, and nothing of it is left."""
        self.process.send_signal(signal.SIGKILL)
        self.process.wait()

    def __exit__(self, *_: object) -> None:
        # The other members may be gone by now, and an orderly stop would wait for them.
        self.kill()
        self.stop()


class Cluster:
    """Nodes that share their keys; node 0 founds it.

    `own_flags` returns the further flags of the node with a number. In any flag, `{node}` becomes the node's name, and
    `{directory}` a folder that is removed with the cluster. `options` are those of `Server`, for each node.
    """

    def __init__(
        self,
        weights: list[int],
        *flags: str,
        disks: bool = True,
        threads: int = 1,
        client_ports: dict[int, int] | None = None,
        own_flags: Callable[[int], Sequence[str]] = lambda _: (),
        **options: Any,
    ):
        self.own_flags = own_flags
        self._node_options = options
        self.directory = Path(tempfile.mkdtemp(prefix="kiln-cluster-"))
        self.weights = weights
        self.flags = flags
        self.disks = disks
        self.threads = threads
        self.client_ports = client_ports or {}
        self.nodes: list[Node] = []
        try:
            for number in range(len(weights)):
                self.nodes.append(self._start(number))
            self.await_ring(len(weights))
        except BaseException:
            self.stop()
            raise

    def _start(self, number: int) -> Node:
        flags = ["-t", str(self.threads), "-m", "64", "--node-name", f"n{number}"]
        flags += ["--weight", str(self.weights[number]), "--peer-listen", "127.0.0.1:0", *self.flags]
        if number in self.client_ports:
            flags += ["-p", str(self.client_ports[number])]
        if self.disks:
            flags += ["--data-dir", str(self.directory / f"n{number}")]
        others = [node.peer for node in self.nodes if node.is_running()]
        if others:
            flags += ["--join", ",".join(others)]
        return self.launch(number, self._filled_in(number, [*flags, *self.own_flags(number)]))

    def _filled_in(self, number: int, flags: Sequence[str]) -> list[str]:
        return [str(flag).replace("{node}", f"n{number}").replace("{directory}", str(self.directory)) for flag in flags]

    def launch(self, number: int, flags: list[str]) -> Node:
        """Starts a node; a subclass may start it in another way."""
        return Node(*flags, **self._node_options)

    def restart(self, number: int) -> None:
        """Starts a node again that has ended, with what its directory holds."""
        self.nodes[number].stop()
        self.nodes[number] = self._start(number)

    def live(self) -> list[Node]:
        return [node for node in self.nodes if node.is_running()]

    def leader(self) -> int:
        """The number of the node that leads."""

        def known() -> str | None:
            return self.live()[0].verb("members")["leader"]

        return int(wait_until(known, "a leader is known")[1:])

    def await_ring(self, count: int) -> float:
        """Waits until every node sees that many members in one ring, and can serve; how long it took."""
        start = time.monotonic()

        def whole() -> bool:
            epochs = set()
            for node in self.live():
                answer = node.verb("members")
                placed = [m["in_ring"] and m["state"] == "alive" for m in answer["members"]]
                epochs.add(answer["epoch"])
                if sum(placed) != count:
                    return False
                numbers = node.statistics("cluster")
                if numbers["cluster_settled_epoch"] != str(answer["epoch"]):
                    return False
                if int(numbers["cluster_serve_lease_ms"]) <= 0:
                    return False
                # While arcs change hands, some of their keys are misses for a moment. After a loss they stay where
                # they are for a while, in case the lost node comes back.
                plan = node.verb("rebalance")
                if plan["hand_offs"] or (plan["remaining_share"] > 0 and plan["waits_s"] == 0):
                    return False
            return len(epochs) == 1

        wait_until(
            whole, lambda: f"one ring of {count}: {[node.log()[-1500:] for node in self.live()]}", RING_SECONDS
        )
        return time.monotonic() - start

    def owners(self, keys: list[str]) -> dict[str, int]:
        """The numbers of the nodes that own keys."""
        found = {}
        for start in range(0, len(keys), 50):
            located = self.live()[0].verb("ring locate " + " ".join(keys[start : start + 50]))
            found |= {item["key"]: int(item["owner"][1:]) for item in located["keys"]}
        return found

    def owner(self, key: str) -> int:
        """The number of the node that owns a key."""
        return int(self.live()[0].verb(f"ring locate {key}")["keys"][0]["owner"][1:])

    def stop(self) -> None:
        for node in self.nodes:
            if node.is_running():
                node.kill()
            node.stop()
        shutil.rmtree(self.directory, ignore_errors=True)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()


def run_kiln(*words: str, timeout: float = 30.0) -> subprocess.CompletedProcess[str]:
    """Runs the command line to its end."""
    return subprocess.run([str(kiln_binary()), *words], capture_output=True, text=True, timeout=timeout, check=False)
