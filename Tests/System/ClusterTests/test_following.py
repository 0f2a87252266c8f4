"""A cluster learns how its clients hash, says so in `kiln clients`, and follows them if it may."""

import json
import random
import zlib
from contextlib import ExitStack

import pytest
from pymemcache.client.rendezvous import RendezvousHash

from blackbox.cluster import Cluster, Node, run_kiln
from blackbox.waiting import wait_until

KEYS = [f"secret:{number}" for number in range(600)]
SECONDS = 60


@pytest.fixture(autouse=True)
def quickly(monkeypatch):
    monkeypatch.setenv("UNSAFE_FOR_TESTS_ONLY_KILN", "follow-quickly")


def modulo(*servers, skip=0):
    """Chooses among node numbers as gomemcache does; None stands for a server outside the cluster."""
    return lambda key: servers[zlib.crc32(key[skip:].encode()) % len(servers)]


def send(cluster, choose, line):
    """Sends a command for each key to the node that the client chooses, and returns the replies."""
    batches = {}
    for key in KEYS:
        batches.setdefault(choose(key), []).append(line % key)
    batches.pop(None, None)
    replies = []
    with ExitStack() as stack:
        for number, lines in batches.items():
            connection = stack.enter_context(cluster.nodes[number].connect())
            connection.send("".join(lines).encode())
            replies += [connection.read_line() for _ in lines]
    return replies


def read_until(cluster, choose, condition):
    """Reads all keys again and again, until node 0's answer to `kiln clients` meets the condition."""

    def met():
        send(cluster, choose, "mg %s\r\n")
        answer = cluster.nodes[0].verb("clients")
        return answer if condition(answer) else None

    return wait_until(met, lambda: f"the awaited state: {cluster.nodes[0].verb('clients')}", SECONDS)


def follows(answer):
    return answer["state"] == "following" and answer["one_hop_ratio"] == 1


def test_an_observing_cluster_names_the_rule_and_follows_when_told_to():
    with Cluster([1, 1, 1], "--follow", "observe", "--after-outage", "keep") as cluster:
        choose, server = modulo(2, 0, 1), ("--server", cluster.nodes[2].name)
        assert cluster.nodes[1].verb("clients")["state"] == "no-traffic"
        wait_until(lambda: set(send(cluster, choose, "set %s 0 0 1\r\nx\r\n")) == {b"STORED"}, "all are stored")
        # The expected ratio is a moving average, which can begin below its final value.
        settled = ("observing", 1)
        answer = read_until(cluster, choose, lambda now: (now["state"], now["expected_one_hop_ratio"]) == settled)
        assert answer["rules"] == [{"rule": "crc32-mod-3", "libraries": ["gomemcache"]}]
        assert answer["placement"] == "xxh3"
        assert answer["one_hop_ratio"] < 0.6
        wait_until(lambda: "100 % in one hop; run `kiln follow on`" in run_kiln("clients", *server).stdout, "the gain")
        assert "clients hash by crc32-mod-3 (like gomemcache)" in json.dumps(cluster.nodes[0].verb("events"))

        told = run_kiln("follow", "on", *server).stdout
        assert "follow mode is now on" in told and "stale values" in told and "stale values" in answer["warnings"][0]
        assert read_until(cluster, choose, follows)["placement"] == "crc32-mod-3"
        assert cluster.owners(KEYS) == {key: choose(key) for key in KEYS}
        assert set(send(cluster, choose, "mg %s\r\n")) == {b"HD"}

        assert run_kiln("follow", "off", *server).returncode == 0
        read_until(cluster, choose, lambda answer: (answer["state"], answer["placement"]) == ("off", "xxh3"))
        assert run_kiln("follow", *server).stdout.split()[:2] == ["follow", "off"]
        with cluster.nodes[0].connect() as connection:
            assert connection.ask_line(b"kiln follow me\r\n").startswith(b"CLIENT_ERROR kiln: give it as")


def test_follow_on_ends_the_pause_after_a_crossing(monkeypatch):
    monkeypatch.delenv("UNSAFE_FOR_TESTS_ONLY_KILN")
    with Cluster([1, 1, 1], "--client-hash", "crc32-mod-3") as cluster:
        node = cluster.nodes[cluster.leader()]
        read_until(cluster, modulo(0, 1, 2), lambda answer: answer["sampled_keys"] > 0)
        node.verb("follow off")
        wait_until(lambda: node.verb("ring")["function"] == "xxh3", "the crossing ends")
        node.verb("follow on")
        states = ("recent-crossing", "confirming")
        answer = read_until(cluster, modulo(0, 1, 2), lambda answer: answer["state"] in states)
        assert answer["state"] == "confirming"


