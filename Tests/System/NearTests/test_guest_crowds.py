"""Owners with many near nodes, and restarts under their writes."""

import itertools
import resource
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager

import pytest

from blackbox.cluster import Cluster
from blackbox.fleet import NECESSARY_HANDSHAKES, Fleet, accepted_connections, start_at_once
from blackbox.guests import LEASE, RENEWAL, Guest, Link, SecureCluster, decode, store
from blackbox.restarting import restart
from blackbox.status import await_finding
from blackbox.waiting import wait_until
from pages import metrics

pytestmark = pytest.mark.timed


def test_100_near_nodes_come_and_go_without_a_change_of_the_cluster():
    with Cluster([1, 1, 1]) as cluster:

        def state():
            return [(one["kiln_epoch"], one["kiln_raft_commit_index"]) for one in map(metrics, cluster.nodes)]

        def stays(expected):
            # A member's loss would reach the log within this time.
            time.sleep(8)
            return state() == expected

        def listed():
            return {len(node.verb("members").get("near_nodes", [])) for node in cluster.nodes}

        wait_until(lambda: stays(state()), "the new cluster has settled", 60)
        before = state()
        with ExitStack() as stack:
            for _ in range(100):
                guest = stack.enter_context(Guest(cluster.nodes[0].name))
                guest.hold(guest, guest.name, b"1")
            assert listed() == {100}
        assert stays(before), (before, state())
        assert listed() == {0}


def test_1000_lease_links_hold_copies_at_once():
    most = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))
    with Cluster([1, 1, 1], "-c", "2048") as cluster, ExitStack() as stack:
        owner = cluster.nodes[cluster.owner("shared")]
        store(owner, "shared", b"1")
        lost = metrics(owner)["kiln_serve_leases_lost_total"]
        links = [stack.enter_context(Link(owner.connect())) for _ in range(1_000)]

        def renew_all():
            for link in links:
                link.tell(RENEWAL, {1: 1, 2: link.session})
            time.sleep(0.1)

        for number, link in enumerate(links):
            if number % 20 == 0:
                renew_all()
            link.hold(b"shared")
        for _ in range(50):
            renew_all()
        assert owner.why("shared")["near"]["holder_count"] == len(links)
        for link in links:
            assert {dict(decode(lease))[1] for lease in link.messages(LEASE)} == {link.session}
        assert metrics(owner)["kiln_serve_leases_lost_total"] == lost


@pytest.mark.parametrize(("machines", "owners"), [(1_000, 1), (100, 3)])
def test_a_fleet_that_starts_at_once_gets_in_and_disturbs_nobody(recommended, machines, owners):
    with recommended(owners, backups=None) as cluster, Fleet(cluster) as fleet:
        start = start_at_once(cluster, fleet, machines, cluster.add_near_node())
        print(start, fleet.failures())
        assert start.handshakes <= 2 * NECESSARY_HANDSHAKES
        assert (start.lost_leases, start.errors) == (0, [])
        for owner in cluster.nodes:
            await_finding(owner, f"serving, with {machines + 1} near nodes")


def test_a_light_near_node_connects_and_sends_as_often_as_a_real_one(recommended):
    def messages_per_second(owner, seconds, meanwhile=lambda: None):
        before, began = int(owner.statistics("cluster")["cluster_peer_messages"]), time.monotonic()
        while time.monotonic() < began + seconds:
            meanwhile()
            time.sleep(0.1)
        return (int(owner.statistics("cluster")["cluster_peer_messages"]) - before) / (time.monotonic() - began)

    with recommended(1) as real, recommended(1) as light, Fleet(light) as fleet:
        owners = real.nodes[0], light.nodes[0]
        before = [accepted_connections(owner) for owner in owners]
        near = real.add_near_node()
        fleet.start(1)
        fleet.await_serving(time.monotonic())
        for owner, accepted in zip(owners, before, strict=True):
            assert accepted_connections(owner) - 1 - accepted == NECESSARY_HANDSHAKES
        with near.connect() as client:
            assert client.set(b"key", b"value") == b"STORED"
            busy = messages_per_second(owners[0], 10, lambda: client.get(b"key"))
        assert messages_per_second(owners[1], 10) == pytest.approx(busy, rel=0.15)
        fleet.set_dormant(True)
        time.sleep(50)
        with ThreadPoolExecutor(2) as pool:
            rates = list(pool.map(lambda owner: messages_per_second(owner, 40), owners))
        print(f"messages a second: {busy:.2f} while busy; {rates} while dormant")
        assert rates[1] == pytest.approx(rates[0], rel=0.25)


@contextmanager
def writing(guests):
    """Writes new keys through each near node during the block; no request may fail, and no key be lost."""
    ends = threading.Event()

    def write(guest):
        with guest.connect() as client:
            keys = []
            for number in itertools.takewhile(lambda _: not ends.wait(0.01), itertools.count()):
                keys.append(key := f"{guest.name}:{number}".encode())
                assert client.set(key, key) == b"STORED", guest.log()
                assert client.get(keys[number // 3]) == keys[number // 3], guest.log()
            assert len(keys) > 20 and [client.get(key) for key in keys] == keys

    with ThreadPoolExecutor(len(guests)) as pool:
        writers = [pool.submit(write, guest) for guest in guests]
        try:
            time.sleep(1)
            yield
            time.sleep(1)
        finally:
            ends.set()
        for writer in writers:
            writer.result()


@pytest.mark.parametrize("owners", [1, 3])
def test_owners_restart_in_place_under_20_writing_near_nodes_with_tls(tmp_path, owners):
    with SecureCluster(tmp_path, owners, {"shop": ""}, threads=2) as cluster, ExitStack() as stack:
        with writing([stack.enter_context(cluster.guest("shop")) for _ in range(20)]):
            for node in cluster.nodes:
                restart(node, "--user", "root", "--tls", *cluster.credentials("root")[2:])
        assert not any("discard" in node.log() for node in cluster.nodes)


def test_a_near_node_restarts_in_place_under_writes(tmp_path):
    with SecureCluster(tmp_path, 3, {"shop": ""}) as cluster, cluster.guest("shop") as guest, writing([guest]):
        for _ in range(10):
            restart(str(guest.path))
