"""Lets a cluster learn how its clients hash, so that a benchmark measures requests that take one hop."""

from blackbox.cluster import Cluster
from blackbox.faults import await_balance
from blackbox.waiting import wait_until

from .costs import bench

LIGHT_READS = ("--clients", "64", "--ratio", "0:1", "--rate", "4000", "--time", "3", "--warmup", "0")


def teach(cluster: Cluster, routing: str, keys: int) -> None:
    """Sends light traffic until the cluster follows it and forwards under 2 % of the keys."""
    load = ("--key-count", str(keys), "--routing", routing, *LIGHT_READS)

    def counts() -> list[int]:
        numbers = [node.statistics("cluster") for node in cluster.nodes]
        return [sum(int(one[f"cluster_{name}_keys"]) for one in numbers) for name in ("client", "forwarded")]

    def is_followed() -> bool:
        before = counts()
        bench(",".join(node.name for node in cluster.nodes), load)
        asked, forwarded = (last - first for first, last in zip(before, counts(), strict=True))
        return forwarded < 0.02 * asked and cluster.nodes[0].verb("clients")["state"] != "crossing"

    wait_until(is_followed, lambda: f"the cluster follows {routing}: {cluster.nodes[0].verb('clients')}", 120)
    await_balance(cluster)
