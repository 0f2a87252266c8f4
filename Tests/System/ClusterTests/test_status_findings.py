"""`kiln status` reports what the nodes have seen, whichever of them is asked."""

import os
import subprocess
from collections.abc import Iterator
from contextlib import suppress
from itertools import count
from pathlib import Path

import pytest

from blackbox.certificates import Authority, tls_options
from blackbox.cluster import KEEP, Cluster, Node, run_kiln
from blackbox.recommended import RecommendedCluster
from blackbox.servers import Server
from blackbox.status import await_finding, findings
from blackbox.threads import stopped
from blackbox.waiting import wait_until
from pages import metrics
from test_server_lists import found, read_until, send, unknown_hash

Recommended = type[RecommendedCluster]


@pytest.mark.parametrize("hot_keys", ["on", "off"])
def test_the_leader_reports_two_followers_that_cannot_talk(recommended: Recommended, hot_keys: str) -> None:
    with recommended(3, "--hot-keys", hot_keys) as cluster:
        await_finding(cluster.nodes[0], "ok resilience", "at most")
        number = cluster.leader()
        leader, (one, other) = cluster.nodes[number], {0, 1, 2} - {number}
        cluster.network.cut([one], [other])
        await_finding(leader, "warning serving", f"n{one} cannot reach n{other}")
        assert not any("at most" in text for text in findings(leader))
        await_finding(leader, f"of the requests failed on n{one}", meanwhile=lambda: found(cluster, lambda _: one))
        cluster.network.heal()
        for node in cluster.nodes:
            await_finding(node, "ok serving")


def test_writes_that_another_node_has_no_memory_for() -> None:
    with Cluster([1, 0], "-M", "-m", "8") as cluster:
        numbers = count()

        def fill() -> None:
            keys = [f"key{next(numbers)}" for _ in range(200)]
            send(cluster, lambda _: 0, f"ms %s 4000\r\n{'x' * 4000}\r\n", keys)

        await_finding(cluster.nodes[1], "warning serving", "writes were refused on n0", "-M", meanwhile=fill)
        await_finding(cluster.nodes[1], "ok serving")
        await_finding(cluster.nodes[1], "warning capacity: Memory is full on n0")


@pytest.mark.parametrize("how", ["kill", "terminate"])
def test_an_absent_owner_is_reported_across_restarts_until_it_is_forgotten(recommended: Recommended, how: str) -> None:
    state = {"kill": "n3 is dead, hung or cut off", "terminate": "n3 was stopped"}[how]
    with recommended(4) as cluster:
        getattr(cluster.nodes[3].process, how)()
        cluster.nodes[3].process.wait(60)
        wait_until(lambda: len(cluster.nodes[0].verb("ring")["members"]) == 3, "n3 is removed", 60)
        await_finding(cluster.nodes[0], "ok resilience", "at most")
        cluster.crash(0)
        for node in cluster.live():
            await_finding(node, "warning serving: 3 of 4", state, "kiln forget n3")
        wait_until(lambda: 'kiln_status_level{topic="serving"} 1\n' in cluster.nodes[0].metrics(), "the metric warns")
        wait_until(lambda: cluster.nodes[0].run("forget", "n3").returncode == 0, "forget")
        for node in cluster.live():
            await_finding(node, "ok serving: All 3 nodes")


def test_stopped_nodes_can_be_ignored_and_dead_ones_cannot(recommended: Recommended) -> None:
    with recommended(4, "--ignore-stopped-nodes") as cluster:
        cluster.nodes[3].process.terminate()
        await_finding(cluster.nodes[0], "ok serving: All 3 nodes")
        await_finding(cluster.nodes[0], "ok resilience", "at most")
        cluster.nodes[2].kill()
        await_finding(cluster.nodes[0], "warning serving: 2 of 3", "n2 is dead")


def test_near_nodes_are_counted(recommended: Recommended) -> None:
    with recommended(1) as cluster:
        near_nodes = [cluster.add_near_node() for _ in range(2)]
        await_finding(cluster.nodes[0], "ok serving", "with 2 near nodes.")
        near_nodes[0].stop()
        await_finding(cluster.nodes[0], "ok serving", "with 1 near node.")


@pytest.fixture
def disk(tmp_path: Path) -> Iterator[Path]:
    if subprocess.run(["mount", "-t", "tmpfs", "-o", "size=12m", "tmpfs", tmp_path], check=False).returncode:
        pytest.skip("this user may not mount a file system")
    yield tmp_path
    subprocess.run(["umount", "-l", tmp_path], check=True)


