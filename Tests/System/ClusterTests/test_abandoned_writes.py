"""A client times out while a node stalls, and hangs up. Its write must not replace a newer one."""

import socket
import time
from contextlib import ExitStack

import pytest

from blackbox import binary
from blackbox.cluster import Cluster, Node
from blackbox.pausing import pause, resume
from blackbox.servers import Server
from blackbox.waiting import wait_until

#: A client's timeout, just above the wait from which a node takes a hang-up for one.
TIMEOUT = 0.45
LARGE = b"x" * 100_000
WRITES = {
    b"set": b"set set 0 0 4\r\nlate\r\n",
    b"noreply": b"set noreply 0 0 4 noreply\r\nlate\r\n",
    b"replace": b"replace replace 0 0 4\r\nlate\r\n",
    b"append": b"append append 0 0 4\r\nlate\r\n",
    b"meta": b"ms meta 4\r\nlate\r\n",
    b"binary": binary.store(binary.SET, b"binary", b"late"),
}


def has_read(node: Server, count: int) -> bool:
    return int(node.statistics()["bytes_read"]) >= count


@pytest.mark.parametrize("threads", ["1", "3"])
def test_a_stalled_node_stores_no_value_of_a_client_that_hung_up(threads):
    uploads = {
        b"upload": b"set upload 0 0 %d\r\n%b\r\n" % (len(LARGE), LARGE),
        b"binary-upload": binary.store(binary.SET, b"binary-upload", LARGE),
    }
    with Server("kiln", "-t", threads) as node, node.connect() as patient, ExitStack() as stack:
        for key in [*WRITES, *uploads, b"backlog", b"lock"]:
            assert patient.set(key, b"old") == b"STORED"
        clients = {key: stack.enter_context(node.connect()) for key in [*WRITES, *uploads, b"lock"]}
        for key, write in uploads.items():
            clients[key].send(write[:-1000])
        wait_until(lambda: has_read(node, 2 * (len(LARGE) - 1000)), "the uploads have begun")
        pause(node.process)
        try:
            clients[b"backlog"] = stack.enter_context(node.connect())
            rest = {key: write[-1000:] for key, write in uploads.items()}
            others = {b"backlog": b"set backlog 0 0 4\r\nlate\r\n", b"lock": b"add lock 0 0 4\r\nlate\r\n"}
            for key, write in (WRITES | rest | others).items():
                clients[key].send(write)
            patient.send(b"set patient 0 0 4\r\nkept\r\n")
            time.sleep(TIMEOUT)
            for client in clients.values():
                client.finish()
        finally:
            resume(node.process)
        replies = {key: client.read_to_end() for key, client in clients.items()}
        assert replies[b"set"] == replies[b"upload"] == replies[b"backlog"]
        assert replies[b"set"].startswith(b"SERVER_ERROR not stored: the client hung up")
        assert patient.read_line() == b"STORED"
        expected = dict.fromkeys(clients) | {b"lock": b"old", b"patient": b"kept"}
        assert {key: patient.get(key) for key in expected} == expected
        with node.connect() as brief:
            brief.send(b"set brief 0 0 1\r\nx\r\n")
            brief.finish()
            assert brief.read_to_end() == b"STORED\r\n"


def store_all(node: Node, keys: list[bytes], value: bytes) -> None:
    with node.connect() as connection:
        for key in keys:
            wait_until(lambda k=key: connection.set(k, value) == b"STORED", "the key is stored")


def test_a_member_that_wakes_does_not_undo_writes_through_other_nodes():
    with Cluster([1, 0], "--voters", "1", threads=2) as cluster, ExitStack() as stack:
        owner, home = cluster.nodes
        clients = {key: stack.enter_context(home.connect()) for key in WRITES}
        store_all(home, list(WRITES), b"old")
        pause(home.process)
        try:
            for key, client in clients.items():
                client.send(WRITES[key])
            time.sleep(TIMEOUT)
            for client in clients.values():
                client.finish()
            store_all(owner, list(WRITES), b"new")
        finally:
            resume(home.process)
        for client in clients.values():
            client.read_to_end()
        with owner.connect() as reader:
            assert {reader.get(key) for key in WRITES} <= {b"new", None}


def test_an_owner_that_wakes_deletes_the_values_that_were_forwarded_to_it():
    with Cluster([1, 0], "--voters", "1") as cluster, ExitStack() as stack:
        owner, home = cluster.nodes
        clients = {key: stack.enter_context(home.connect()) for key in WRITES}
        store_all(home, list(WRITES), b"old")
        pause(owner.process)
        try:
            for key, client in clients.items():
                client.send(WRITES[key])
            # The node reads its connections in the order in which their input arrived.
            home.statistics()
            time.sleep(TIMEOUT)
            for client in clients.values():
                client.close()
            home.statistics()
        finally:
            resume(owner.process)
        wait_until(lambda: home.statistics("cluster")["cluster_owed_deletes"] == "0", "the deletes are delivered")
        store_all(home, [b"barrier"], b"x")
        with owner.connect() as reader:
            # The old value remains if the machine was so busy that the write timed out first.
            assert {reader.get(key) for key in WRITES} <= {b"old", None}


@pytest.mark.parametrize("is_forwarded", [False, True])
def test_a_cas_whose_client_hung_up_costs_no_item_that_it_does_not_match(is_forwarded):
    writes = {
        b"text": lambda unique: b"cas text 0 0 4 %d\r\nlate\r\n" % unique,
        b"large": lambda unique: b"cas large 0 0 %d %d\r\n%b\r\n" % (len(LARGE), unique, LARGE),
        b"meta": lambda unique: b"ms meta 4 C%d\r\nlate\r\n" % unique,
        b"binary": lambda unique: binary.store(binary.SET, b"binary", b"late", cas=unique),
    }
    with Cluster([1, 0], "--voters", "1") as cluster, ExitStack() as stack:
        owner, home = cluster.nodes
        entry = home if is_forwarded else owner
        clients = {key: stack.enter_context(entry.connect()) for key in writes}
        store_all(entry, list(writes), b"old")
        uniques = {key: int(client.ask_line(b"mg %b c\r\n" % key)[4:]) for key, client in clients.items()}
        store_all(entry, list(writes), b"new")
        ports = {client.local_port for client in clients.values()}
        assert entry.connected(ports) == ports
        pause(owner.process)
        try:
            for key, client in clients.items():
                client.send(writes[key](uniques[key]))
            time.sleep(TIMEOUT)
            for client in clients.values():
                client.close()
            home.statistics()
        finally:
            resume(owner.process)
        wait_until(lambda: not entry.connected(ports), "the writes are read")
        wait_until(lambda: home.statistics("cluster")["cluster_owed_deletes"] == "0", "no delete is owed")
        store_all(entry, [b"barrier"], b"x")
        with owner.connect() as reader:
            wait_until(lambda: {reader.get(key) for key in writes} == {b"new"}, "every item is served")


def test_a_hang_up_behind_a_full_receive_window_counts():
    """The value does not fit into the node's socket, so the hang-up arrives only after the stall."""
    write = b"set key 0 0 300000\r\n%b\r\n" % (b"x" * 300_000)
    with Server("kiln") as node, node.connect() as patient, node.connect() as client:
        assert patient.set(b"key", b"old") == b"STORED" and client.get(b"key") == b"old"
        client.socket.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 4 << 20)
        pause(node.process)
        try:
            client.send(write)
            time.sleep(TIMEOUT)
            client.finish()
        finally:
            resume(node.process)
        assert client.read_to_end().startswith(b"SERVER_ERROR not stored: the client hung up")
        assert patient.get(b"key") is None
