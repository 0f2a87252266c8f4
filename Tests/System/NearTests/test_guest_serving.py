"""What programs get from a near node that connects like a client: copies, flushes, locks and verbs."""

import re
import subprocess

import pytest

from blackbox import binary
from blackbox.cluster import Cluster, run_kiln
from blackbox.guests import PATIENCE_SECONDS, Guest, ask, key_of_each_owner, store
from blackbox.region import C
from blackbox.waiting import wait_until
from pages import metrics


@pytest.fixture(scope="module", params=[1, 3], ids=["one-loop", "three-loops"])
def cluster(request):
    with Cluster([1, 1, 1], "-I", "2m", threads=request.param) as cluster:
        yield cluster
        assert cluster.live() == cluster.nodes


@pytest.fixture
def guest(cluster):
    flags = ("-t", str(cluster.threads), "-I", "2m", "--wildcard-delete", "--near-memory", "32")
    with Guest(cluster.nodes[0].name, *flags) as guest:
        yield guest
        guest.process.terminate()
        assert guest.process.wait(PATIENCE_SECONDS) == 0


def test_one_address_is_enough_and_no_port_is_opened(owner):
    with Guest(owner.name) as guest:
        guest.hold(guest, "first", b"old")
        store(owner, "first", b"new")
        assert guest.copy("first") is None
        listeners = subprocess.run(["ss", "-Hltunp"], capture_output=True, text=True, check=True).stdout
        assert f"pid={owner.process.pid}," in listeners and f"pid={guest.process.pid}," not in listeners
        assert [member["name"] for member in owner.verb("members")["members"]] == ["n0"]


def test_no_copy_outlives_a_write_through_any_node(cluster, guest):
    with Guest(cluster.nodes[1].name) as other:
        for number, writer in enumerate([*cluster.nodes, guest, other] * 2):
            for key in key_of_each_owner(cluster, f"written{number}:"):
                guest.hold(writer, key, b"old")
                store(writer, key, b"new")
                assert b"old" not in (guest.copy(key), guest.get(key))


def test_pipelines_and_binary_requests_get_a_members_replies(cluster, guest):
    keys = [key.encode() for key in key_of_each_owner(cluster, "piped")]
    steps = b"set K 3 0 1\r\n1\r\nget K\r\nget K\r\nincr K 4\r\nmg K v f\r\nappend K 0 0 1\r\nx\r\ngat 0 K\r\n"
    text = b"".join(steps.replace(b"K", key) for key in keys) + b"get %b absent\r\nmn\r\n" % b" ".join(keys)

    def replies(node):
        with node.connect() as one, node.connect() as other:
            return one.ask(text, b"MN\r\n"), binary.ask(other, binary.request(binary.GETK, keys[0])).value

    wait_until(lambda: replies(guest) == (replies(cluster.nodes[0])[0], b"5x"), lambda: str(replies(guest)), 60)


@pytest.mark.parametrize("command", [b"flush_all", b"kiln flush gone%25:*", b"delete gone%:*"])
def test_a_flush_ends_the_copies_of_all_near_nodes(cluster, guest, command):
    keys = [f"gone%:{guest.name}:{number}" for number in range(8)]
    with Guest(cluster.nodes[1].name) as other:
        holders = list(zip([guest, other] * 4, keys, strict=True))
        for holder, key in holders:
            holder.hold(cluster.nodes[0], key, b"old")
        assert ask(guest, command).startswith((b"OK", b"VALUE", b"DELETED"))
        assert not any(holder.copy(key) or holder.get(key) for holder, key in holders)


def test_a_prefix_flush_spares_other_keys(cluster, guest):
    def is_spared():
        store(guest, "spared", b"1")
        ask(guest, b"kiln flush spared:*")
        return guest.get("spared")

    wait_until(is_spared, "the key survives", PATIENCE_SECONDS)


def test_a_delayed_flush_reaches_the_cluster(owner):
    with Guest(owner.name) as guest:
        store(owner, "later", b"old")
        assert ask(guest, b"flush_all 1") == b"OK"
        wait_until(lambda: ask(owner, b"mg later") == b"EN", "the flush", PATIENCE_SECONDS)


def test_locks_exclude_the_clients_of_members(cluster, guest):
    held = ask(guest, b"ml job T600 W30000 O0123456789abcdef")
    token = int(re.fullmatch(rb"HD c(\d+) O0123456789abcdef", held)[1])
    assert ask(cluster.nodes[1], b"ml job") == ask(guest, b"ml job W50") == b"NS"
    assert ask(guest, b"ml job C%d T600" % token) == b"HD c%d" % token
    assert ask(guest, b"mu job C%d" % (token + 1)) == b"EX"
    assert ask(guest, b"mu unknown C1") == b"NF"
    with guest.connect() as waiter:
        request = b"ml job T600 W60000 Ofedcba9876543210"
        waiter.send(request + b"\r\n")
        # A repeated release finds the lock free, or the waiter's.
        assert ask(guest, b"mu job C%d" % token) in (b"HD", b"NF", b"EX")
        if (reply := waiter.read_line()).startswith(b"SERVER_ERROR"):
            reply = ask(guest, request)
        assert int(re.match(rb"HD c(\d+)", reply)[1]) > token


