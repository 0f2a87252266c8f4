"""Tests the measurements of `kiln bench` on servers with known behaviour."""

import json
import os
import signal
import time
from collections.abc import Callable
from pathlib import Path

import pylibmc
import pytest
from pymemcache import HashClient

from bench import bench, end_of, percentile_ns, start, wait_for_reads
from blackbox.pausing import pause, resume
from blackbox.servers import Server
from blackbox.timing import Timing
from blackbox.waiting import wait_until
from scripted_server import ScriptedServer, SlowCache

QUICK = ("-o", "json", "--quiet", "--warmup", "0", "--time", "1", "--key-count", "1000")


@pytest.fixture(scope="module", params=["under test", "memcached"])
def any_server(request: pytest.FixtureRequest, server: Server, reference: Server) -> Server:
    """Kiln and memcached: the tool serves people who run either."""
    return server if request.param == "under test" else reference


@pytest.mark.parametrize("protocol", ["text", "meta", "binary"])
@pytest.mark.parametrize("shape", [(), ("--pipeline", "16"), ("--mget", "20"), ("--threads", "2")])
def test_closed_loop(any_server: Server, protocol: str, shape: tuple[str, ...]) -> None:
    done = bench(*QUICK, "--server", any_server.name, "--load", "--protocol", protocol, *shape)
    assert done.complaint == ""
    assert done.run["requests"] > 100
    assert done.run["errors"] == 0 and done.run["unanswered"] == 0
    for operation in done.run["operations"]:
        assert sum(count for _, count in operation["latency_ns"]["histogram"]) == operation["requests"]
        if operation["operation"] != "set":
            assert operation["hit_ratio"] == 1, "every key was stored before"
    kinds = [operation["operation"] for operation in done.run["operations"]]
    assert kinds == (["mget", "set"] if "--mget" in shape else ["get", "set"])


def test_a_server_of_the_binary_protocol_alone(start_server: Callable[..., Server]) -> None:
    server = start_server("-l", "proto[binary]:127.0.0.1:0")
    name = "127.0.0.1:%d" % server.client_ports[1]
    done = bench(*QUICK, "--server", name, "--load", "--protocol", "binary")
    assert done.complaint == "" and done.run["errors"] == 0


def test_what_is_counted_is_what_the_server_saw(any_server: Server) -> None:
    before = any_server.statistics()
    done = bench(
        "-o", "json", "--quiet", "--server", any_server.name, "--warmup", "0", "--requests", "20000",
        "--ratio", "1:3", "--key-count", "500",
    )  # fmt: skip
    after = any_server.statistics()
    counted = {operation["operation"]: operation for operation in done.run["operations"]}
    assert counted["get"]["requests"] + counted["set"]["requests"] == 20_000
    for name, statistic in [("get", "cmd_get"), ("set", "cmd_set")]:
        assert counted[name]["requests"] == int(after[statistic]) - int(before[statistic])
    assert counted["get"]["hits"] == int(after["get_hits"]) - int(before["get_hits"])


@pytest.mark.parametrize("is_named", [True, False])
def test_server_cpu_per_request(any_server: Server, is_named: bool) -> None:
    """Of the process that was named, or of the one that listens there."""
    flags = ("--server-pid", str(any_server.process.pid)) if is_named else ()
    before = any_server.cpu_seconds()
    done = bench(*QUICK, "--server", any_server.name, *flags)
    used = any_server.cpu_seconds() - before
    measured = done.run["server_cpu_s_per_request"] * done.run["requests"]
    # /proc/PID/stat counts in ticks of 10 ms.
    assert measured == pytest.approx(used, abs=0.05, rel=0.1)


# MARK: Open loop


def test_a_stopped_server_shows_in_open_loop(start_server: Callable[..., Server], timing: Timing) -> None:
    """A stop of 500 ms is what 12 % of 4 s of requests met: the p99.9 is near 500 ms."""
    server = start_server("-t", "1")
    process = start(
        "-o", "json", "--quiet", "--server", server.name, "--warmup", "0", "--time", "4", "--rate", "2000",
        "--arrivals", "uniform", "--clients", "20",
    )  # fmt: skip
    wait_for_reads(server)
    pause(server.process)
    began = time.monotonic()
    time.sleep(0.5)  # The fault that is planted.
    at_least_ns = (time.monotonic() - began) * 1e9
    resume(server.process)
    stopped_ns = (time.monotonic() - began) * 1e9
    done = end_of(process)
    latency = done.operation("get")["latency_ns"]
    # Under load this process may be descheduled before it reads the clock again.
    stopped_ns = timing.pick(idle=stopped_ns, loaded=at_least_ns)
    assert 0.9 * stopped_ns < latency["p99_9"] < stopped_ns + timing.pick(idle=200e6, loaded=10e9)
    # All requests of that half second waited, not only the 20 that had been sent.
    assert 0.7 * stopped_ns < latency["p99"]
    waited = sum(count for nanoseconds, count in latency["histogram"] if nanoseconds > 50e6)
    assert waited > 0.8 * 0.45 * 2000
    # The result of a closed loop would differ: most of these were never sent while the server was stopped.
    sent = done.operation("get")["latency_from_send_ns"]
    slow = sum(count for nanoseconds, count in sent["histogram"] if nanoseconds > 50e6)
    assert slow <= timing.pick(idle=2 * 20, loaded=waited / 2)


