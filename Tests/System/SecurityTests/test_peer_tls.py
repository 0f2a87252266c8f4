"""Nodes that speak TLS with each other: what a cluster does by it, who gets in, and what the network sees."""

import contextlib
import hashlib
import hmac
import os
import signal
import socket
import ssl
import struct
import threading
from collections.abc import Iterator
from pathlib import Path

import pytest

from blackbox.certificates import Authority
from blackbox.cluster import Cluster, Node, run_kiln
from blackbox.faults import add, await_balance
from blackbox.judging import judging_clients
from blackbox.timing import Timing
from blackbox.waiting import wait_until
from test_key_rotation import write

Identity = tuple[Path, Path]
ALL_PACKETS = 0x0003
HELLO, WELCOME, REFUSED, CHALLENGE, PROOF = 1, 2, 3, 7, 8
# A caller that offers this as its newest version speaks whichever the node chooses.
ANY_VERSION = 0xFFFF


def peer_flags(identity: Identity, authority: Authority, *more: str) -> list[str]:
    files = ["--peer-tls-cert", str(identity[0]), "--peer-tls-key", str(identity[1])]
    return [*files, "--peer-tls-ca", str(authority.certificate), *more]


class TLSCluster(Cluster):
    """Each node has a certificate of its own; those in ``plain`` have none."""

    def __init__(self, authority: Authority, count: int, plain: tuple[int, ...] = (), threads: int = 1):
        self.authority = authority
        self.plain = set(plain)
        self.more: list[str] = []
        super().__init__([1] * count, threads=threads)

    def launch(self, number: int, flags: list[str]) -> Node:
        if number in self.plain:
            return Node(*flags)
        identity = self.authority.sign(f"n{number}", f"DNS:n{number}")
        return Node(*flags, *peer_flags(identity, self.authority, *self.more))


class Listener:
    """All that goes over the loopback interface from or to some ports, while it is open."""

    def __init__(self, ports: set[int]):
        self._ports = ports
        self._socket = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(ALL_PACKETS))
        self._socket.bind(("lo", 0))
        self._socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 16 << 20)
        self._socket.settimeout(0.1)
        self._ends = False
        self.heard = bytearray()
        self._thread = threading.Thread(target=self._listen, daemon=True)
        self._thread.start()

    def _listen(self) -> None:
        while not self._ends:
            with contextlib.suppress(TimeoutError):
                packet = self._socket.recv(1 << 17)
                header = 14 + (packet[14] & 15) * 4
                if self._ports & set(struct.unpack("!HH", packet[header : header + 4])):
                    self.heard += packet

    def __enter__(self) -> "Listener":
        return self

    def __exit__(self, *_: object) -> None:
        self._ends = True
        self._thread.join()
        self._socket.close()


def heard(cluster: Cluster) -> tuple[bool, bool]:
    """Returns whether the network can read the key of a forwarded request, and its value."""
    key = next(f"secret-{n}" for n in range(1000) if cluster.owner(f"secret-{n}") == 1)
    with Listener({node.peer_port for node in cluster.nodes}) as listener:
        with cluster.nodes[0].connect() as connection:
            assert connection.set(key.encode(), b"a-value-nobody-may-see") == b"STORED"
            for _ in range(50):
                assert connection.get(key.encode()) == b"a-value-nobody-may-see"
        wait_until(lambda: len(listener.heard) > 50 * 200, "the requests have been seen")
    return key.encode() in listener.heard, b"a-value-nobody-may-see" in listener.heard


@pytest.fixture(scope="module")
def trio(authority: Authority) -> Iterator[TLSCluster]:
    with TLSCluster(authority, 3) as cluster:
        yield cluster
        for node in cluster.nodes:
            assert node.is_running(), f"a node died: {node.log()[-2000:]}"


