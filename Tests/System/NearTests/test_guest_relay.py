"""The connections on which a near node passes locks and flushes on."""

import subprocess
import time

from blackbox.cluster import Cluster
from blackbox.guests import PATIENCE_SECONDS, Guest, ask
from blackbox.pausing import pause, resume
from blackbox.waiting import wait_until


def test_a_flush_does_not_fail_on_a_connection_that_a_firewall_has_forgotten(recommended):
    with recommended(1) as cluster:
        near = cluster.add_near_node()
        inside = ["ip", "netns", "exec", cluster.network.names[near.number]]

        def ports():
            rows = subprocess.check_output([*inside, "ss", "-tnH", "dport = 11211"], text=True).splitlines()
            return {row.split()[3].rpartition(":")[2] for row in rows}

        links = ports()
        assert ask(near, b"flush_all") == b"OK"
        pool = ports() - links
        assert pool
        rule = f"nft add rule inet cut input tcp dport {{ {', '.join(pool)} }} drop"
        subprocess.run([*inside, *rule.split()], check=True)
        time.sleep(1.5)
        with near.connect() as connection:
            assert connection.ask_line(b"flush_all\r\n") == b"OK"


def test_an_idle_connection_that_works_is_used_again():
    with Cluster([1]) as cluster, Guest(cluster.nodes[0].name) as guest, cluster.nodes[0].connect() as own:

        def opens_none():
            assert ask(guest, b"flush_all") == b"OK"
            before = own.statistics()["total_connections"]
            time.sleep(1.5)
            assert ask(guest, b"flush_all") == b"OK"
            return own.statistics()["total_connections"] == before

        wait_until(opens_none, "a flush needs no new connection", PATIENCE_SECONDS)


def test_a_lock_that_is_granted_as_its_client_leaves_is_released():
    with Cluster([1]) as cluster, Guest(cluster.nodes[0].name) as guest:
        (node,) = cluster.nodes

        def locks():
            return node.verb("locks")["locks"]

        for _ in range(5):
            token = ask(node, b"ml job T600").split()[1][1:]
            with guest.connect() as waiter:
                waiter.send(b"ml job T600 W60000\r\n")
                wait_until(lambda: locks()[0]["waiters"], locks)
                pause(guest.process)
                assert ask(node, b"mu job C" + token) == b"HD"
                wait_until(lambda: not locks()[0]["waiters"], locks)
            resume(guest.process)
            wait_until(lambda: not locks(), locks)
