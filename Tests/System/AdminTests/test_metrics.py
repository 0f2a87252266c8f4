"""Tests the metrics for Prometheus."""

import re
import subprocess

from blackbox.cluster import Cluster
from blackbox.servers import REPOSITORY, Server
from blackbox.waiting import wait_until
from pages import get, metrics

#: What prometheus/memcached_exporter 0.16 tells of a memcached without external storage or proxy, less what only
#: memcached's queues have.
EXPORTER = """
up uptime_seconds time_seconds version process_user_cpu_seconds_total process_system_cpu_seconds_total read_bytes_total
written_bytes_total current_connections max_connections connections_total connections_rejected_total
connections_yielded_total connections_listener_disabled_total current_bytes limit_bytes commands_total current_items
items_total items_evicted_total items_reclaimed_total item_too_large_total item_no_memory_total lru_crawler_enabled
lru_crawler_sleep lru_crawler_to_crawl lru_crawler_starts_total lru_crawler_reclaimed_total
lru_crawler_items_checked_total direct_reclaims_total malloced_bytes accepting_connections slab_current_items
slab_items_age_seconds slab_items_crawler_reclaimed_total slab_items_evicted_total slab_items_evicted_nonzero_total
slab_items_evicted_time_seconds slab_items_evicted_unfetched_total slab_items_expired_unfetched_total
slab_items_outofmemory_total slab_items_reclaimed_total slab_cold_items slab_lru_hits_total slab_chunk_size_bytes
slab_chunks_per_page slab_current_pages slab_current_chunks slab_chunks_used slab_chunks_free slab_mem_requested_bytes
slab_commands_total
""".split()  # noqa: SIM905


def check(text: bytes) -> subprocess.CompletedProcess[bytes]:
    return subprocess.run(["promtool", "check", "metrics"], input=text, capture_output=True, check=False, timeout=30)


def test_promtool_has_nothing_to_say(server: Server, trio: Cluster) -> None:
    for node in [server, trio.nodes[0]]:
        status, headers, body = get(node, "/metrics")
        assert status == 200
        assert headers["content-type"].startswith("text/plain; version=0.0.4")
        checked = check(body)
        assert checked.returncode == 0, checked.stderr + checked.stdout
        assert checked.stderr + checked.stdout == b""
    assert check(b"# TYPE wrong counter\nwrong 1\n").returncode != 0, "the check sees what is wrong"


def test_the_exporters_names_and_types_are_there(server: Server) -> None:
    body = get(server, "/metrics")[2].decode()
    types = dict(re.findall(r"^# TYPE (\S+) (\S+)$", body, re.MULTILINE))
    assert [name for name in EXPORTER if f"memcached_{name}" not in types] == []
    for name in EXPORTER:
        assert types[f"memcached_{name}"] == ("counter" if name.endswith("_total") else "gauge")


def test_figures_agree_with_stats(clean_server: Server) -> None:
    before = metrics(clean_server)
    with clean_server.connect() as connection:
        assert connection.ask_line(b"set one 0 0 3\r\nabc\r\n") == b"STORED"
        for _ in range(7):
            connection.send(b"get one\r\n")
            connection.read_until(b"END\r\n")
        connection.send(b"get nothing\r\n")
        connection.read_until(b"END\r\n")

    def counted() -> bool:
        after = metrics(clean_server)
        grown = {
            'memcached_commands_total{command="get",status="hit"}': 7,
            'memcached_commands_total{command="get",status="miss"}': 1,
            'memcached_commands_total{command="set",status="hit"}': 1,
            'kiln_command_duration_seconds_count{command="get"}': 8,
            'kiln_command_duration_seconds_bucket{command="get",le="+Inf"}': 8,
        }
        return all(after[name] - before[name] == value for name, value in grown.items())

    wait_until(counted, "loops tell their counts ten times a second")
    statistics = clean_server.statistics()
    after = metrics(clean_server)
    assert after["memcached_current_items"] == int(statistics["curr_items"])
    assert after["memcached_limit_bytes"] == int(statistics["limit_maxbytes"])
    assert after["memcached_current_bytes"] == int(statistics["bytes"])


def test_a_reset_of_statistics_takes_nothing_back(server: Server) -> None:
    with server.connect() as connection:
        assert connection.ask_line(b"set one 0 0 3\r\nabc\r\n") == b"STORED"
        wait_until(lambda: metrics(server)["memcached_items_total"] > 0, "it is counted")
        before = metrics(server)["memcached_items_total"]
        assert connection.ask_line(b"stats reset\r\n") == b"RESET"
    assert metrics(server)["memcached_items_total"] >= before