def test_it_serves_forwards_hands_off_and_keeps_copies(authority: Authority, timing: Timing) -> None:
    with TLSCluster(authority, 3, threads=2) as cluster:
        keys = [b"key-%d" % number for number in range(500)]
        large = os.urandom(700_000)
        with cluster.nodes[0].connect() as connection:
            connection.send(b"".join(b"set %b 0 0 2\r\nab\r\n" % key for key in keys))
            assert {connection.read_line() for _ in keys} == {b"STORED"}
            for number in range(9):
                assert connection.set(b"large-%d" % number, large) == b"STORED"

        def check() -> None:
            misses = [None] if timing.excuses_misses(cluster) else []
            for node in cluster.live():
                with node.connect() as connection:
                    assert all(connection.get(key) in [b"ab", *misses] for key in keys)
                    assert all(connection.get(b"large-%d" % number) in [large, *misses] for number in range(9))

        check()
        done = run_kiln("hotkeys", "pin", "key-1", "--copies", "2", "--server", cluster.nodes[0].name)
        assert done.returncode == 0, done.stderr
        asked = next(node for number, node in enumerate(cluster.nodes) if number != cluster.owner("key-1"))

        def a_copy_answers() -> bool:
            before = int(asked.statistics("cluster")["cluster_copy_reads"])
            with asked.connect() as connection:
                assert connection.get(b"key-1") == b"ab"
            return int(asked.statistics("cluster")["cluster_copy_reads"]) > before

        wait_until(a_copy_answers, "a copy answers")
        with judging_clients(cluster, 3, 100) as clients:
            fourth = add(cluster)
            await_balance(cluster)
            check()
            assert int(fourth.statistics()["curr_items"]) > 50 or timing.excuses_misses(cluster)
            fourth.process.send_signal(signal.SIGTERM)
            fourth.process.wait(20)
            await_balance(cluster)
            check()
        assert [client.lost(cluster.nodes[2]) for client in clients] == [[], [], []] or timing.excuses_misses(cluster)
        for node in cluster.live():
            reached = [line for line in node.log().splitlines() if " reached" in line and "can't" not in line]
            assert reached and all("over TLS" in line for line in reached)


@pytest.mark.skipif(os.geteuid() != 0, reason="packets are shown to root only")
@pytest.mark.parametrize("encrypted", [False, True])
def test_the_network_sees_neither_keys_nor_values(authority: Authority, encrypted: bool) -> None:
    """Without TLS it sees both: that is how the test knows that it looks at the right place."""
    with TLSCluster(authority, 2, plain=() if encrypted else (0, 1)) as cluster:
        assert heard(cluster) == (not encrypted, not encrypted)


def test_strangers_are_refused_and_both_sides_say_why(
    trio: TLSCluster, authority: Authority, tmp_path: Path
) -> None:
    stranger = Authority(tmp_path, "stranger")
    expired = authority.sign("expired", "DNS:late", days=-1)
    foreign = stranger.sign("foreign", "DNS:foreign")
    cases = [
        # Its name and flags, what it says, and what the others say.
        ("plain", [], "--peer-tls-cert", "does not use TLS"),
        ("foreign", peer_flags(foreign, stranger), "not accept", "not accept"),
        # It trusts the others, and they don't trust it.
        ("foreign", peer_flags(foreign, authority), "this node's certificate", "certificate is not accepted"),
        ("late", peer_flags(expired, authority), "expired", "has expired"),
    ]
    # Balancing would raise the epoch too.
    await_balance(trio)
    before = trio.nodes[0].verb("members")
    with judging_clients(trio, 2, 50):
        for name, flags, own, others in cases:
            words = ["--peer-listen", "127.0.0.1:0", "--join", trio.nodes[0].peer, "--node-name", name]
            with Node(*words, *flags) as node:
                wait_until(lambda n=node, o=own: o in n.log(), f"{name} says why: {own}")
                wait_until(lambda o=others: o in trio.nodes[0].log(), f"it is said of {name}: {others}")
                wait_until(lambda n=node: "can't be reached" in n.log(), f"{name} names the peer")
                told = [line for line in node.log().splitlines() if "can't be reached" in line]
                # It goes on trying, and says it once.
                assert len(told) == len(set(told))
                assert trio.nodes[0].peer in told[0]
    after = trio.nodes[0].verb("members")
    assert [m["name"] for m in after["members"]] == [m["name"] for m in before["members"]]
    assert after["epoch"] == before["epoch"]


