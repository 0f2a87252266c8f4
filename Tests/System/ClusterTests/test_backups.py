"""Backed-up keys survive the loss of one machine, and `kiln backup` says when they would."""

import json
import select
import socket
import struct
import threading
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager

import pytest

from blackbox.cluster import Node, run_kiln
from blackbox.faults import add
from blackbox.restarting import InstalledCluster, refusal
from blackbox.servers import Server, kiln_binary
from blackbox.waiting import wait_until
from test_hiccups import paused

SESSIONS = [b"session:%d" % number for number in range(120)]


def backup(node, *words):
    return node.run("backup", *words, timeout=150)


def protect(node):
    result = backup(node, "--wait", "--timeout", "120", "-o", "json")
    assert result.returncode == 0, result.stderr
    return json.loads(result.stdout)


def fill(node, keys):
    with node.connect() as client:
        assert {client.set(key, b"of " + key, ttl=3600) for key in keys} == {b"STORED"}


def missing(node, keys):
    with node.connect() as client:
        return [key for key in keys if client.get(key) != b"of " + key]


def keys_of(cluster, number, keys):
    owners = cluster.owners([key.decode() for key in keys])
    return [key for key in keys if owners[key.decode()] == number]


@contextmanager
def counting(node: Node, keys: list[bytes]) -> Iterator[dict[bytes, list[bytes]]]:
    """Increments and reads each key from a thread of its own, and collects the replies."""
    replies = {key: [] for key in keys}
    stop = threading.Event()

    def count(key):
        with node.connect() as client:
            while not stop.wait(0.005):
                replies[key].append(client.ask_line(b"incr %b 1\r\n" % key))
                if client.get(key) is None:
                    replies[key].append(b"miss")

    with node.connect() as client:
        assert {client.set(key, b"0") for key in keys} == {b"STORED"}
    threads = [threading.Thread(target=count, args=(key,)) for key in keys]
    for thread in threads:
        thread.start()
    try:
        wait_until(lambda: all(replies.values()), "every counter runs")
        yield replies
        seen = {key: len(found) for key, found in replies.items()}
        wait_until(lambda: all(len(replies[key]) > seen[key] + 1 for key in keys), "every counter goes on")
    finally:
        stop.set()
        for thread in threads:
            thread.join()


def assert_no_increment_lost(replies, unknown_limit):
    for key, found in replies.items():
        numbers = [int(reply) for reply in found if reply.isdigit()]
        others = [reply for reply in found if not reply.isdigit()]
        assert numbers == sorted(set(numbers)), key
        assert set(others) <= {b"SERVER_ERROR outcome unknown"} and len(others) <= unknown_limit, (key, others)
        assert len(numbers) <= numbers[-1] <= len(found), key


@pytest.mark.parametrize("threads", [1, 2])
def test_items_survive_a_killed_owner_with_their_flags_lives_and_cas_numbers(recommended, threads):
    with recommended(threads=threads) as cluster:
        entry, victim = cluster.add_near_node(), cluster.leader()
        survivor = cluster.nodes[(victim + 1) % 3]
        plain = [b"row:%d" % number for number in range(60)]
        fill(entry, SESSIONS[:60] + plain)
        assert backup(survivor, "session:*").returncode == 0
        protect(survivor)
        fill(entry, SESSIONS[60:])
        lost, own = keys_of(cluster, victim, plain), keys_of(cluster, victim, SESSIONS)
        large, deleted, kept = own[-1], own[-2], own[:-2]
        with entry.connect() as client:
            assert client.set(large, b"x" * 700_000) == b"STORED"
            assert client.ask_line(b"delete %b\r\n" % deleted) == b"DELETED"
            before = [client.ask_line(b"mg %b c f\r\n" % key) for key in kept]
            cluster.nodes[victim].kill()
            # The backup node answers at once, in all forms of a read.
            assert missing(entry, kept) == []
            client.send(b"get %b\r\n" % b" ".join(kept + lost))
            assert [(client.read_line().split()[1], client.read_line())[0] for _ in kept] == kept
            assert client.read_line() == b"END"
            assert client.set(b"session:new", b"1") == b"STORED"
            cluster.await_ring(2)
            assert [client.ask_line(b"mg %b c f\r\n" % key) for key in kept] == before
            assert 3_400 < int(client.ask_line(b"mg %b t\r\n" % kept[0]).removeprefix(b"HD t")) <= 3_600
            assert (client.get(large), client.get(deleted)) == (b"x" * 700_000, None)
        assert missing(entry, plain) == lost != []