def test_histograms_are_cumulative(trio: Cluster) -> None:
    keys = [f"histogram{number}" for number in range(30)]
    with trio.nodes[0].connect() as connection:
        for key in keys:
            assert connection.ask_line(f"set {key} 0 0 1\r\nx\r\n".encode()) == b"STORED"
    foreign = sum(owner != 0 for owner in trio.owners(keys).values())
    assert foreign > 0
    name = 'kiln_forward_duration_seconds_count{command="set",path="owner"}'
    wait_until(lambda: metrics(trio.nodes[0]).get(name, 0) >= foreign, "forwards are measured")
    samples = metrics(trio.nodes[0])
    assert samples['kiln_forwards_total{path="owner",result="answered"}'] >= foreign
    buckets: dict[str, list[float]] = {}
    for sample, value in samples.items():
        if "_bucket{" in sample:
            buckets.setdefault(re.sub(r'le="[^"]*"', "", sample), []).append(value)
    assert len(buckets) > 10
    for series in buckets.values():
        assert series == sorted(series)


def test_the_cluster_is_told(trio: Cluster) -> None:
    def is_told() -> bool:
        leader = trio.leader()
        for number, node in enumerate(trio.nodes):
            samples = metrics(node)
            assert samples["kiln_serve_lease_seconds"] <= 1.8
            if not (
                samples['kiln_members{state="alive"}'] == 3
                and samples['kiln_raft_role{role="leader"}'] == (number == leader)
                and samples["kiln_raft_leader_known"] == 1
                and samples["kiln_raft_term"] == node.verb("raft")["term"]
                and samples["kiln_ready"] == 1
                and samples["kiln_serve_lease_seconds"] > 0
                and samples['kiln_gossip_datagrams_total{direction="in"}'] > 0
            ):
                return False
        return True

    wait_until(is_told, "all nodes tell the same")


def test_every_metric_is_in_the_guide(trio: Cluster) -> None:
    with Server("kiln", "-t", "1", "--usage-prefix", "user:") as node:
        bodies = [get(server, "/metrics")[2].decode() for server in (trio.nodes[0], node)]
    told = dict(re.findall(r"^# TYPE ((?:kiln|process)_\S+) (\S+)$", "".join(bodies), re.MULTILINE))
    guide = (REPOSITORY / "docs/reference/metrics.md").read_text()
    listed = dict(re.findall(r"^\| `(\w+)` \| (\w+) \|", guide, re.MULTILINE))
    # These are there once something was forwarded, and once a write has waited for a holder.
    waits = dict.fromkeys(("kiln_write_waits_total", "kiln_write_wait_seconds_total"), "counter")
    assert told | {"kiln_forward_duration_seconds": "histogram"} | waits == listed


def test_prefixes_that_were_named_have_metrics() -> None:
    options = [word for prefix in ("user:", "p%20", "user:") for word in ("--usage-prefix", prefix)]
    with Server("kiln", "-t", "1", *options) as node:
        with node.connect() as connection:
            for number in range(20):
                assert connection.set(b"%b:%d" % (b"user" if number < 5 else b"other", number), b"v") == b"STORED"
            assert [connection.get(b"user:%d" % number) for number in range(10)] == [b"v"] * 5 + [None] * 5

        def told() -> list[float]:
            names = ["items", "hits_total", "misses_total", "evictions_total"]
            samples = metrics(node)
            assert 'kiln_prefix_items{prefix="other:"}' not in samples
            assert samples['kiln_prefix_items{prefix="p%20"}'] == 0
            return [samples[f'kiln_prefix_{name}{{prefix="user:"}}'] for name in names]

        wait_until(lambda: told() == [5, 5, 5, 0], lambda: f"all is counted: {told()}")


def test_fill_leases_are_counted(server: Server) -> None:
    before = metrics(server)["kiln_fill_leases_total"]
    with server.connect() as connection:
        assert connection.ask_line(b"mg missing N30 v\r\n") == b"VA 0 W"
        connection.read_line()
    wait_until(lambda: metrics(server)["kiln_fill_leases_total"] == before + 1, "the lease is counted")
    lost = 'kiln_fill_leases_lost_total{reason="closed"}'
    wait_until(lambda: metrics(server)[lost] >= 1, "its winner has gone")