def test_a_member_without_a_good_certificate_is_left_out_until_it_has_one(authority: Authority) -> None:
    """Gossip goes on: it is alive, and cannot serve."""
    with TLSCluster(authority, 3) as cluster:
        cluster.plain = {2}
        cluster.restart(2)
        wait_until(lambda: "does not use TLS" in cluster.nodes[0].log(), "it is refused")

        def is_out() -> bool:
            members = cluster.nodes[0].verb("members")["members"]
            return [m["name"] for m in members if m["in_ring"]] == ["n0", "n1"]

        wait_until(is_out, "others have its keys", 60)
        with cluster.nodes[0].connect() as connection:
            for number in range(100):
                assert connection.set(b"k%d" % number, b"v") == b"STORED"
        cluster.plain = set()
        cluster.restart(2)
        cluster.await_ring(3)


def greet(node: Node, context: ssl.SSLContext | None, name: str, secret: bytes = b"") -> tuple[int, bytes]:
    """Opens a link as the node of that name would, with the cluster's key; the last answer's kind and text."""
    identity = int(node.verb("members")["cluster"], 16)

    def receive(link: socket.socket) -> tuple[int, bytes]:
        count, kind = struct.unpack("<IB", exactly(link, 32)[:5])
        return kind, exactly(link, count)

    def exactly(link: socket.socket, count: int) -> bytes:
        data = b""
        while len(data) < count:
            piece = link.recv(count - len(data))
            assert piece, "the node hung up"
            data += piece
        return data

    raw = socket.create_connection(("127.0.0.1", node.peer_port), 10)
    with context.wrap_socket(raw) if context else raw as link:
        greeting = b"KILNPEER" + struct.pack("<QQB", identity, 1, 1) + os.urandom(16) + name.encode()
        link.sendall(struct.pack("<IBBHQQQ", len(greeting), HELLO, 0, 4, ANY_VERSION, 0, 0) + greeting)
        kind, text = receive(link)
        if kind != CHALLENGE:
            return kind, text
        proof = hmac.digest(secret, b"kiln caller 1 " + greeting + text[:16], hashlib.sha256)
        link.sendall(struct.pack("<IBBHQQQ", len(proof), PROOF, 0, 4, 0, 0, 0) + proof)
        return receive(link)


def test_a_member_cannot_take_another_ones_name(trio: TLSCluster, authority: Authority) -> None:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.load_verify_locations(authority.certificate)
    context.load_cert_chain(*authority.sign("n2", "DNS:n2,DNS:*.example,DNS:*"))
    assert greet(trio.nodes[0], context, "n2") == (WELCOME, b"")
    for name in ("n1", "N0", "a.example", ".example", "n2:1:2"):
        kind, text = greet(trio.nodes[0], context, name)
        assert kind == REFUSED
        assert b"not for " + name.removesuffix(":2").encode() in text, text
    assert "not for n1" in trio.nodes[0].log()


def test_certificates_are_read_again(trio: TLSCluster, authority: Authority) -> None:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.load_verify_locations(authority.certificate)
    context.load_cert_chain(*authority.sign("n2", "DNS:n2"))

    def serial() -> str:
        with socket.create_connection(("127.0.0.1", trio.nodes[1].peer_port), 10) as raw:
            with context.wrap_socket(raw) as link:
                return str(link.getpeercert()["serialNumber"])  # type: ignore[index]

    first = serial()
    files = authority.sign("n1", "DNS:n1")
    assert serial() == first
    with trio.nodes[1].connect() as connection:
        assert connection.ask_line(b"refresh_certs\r\n") == b"OK"
        second = serial()
        assert second != first
        files[0].write_bytes(authority.sign("other", "DNS:other")[0].read_bytes())
        assert connection.ask_line(b"refresh_certs\r\n").startswith(b"SERVER_ERROR")
        assert serial() == second
    authority.sign("n1", "DNS:n1")


