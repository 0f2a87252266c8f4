"""The scenarios: a flash crowd, a stampede, and the check for stale reads."""

import re
import time

import pytest

from bench import bench, end_of, start, wait_for_reads
from blackbox.cluster import Cluster
from blackbox.pausing import pause, resume
from blackbox.servers import Server
from blackbox.timing import Timing
from blackbox.waiting import wait_until
from scripted_server import Cache, ScriptedServer


@pytest.fixture(scope="module", params=["under test", "memcached"])
def any_server(request: pytest.FixtureRequest, server: Server, reference: Server) -> Server:
    return server if request.param == "under test" else reference


# MARK: verify


@pytest.mark.parametrize("protocol", ["text", "meta"])
def test_verify_passes_on_a_correct_cache(any_server: Server, protocol: str) -> None:
    done = bench("verify", "-o", "json", "--quiet", "--server", any_server.name, "--time", "2", "--clients", "20",
                 "--key-count", "10", "--protocol", protocol)  # fmt: skip
    assert done.status == 0, done.output
    assert done.complaint == ""
    report = done.report
    assert report["passed"] and report["violations"] == []
    assert min(report[name] for name in ("hits", "misses", "writes", "conditional_writes")) > 0, report


def test_verify_passes_on_a_correct_scripted_cache() -> None:
    """The server of the next test, without its fault: so it is the fault that is found there."""
    with ScriptedServer(Cache().serve) as server:
        done = bench("verify", "-o", "json", "--quiet", "--server", server.name, "--time", "2", "--clients", "8",
                     "--key-count", "5")  # fmt: skip
    assert done.status == 0 and done.report["passed"], done.output


def test_verify_finds_an_older_value() -> None:
    with ScriptedServer(Cache(stale_share=0.002).serve) as server:
        done = bench("verify", "--server", server.name, "--time", "30", "--clients", "8", "--key-count", "5")
    assert done.status == 1
    first = done.output[done.output.index("VIOLATION") :]
    assert re.match(r"VIOLATION on \S+verify:\d, client \d: it returned write \d+, but the newer write \d+"
                    r" had completed before the read began\n  \d", first), first  # fmt: skip
    assert "set write" in first and "read write" in first, "the history tells how it came about"
    assert "FAILED: " in done.output


def test_verify_finds_a_cas_that_is_not_compared() -> None:
    with ScriptedServer(Cache(forgets_cas=True).serve) as server:
        done = bench("verify", "--server", server.name, "--time", "30", "--clients", "16", "--key-count", "1",
                     "--cas", "50")  # fmt: skip
    assert done.status == 1
    assert "cas succeeded against write" in done.output


def test_verify_outlives_lost_connections(timing: Timing) -> None:
    """A write without an answer may have happened: no violation, and the check goes on."""

    class Dropping(Cache):
        """Now and then stores and closes without an answer."""

        count = 0

        def serve(self, reader, writer) -> bool:
            self.count += 1
            if self.count % 50:
                return super().serve(reader, writer)

            class Nowhere:
                write = staticmethod(len)

            super().serve(reader, Nowhere)
            return False

    with ScriptedServer(Dropping().serve) as server:
        done = bench("verify", "-o", "json", "--quiet", "--server", server.name, "--time", "2", "--clients", "4",
                     "--key-count", "3")  # fmt: skip
    assert done.status == 0, done.output
    assert done.report["reconnects"] > 0 and done.report["unknown_writes"] > 0
    acknowledged = done.report["writes"] + done.report["conditional_writes"]
    taken = done.report["write_latency"]
    assert taken["count"] == acknowledged
    assert 0 < taken["p50_ns"] <= taken["p99_ns"] <= taken["p99_9_ns"] <= taken["longest_ns"]
    assert taken["longest_ns"] < timing.pick(idle=3e9, loaded=20e9)
    assert done.report["refusal_latency"]["count"] == done.report["unknown_writes"]


def test_verify_does_not_pass_on_nothing(reference: Server) -> None:
    done = bench("verify", "--server", reference.name, "--time", "0.3", "--sets", "0", "--deletes", "0", "--cas", "0")
    assert done.status == 1
    assert "NOTHING CHECKED" in done.output


# MARK: stampede


def test_leases_keep_a_stampede_away(any_server: Server) -> None:
    done = bench("stampede", "-o", "json", "--quiet", "--server", any_server.name, "--clients", "20", "--time", "4",
                 "--ttl", "1", "--origin", "200")  # fmt: skip
    assert done.status == 0, done.complaint
    plain, leases = done.report["modes"]
    assert (plain["mode"], leases["mode"]) == ("plain", "leases")
    assert plain["concurrent_fills"] > 10 and plain["peak_origin_load"] > 5
    # Kiln has learned from the first miss that the key is filled.
    assert plain["fills_per_expiry"] < 8 if any_server.kind == "kiln" else plain["fills_per_expiry"] > 10
    assert leases["peak_origin_load"] == 1 and leases["concurrent_fills"] == 0
    assert 1 <= leases["fills"] <= 6, "about one for each time the key expires"
    assert leases["fills_per_expiry"] == 1


# MARK: hotspot


def test_a_flash_crowd_has_three_phases(any_server: Server) -> None:
    done = bench("hotspot", "-o", "json", "--quiet", "--server", any_server.name, "--phases", "1,1,1", "--load",
                 "--warmup", "0", "--key-count", "1000", "--clients", "10")  # fmt: skip
    assert done.complaint == ""
    assert [run["phase"] for run in done.report["runs"]] == ["before", "during", "after"]
    assert all(run["requests"] > 100 for run in done.report["runs"])


