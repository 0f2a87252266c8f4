"""A near node uses the socket that a socket unit holds, so that clients wait while it is away."""

import socket
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from blackbox.cluster import KEEP, Cluster, run_kiln
from blackbox.servers import kiln_binary
from blackbox.waiting import wait_until
from blackbox.wire import Connection


@contextmanager
def activated(held: socket.socket, path: Path, server: str) -> Iterator[subprocess.Popen[bytes]]:
    """Runs a near node with a listening socket, as sd_listen_fds(3) describes."""
    script = f'export LISTEN_PID=$$ LISTEN_FDS=1 LISTEN_FDNAMES=kiln-socket; exec "$@" 3<&{held.fileno()}'
    words = ["bash", "-c", script, "bash", str(kiln_binary()), "near", server, "-s", str(path)]
    with subprocess.Popen(words, stdin=subprocess.DEVNULL, pass_fds=[held.fileno()]) as node:
        try:
            yield node
        finally:
            node.terminate()


def test_clients_wait_through_a_crash_and_the_socket_outlives_restarts_and_a_stop(tmp_path: Path) -> None:
    path = tmp_path / "near.sock"
    with Cluster([1], *KEEP) as cluster, socket.socket(socket.AF_UNIX) as held:
        held.bind(str(path))
        held.listen(64)
        path.chmod(0o660)
        before, server = path.stat(), cluster.nodes[0].name
        with activated(held, path, server) as node, Connection(str(path)) as client:
            assert client.set(b"session", b"Ann") == client.set(b"page", b"old") == b"STORED"
            node.kill()
        with Connection(str(path)) as impatient:
            impatient.send(b"set page 0 0 4\r\nlate\r\n")
        with Connection(str(path)) as waiting:
            waiting.send(b"mg session v\r\n")
            with activated(held, path, server):
                assert waiting.read_until(b"Ann\r\n") == b"VA 3\r\nAnn\r\n"
                wait_until(lambda: waiting.statistics("cluster")["cluster_serve_lease_ms"] != "0", "it has a lease")
                done = run_kiln("restart", "--server", str(path))
                assert done.returncode == 0, done
                assert waiting.get(b"session") == b"Ann" and waiting.get(b"page") is None
        after = path.stat()
        assert (after.st_ino, after.st_mode) == (before.st_ino, before.st_mode)
