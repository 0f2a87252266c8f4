"""A near node only dials out, so it works behind a firewall, a balancer and a long line."""

import subprocess
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from blackbox.cluster import Cluster, run_kiln
from blackbox.guests import PATIENCE_SECONDS, Guest, Proxy, SecureCluster, ask, key_of_each_owner, store
from blackbox.network import Network, reason_to_skip
from blackbox.servers import kiln_binary
from blackbox.waiting import wait_until


@pytest.fixture
def walled():
    """Runs the test in a network's hub, and gives the wrapper for a namespace that accepts no connection."""
    if reason := reason_to_skip():
        pytest.skip(reason)
    network = Network(1)
    try:
        wrapper = ["ip", "netns", "exec", network.names[0]]
        for packets in ("tcp flags & (syn | ack) == syn", "meta l4proto udp"):
            subprocess.run([*wrapper, "nft", f"add rule inet cut input iifname eth0 {packets} drop"], check=True)
        with network.inside():
            yield wrapper
    finally:
        network.close()


def assert_serves(guest, cluster):
    for key in key_of_each_owner(cluster, "shop:"):
        guest.hold(guest, key, b"old")
        store(cluster.nodes[0], key, b"new")
        assert guest.copy(key) is None
    assert ask(guest, b"flush_all") == b"OK"


def test_it_serves_behind_a_firewall(walled, tmp_path):
    with (
        SecureCluster(tmp_path, 3, {"shop": "prefix=shop:"}, host=Proxy.HUB) as cluster,
        Guest(cluster.nodes[0].name, *cluster.credentials("shop"), wrapper=walled) as guest,
    ):
        assert_serves(guest, cluster)


def test_it_serves_behind_a_balancer_and_reaches_the_owners_that_one_port_hides(walled, tmp_path):
    pages = ("--http-listen", "127.0.0.1:31211")
    # The owners advertise 127.0.0.1, which leads nowhere in the near node's namespace.
    with (
        SecureCluster(tmp_path, 3, {"shop": "prefix=shop:"}) as cluster,
        Proxy(cluster.nodes) as balancer,
        Proxy(cluster.nodes[:1]) as port,
        Guest(port.name, *cluster.credentials("shop"), *pages, wrapper=walled, waits=False) as forwarded,
        Guest(balancer.name, *cluster.credentials("shop"), wrapper=walled) as balanced,
    ):
        assert_serves(balanced, cluster)
        forwarded.await_socket()

        def names_them():
            done = run_kiln("status", "--server", str(forwarded.path))
            texts = ("WARNING", "reaches n1 through n0, n2 through n0")
            return done.returncode != 0 and all(text in " ".join(done.stdout.split()) for text in texts)

        wait_until(names_them, lambda: str(forwarded.verb("status")), PATIENCE_SECONDS)
        assert_serves(forwarded, cluster)
        # The startup probe of the chart's sidecar passes if any owner serves.
        probe = [*walled, kiln_binary(), "health", "--ready", "--http", pages[1]]
        wait_until(lambda: subprocess.run(probe, capture_output=True).returncode == 0, "ready", PATIENCE_SECONDS)


@pytest.mark.timed
def test_reads_stay_local_80_ms_away_at_60_invalidations_a_second(walled):
    rate, seconds = 60, 10
    steady = [f"steady{number}" for number in range(20)]
    written = [f"written{number}" for number in range(rate * seconds)]
    with (
        Cluster([1]) as cluster,
        Proxy(cluster.nodes, delay=0.04) as line,
        Guest(line.name, wrapper=walled) as guest,
        guest.connect() as reader,
        ThreadPoolExecutor(40) as writers,
    ):
        for key in steady + written:
            store(cluster.nodes[0], key, b"old")

        def has_all():
            missing = [key for key in steady + written if not guest.copy(key)]
            reader.ask("".join(f"get {key}\r\n" for key in missing).encode() + b"mn\r\n", b"MN\r\n")
            return not missing

        def write(key):
            start = time.monotonic()
            store(cluster.nodes[0], key, b"new")
            assert guest.copy(key) is None
            return time.monotonic() - start

        wait_until(has_all, "all keys are copied", PATIENCE_SECONDS)
        began, writes, reads = time.monotonic(), [], []
        for number, key in enumerate(written):
            time.sleep(max(0, began + number / rate - time.monotonic()))
            writes.append(writers.submit(write, key))
            reads += [guest.copy(other) == b"old" for other in steady]
        waits = sorted(one.result() for one in writes)
        print(f"local reads: {sum(reads) / len(reads):.1%}; median write: {waits[len(waits) // 2]:.3f} s")
        assert sum(reads) >= 0.95 * len(reads)
        assert 0.08 <= waits[len(waits) // 2] < 0.15


@pytest.mark.timed
def test_a_near_node_80_ms_away_is_not_banned_next_to_close_ones(walled):
    keys = [f"key{number}" for number in range(4)]
    with (
        Cluster([1]) as cluster,
        Proxy(cluster.nodes, delay=0.04) as line,
        Guest(line.name, wrapper=walled) as far,
        Guest(cluster.nodes[0].name) as close,
        Guest(cluster.nodes[0].name) as other,
    ):
        owner, waits = cluster.nodes[0], []
        far.hold(owner, "steady", b"old")
        for key in keys:
            store(owner, key, b"old")
        # The usual round trip is measured over periods of 10 s.
        end = time.monotonic() + 40
        while time.monotonic() < end:
            for guest in (far, close, other):
                with guest.connect() as reader:
                    for _ in range(4):
                        reader.ask(f"get {' '.join(keys)}\r\n".encode(), b"END\r\n")
            for key in keys:
                start = time.monotonic()
                store(owner, key, b"new")
                waits.append(time.monotonic() - start)
            assert far.copy("steady") == b"old"
        assert sum(wait for wait in waits if wait >= 0.08) > 20, "writes have not waited for it half of the time"
        assert "waited too long" not in owner.log()