def test_counters_lose_no_increment_when_nodes_pause_die_and_reboot_in_turn(recommended):
    with recommended(backups=["rate:*", "session:*"]) as cluster:
        entry = cluster.add_near_node()
        fill(entry, SESSIONS)
        with counting(entry, [b"rate:%d" % number for number in range(8)]) as replies:
            with paused(cluster.nodes[0]):
                wait_until(lambda: len(cluster.nodes[1].verb("backup")["owners"]) == 2, "the paused node is removed")
            for number, end in ((1, lambda: cluster.power_off(1)), (2, cluster.nodes[2].stop)):
                cluster.await_ring(3)
                cluster.await_backups()
                end()
                cluster.restart(number)
                protect(cluster.nodes[number])
        assert_no_increment_lost(replies, unknown_limit=3)
        assert missing(entry, SESSIONS) == []


def test_a_write_waits_for_a_silent_backup_node_and_other_reads_do_not(recommended):
    with recommended(backups=["session:*"]) as cluster:
        state = protect(cluster.nodes[0])
        node = next(int(owner["backup_node"][1:]) for owner in state["owners"] if owner["name"] == "n0")
        owner, entry = cluster.nodes[0], cluster.add_near_node()
        written, read = keys_of(cluster, 0, SESSIONS)[:2]
        fill(owner, [written, read])
        with entry.connect() as writer, owner.connect() as reader, paused(cluster.nodes[node]):
            writer.send(b"set %b 0 0 3\r\nnew\r\n" % written)
            wait_until(lambda: owner.statistics("cluster")["cluster_held_replies"] == "1", "the reply is held")
            assert reader.get(read) == b"of " + read
            assert writer.read_line() == b"STORED"
            assert reader.get(written) == b"new"


@pytest.mark.parametrize("through", ["near node", "member"])
def test_a_write_to_a_paused_owner_is_repeated_at_the_next_owner(recommended, through):
    with recommended(backups=["session:*"]) as cluster:
        entry = cluster.add_near_node() if through == "near node" else cluster.nodes[0]
        key = keys_of(cluster, 1, SESSIONS)[0]
        fill(entry, [key])
        with entry.connect() as client, paused(cluster.nodes[1]):
            assert client.set(key, b"new") == b"STORED"
            assert client.get(key) == b"new"


def test_a_node_that_starts_with_a_table_from_before_the_backups_neither_misses_nor_destroys_them(recommended):
    with recommended() as cluster:
        assert backup(cluster.nodes[1], "session:*", "--wait").returncode == 0
        wait_until(lambda: cluster.nodes[0].verb("backup")["prefixes"], "the list is in the first node's log")
        read, written, abandoned = SESSIONS[:3]
        fill(cluster.nodes[1], SESSIONS[:3])
        cluster.power_off(0)
        # Otherwise the write would also wait until the node is replaced, which takes half of its time limit.
        wait_until(
            lambda: sum(member["in_ring"] for member in cluster.nodes[1].verb("members")["members"]) == 2,
            "the first node has left the ring",
        )
        protect(cluster.nodes[1])
        with ExitStack() as stack:
            with paused(cluster.nodes[1]), paused(cluster.nodes[2]):
                cluster.restart(0)
                node = cluster.nodes[0]
                wait_until(lambda: node.statistics("cluster")["cluster_epoch"] != "0", "the old table is installed")
                reader, writer, other = (stack.enter_context(node.connect()) for _ in range(3))
                reader.send(b"mg %b s\r\n" % read)
                writer.send(b"set %b 0 0 3\r\nnew\r\n" % written)
                with node.connect() as impatient:
                    impatient.send(b"set %b 0 0 3\r\nnew\r\n" % abandoned)
                    assert other.set(b"row:1", b"1") == b"NOT_STORED"
                    time.sleep(0.1)  # A hang-up counts as a timeout after 0.4 s.
            assert (reader.read_line(), writer.read_line()) == (b"HD s%d" % len(b"of " + read), b"STORED")
            assert writer.get(written) == b"new"
            assert writer.get(abandoned) in (b"of " + abandoned, b"new")