def test_a_rate_above_capacity_queues(timing: Timing) -> None:
    """A server of 400 a second, asked for 800: after 3 s the queue is 1.5 s long."""
    with ScriptedServer(SlowCache(0.0025).serve) as server:
        done = bench(
            "-o", "json", "--quiet", "--server", server.name, "--warmup", "0", "--time", "3", "--rate", "800",
            "--arrivals", "uniform", "--clients", "4", "--ratio", "0:1",
        )  # fmt: skip
    latency = done.operation("get")["latency_ns"]
    sent = done.operation("get")["latency_from_send_ns"]
    assert latency["p50"] > 500e6 and latency["p99"] > 1_000e6
    # Four clients wait for four turns at most; the rest of the queue is in the generator.
    assert sent["p50"] < timing.pick(idle=60e6, loaded=latency["p50"] / 2)
    assert done.run["unsent"] > 600
    assert any("were never sent" in warning for warning in done.run["verdict"]["warnings"])
    if timing.is_idle:
        assert done.run["verdict"]["valid"] and done.status == 0, "the server was slow, not the generator"


def test_the_rate_is_kept(any_server: Server, timing: Timing) -> None:
    for arrivals in ("poisson", "uniform"):
        done = bench(*QUICK, "--server", any_server.name, "--rate", "1000", "--arrivals", arrivals)
        # Five standard deviations of a Poisson count.
        due = done.run["requests"] + timing.pick(idle=0, loaded=done.run["unsent"] + done.run["unanswered"])
        assert due == pytest.approx(1000, abs=160 if arrivals == "poisson" else 2)


def test_a_late_generator_is_called_invalid(any_server: Server) -> None:
    """The generator itself is stopped for a while: its numbers say nothing about the server."""
    process = start(
        "-o", "json", "--quiet", "--server", any_server.name, "--warmup", "0", "--time", "2", "--rate", "1000"
    )
    wait_for_reads(any_server, 200)
    pause(process)
    time.sleep(0.3)  # The fault that is planted.
    resume(process)
    done = end_of(process)
    assert done.status == 1
    assert not done.report["valid"]
    assert "the generator sent late" in done.run["verdict"]["reasons"][0]
    assert "raise --threads" in done.run["verdict"]["reasons"][0], "it says what to change"


# MARK: Several servers


@pytest.fixture(scope="module")
def three_servers() -> list[Server]:
    running = [Server("memcached", "-m", "64", "-t", "1") for _ in range(3)]
    yield running
    for one in running:
        one.stop()


def names(servers: list[Server]) -> str:
    return ",".join(server.name for server in servers)


@pytest.mark.parametrize("routing", ["any", "sticky"])
def test_load_is_shared_evenly(three_servers: list[Server], routing: str, timing: Timing) -> None:
    done = bench(*QUICK, "--server", names(three_servers), "--routing", routing, "--clients", "30", "--load")
    shares = [server["requests"] for server in done.run["servers"]]
    assert min(shares) > timing.pick(idle=0.2, loaded=0.03) * sum(shares), shares
    assert done.run["imbalance"] < timing.pick(idle=1.5, loaded=2.7)
    assert done.operation("get")["hit_ratio"] == 1, "every server has every key"


@pytest.mark.parametrize("shape", [(), ("--mget", "10")])
def test_ketama_finds_what_it_stored(three_servers: list[Server], shape: tuple[str, ...]) -> None:
    """Each key lies on one server only, and is found there."""
    for server in three_servers:
        with server.connect() as connection:
            assert connection.ask_line(b"flush_all\r\n") == b"OK"
    before = [int(server.statistics()["total_items"]) for server in three_servers]
    done = bench(*QUICK, "--server", names(three_servers), "--routing", "ketama", "--load", "--ratio", "0:1", *shape)
    stored = [int(server.statistics()["total_items"]) - old for server, old in zip(three_servers, before, strict=True)]
    assert sum(stored) == 1000 and min(stored) > 150, stored
    assert done.run["operations"][0]["hit_ratio"] == 1


@pytest.mark.parametrize("library", ["pymemcache", "pylibmc"])
def test_a_real_client_finds_what_its_routing_stored(three_servers: list[Server], library: str) -> None:
    prefix = f"{library}:"
    bench(*QUICK, "--server", names(three_servers), "--routing", library, "--load", "--key-prefix", prefix)
    keys = [f"{prefix}{number}" for number in range(1000)]
    if library == "pylibmc":
        found = pylibmc.Client([server.name for server in three_servers]).get_multi(keys)
    else:
        client = HashClient([server.address for server in three_servers])
        found = client.get_many(keys)
        client.close()
    assert len(found) == len(keys)


# MARK: Keys


