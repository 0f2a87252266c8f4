"""A node stands still until others have its keys. It comes back with its memory: of that it serves what nobody changed."""

import pylibmc

from blackbox.cluster import Cluster
from blackbox.pausing import pause, resume
from blackbox.timing import Timing, lost_hand_offs
from blackbox.waiting import wait_until

KEYS = [f"item:{number}" for number in range(6_000)]


def is_at_rest(cluster: Cluster) -> bool:
    status = cluster.nodes[0].verb("rebalance")
    return not status["hand_offs"] and status["remaining_share"] == 0


def part(cluster: Cluster, name: str) -> float:
    members = cluster.nodes[0].verb("rebalance")["members"]
    return next((member["share"] for member in members if member["name"] == name), 0.0)


def read(cluster: Cluster, number: int) -> dict[str, str]:
    client = pylibmc.Client([cluster.nodes[number].name])
    return {k: v for start in range(0, len(KEYS), 500) for k, v in client.get_multi(KEYS[start : start + 500]).items()}


def test_a_node_that_was_away_keeps_what_nobody_changed(timing: Timing) -> None:
    with Cluster([1, 1, 1]) as cluster:
        wait_until(lambda: is_at_rest(cluster), "nothing moves", 60)
        victim = (cluster.leader() + 1) % 3
        other = (victim + 1) % 3
        name = f"n{victim}"
        client = pylibmc.Client([cluster.nodes[other].name])
        for start in range(0, len(KEYS), 500):
            assert client.set_multi({key: f"old {key}" for key in KEYS[start : start + 500]}) == []
        owners = cluster.owners(KEYS)
        lost = [key for key in KEYS if owners[key] == victim]
        assert len(lost) > 1_000
        lost_before = lost_hand_offs(cluster)
        process = cluster.nodes[victim].process
        pause(process)
        try:
            wait_until(lambda: name not in {m["name"] for m in ring(cluster, other)}, f"{name} is out", 30)
            changed, deleted = set(lost[::3]), set(lost[1::3])
            for key in changed:
                wait_until(lambda k=key: is_set(client, k), "somebody owns it")
            for key in deleted:
                assert not client.delete(key)  # Its new owner has begun with nothing.
        finally:
            resume(process)
        wait_until(lambda: part(cluster, name) > 0.25 and is_at_rest(cluster), f"{name} has its part again", 60)
        for number in range(3):
            found = read(cluster, number)
            for key in lost:
                allowed = {"new"} if key in changed else set() if key in deleted else {f"old {key}"}
                assert found.get(key) in allowed | {None}, f"{key} is {found.get(key)!r} through n{number}"
            if timing.excuses_misses(cluster, lost_before):
                continue
            assert all(found.get(key) == "new" for key in changed)
            untouched = [key for key in lost if key not in changed | deleted]
            kept = sum(key in found for key in untouched)
            assert kept > 0.4 * len(untouched), f"{kept} of {len(untouched)}"


def ring(cluster: Cluster, number: int) -> list[dict]:
    return cluster.nodes[number].verb("rebalance")["members"]


def is_set(client: pylibmc.Client, key: str) -> bool:
    try:
        return client.set(key, "new")
    except pylibmc.Error:
        return False