@pytest.mark.parametrize("is_binary", [False, True])
def test_a_client_that_gives_up_in_a_stall_does_not_destroy_its_item(recommended, is_binary):
    # The clients are a member's own, because one key must be local. The binary client has no login.
    with recommended(backups=["session:*"], init=["--trusted-network"]) as cluster:
        node = cluster.nodes[1]
        keys = [keys_of(cluster, owner, SESSIONS)[0] for owner in (1, 2)]
        fill(node, keys)
        clients = [node.connect() for _ in keys]
        ports = {client.local_port for client in clients}
        wait_until(lambda: node.connected(ports) == ports, "the node has accepted the clients")
        with paused(node):
            for client, key in zip(clients, keys, strict=True):
                head = struct.pack(">BBH4BI12x", 0x80, 1, len(key), 8, 0, 0, 0, 8 + len(key) + 3)
                client.send(head + bytes(8) + key + b"new" if is_binary else b"set %b 0 0 3\r\nnew\r\n" % key)
                client.close()
            time.sleep(0.5)  # The length of the stall.
        wait_until(lambda: not node.connected(ports), "the node has read the writes")
        with node.connect() as client:
            assert [key for key in keys if client.get(key) not in (b"of " + key, b"new")] == []


def test_a_read_that_may_wait_for_a_fill_still_reaches_the_backup_node(recommended):
    with recommended(3, "--fill-wait", "session:=500", backups=["session:*"]) as cluster:
        entry = cluster.nodes[0]
        keys = keys_of(cluster, 1, SESSIONS)[:3]
        fill(entry, keys)
        with entry.connect() as client, paused(cluster.nodes[1]):
            client.send(b"mg %b P500\r\n" % keys[0])
            assert missing(entry, keys) == []
            assert client.read_line() == b"HD"


def test_without_a_majority_a_write_fails_after_five_seconds_and_reads_go_on_waiting(recommended):
    with recommended(backups=["session:*"]) as cluster, ExitStack() as stack:
        entry, key = cluster.add_near_node(), keys_of(cluster, 0, SESSIONS)[0]
        fill(cluster.nodes[0], [key])
        with paused(cluster.nodes[1]), paused(cluster.nodes[2]):
            wait_until(lambda: entry.statistics("cluster")["cluster_serve_lease_ms"] == "0", "the lease has ended")
            *readers, writer = (stack.enter_context(entry.connect(timeout=70)) for _ in range(3))
            for client, line in zip((*readers, writer), (b"get %b", b"mg %b v q", b"incr %b 1"), strict=True):
                client.send(line % key + b"\r\n")
            assert writer.read_line().startswith(b"SERVER_ERROR")
            assert select.select([reader.socket for reader in readers], [], [], 1)[0] == []
        assert [reader.read_line().split()[0] for reader in readers] == [b"VALUE", b"VA"]
        assert [reader.read_line() for reader in readers] == [b"of " + key] * 2


def test_changing_the_list_and_restarting_in_place_under_load_fail_no_request(recommended):
    with recommended() as cluster:
        node = cluster.nodes[0]
        with counting(cluster.add_near_node(), [b"rate:%d" % number for number in range(6)]) as replies:
            for words in (["rate:*"], ["*", "--force"], ["--remove", "rate:*"]):
                assert backup(node, *words, "--wait").returncode == 0
            result = node.run("restart", "--all", timeout=150)
            assert result.returncode == 0, result.stderr
            assert node.verb("backup")["is_protected"]
            assert backup(node, "--remove", "*").stdout == "backed up  nothing\n"
        assert_no_increment_lost(replies, unknown_limit=0)
        wait_until(
            lambda: sum(int(one.statistics()["curr_items"]) for one in cluster.nodes) == 6, "the backups are freed"
        )


def test_flushes_reach_the_backups(recommended):
    with recommended(backups=["session:*"]) as cluster:
        entry = cluster.add_near_node()
        fill(entry, SESSIONS)
        assert entry.run("flush", "session:1*").returncode == 0
        fill(entry, SESSIONS[100:])
        cluster.nodes[1].kill()
        flushed = [key for key in SESSIONS[:100] if key.startswith(b"session:1")]
        assert missing(entry, SESSIONS) == flushed
        cluster.await_ring(2)
        assert missing(entry, SESSIONS) == flushed


