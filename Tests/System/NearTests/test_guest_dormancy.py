"""A near node without requests lets its copies lapse, and stays ready."""

import time

import pytest

from blackbox.cluster import Cluster
from blackbox.guests import Guest, key_of_each_owner, store

pytestmark = pytest.mark.timed


def test_a_dormant_near_node_stays_ready_and_serves_its_first_request():
    with Cluster([1, 1, 1]) as cluster, Guest(cluster.nodes[0].name) as guest:
        keys = key_of_each_owner(cluster, "key")
        for key in keys:
            guest.hold(guest, key, b"old")
        log = guest.log()
        leases = []
        # An owner closes a link after 20 s of silence.
        for _ in range(150):
            time.sleep(0.5)
            leases.append(guest.count("serve_lease_ms"))
        assert min(leases) > 0 and max(leases[:80]) <= 1_800 < max(leases[-10:])
        assert guest.log() == log
        store(cluster.nodes[0], keys[0], b"new")
        assert [guest.get(key) for key in keys] == [b"new", b"old", b"old"]
        began = time.monotonic()
        guest.hold(guest, keys[1], b"again")
        assert time.monotonic() - began < 1