def test_voters_with_full_disks_are_named_and_still_elect_leaders(recommended: Recommended, disk: Path) -> None:
    class SmallCluster(recommended):
        def launch(self, number: int, flags: list[str]) -> Node:
            return super().launch(number, [*flags, "--data-dir", str(disk / f"n{number}")])

    def fill() -> None:
        with (disk / "filler").open("ab", buffering=0) as file, suppress(OSError):
            while file.write(b"x" * 4_096):
                pass

    with SmallCluster() as cluster:
        await_finding(cluster.nodes[0], "ok resilience", "at most")
        await_finding(cluster.nodes[0], "warning resilience", "no free space on n0, n1, n2", meanwhile=fill)
        for _ in range(2):
            fill()
            assert os.statvfs(disk).f_bfree <= len(cluster.nodes), "only trial writes can have held blocks"
            leader = cluster.leader()
            cluster.nodes[leader].kill()
            cluster.await_ring(2)
            cluster.restart(leader)
            cluster.await_ring(3)
            wait_until(lambda: all(len(node.verb("raft")["voters"]) == 3 for node in cluster.nodes), "all vote", 60)
        assert all(node.verb("raft")["has_disk"] for node in cluster.nodes)
        (disk / "filler").unlink()
        await_finding(cluster.nodes[0], "ok resilience", "at most")


def test_a_voter_whose_disk_hangs_does_not_count(recommended: Recommended) -> None:
    with recommended() as cluster:
        await_finding(cluster.nodes[0], "ok resilience", "at most")
        tasks = Path(f"/proc/{cluster.nodes[2].process.pid}/task").iterdir()
        with stopped(next(int(task.name) for task in tasks if (task / "comm").read_text() == "kiln-disk\n")):
            await_finding(cluster.nodes[0], "warning resilience", "hangs or fails on n2")
            await_finding(cluster.nodes[0], "one voter would stop the cluster", "Only 2 of 3")
        await_finding(cluster.nodes[0], "ok resilience", "at most")


def test_php_sessions_that_are_written_twice_are_noticed() -> None:
    page = "for ($n = 0; $n < 50; $n++) { session_start(); $_SESSION['n'] = $n; session_write_close(); }"
    with Cluster([1, 1, 1]) as cluster:
        servers = ",".join(f"tcp://{node.name}" for node in cluster.nodes)

        def visit(*settings: str) -> None:
            settings += ("session.save_handler=memcache", f'session.save_path="{servers}"', "session.use_cookies=0")
            code = f"session_id('user{next(users)}'); {page}"
            subprocess.run(["php", *(f"-d{setting}" for setting in settings), "-r", code], check=True, timeout=120)

        users = count()
        visit("memcache.session_redundancy=1")
        assert not any("twice" in text for text in findings(cluster.nodes[0]))
        for node in cluster.nodes:
            await_finding(node, "warning freshness", "twice", "memcache.session_redundancy=1", meanwhile=visit)
        assert any(metrics(node)["kiln_duplicate_writes"] for node in cluster.nodes)


def test_advice_about_stale_values_states_its_price(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("UNSAFE_FOR_TESTS_ONLY_KILN", "follow-quickly")
    with Cluster([1, 1, 1], *KEEP) as cluster:
        node = cluster.nodes[0]
        read_until(cluster, unknown_hash, routing="by-key")
        await_finding(node, "warning freshness", "after-outage auto", "costs its share of the items")
        screen = run_kiln("status", "--server", node.name).stdout
        assert max(map(len, screen.splitlines())) <= 100, screen
        node.verb("after-outage auto")
        await_finding(node, "warning freshness", "after-outage forget", "empty the whole cache")


@pytest.mark.parametrize(("days", "code", "words"), [(3, 1, "A certificate of"), (30, 0, "no password and TLS")])
def test_a_certificate_gets_a_warning_before_it_expires(tmp_path: Path, days: int, code: int, words: str) -> None:
    authority = Authority(tmp_path)
    with Server("kiln", *tls_options(authority.sign("node", days=days)), context=authority.context()) as node:
        result = run_kiln("status", "--server", node.name, "--ca-file", str(authority.certificate))
        assert result.returncode == code
        assert words in result.stdout
        assert any(f"expires in {left} days" in result.stdout for left in (days - 1, days))


def test_a_waiting_node_names_the_cause(closed_address: str) -> None:
    with Node("--peer-listen", "127.0.0.1:0", "--join", closed_address) as node:
        await_finding(node, "critical serving", "has not joined", closed_address)


def test_the_output_for_monitoring_plugins(tmp_path: Path, closed_address: str) -> None:
    def plugin(server: str) -> tuple[int, str]:
        result = run_kiln("status", "-o", "nagios", "--server", server)
        assert result.stderr == ""
        return result.returncode, result.stdout.split(" - ")[0]

    users = tmp_path / "users"
    users.write_text("user:secret\n")
    users.chmod(0o600)
    with Server("kiln") as node:
        output = run_kiln("status", "-o", "nagios", "--server", node.name)
        assert (output.returncode, output.stdout) == (0, "KILN OK - The node is serving. | problems=0\n")
    with Cluster([1, 1]) as cluster:
        wait_until(lambda: plugin(cluster.nodes[0].name) == (1, "KILN WARNING"), "two nodes get a warning")
    with Server("kiln", "-Y", str(users), login=b"user secret") as node:
        assert plugin(node.name) == (3, "KILN UNKNOWN")
    assert plugin(closed_address) == (2, "KILN CRITICAL")
    assert run_kiln("status", "--server", closed_address).returncode == 69
