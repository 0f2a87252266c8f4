"""What clients get while a key has no owner, and what becomes of the key's old value."""

import signal
import urllib.request

from bench import end_of, start, wait_for_reads
from blackbox import binary
from blackbox.cluster import PATIENT, Cluster, run_kiln
from blackbox.lasting import LastingCluster
from blackbox.pausing import pause, resume
from blackbox.waiting import wait_until

KEYS = [f"key-{number}" for number in range(150)]


def figure(node, name):
    return node.statistics("cluster")[f"cluster_{name}"]


def stored_on(cluster, number):
    """Stores every key, and returns those that a node owns."""
    with cluster.nodes[0].connect() as connection:
        for key in KEYS:
            wait_until(lambda k=key: connection.set(k.encode(), b"old") == b"STORED", "the key is stored")
    return [key.encode() for key, owner in cluster.owners(KEYS).items() if owner == number]


def refuse_sets(node, keys):
    """Has a set of each key answered NOT_STORED, after a read has found that their owner is gone."""
    with node.connect() as connection:
        assert connection.get(keys[0]) is None
        connection.send(b"".join(b"set %b 0 0 3\r\nnew\r\n" % key for key in keys))
        return [key for key in keys if connection.read_line() == b"NOT_STORED"]


def assert_gone(cluster, home, refused, untouched):
    """Checks that the refused keys have no value through any node, and that the others have kept theirs."""
    wait_until(lambda: figure(home, "owed_deletes") == "0", "the owed deletes are delivered")
    for node in cluster.nodes:
        with node.connect() as connection:
            wait_until(lambda c=connection: any(map(c.get, untouched)), "the owner serves its old items")
            assert [key for key in refused if connection.get(key) is not None] == []


def test_every_protocol_gets_soft_answers_and_operators_see_them():
    # The only owner is never replaced, so the outage lasts as long as the test needs.
    with Cluster([1, 0], "--voters", "1") as cluster:
        home = cluster.nodes[1]
        stored_on(cluster, 0)
        with home.connect() as text, home.connect() as packed:
            cluster.nodes[0].kill()
            assert text.get(b"key-0") is None
            text.send(
                b"set a 0 0 1\r\nx\r\nadd b 0 0 1\r\nx\r\nincr c 1\r\nset d 0 0 1 noreply\r\nx\r\n"
                b"ms e 1 q O5\r\nx\r\ngat 0 f g\r\nmn\r\n"
            )
            expected = b"NOT_STORED\r\n" + b"SERVER_ERROR owner unreachable\r\n" * 2 + b"NS O5\r\nEND\r\nMN\r\n"
            assert text.read_until(b"MN\r\n") == expected
            requests = binary.store(binary.SETQ, b"h i", b"x"), binary.touch(binary.TOUCH, b"j", 0)
            responses = binary.drain(packed, *requests)
            assert [response.status for response in responses] == [binary.NOT_STORED, binary.TEMPORARY_FAILURE]
            assert text.ask_line(b"ms k 1 G1\r\nx\r\n") == b"SERVER_ERROR owner unreachable"
        assert (figure(home, "soft_answers"), figure(home, "owed_deletes")) == ("6", "4")
        with urllib.request.urlopen(f"http://127.0.0.1:{home.http_port}/metrics", timeout=10) as answer:
            lines = answer.read().decode().splitlines()
        assert {'kiln_soft_answers_total{kind="early"} 6', "kiln_owed_deletes 4"} <= set(lines)
        (row,) = [node for node in home.verb("top")["nodes"] if node["state"] == "alive"]
        assert (row["soft_answers"], row["owed_deletes"]) == (6, 4)

        def refused():
            done = run_kiln("set", "k", "v", "--server", home.name)
            assert done.returncode == 1 and "unreachable" in done.stderr, done.stderr
            return "SERVER_ERROR" in done.stderr

        wait_until(refused, "a member that stays without a lease gives errors")
        with home.connect() as text:
            before = int(figure(home, "owed_deletes"))
            assert text.set(b"last", b"x") == b"SERVER_ERROR owner unreachable"
            assert int(figure(home, "owed_deletes")) == before + 1


def test_a_paused_owner_wakes_without_the_values_that_were_to_be_replaced():
    with Cluster([1, 0, 0], threads=2) as cluster:
        home, keys = cluster.nodes[1], stored_on(cluster, 0)
        pause(cluster.nodes[0].process)
        try:
            refused = refuse_sets(home, keys[:40])
        finally:
            resume(cluster.nodes[0].process)
        assert refused == keys[:40]
        # New connections reach both event loops, while the deletes may still be owed.
        for key in refused:
            with home.connect() as connection:
                assert connection.get(key) is None
        assert_gone(cluster, home, refused, keys[40:])


def test_a_node_returns_with_its_items_but_not_with_those_that_were_to_be_replaced():
    with Cluster([1, 1, 1], *PATIENT) as cluster:
        number = (cluster.leader() + 1) % 3
        home, keys = cluster.nodes[(number + 1) % 3], stored_on(cluster, number)
        pause(cluster.nodes[number].process)
        try:
            refused = refuse_sets(home, keys[::2])
            wait_until(lambda: figure(home, "members") == "2", "the node is removed")
            wait_until(lambda: figure(home, "owed_deletes") == "0", "the new owners confirm the deletes")
        finally:
            resume(cluster.nodes[number].process)
        assert refused, "the node was replaced before any write arrived"
        cluster.await_ring(3)
        assert_gone(cluster, home, refused, keys[1::2])


def test_a_restarted_node_keeps_its_items_but_not_those_that_were_to_be_replaced():
    with LastingCluster("--memory-file", "/dev/shm", *PATIENT) as cluster:
        number = (cluster.leader() + 1) % 3
        home, keys = cluster.nodes[(number + 1) % 3], stored_on(cluster, number)
        cluster.nodes[number].kill()
        refused = refuse_sets(home, keys[::2])
        cluster.restart(number)
        assert refused, "the node was replaced before any write arrived"
        cluster.await_ring(3)
        assert_gone(cluster, home, refused, keys[1::2])


def test_a_set_and_a_delete_wait_for_the_next_owner_and_verify_finds_nothing_stale():
    with Cluster([1, 1, 1]) as cluster:
        number = (cluster.leader() + 1) % 3
        home, keys = cluster.nodes[(number + 1) % 3], stored_on(cluster, number)
        check = start("verify", "--server", home.name, "--time", "120", "--quiet", "-o", "json")
        try:
            wait_for_reads(home, 500)
            with home.connect() as writer, home.connect() as deleter:
                pause(cluster.nodes[number].process)
                writer.send(b"set %b 0 0 3\r\nnew\r\n" % keys[0])
                deleter.send(b"delete %b\r\n" % keys[1])
                answers = writer.read_line(), deleter.read_line()
                assert writer.get(keys[0]) in (None, b"new") and deleter.get(keys[1]) is None
            # On a busy machine the removal can take longer than writes wait.
            is_slow = any(answer.startswith(b"SERVER_ERROR") for answer in answers)
            assert is_slow or answers in ((b"STORED", b"NOT_FOUND"), (b"NOT_STORED", b"NOT_FOUND"))
            wait_for_reads(home, 500)
        finally:
            check.send_signal(signal.SIGINT)
        done = end_of(check)
        assert done.status == 0, done.output[-2000:] + done.complaint[-2000:]
