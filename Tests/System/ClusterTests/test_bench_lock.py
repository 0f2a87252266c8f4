"""`kiln bench lock`: what it measures of a real cluster, and that it would notice two holders."""

import json

from blackbox.cluster import Cluster, run_kiln


def test_everybody_has_a_turn_and_nobody_at_once() -> None:
    with Cluster([1, 1, 1]) as cluster:
        servers = ",".join(node.name for node in cluster.nodes)
        words = ["--server", servers, "--clients", "6", "--locks", "2", "--time", "3", "-o", "json"]
        done = run_kiln("bench", "lock", *words)
        assert done.returncode == 0, done.stderr
        found = json.loads(done.stdout)
        assert found["locks"] > 20
        assert found["violations"] == 0
        assert found["fairness"] > 0.8, "first come, first served"
        assert 0 < found["acquire_p50_ns"] <= found["acquire_p99_ns"]
