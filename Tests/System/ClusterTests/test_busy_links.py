"""A link between nodes carries many clients' requests: one of them must not cost the others theirs."""

import time

from blackbox.cluster import Cluster
from blackbox.pausing import pause, resume
from blackbox.timing import Timing
from blackbox.waiting import wait_until
from test_hot_copies import ask, copy_reads, read, store
from test_limits_between_nodes import owned_by
from test_pinned_keys import pin

UNKNOWN = b"SERVER_ERROR outcome unknown"
FAILURES = (UNKNOWN, b"NOT_STORED")


def test_a_write_that_waits_for_a_copy_keeps_no_other_request(timing: Timing) -> None:
    """Its owner answers thousands of others meanwhile."""
    with Cluster([1, 1, 1]) as cluster:
        home, owner, holder = cluster.nodes
        hot, other = owned_by(cluster, 1, 2)
        store(owner, b"old", hot.decode())
        store(owner, b"x", other.decode())
        pin(home, hot.decode(), 2)

        def is_held() -> bool:
            before = copy_reads(holder)
            read(holder, hot.decode())
            return copy_reads(holder) > before

        def waiting_seconds() -> float:
            """Measures a write while a node with a copy hangs; thousands of reads use the same link."""
            wait_until(is_held, "a copy answers", 60)
            with home.connect() as writer, home.connect() as reader:
                pause(holder.process)
                try:
                    begin = time.monotonic()
                    writer.send(b"replace %b 0 0 3\r\nnew\r\n" % hot)
                    reader.send(b"mg %b v\r\n" % other * 20_000 + b"mn\r\n")
                    replies = reader.read_until(b"MN\r\n")
                    answer = writer.read_line()
                    taken = time.monotonic() - begin
                finally:
                    resume(holder.process)
            if answer == UNKNOWN and not timing.is_idle:
                wait_until(lambda: store(home, b"old", hot.decode()) == b"STORED\r\n", "the key is stored again")
                return 0  # The owner missed its second, which also fails the reads on that link.
            assert answer == b"STORED"
            assert replies == b"VA 1\r\nx\r\n" * 20_000 + b"MN\r\n"
            return taken

        # Now and then the copy has just ended.
        assert any(waiting_seconds() > 0.2 for _ in range(8)), "no write had to wait"


def test_copies_of_large_values_close_no_link(timing: Timing) -> None:
    """The value has to cross the link within a request's time-out."""
    with Cluster([1, 1], "-I", "32m", "-m", "1024") as cluster:
        home, owner = cluster.nodes
        hot, other = owned_by(cluster, 1, 2)
        size = 24_000_000
        with owner.connect() as connection:
            assert connection.set(hot, b"x" * size) == b"STORED"
        pin(home, hot.decode(), 1)
        with home.connect() as reader, home.connect() as writer:
            end = time.monotonic() + 3
            while time.monotonic() < end:
                # The link is busy for a moment: a read may take too long, and is a miss then.
                assert reader.get(hot) in (None, b"x" * size)
                assert writer.set(other, b"v") in timing.pick(idle=[b"STORED"], loaded=[b"STORED", *FAILURES])
            wait_until(lambda: writer.set(other, b"v") == b"STORED", "the link carries writes")
        assert "does not read its replies" not in owner.log()
        assert "hung up" not in home.log()
        assert "it closed the connection" not in home.log()


def test_clients_that_pipeline_wait_for_each_other() -> None:
    """More is under way to one owner than a link takes at once: nothing fails for that."""
    with Cluster([1, 1]) as cluster:
        home, owner = cluster.nodes
        (key,) = owned_by(cluster, 1)
        store(owner, b"x", key.decode())
        clients = [home.connect() for _ in range(200)]
        # They are all read in one turn.
        pause(home.process)
        for number, client in enumerate(clients):
            if number % 2:
                client.send(b"mg %b v\r\n" % key * 600 + b"mn\r\n")
            else:
                client.send(b"set %b 0 0 1\r\nx\r\n" % key * 600 + b"mn\r\n")
        resume(home.process)
        for number, client in enumerate(clients):
            expected = b"VA 1\r\nx\r\n" if number % 2 else b"STORED\r\n"
            assert client.read_until(b"MN\r\n") == expected * 600 + b"MN\r\n"
            client.close()


def test_questions_that_take_long_cost_no_lease(timing: Timing) -> None:
    """Each is answered in a turn of its own."""
    with Cluster([1, 1, 1]) as cluster:
        node = cluster.nodes[2]
        epoch = node.verb("members")["epoch"]
        words = " ".join(f"weight=n{number}:100" for number in range(3))
        # A client that disconnects does not cancel its request.
        for _ in range(300):
            with node.connect() as connection:
                connection.send(f"kiln rebalance plan {words}\r\n".encode())

        def has_lease() -> bool:
            return int(node.statistics("cluster")["cluster_serve_lease_ms"]) > 0

        end = time.monotonic() + 5
        while time.monotonic() < end:
            # Under load a renewal may be late, but never so late that the node is removed.
            wait_until(has_lease, "it has a lease", timing.pick(idle=0, loaded=30))
            assert ask(node, b"mg k\r\n") == b"EN\r\n"
        assert node.verb("members")["epoch"] == epoch
