"""Clients whose server list the cluster does not follow, balancers, and the operator's part in an outage."""

import hashlib
import json
import os
import random
import signal
import subprocess
import urllib.request
import zlib
from contextlib import ExitStack

import pytest
from pymemcache.client.rendezvous import RendezvousHash

from blackbox.certificates import tls_options
from blackbox.cluster import KEEP, Cluster, run_kiln
from blackbox.restarting import InstalledCluster, restart
from blackbox.servers import kiln_binary
from blackbox.waiting import wait_until
from test_after_outage import ListedCluster, stop

KEYS = [f"item:{number}" for number in range(600)]
VICTIM = 1


@pytest.fixture(autouse=True)
def short_waits(monkeypatch):
    monkeypatch.setenv("UNSAFE_FOR_TESTS_ONLY_KILN", "follow-quickly")


def unknown_hash(key):
    return hashlib.sha256(key.encode()).digest()[0] % 3


def send(cluster, choose, line, keys=KEYS):
    """Sends a command for each key to the node that the client chooses, and returns each key's reply."""
    batches = {}
    for key in keys:
        batches.setdefault(choose(key), []).append(key)
    replies = {}
    with ExitStack() as stack:
        for number, batch in batches.items():
            connection = stack.enter_context(cluster.nodes[number].connect())
            connection.send("".join(line % key for key in batch).encode())
            replies |= {key: connection.read_line() for key in batch}
    return replies


def found(cluster, choose, keys=KEYS):
    return {key for key, reply in send(cluster, choose, "mg %s\r\n", keys).items() if reply == b"HD"}


def store(cluster, choose, keys=KEYS):
    wait_until(lambda: set(send(cluster, choose, "ms %s 1\r\nx\r\n", keys).values()) == {b"HD"}, "all keys are stored")


def read_until(cluster, choose, keys=KEYS, **wanted):
    """Reads all keys again and again, until every node's answer to `kiln clients` has these members."""

    def is_met():
        found(cluster, choose, keys)
        return all(wanted.items() <= node.verb("clients").items() for node in cluster.live())

    wait_until(is_met, lambda: f"{wanted}: {cluster.nodes[0].verb('clients')}", 120)


def reboot(cluster, number, by):
    stop(cluster.nodes[number], by)
    cluster.restart(number)
    cluster.await_ring(3)


def test_an_address_serves_nothing_older_to_a_client_with_an_unknown_hash():
    with ListedCluster() as cluster:
        read_until(cluster, unknown_hash, routing="by-key", state="no-rule", warnings=[])
        assert "clients that fail over" in run_kiln("clients", "--server", cluster.nodes[0].name).stdout
        own = {key for key in KEYS if unknown_hash(key) == VICTIM}
        for by in (signal.SIGTERM, signal.SIGKILL):
            store(cluster, unknown_hash)
            stop(cluster.nodes[VICTIM], by)
            cluster.restart(VICTIM)
            assert not found(cluster, unknown_hash, own), "the address answers before it has its bound"
            cluster.await_ring(3)
            left = found(cluster, unknown_hash)
            assert not left & own and len(left) >= 0.35 * len(KEYS)
        assert found(cluster, lambda _: 0, own), "a read has deleted what other addresses may serve"
        assert run_kiln("restart", "--server", cluster.nodes[VICTIM].name).returncode == 0
        cluster.await_ring(3)
        assert not found(cluster, unknown_hash, own), "a restart in place has lifted the bound"
        store(cluster, unknown_hash, own)
        assert found(cluster, unknown_hash, own) == own


def test_a_client_that_gave_up_every_address_reads_nothing_stale_and_others_keep_their_items():
    """As on memcached, an address has nothing for a client that has not asked it since it was started."""

    def home(key):
        return zlib.crc32(key.encode()) % 3

    sessions = {key for key in (f"session:{number}" for number in range(90)) if home(key) != 2}
    with ListedCluster("--client-hash", "crc32-mod-3", "--fill-wait", "item:=200") as cluster:
        read_until(cluster, home, routing="by-key", state="following")
        for number in (0, 1):
            reboot(cluster, number, signal.SIGTERM)
        store(cluster, home, sessions)
        store(cluster, lambda _: 2)
        reboot(cluster, 2, signal.SIGTERM)
        # One node passes its bounds on before the client returns, and the other afterwards.
        for number in (0, 1):
            assert run_kiln("restart", "--server", cluster.nodes[number].name).returncode == 0
            cluster.await_ring(3)
            assert not found(cluster, home)
            assert found(cluster, home, sessions) == sessions
        assert set(send(cluster, home, "get %s\r\n", KEYS[:30]).values()) == {b"END"}, "a read that waits for a fill"
        store(cluster, home)
        assert found(cluster, home) == set(KEYS)


def test_a_node_of_another_name_hides_what_its_crashed_predecessor_served():
    with Cluster([1, 1, 1]) as cluster:
        read_until(cluster, unknown_hash, routing="by-key")
        store(cluster, unknown_hash)
        crashed = cluster.nodes[VICTIM]
        crashed.kill()
        flags = ["-p", str(crashed.port), "--node-name", "n7", "--peer-listen", "127.0.0.1:0"]
        cluster.nodes[VICTIM] = cluster.launch(VICTIM, [*flags, "--join", cluster.nodes[0].peer])
        crashed.stop()
        cluster.await_ring(3)
        assert {unknown_hash(key) for key in found(cluster, unknown_hash)} == {0, 2}


