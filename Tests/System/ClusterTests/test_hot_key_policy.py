"""Tests the rules for prefixes: never, always, by heat."""

import subprocess

from blackbox.cluster import Cluster, run_kiln
from blackbox.servers import kiln_binary
from blackbox.waiting import wait_until
from test_hot_copies import await_copies, copy_reads, crowd, store

RULES = [
    "--hot-keys-policy", "private:=never", "--hot-keys-policy", "private:shared:=auto",
    "--hot-keys-policy", "%70ublic:=always",
]


def test_prefixes_decide() -> None:
    with Cluster([1, 1, 1], *RULES) as cluster:
        key = "private:letter"
        store(cluster.nodes[0], b"secret", key)
        with crowd(cluster, key):
            for node in cluster.nodes:
                wait_until(lambda n=node: n.why(key)["state"] == "never", "it is hot and never copied")
            why = cluster.nodes[0].why(key)
            assert why["policy"] == "never"
            assert why["policy_prefix"] == "private:"
            assert why["because"].startswith("never copied, by the policy for private:*: heat")
            assert why["copies"] == 1
            assert why["decisions"][0]["action"] == "hold-back"
            row = wait_until(lambda: cluster.nodes[1].verb("hotkeys n=1")["hot_keys"], "its owner answers")[0]
            assert (row["key"], row["state"], row["copies"]) == (key, "never", [])
            shown = run_kiln("why", key, "--server", cluster.nodes[2].name).stdout
            assert "never, for private:*" in shown
        assert all(copy_reads(node) == 0 for node in cluster.nodes)
        # The longest prefix counts.
        key = "private:shared:letter"
        store(cluster.nodes[0], b"known", key)
        with crowd(cluster, key):
            await_copies(cluster, cluster.owner(key))
            assert cluster.nodes[0].why(key)["policy"] == "auto"
        key = "public:notice"
        store(cluster.nodes[0], b"known", key)
        with crowd(cluster, key):
            await_copies(cluster, cluster.owner(key))
            why = cluster.nodes[1].why(key)
            assert (why["policy"], why["policy_prefix"]) == ("always", "public:")
            assert "always copied by the policy for public:*" in why["because"]
        assert cluster.nodes[0].why("other")["policy"] == "auto"
        assert cluster.nodes[0].why("other")["policy_prefix"] is None


def serve(*flags: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        [str(kiln_binary()), "serve", "-p", "0", *flags], capture_output=True, text=True, timeout=30, check=False
    )


def test_rules_that_cannot_be_are_refused_before_the_node_starts() -> None:
    for rule in ("user:", "user:=often", "%zz=never", "x" * 251 + "=never"):
        done = serve("--hot-keys-policy", rule)
        assert done.returncode == 64, rule
        assert "=never, =always or =auto" in done.stderr
    done = serve(*[word for number in range(65) for word in ("--hot-keys-policy", f"p{number}=never")])
    assert done.returncode == 78
    assert "--hot-keys-policy is given 65 times, but the limit is 64" in done.stderr
    done = serve("--hot-keys-policy", "a%20=never", "--hot-keys-policy=a =auto")
    assert done.returncode == 78
    assert 'twice for the prefix "a%20"' in done.stderr