def test_two_clients_with_one_short_opaque_do_not_share_a_lock(cluster, guest):
    replies = [ask(guest, b"ml short T600 O1") for _ in range(4)]
    assert replies.count(b"NS O1") >= 3, replies


def test_a_waiting_read_gets_the_value_that_another_machine_fills(owner):
    with Guest(owner.name, "--fill-wait", "page:=2000") as guest, guest.connect() as reader:
        wait_until(lambda: ask(owner, b"mg page:1 v N30").startswith(b"VA"), "the key is being filled")
        reader.send(b"get page:1\r\n")
        guest.hold(owner, "page:1", b"filled")
        assert reader.read_line().startswith((b"VALUE page:1", b"END"))
        assert "does not allow" not in owner.log()


def test_values_up_to_a_segment_are_in_shared_memory(cluster, guest):
    for number, size in enumerate([0, (256 << 10) + 1, *[700_000, C["VALUE_LIMIT"]] * 3]):
        guest.hold(guest, f"large{number}".ljust(250, "k"), bytes([number]) * size)


def test_a_larger_value_gets_a_copy_if_it_is_pinned(cluster, guest):
    value = b"x" * (C["VALUE_LIMIT"] + 1)
    assert ask(cluster.nodes[0], b"kiln hotkeys pin huge copies=1").startswith(b"VALUE")

    def is_local():
        before = guest.count("copy_reads")
        if guest.get("huge") != value:
            store(cluster.nodes[0], "huge", value)
            return False
        return guest.count("copy_reads") > before

    wait_until(is_local, "a read from a copy", PATIENCE_SECONDS)
    assert guest.copy("huge") is None
    store(cluster.nodes[1], "huge", b"small")
    assert guest.get("huge") in (b"small", None)


def test_reads_from_copies_count_at_the_owner(owner):
    with Guest(owner.name) as guest, guest.connect() as reader:
        guest.hold(owner, "popular", b"1")

        def is_listed():
            reader.ask(b"mg popular v\r\n" * 2_000 + b"mn\r\n", b"MN\r\n")
            keys = owner.verb("hotkeys")["hot_keys"]
            return any(key["key"] == "popular" and key["benefit"] > 0.5 for key in keys)

        wait_until(is_listed, lambda: str(owner.verb("hotkeys")), PATIENCE_SECONDS)


def test_members_top_why_and_status_show_it(cluster, guest, timing):
    def missing(server):
        guest.hold(cluster.nodes[0], key := f"shown{guest.count('forwarded_requests')}", b"1")
        # On a busy machine, a warning may replace that finding.
        status = timing.pick(idle="with 1 near node", loaded="resilience")
        wanted = {"members": guest.name, f"why {key}": guest.name, "status": status}
        outputs = {verb: run_kiln(*verb.split(), "--server", server).stdout for verb in wanted}
        return [outputs[verb] for verb, text in wanted.items() if text not in outputs[verb]]

    for server in (cluster.nodes[2].name, str(guest.path)):
        wait_until(lambda s=server: not missing(s), lambda s=server: str(missing(s)), PATIENCE_SECONDS)
    wait_until(lambda: [n["near"]["name"] for n in guest.verb("top")["nodes"] if n["near"]] == [guest.name], "top")
    guest.process.terminate()
    guest.process.wait(PATIENCE_SECONDS)
    wait_until(lambda: "near_nodes" not in cluster.nodes[2].verb("members"), "it is no longer listed")


def test_the_owner_counts_the_writes_that_waited_for_it(owner):
    with Guest(owner.name) as guest:

        def is_counted():
            guest.hold(owner, key := f"awaited{guest.count('forwarded_requests')}", b"old")
            store(owner, key, b"new")
            return f'kiln_write_waits_total{{holder="{guest.name}"}}' in metrics(owner)

        wait_until(is_counted, "the metric names the near node", 30)


def test_its_address_gives_no_administrators_rights(owner):
    with Guest(owner.name) as guest:
        for verb in (b"drain n0", b"rebalance pause", b"hotkeys pin k copies=1", b"locks break job", b"leave plan n0"):
            assert b"lacks the right admin" in ask(guest, b"kiln " + verb)
        assert b"just stop it" in ask(guest, b"kiln leave")


def test_it_serves_without_tracking_hot_keys(owner):
    with Guest(owner.name, "--hot-keys", "off") as guest:
        store(guest, "untracked", b"1")
        wait_until(lambda: guest.count("serve_lease_ms") > 0, "a serve lease", PATIENCE_SECONDS)
