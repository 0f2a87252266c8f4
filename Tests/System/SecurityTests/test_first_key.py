"""A running cluster without a key gets one."""

import signal
import threading
from contextlib import ExitStack

import pytest

from blackbox.cluster import Node
from blackbox.restarting import InstalledCluster, restart
from blackbox.servers import LOGIN
from blackbox.waiting import wait_until
from test_key_rotation import write

OPEN = "peer-tls-mode = open\n"
WARNING = "nodes without the cluster key can join"


@pytest.fixture
def key(tmp_path):
    write(tmp_path / "cluster.key", "07" * 32)
    return f"cluster-key-file = {tmp_path / 'cluster.key'}\n"


class Application(threading.Thread):
    """Writes through one node and reads through all. Any error, miss or old value ends it."""

    def __init__(self, name, connectors):
        super().__init__(daemon=True)
        self.connectors = connectors
        self.values = {b"%b-%d" % (name, number): None for number in range(30)}
        self.rounds = 0
        self.failure = None
        self.is_done = False

    def run(self):
        try:
            while not self.is_done:
                connectors = self.connectors
                with ExitStack() as stack:
                    connections = [stack.enter_context(connect()) for connect in connectors]
                    while connectors is self.connectors and not self.is_done:
                        self._go_round(connections)
        except Exception as error:  # The test's thread reports it.
            self.failure = error

    def _go_round(self, connections):
        for number, key in enumerate(self.values):
            # The first keys are written only once, so they must survive every step.
            if self.values[key] is None or (number >= 10 and (number + self.rounds) % 4 == 0):
                self.values[key] = b"round %d" % self.rounds
                assert connections[number % len(connections)].set(key, self.values[key]) == b"STORED", key
            for connection in connections:
                assert connection.get(key) == self.values[key], key
        self.rounds += 1

    def await_rounds(self):
        goal = self.rounds + 2
        wait_until(lambda: self.rounds >= goal or self.failure, "the application continues", 60)
        if self.failure:
            raise self.failure


@pytest.mark.timed  # A reply that takes 0.4 s becomes a miss, and a restart that takes 2 s counts as a crash.
def test_nodes_with_and_without_the_key_serve_together_until_it_is_required(key):
    with InstalledCluster([1, 1, 0]) as cluster:
        *owners, keyless = cluster.nodes
        application = Application(b"app", [node.connect for node in cluster.nodes])
        application.start()
        try:
            application.await_rounds()
            # The first node goes back once, as after a change of mind.
            for number, settings in ((0, key + OPEN), (0, ""), (1, key + OPEN), (0, key + OPEN)):
                owners[number].settings.write_text(settings)
                restart(owners[number])
                application.await_rounds()
        finally:
            application.is_done = True
            application.join(60)
        assert application.failure is None
        for node in owners:
            assert WARNING in node.log()
            node.settings.write_text(key)
            node.process.send_signal(signal.SIGHUP)
        with keyless.connect() as connection:
            wait_until(lambda: connection.get(b"app-0") is None, "the node without the key is shut out")
        cluster.nodes[2].kill()
        with owners[0].connect() as connection:
            wait_until(lambda: connection.get(b"app-0") == b"round 0", "the others keep serving")


def test_a_node_that_must_have_a_key_admits_none_without_it(tmp_path, key, users):
    (tmp_path / "kiln.conf").write_text(f"{key}{OPEN}auth-file = {users}\n")
    flags = ("-t", "1", "--peer-listen", "127.0.0.1:0")
    with (
        Node(*flags, "--config", str(tmp_path / "kiln.conf"), login=LOGIN) as guarded,
        Node(*flags, "--join", guarded.peer) as keyless,
    ):
        wait_until(lambda: "its cluster key is different" in keyless.log(), keyless.log)
        assert WARNING not in guarded.log() and len(guarded.verb("members")["members"]) == 1
