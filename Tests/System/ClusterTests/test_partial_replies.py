"""Which clients get the first bytes of a late reply early; `make clients` tests what libraries do with them."""

import select
from contextlib import ExitStack

import pytest

from blackbox import binary
from blackbox.cluster import Cluster
from blackbox.pausing import pause, resume
from blackbox.wire import Connection

#: The first piece of the replies to a set, a delete and a binary set.
FIRST_PIECES = [b"ST", b"NO", bytes([0x81, binary.SET])]


@pytest.mark.parametrize(("setting", "early"), [((), ["unix"]), (("--partial-replies", "on"), ["unix", "tcp"])])
def test_tcp_clients_get_only_whole_replies_unless_the_setting_says_otherwise(tmp_path, setting, early):
    path = tmp_path / "near.sock"

    with (
        Cluster([1, 0], "--voters", "1", *setting, own_flags=lambda n: ["-s", str(path)] * n) as cluster,
        ExitStack() as stack,
    ):
        owner, home = cluster.nodes
        # The clients that get nothing write first, so their bytes would be due first.
        addresses = {"tcp": home.address, "unix": str(path)}
        clients = {kind: [stack.enter_context(Connection(addresses[kind])) for _ in range(3)] for kind in addresses}
        assert clients["tcp"][0].get(b"opens-the-link") is None
        pause(owner.process)
        stack.callback(resume, owner.process)
        for kind, (writer, deleter, packer) in clients.items():
            writer.send(b"set %b-a 0 0 1\r\nx\r\n" % kind.encode())
            deleter.send(b"delete %b-b\r\n" % kind.encode())
            packer.send(binary.store(binary.SET, b"%b-c" % kind.encode(), b"x"))
        for kind in early:
            assert [client.socket.recv(100)[:2] for client in clients[kind]] == FIRST_PIECES
        if "tcp" not in early:
            assert select.select([client.socket for client in clients["tcp"]], [], [], 0)[0] == []
            resume(owner.process)
            assert [client.read_line() for client in clients["tcp"][:2]] == [b"STORED", b"NOT_FOUND"]
