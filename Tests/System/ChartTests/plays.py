"""The life of a chart's release, under traffic. `make chart` runs this file; its name keeps it out of the other tiers.

A node that gets no CPU for a second is taken for dead, so these plays need a machine that is not overloaded.
"""

import base64
import os
import re
import time
from contextlib import closing, contextmanager
from pathlib import Path

import pytest
import yaml

from blackbox.servers import REPOSITORY
from blackbox.waiting import wait_until
from chart_fixtures import near_client, read_from_shared_memory, secret, write
from traffic import Traffic, fill, share_kept


@pytest.fixture
def release(kubernetes):
    """A release whose clients use the balanced service, and reconnect at once instead of dropping writes."""
    kubernetes.common_values = {"balancedService": True, "settings": {"after-outage": "keep"}}
    kubernetes.upgrade({})
    kubernetes.wait_until_balanced()
    return kubernetes


@contextmanager
def play(kubernetes, name, is_planned=True):
    fill(kubernetes)
    stops, start = kubernetes.stops, time.monotonic()
    with Traffic(kubernetes) as traffic:
        yield traffic
        kubernetes.wait_until_balanced()
        settled, requests = time.monotonic(), traffic.counts["requests"]
        wait_until(lambda: traffic.counts["requests"] > requests + 200, "the clients continue")
    kept = share_kept(kubernetes)
    failures = [(round(when - start, 2), what) for when, what in traffic.failures]
    print(
        f"\n{name}: {traffic.counts['requests']} requests, {len(failures)} failed, {len(traffic.stale)} stale,"
        f" {traffic.counts['misses']} misses, {traffic.counts['reconnects']} reconnects,"
        f" {kept:.2%} of the items kept, {settled - start:.0f} s"
        + (f"; first and last failure: {failures[0]}, {failures[-1]}" if failures else "")
    )
    assert traffic.stale == []
    assert traffic.counts["reconnects"] <= kubernetes.stops - stops
    assert [when for when, _ in traffic.failures if when > settled] == []
    if is_planned:
        assert failures == []
        assert kept >= 0.99


def test_install(kubernetes):
    kubernetes.upgrade({})
    with play(kubernetes, "from the moment that all pods are ready"):
        assert "hello" in kubernetes.run(kubernetes.objects["Pod", "kiln-test"])


def test_scaling(release):
    first = dict(release.pods)
    for replicas in (5, 3, 5, 3):
        with play(release, f"scale to {replicas}"):
            release.upgrade({"replicas": replicas})
        wait_until(lambda: release.ask("status")["checks"][0]["level"] == "ok", "no pod is missed", 60)
    assert release.pods == first


def test_rolling_upgrade(release):
    with play(release, "rolling upgrade"):
        release.upgrade({"image": "kiln:next", "resources": {"limits": {"memory": "400Mi"}}})
    assert release.stops == 3


def test_a_pod_is_deleted(release):
    with play(release, "the leader's pod is deleted"):
        release.delete(release.ask("raft")["leader"])
        release.create_missing_pods()


def test_a_pod_is_killed(release):
    """Writes to the dead node's keys fail until they have a new owner, as docs/using/outages.md describes."""
    with play(release, "the leader's pod is killed and replaced", is_planned=False) as traffic:
        leader = release.ask("raft")["leader"]
        release.crash(leader)
        killed = time.monotonic()
        del release.pods[leader]
        time.sleep(5)  # The time that Kubernetes takes to start the new pod.
        release.create_missing_pods()
    assert all(when < killed + 5 for when, _ in traffic.failures)
    assert share_kept(release) > 0.6


def test_all_pods_restart_at_new_addresses(release):
    fill(release)
    release.delete(*release.pods)
    release.create_missing_pods()
    release.wait_until_balanced()
    wait_until(lambda: share_kept(release) >= 0.99, "the saved items are loaded", 60)


def test_a_near_reader(release):
    with play(release, "near nodes are added and read"):
        release.upgrade({"near": {"enabled": True}})
        with near_client(release) as client, closing(client.region()) as region:
            for version in (b"1", b"2", b"3"):
                write(release, b"banner", version)
                assert read_from_shared_memory(client, region, "banner") == version
        # The manual's pod, as a user other than the node's.
        pod = manual_example("kind: Pod")
        pod["metadata"]["labels"] = {}
        pod["spec"]["securityContext"] |= {"runAsUser": 1000, "runAsGroup": 1000}
        pod["spec"]["containers"][0] |= {
            "args": ["get", "banner", "--server", "/run/kiln/near.sock"],
            "securityContext": release.pods["kiln-0"].container["securityContext"],
        }
        assert re.search(r"\b3$", release.run(pod), re.MULTILINE)


def manual_example(mark, page="docs/operating/kubernetes.md"):
    blocks = re.findall(r"```yaml\n(.*?)```", (REPOSITORY / page).read_text(), re.DOTALL)
    return yaml.safe_load(next(block for block in blocks if mark in block))


def test_upgrade_from_the_previous_manifests(kubernetes, authority):
    nodes = {"ca.pem": authority.certificate.read_bytes()}
    for name in ("kiln-0", "kiln-1", "kiln-2"):
        nodes[f"{name}.pem"] = b"".join(file.read_bytes() for file in authority.sign(name, f"DNS:{name}"))
    secrets = [
        secret("kiln-cluster-key", {"cluster.key": base64.b64encode(os.urandom(32))}),
        secret("kiln-users", {"users": b"app:secret\n"}),
        secret("kiln-nodes", nodes),
    ]
    connect = kubernetes.connect

    def log_in():
        connection = connect()
        assert connection.set(b"login", b"app secret") == b"STORED"
        return connection

    kubernetes.connect = log_in
    kubernetes.apply([*secrets, *yaml.safe_load_all(Path(__file__).with_name("manifests-c88f4cf.yaml").read_text())])
    kubernetes.wait_until_balanced()
    with play(kubernetes, "upgrade from the previous manifests"):
        kubernetes.upgrade(manual_example("kiln-nodes", "CHANGELOG.md"))
    assert kubernetes.stops == 3