def test_clients_that_ask_any_node_or_only_one_move_nothing():
    with Cluster([1, 1, 1]) as cluster:
        epoch = cluster.nodes[0].verb("clients")["epoch"]
        answer = read_until(cluster, lambda _: 1, lambda answer: answer["state"] == "one-node")
        assert answer["rules"] == answer["warnings"] == []
        draw = random.Random(1)
        answer = read_until(cluster, lambda _: draw.randrange(3), lambda answer: answer["state"] == "no-rule")
        assert (answer["rules"], answer["placement"], answer["epoch"]) == ([], "xxh3", epoch)


def test_a_pool_is_replaced_one_server_at_a_time():
    with Cluster([1, 1, 1]) as cluster:
        for servers in ((None, 1, None), (2, 1, None)):
            choose = modulo(*servers)
            listed = {key: choose(key) for key in KEYS if choose(key) is not None}
            answer = read_until(cluster, choose, lambda a, k=listed: follows(a) and cluster.owners(list(k)) == k)
            assert answer["placement"] == "crc32-mod-3"


def test_pymemcache_is_followed_under_the_names_in_its_list():
    # Nodes 1 and 2 are listed under names that they cannot find out themselves.
    with Cluster([1, 1, 1], own_flags=lambda n: ["--known-as", f"alias{n}:11211,unused"] if n else []) as cluster:
        names = [f"localhost:{cluster.nodes[0].port}", "alias1:11211", "alias2:11211"]
        hasher = RendezvousHash(names)
        chosen = {key: names.index(hasher.get_node(key)) for key in KEYS}
        answer = read_until(cluster, chosen.get, follows)
        assert answer["placement"] == "murmur3-rendezvous" + "".join(f",name={name}" for name in sorted(names))


def assert_no_prefix_is_told(node):
    told = node.log() + json.dumps(node.verb("events"))
    assert "crc32-mod-3" in told and "secret" not in told


def test_prefixes_can_be_redacted_and_nothing_is_learned_during_an_outage():
    with Cluster([1, 1, 1], "--redact-keys") as cluster:
        answer = read_until(cluster, modulo(0, 1, 2, skip=7), follows)
        assert answer["placement"] == answer["rules"][0]["rule"] == "crc32-mod-3,prefix=*,skip=7"
        assert "secret" not in json.dumps(cluster.nodes[0].verb("ring"))
        with cluster.nodes[0].connect() as connection:
            assert connection.ask_line(b"kiln ring table\r\n").endswith(b"key prefixes, which are redacted")
        for node in cluster.nodes:
            assert_no_prefix_is_told(node)
        cluster.nodes[2].kill()
        answer = read_until(cluster, modulo(0, 1, 1, skip=7), lambda answer: answer["state"] == "outage")
        assert answer["reason"].startswith("n2 is down") and answer["sampled_keys"] == 0


@pytest.mark.parametrize(
    ("flags", "has_prefix"),
    [
        (["--client-hash", "crc32-mod-1,prefix=secret:"], True),
        (["--client-hash", "crc32-mod-1", "--redact-keys"], False),
    ],
)
def test_the_table_is_shown_if_it_has_nothing_to_redact(flags, has_prefix):
    with Cluster([1], *flags) as cluster:
        assert (b"secret:" in bytes.fromhex(cluster.nodes[0].verb("ring table")["topology"])) == has_prefix


def test_an_account_with_a_prefix_cannot_read_the_rules(tmp_path, monkeypatch):
    monkeypatch.setenv("KILN_PASSWORD", "password")
    users = tmp_path / "users"
    users.touch(0o600)
    users.write_text(run_kiln("auth", "hash", "shop", "--prefix", "shop:").stdout)
    flags = ("--peer-listen", "127.0.0.1:0", "--client-hash", "crc32-mod-1,prefix=secret:", "-Y", str(users))
    with Node(*flags, "--insecure", login=b"shop password") as node, node.connect() as connection:
        for verb in (b"ring table", b"ring", b"clients", b"follow", b"events"):
            assert connection.ask_line(b"kiln %b\r\n" % verb) == b"CLIENT_ERROR this user may not do that"
        assert b"secret" not in connection.ask_line(b"stats\r\n") + connection.read_until(b"END\r\n")


def test_the_boundaries_of_ranges_are_redacted_in_logs_and_events():
    with Cluster([1], "--placement", "range", "--redact-keys") as cluster:
        node = cluster.nodes[0]
        told = json.dumps([node.verb("ring split secret:5"), node.verb("events")]) + node.log()
        assert "split in two at #" in told and "secret" not in told