@pytest.mark.parametrize("by_key", [False, True])
def test_nodes_without_tls_are_shut_out_without_a_restart(
    authority: Authority, tmp_path: Path, by_key: bool
) -> None:
    certificate, key = authority.sign("a", "DNS:a")
    settings = tmp_path / "kiln.conf"
    files = f"peer-tls-cert = {certificate}\npeer-tls-key = {key}\npeer-tls-ca = {authority.certificate}\n"
    secret = b""
    if by_key:
        secret = os.urandom(32)
        write(tmp_path / "cluster.key", secret.hex())
        files = f"cluster-key-file = {tmp_path / 'cluster.key'}\n"
    settings.write_text(f"{files}peer-tls-mode = prefer\n")
    with Node("--config", str(settings), "--node-name", "a", "--peer-listen", "127.0.0.1:0") as node:
        assert greet(node, None, "b", secret)[0] == WELCOME
        settings.write_text(files)
        node.process.send_signal(signal.SIGHUP)
        wait_until(lambda: "reloaded" in node.log(), "the file has been read")
        assert "peer-tls-mode" in node.log()
        # Files are read by another thread.
        wait_until(lambda: greet(node, None, "b", secret)[0] == REFUSED, "links without TLS are refused")


def test_a_plain_cluster_changes_over_while_it_serves(authority: Authority) -> None:
    with TLSCluster(authority, 3, plain=(0, 1, 2)) as cluster:
        cluster.more = ["--peer-tls-mode", "prefer"]
        with judging_clients(cluster, 3, 100):
            for step in range(2):
                for number in range(3):
                    cluster.plain -= {number}
                    cluster.nodes[number].process.send_signal(signal.SIGTERM)
                    cluster.nodes[number].process.wait(30)
                    cluster.restart(number)
                    cluster.await_ring(3)
                # Every refusal, on either side, has one of these texts. Nodes that had no TLS have new logs now.
                for refusal in ("does not use TLS, which", "uses TLS, but"):
                    assert not [node.log() for node in cluster.nodes if refusal in node.log()], step
                cluster.more = []
        reached = [line for node in cluster.nodes for line in node.log().splitlines() if " reached" in line and "can't" not in line]
        assert reached and all("over TLS" in line for line in reached)


@pytest.mark.parametrize(
    ("flags", "words"),
    [
        (["--peer-tls-cert", "CERT"], "--peer-tls-ca"),
        (["--peer-tls-ca", "CA"], "--peer-tls-cert"),
        (["--peer-tls-mode", "require"], "--peer-tls-cert"),
        (["--peer-tls-mode", "off"], "--cluster-key-file"),
        (["--peer-tls-mode", "off", "--peer-tls-cert", "CERT", "--peer-tls-ca", "CA"], "off disables encryption"),
        (["--peer-tls-cert", "/nowhere.pem", "--peer-tls-ca", "CA"], "/nowhere.pem"),
        (["--peer-tls-cert", "CERT", "--peer-tls-key", "KEY", "--peer-tls-ca", "CA"], "not for this node"),
    ],
)
def test_what_cannot_be_used_is_told(authority: Authority, flags: list[str], words: str) -> None:
    certificate, key = authority.sign("a", "DNS:a")
    files = {"CERT": str(certificate), "KEY": str(key), "CA": str(authority.certificate)}
    done = run_kiln("serve", "-p0", "--peer-listen", "127.0.0.1:0", *[files.get(flag, flag) for flag in flags])
    assert done.returncode in (64, 78)
    assert words in done.stderr
