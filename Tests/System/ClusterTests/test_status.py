"""`kiln status` in good and bad states, and the everyday commands."""

import json
import shlex
import signal
import subprocess
from contextlib import ExitStack

import pytest

from blackbox.cluster import KEEP, Cluster, run_kiln
from blackbox.pausing import pause, resume
from blackbox.servers import Server, kiln_binary
from blackbox.waiting import wait_until
from test_server_lists import read_until, unknown_hash


def status(node):
    result = node.run("status", "-o", "json")
    answer = json.loads(result.stdout)
    assert result.returncode == ["ok", "warning", "critical"].index(answer["level"])
    return answer


def await_problem(node, topic, words, meanwhile=lambda: None):
    def problem():
        meanwhile()
        checks = [check for check in status(node)["checks"] if check["level"] != "ok"]
        return next((check for check in checks if check["topic"] == topic and words in check["finding"]), None)

    return wait_until(problem, lambda: f"a problem with {topic}: {status(node)}", 60)


def await_health(node):
    wait_until(lambda: status(node)["level"] == "ok", lambda: f"no problem: {status(node)}", 90)


def run_advice(node, verb):
    """Runs the command with this verb that the screen advises, as it is printed."""

    def printed():
        screen = node.run("status").stdout
        return next((line for line in screen.splitlines() if line.strip().startswith(f"$ kiln {verb}")), None)

    advice = wait_until(printed, f"the screen advises {verb}", 60)
    command = [*node.operator, kiln_binary(), *shlex.split(advice)[2:]]
    result = subprocess.run(command, capture_output=True, text=True, timeout=30, check=False)
    assert result.returncode == 0, result.stderr
    return result.stdout


@pytest.mark.parametrize("flags", [(), ("--hot-keys", "off")], ids=["default", "without hot keys"])
def test_a_healthy_cache_gets_no_warning(recommended, flags):
    with Server("kiln", *flags) as alone, recommended(3, *flags, backups=["session:*"]) as cluster:
        assert status(alone)["verdict"] == "The node is serving." and status(alone)["level"] == "ok"
        for node in cluster.nodes:
            await_health(node)
        first = cluster.nodes[0]
        wait_until(lambda: first.run("status").stdout.startswith("OK: All 3 nodes are serving.\n"), "it says OK", 90)
        await_health(cluster.add_near_node())


def test_the_advice_cures_a_pause_a_dead_node_and_unprotected_keys(recommended, monkeypatch):
    monkeypatch.setenv("UNSAFE_FOR_TESTS_ONLY_KILN", "follow-quickly")
    with recommended(4, *KEEP, threads=1) as cluster:
        node = cluster.nodes[0]
        node.verb("rebalance pause")
        await_problem(node, "resilience", "paused")
        run_advice(node, "rebalance")
        await_health(node)
        cluster.nodes[3].kill()
        wait_until(lambda: await_problem(node, "serving", "3 of 4")["command"] == "kiln forget n3", "it is dead")
        run_advice(node, "forget")
        await_health(node)
        read_until(cluster, unknown_hash, routing="by-key")
        await_problem(node, "freshness", "stale values")
        run_advice(node, "after-outage")
        await_problem(node, "freshness", "fail over")
        node.verb("after-outage forget")
        await_health(node)


def test_a_lost_majority_is_critical(recommended):
    with recommended() as cluster:
        await_health(cluster.nodes[2])
        for node in cluster.nodes[:2]:
            pause(node.process)
        left = cluster.nodes[2]
        wait_until(lambda: "start 1 of them" in await_problem(left, "serving", "not serving")["advice"], "advice")
        assert status(cluster.nodes[2])["level"] == "critical"
        for node in cluster.nodes[:2]:
            resume(node.process)
        await_health(cluster.nodes[2])


def test_two_nodes_do_not_survive_every_loss(recommended):
    with recommended(2) as cluster:
        assert "three running nodes" in await_problem(cluster.nodes[0], "resilience", "one voter")["advice"]


def test_keys_without_a_backup_node_are_named(recommended):
    with recommended(1, backups=["session:*"]) as cluster:
        assert "second node" in await_problem(cluster.nodes[0], "resilience", "backed-up keys")["advice"]