def test_a_full_backup_node_keeps_the_items_that_are_read(recommended):
    # Without a reserve, as beyond it, the items compete with the others.
    with recommended(3, "--backup-reserve", "0", backups=["session:*"], threads=1) as cluster:
        entry = cluster.nodes[0]
        fill(entry, SESSIONS)
        with entry.connect() as client:
            for step in range(120):
                rows = (b"set row:%d:%d 0 0 4000 noreply\r\n%b\r\n" % (step, n, b"x" * 4000) for n in range(800))
                client.send(b"".join(rows))
                assert missing(entry, SESSIONS) == []
        assert all(int(node.statistics()["evictions"]) > 0 for node in cluster.nodes)
        time.sleep(0.5)  # The last request for the read items is sent with the next tick.
        cluster.nodes[1].kill()
        assert len(missing(entry, SESSIONS)) <= len(keys_of(cluster, 1, SESSIONS)) // 20


def test_the_loss_of_a_zone_loses_nothing(recommended):
    class Zoned(recommended):
        def launch(self, number, flags):
            return super().launch(number, [*flags, "--zone", f"z{number // 2}"])

    with Zoned(5, "--voters", "5", backups=["session:*"], threads=1) as cluster:
        entry = cluster.nodes[4]
        wait_until(lambda: len(entry.verb("raft")["voters"]) == 5, "five voters")
        owners = protect(entry)["owners"]
        assert all(int(owner["name"][1]) // 2 != int(owner["backup_node"][1]) // 2 for owner in owners)
        fill(entry, SESSIONS)
        for node in cluster.nodes[:2]:
            node.kill()
        cluster.await_ring(3)
        assert missing(entry, SESSIONS) == []


def test_waiting_outlasts_the_old_table_of_a_node_that_has_just_started():
    flags = ("is_protected", "is_copied", "is_member")
    lists = {name: [] for name in ("prefixes", "owners", "counts", "reserves", "unprotected_sessions")}
    old = {**lists, "epoch": 1, "protected_share": 0, **dict.fromkeys(flags, False)}
    new = {**lists, "epoch": 9, "prefixes": ["a*"], "protected_share": 1, **dict.fromkeys(flags, True)}

    def answer(listener):
        with listener.accept()[0] as client, client.makefile("rb") as lines:
            for number, _ in enumerate(lines):
                body = json.dumps(old if number < 3 else new).encode()
                client.sendall(b"VALUE kiln 0 %d\r\n%b\r\nEND\r\n" % (len(body), body))

    with socket.create_server(("127.0.0.1", 0)) as listener:
        threading.Thread(target=answer, args=(listener,), daemon=True).start()
        result = run_kiln("backup", "--wait", "-o", "json", "--server", f"127.0.0.1:{listener.getsockname()[1]}")
    assert result.returncode == 0, result.stderr
    assert json.loads(result.stdout)["prefixes"] == ["a*"]


def test_the_command_shows_the_protection_and_refuses_mistakes(recommended):
    with recommended(1) as cluster:
        node = cluster.nodes[0]
        for words, code, text in (
            (["session:"], 64, "must end in *"),
            (["*"], 64, "--force"),
            (["--remove"], 64, "needs the prefixes"),
            (["--remove", "a*"], 1, "a* is not in the list, which is empty"),
            (["--wait"], 1, "no key is backed up"),
            ([f"p{number}:*" for number in range(17)], 1, "at most 16 prefixes"),
            (["a*", "--wait", "--timeout", "1"], 75, "a second node"),
        ):
            result = backup(node, *words)
            assert (result.returncode, text in result.stderr) == (code, True), (words, result.stderr)
        assert backup(node).stdout.split("\n")[:2] == ["backed up  a*", "protected  0 %"]
        state = protect(add(cluster))
        assert (state["prefixes"], state["protected_share"]) == (["a*"], 1)
        assert [owner["backup_node"] for owner in state["owners"]] == ["n1", "n0"]
    result = run_kiln("serve", "-p", "0", "--backup", "a*")
    assert result.returncode == 64 and "needs a cluster" in result.stderr
    with Server("kiln") as alone:
        assert backup(alone).returncode == 1


def test_a_restart_is_refused_if_the_check_returns_no_settings(tmp_path):
    previous = tmp_path / "previous"
    previous.write_text(f'#!/bin/sh\n{kiln_binary()} "$@" | grep -vx kiln-heir-settings\n')
    previous.chmod(0o755)
    with InstalledCluster([1, 1]) as cluster:
        node = cluster.nodes[1]
        assert backup(node, "session:*", "--wait").returncode == 0
        fill(node, SESSIONS)
        node.install(previous)
        assert "has not returned the settings" in refusal(node)
        assert missing(node, SESSIONS) == []