def test_the_crowd_goes_to_one_server(timing: Timing) -> None:
    """With client-side ketama the crowd's key has one owner: the imbalance shows it."""
    running = [Server("memcached", "-m", "64", "-t", "1") for _ in range(3)]
    try:
        for _ in range(5):
            done = bench(
                "hotspot", "-o", "json", "--quiet", "--server", ",".join(one.name for one in running), "--phases",
                "1,1,1", "--routing", "ketama", "--share", "80", "--warmup", "0", "--clients", "12", "--rate", "3000",
            )  # fmt: skip
            # On a busy machine a server may take too long to say how much it has done.
            if done.report["balance"]["verdict"] != "unknown":
                break
    finally:
        for one in running:
            one.stop()
    before, during, after = (run["imbalance"] for run in done.report["runs"])
    assert before < 1.5 and after < 1.5
    assert during > 2.2
    assert done.report["balance"]["verdict"] in timing.pick(idle=["unbalanced"], loaded=["unbalanced", "unknown"])
    assert done.report["balance"]["seconds_to_balance"] is None
    if done.report["balance"]["verdict"] == "unbalanced":
        assert done.report["balance"]["during"] > 2.2


def test_a_server_that_hangs_leaves_the_balance_unknown() -> None:
    running = [Server("memcached", "-m", "64", "-t", "1") for _ in range(3)]
    try:
        names = ",".join(one.name for one in running)
        process = start("hotspot", "-o", "json", "--server", names, "--phases", "0.5,7,0.5", "--routing", "ketama",
                        "--share", "80", "--warmup", "0", "--clients", "12", "--rate", "3000", "--load", "--quiet")  # fmt: skip
        wait_until(lambda: int(running[0].statistics()["get_hits"]) > 800, "the crowd is there")
        pause(running[0].process)
        time.sleep(2)  # The crowd is there for longer.
        resume(running[0].process)
        done = end_of(process)
    finally:
        for one in running:
            one.stop()
    assert done.report["balance"]["verdict"] == "unknown"


def test_kiln_balances_a_crowd(timing: Timing) -> None:
    """At a fixed rate: at full speed a node's share of 100 ms depends on how the nodes share the cores."""
    with Cluster([1, 1, 1], disks=False) as cluster:
        done = bench("hotspot", "--server", ",".join(node.name for node in cluster.nodes), "--phases", "1,6,1",
                     "--key-count", "1000", "--load", "--clients", "30", "--share", "90", "--ratio", "0:1",
                     "--rate", "20000", "-o", "json", "--quiet")  # fmt: skip
        copy_reads = [int(node.statistics("cluster")["cluster_copy_reads"]) for node in cluster.nodes]
        assert sum(count > 100 for count in copy_reads) >= 2, "the other two nodes answer from copies"
        if timing.is_idle:
            assert done.report["balance"]["verdict"] == "balanced", done.report["balance"]
            assert 0 < done.report["balance"]["seconds_to_balance"] < 6


def test_ctrl_c_ends_a_scenario_with_its_results(any_server: Server) -> None:
    process = start("verify", "--server", any_server.name, "--time", "100")
    wait_for_reads(any_server)
    process.send_signal(2)
    done = end_of(process)
    assert done.status == 0 and "passed" in done.output


# MARK: resize and kill-node


def test_a_node_joins_and_leaves_under_load(timing: Timing) -> None:
    """The misses of a phase are filled, so that the origin's load is what the change has cost."""
    done = bench("resize", "-o", "json", "--quiet", "--nodes", "2", "--phases", "1,3,1,3,1", "--warmup", "0",
                 "--key-count", "500", "--clients", "4", "--rate", "1000", "--memory", "64")  # fmt: skip
    assert done.complaint == "", done.complaint
    runs = {run["phase"]: run for run in done.report["runs"]}
    assert list(runs) == ["before", "joining", "joined", "leaving", "after"]
    assert runs["before"]["hit_ratio"] == 1 and runs["before"]["misses_per_s"] == 0
    least = timing.pick(idle=500, loaded=0)
    assert all(run["hit_ratio"] > 0.5 and run["requests"] > least for run in runs.values()), runs
    assert sum(second["keys_read"] - second["hits"] for second in runs["before"]["per_second"]) == 0


def test_commands_change_the_nodes_of_another_cluster() -> None:
    with Cluster([1, 1], disks=False) as cluster:
        name = cluster.nodes[0].name
        done = bench("kill-node", "-o", "json", "--quiet", "--server", name, "--phases", "0.5,3.5,0.5", "--warmup", "0",
                     "--load", "--key-count", "200", "--clients", "4", "--rate", "500",
                     "--kill-command", f"kill -9 {cluster.nodes[1].process.pid}", "--restart-command", "true")  # fmt: skip
        assert [run["phase"] for run in done.report["runs"]] == ["before", "killed", "restarted"]
        assert done.report["runs"][0]["errors"] == 0 and done.report["runs"][0]["hit_ratio"] == 1
        assert done.report["runs"][1]["errors"] > 0 and done.report["runs"][1]["misses_per_s"] > 0
        cluster.nodes[1].process.wait()


@pytest.mark.parametrize(
    ("flags", "complaint"),
    [
        (["--phases", "1,2"], "5 numbers of seconds"),
        (["--join-command", "true"], "--join-command and --leave-command must be given together"),
        (["--nodes", "1"], "--nodes must be from 2 through 16"),
    ],
)
def test_a_change_that_makes_no_sense_is_refused(flags: list[str], complaint: str) -> None:
    done = bench("resize", *flags)
    assert done.status == 64 and complaint in done.complaint_line()