def test_a_trace_is_replayed(any_server: Server, tmp_path: Path) -> None:
    trace = tmp_path / "trace.csv"
    trace.write_text("op,key,size\nset,trace:a,10\nset,trace:b,3000\nget,trace:a,\nget,trace:none,\n")
    done = bench(
        "-o", "json", "--quiet", "--server", any_server.name, "--warmup", "0", "--clients", "1", "--keys",
        f"trace:{trace}",
    )  # fmt: skip
    assert done.run["requests"] == 4, "a trace is replayed once unless --time or --requests say more"
    assert done.operation("get")["hits"] == 1
    with any_server.connect() as connection:
        assert len(connection.get(b"trace:b")) == 3000


def test_the_same_seed_asks_for_the_same_keys(reference: Server) -> None:
    """The hits of a cache that holds half of the keys depend on the keys alone."""
    with reference.connect() as connection:
        for number in range(0, 1000, 2):
            connection.set(b"seed:%d" % number, b"x")

    def hits(seed: int) -> int:
        done = bench(
            "-o", "json", "--quiet", "--server", reference.name, "--warmup", "0", "--requests", "10000", "--ratio",
            "0:1", "--key-prefix", "seed:", "--key-count", "1000", "--keys", "zipf:1.1", "--seed", str(seed),
        )  # fmt: skip
        return done.operation("get")["hits"]

    assert hits(1) == hits(1)
    assert hits(1) != hits(2)


# MARK: Output


def test_ctrl_c_prints_what_there_is(any_server: Server) -> None:
    process = start("--server", any_server.name, "--time", "100", "--warmup", "0", "--clients", "5")
    wait_for_reads(any_server)
    process.send_signal(signal.SIGINT)
    done = end_of(process)
    assert "ended early: interrupted" in done.output
    assert "OPERATION" in done.output and "P99.9" in done.output
    assert done.complaint == ""


def test_ctrl_c_while_loading_keys_ends_at_once(any_server: Server) -> None:
    process = start("--server", any_server.name, "--load", "--key-count", "1000000000", "--quiet")
    before = int(any_server.statistics()["cmd_set"])
    wait_until(lambda: int(any_server.statistics()["cmd_set"]) > before + 1000, "keys are loaded")
    process.send_signal(signal.SIGINT)
    end_of(process)
    with any_server.connect() as connection:
        connection.ask_line(b"flush_all\r\n")


def test_files(any_server: Server, tmp_path: Path) -> None:
    files = {kind: tmp_path / f"out.{kind}" for kind in ("json", "csv", "hgrm", "html")}
    flags = [word for kind, path in files.items() for word in (f"--{kind}", str(path))]
    load = ("--server", any_server.name, "--warmup", "0", "--time", "1", "--clients", "5", "--rate", "2000")
    done = bench(*load, "--runs", "2", *flags)
    # On a busy machine the generator may have been late, which it says and is not the question here.
    assert (done.status == 0) == ("INVALID" not in done.output) and done.complaint == ""
    assert "median of 2 runs" in done.output
    report = json.loads(files["json"].read_text())
    assert report["kind"] == "kiln bench" and len(report["runs"]) == 2
    assert report["machine"]["processors"] == os.cpu_count()
    assert files["csv"].read_text().startswith("run,operation,requests,percentile,")
    kinds = ["get-from-send", "get", "set-from-send", "set"]
    assert sorted(path.name for path in tmp_path.glob("*.hgrm")) == [f"out.{kind}.hgrm" for kind in kinds]
    assert "<svg" in files["html"].read_text()
    # The figures beside a histogram are those of its counts.
    latency = report["runs"][0]["operations"][0]["latency_ns"]
    for name, percentile in [("p50", 50), ("p99", 99), ("p99_9", 99.9)]:
        assert latency[name] == percentile_ns(latency, percentile)
    compared = bench(*load, "--compare", str(files["json"]))
    assert "95 % INTERVAL" in compared.output
    assert "differs:" not in compared.output, "the same load on the same machine"


def test_find_max_finds_the_capacity() -> None:
    """A server of 10 a second keeps a median of half a second up to about that rate, and no further.

    So slow that the noise of a busy machine hardly counts beside it; a machine that stands still for a second makes
    the server seem slower, never faster, and not three times in a row.
    """
    for _ in range(3):
        with ScriptedServer(SlowCache(0.1).serve) as server:
            done = bench(
                "-o", "json", "--quiet", "--server", server.name, "--warmup", "0", "--time", "3", "--rate", "4",
                "--ratio", "0:1", "--clients", "8", "--arrivals", "uniform", "--find-max", "--slo", "p50<500ms",
            )  # fmt: skip
        assert done.status == 0, done.complaint
        assert done.run["phase"].startswith("highest rate that meets p50<500ms")
        assert done.run["intended_rate"] <= 15
        if done.run["intended_rate"] >= 5:
            assert any("misses" in run["phase"] for run in done.report["runs"])
            return
    raise AssertionError(f"it finds {done.run['intended_rate']} a second")