def test_a_restart_reports_the_items_that_its_address_hides(authority, identity):
    with Cluster([1, 1, 1], *tls_options(identity), context=authority.context()) as cluster:
        read_until(cluster, unknown_hash, routing="by-key", state="no-rule")
        node, own = cluster.nodes[VICTIM], {key for key in KEYS if unknown_hash(key) == VICTIM}
        command = ("restart", "--server", node.name, "--tls", "--ca-file", str(authority.certificate))
        store(cluster, unknown_hash)
        with node.connect() as writer:
            assert writer.set(b"k", b"v") == b"STORED"
            assert run_kiln(*command, timeout=120).stdout.split()[-2:] == ["items", "lost"]
        cluster.await_ring(3)
        assert not found(cluster, unknown_hash, own)
        store(cluster, unknown_hash)
        assert run_kiln(*command, timeout=120).stdout.split()[-2:] == ["items", "kept"], "an earlier bound counts"
        cluster.await_ring(3)
        assert found(cluster, unknown_hash, own) == own


def test_a_late_restart_reports_the_items_that_its_address_will_hide(tmp_path):
    script = tmp_path / "late"
    script.write_text(f'#!/bin/bash\n[ -z "$_KILN_HANDOVER" ] || sleep 2\nexec "{kiln_binary().resolve()}" "$@"\n')
    script.chmod(0o755)
    with InstalledCluster([1, 1, 1]) as cluster:
        read_until(cluster, unknown_hash, routing="by-key", state="no-rule")
        store(cluster, unknown_hash)
        cluster.nodes[VICTIM].install(script)
        report = restart(cluster.nodes[VICTIM])
        cluster.await_ring(3)
        assert not found(cluster, unknown_hash, [key for key in KEYS if unknown_hash(key) == VICTIM])
        assert (report["late"], report["items"]) == (True, "lost")


def test_a_rolling_reboot_behind_a_balancer_keeps_the_items():
    draw = random.Random(1)

    def any_node(_):
        return draw.randrange(3)

    with ListedCluster() as cluster:
        read_until(cluster, any_node, routing="any-node", warnings=[])
        store(cluster, any_node)
        for number in range(3):
            reboot(cluster, number, signal.SIGTERM)
        wait_until(lambda: len(found(cluster, any_node)) >= 0.99 * len(KEYS), "the items are kept")


def test_keys_that_are_not_ascii_take_one_hop():
    keys = [f":1:user:jürgen{number}" for number in range(300)]
    with Cluster([1, 1, 1]) as cluster:
        names = [node.name for node in cluster.nodes]
        ring = RendezvousHash(names)
        homes = {key: names.index(ring.get_node(key)) for key in keys}
        read_until(cluster, homes.get, keys, state="following", one_hop_ratio=1)
        assert cluster.nodes[0].verb("clients")["placement"].startswith("murmur3text-rendezvous")


def test_unprotected_keys_are_reported_while_the_cluster_keeps_them():
    def reports():
        with urllib.request.urlopen(f"http://{http}/metrics", timeout=10) as page:
            is_raised = b"\nkiln_keys_unprotected 1\n" in page.read()
        with urllib.request.urlopen(f"http://{http}/api/v1/cluster", timeout=10) as page:
            return is_raised, json.load(page)["cluster"]["unprotected_because"]

    with Cluster([1, 1, 1], "--http-listen", "127.0.0.1:0", *KEEP) as cluster:
        node = cluster.nodes[0]
        http = f"127.0.0.1:{node.http_port}"
        assert reports() == (False, None)
        read_until(cluster, unknown_hash, routing="by-key")
        (warning,) = node.verb("clients")["warnings"]
        assert "may read stale values" in warning and "`kiln after-outage`" in warning
        wait_until(lambda: reports() == (True, warning), "the metric and the dashboard agree")
        run_kiln("after-outage", "auto", "--server", node.name)
        wait_until(lambda: reports() == (False, None), "the warning ends")


def at_terminal(*words):
    screen, terminal = os.openpty()
    try:
        command = [kiln_binary(), *words]
        return subprocess.run(command, stdin=terminal, stdout=terminal, stderr=subprocess.PIPE, text=True, timeout=60)
    finally:
        os.close(screen)
        os.close(terminal)


def test_a_listed_node_leaves_only_by_force_and_is_not_awaited():
    def among(count):
        return lambda key: zlib.crc32(key.encode()) % count

    with Cluster([1] * 4, "--client-hash", "crc32-mod-4") as cluster:
        last = cluster.nodes[3]
        read_until(cluster, among(4), state="following", one_hop_ratio=1)
        for words in (["leave"], ["drain", "n3"], ["drain", "n3", "--no-wait"]):
            refusal = at_terminal(*words, "--server", last.name)
            assert refusal.returncode == 1 and "25.0 % of all items" in refusal.stderr and "--force" in refusal.stderr
        assert not any(member["draining"] for member in last.verb("rebalance")["members"])
        forced = at_terminal("leave", "--force", "--server", last.name)
        assert forced.returncode == 0 and "warning" in forced.stderr
        last.process.wait(30)

        def is_followed():
            found(cluster, among(3))
            answer = cluster.nodes[0].verb("clients")
            assert "n3 is down" not in answer["reason"]
            return (answer["placement"], answer["state"]) == ("crc32-mod-3", "following")

        wait_until(is_followed, "the shorter list is followed", 120)
        script = run_kiln("drain", "n2", "--no-wait", "--server", cluster.nodes[0].name)
        assert script.returncode == 0 and "33.3 % of all items" in script.stderr