def test_a_node_in_quarantine_is_named(recommended):
    with recommended() as cluster:
        node, flapping = cluster.nodes[cluster.leader()], (cluster.leader() + 1) % 3

        def member():
            return next(one for one in node.verb("members")["members"] if one["name"] == f"n{flapping}")

        for _ in range(3):
            wait_until(lambda: member()["in_ring"], "it owns keys", 60)
            pause(cluster.nodes[flapping].process)
            wait_until(lambda: not member()["in_ring"], "it is removed")
            resume(cluster.nodes[flapping].process)
        assert "quarantine" in await_problem(node, "serving", f"given to n{flapping}")["advice"]


def test_an_older_release_is_named(recommended, monkeypatch):
    with recommended() as cluster:
        with monkeypatch.context() as former:
            former.setenv("UNSAFE_FOR_TESTS_ONLY_KILN", "former-protocol")
            cluster.restart(2)
        assert await_problem(cluster.nodes[0], "versions", "runs on n2")["command"] == "kiln restart --all"


def test_a_hot_key_at_one_node_is_named(recommended):
    with recommended() as cluster, cluster.nodes[1].connect() as connection:
        connection.set(b"hot$key", b"x")

        def hammer():
            for _ in range(20):
                connection.send(b"mg hot$key q\r\n" * 500 + b"mn\r\n")
                connection.read_until(b"MN\r\n")

        problem = await_problem(cluster.nodes[0], "hot-keys", "One hot key gives n1", hammer)
        assert shlex.split(problem["command"]) == ["kiln", "why", "--encoded", "hot$key"]


def test_another_nodes_evictions_and_connections_are_reported(recommended):
    with recommended(3, "-c", "100", memory=8, threads=1) as cluster, cluster.nodes[1].connect() as connection:
        numbers = iter(range(10**9))

        def fill():
            for _ in range(2_000):
                connection.send(b"set k%d 0 0 4000 noreply\r\n%b\r\n" % (next(numbers), b"x" * 4_000))

        assert "Raise -m" in await_problem(cluster.nodes[0], "capacity", "evicted on n0, n1, n2", fill)["advice"]
        with ExitStack() as stack:
            for _ in range(96):
                stack.enter_context(cluster.nodes[2].connect())
            await_problem(cluster.nodes[0], "capacity", "limit is nearly reached on n2")


def test_keys_are_listed_read_and_flushed_through_the_environment(monkeypatch):
    with Cluster([1, 1, 1]) as cluster:
        monkeypatch.setenv("KILN_SERVER", cluster.nodes[1].name)
        keys = sorted(f"user:{number}" for number in range(30))
        for key in [*keys, "other"]:
            assert run_kiln("set", key, "x", "--ttl", "2h").returncode == 0
        assert 7_100 < json.loads(run_kiln("get", "other", "-o", "json").stdout)["items"][0]["ttl_s"] <= 7_200
        assert run_kiln("keys", "user:").stdout.split() == keys
        cut = json.loads(run_kiln("keys", "--limit", "5", "-o", "json").stdout)
        assert len(cut["keys"]) == 5 and not cut["complete"]
        version = run_kiln("version").stdout.split()[1]
        assert [member["version"] for member in cluster.nodes[0].verb("members")["members"]] == [version] * 3
        assert run_kiln("flush", "--all", "user:*").returncode == 64
        assert run_kiln("flush", "--all").returncode == 0 and run_kiln("get", "other").returncode == 1


def test_raw_commands_and_keys_of_a_standalone_node():
    with Server("kiln") as node:
        sent = run_kiln("send", "ms café 5", "hello", "mg café v", "--server", node.name)
        assert (sent.returncode, sent.stdout.split()) == (0, ["HD", "VA", "5", "hello"])
        assert run_kiln("send", "nonsense", "--server", node.name).returncode == 1
        assert run_kiln("keys", "café*", "--server", node.name).stdout == "caf%C3%A9\n"


def test_running_settings_are_those_in_force(tmp_path):
    def running():
        settings = json.loads(run_kiln("config", "running", "--server", node.name, "-o", "json").stdout)["settings"]
        values = {setting["name"]: setting["value"] for setting in settings}
        return values["idle-timeout"], values["listen-backlog"]

    file = tmp_path / "kiln.conf"
    file.write_text("idle-timeout = 100\nlisten-backlog = 50\n")
    with Server("kiln", "--config", str(file)) as node:
        assert running() == ("100", "50")
        file.write_text("idle-timeout = 200\nlisten-backlog = 60\n")
        node.process.send_signal(signal.SIGHUP)
        wait_until(lambda: running() == ("200", "50"), "only the setting that a reload applies has changed")
