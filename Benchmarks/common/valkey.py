"""Valkey servers with default settings and no persistence, alone or as a cluster in network namespaces."""

import os
import socket
import subprocess
import tempfile
from collections.abc import Sequence

from blackbox.network import Network
from blackbox.waiting import wait_until

PRIMARY_PORT, REPLICA_PORT = 7000, 7001


def program(name: str) -> str:
    """Returns the path of one of Valkey's programs, which are on the path or in `VALKEY_DIRECTORY`."""
    return os.path.join(os.environ.get("VALKEY_DIRECTORY", ""), f"valkey-{name}")


def ask(address: tuple[str, int], words: str) -> str:
    """Returns the reply to one command, or nothing if the server does not accept connections yet."""
    try:
        with socket.create_connection(address, timeout=5) as connection:
            connection.sendall(f"{words}\r\n".encode())
            return connection.recv(1 << 16).decode()
    except ConnectionRefusedError:
        return ""


class Valkey:
    """One server process; `prefix` is a command that it runs under."""

    def __init__(self, address: tuple[str, int], *options: str, prefix: Sequence[str] = ()) -> None:
        self.address = address
        self.folder = tempfile.TemporaryDirectory()
        words = ["--bind", address[0], "--port", str(address[1]), "--dir", self.folder.name, "--save", ""]
        words += ["--protected-mode", "no", "--repl-diskless-sync-delay", "0", *options]
        self.process = subprocess.Popen([*prefix, program("server"), *words], stdout=subprocess.DEVNULL)

    def await_reply(self, words: str, text: str) -> None:
        """Waits until the reply to a command contains `text`."""
        wait_until(lambda: text in ask(self.address, words), f"{self.address} says {text}", 60)

    def stop(self) -> None:
        """Kills the process, and removes its files."""
        self.process.kill()
        self.process.wait()
        self.folder.cleanup()


def start_on(network: Network, number: int, port: int, *options: str) -> Valkey:
    """Starts a cluster node on one of the network's machines."""
    prefix = ["ip", "netns", "exec", network.names[number]]
    return Valkey((network.address(number), port), "--cluster-enabled", "yes", *options, prefix=prefix)


def form_cluster(network: Network, primaries: Sequence[Valkey], replicas: Sequence[Valkey]) -> None:
    """Joins the servers, so that each primary's replica is on the next machine."""
    with network.inside():
        for server in [*primaries, *replicas]:
            server.await_reply("PING", "PONG")
        names = ["{}:{}".format(*server.address) for server in primaries]
        subprocess.run(
            [program("cli"), "--cluster", "create", *names, "--cluster-yes"], check=True, stdout=subprocess.DEVNULL
        )
        for primary, replica in zip(primaries, [*replicas[1:], replicas[0]], strict=True):
            identifier = ask(primary.address, "CLUSTER MYID").split()[1]
            ask(replica.address, "CLUSTER MEET {} {}".format(*primary.address))
            replica.await_reply(f"CLUSTER REPLICATE {identifier}", "+OK")
            replica.await_reply("INFO replication", "master_link_status:up")
        for server in [*primaries, *replicas]:
            server.await_reply("CLUSTER INFO", "cluster_state:ok")
            server.await_reply("CLUSTER INFO", "cluster_known_nodes:6")
