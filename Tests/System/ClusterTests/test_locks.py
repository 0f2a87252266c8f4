"""Locks that the whole cluster agrees on, asked of real nodes while those die."""

import socket
import threading
import time
from collections.abc import Iterator

import pytest

from blackbox.cluster import Cluster, Node
from blackbox.routes import Cache, Route
from blackbox.servers import Server
from blackbox.timing import Timing
from blackbox.waiting import wait_until
from blackbox.wire import Connection


@pytest.fixture(scope="module")
def trio() -> Iterator[Cluster]:
    with Cluster([1, 1, 1]) as cluster:
        yield cluster
        for node in cluster.nodes:
            assert node.is_running(), f"a node died: {node.log()[-2000:]}"


@pytest.fixture
def cache(route: Route) -> Cache:
    return route("trio")


@pytest.fixture(scope="module", autouse=True)
def resting() -> Iterator[tuple[list[Connection], float]]:
    """Connections that stay idle while the other tests run, and the time of their last reply."""
    with Cluster([1]) as cluster, cluster.nodes[0].connect() as locker, cluster.nodes[0].connect() as flusher:
        assert locker.ask_line(b"ml rest T30\r\n")[:2] == b"HD"
        assert flusher.ask_line(b"flush_all\r\n") == b"OK"
        yield [locker, flusher], time.monotonic()


@pytest.fixture
def mortal() -> Iterator[Cluster]:
    """Three nodes that a test may kill."""
    with Cluster([1, 1, 1]) as cluster:
        yield cluster


def followers(cluster: Cluster) -> list[Node]:
    """The two of three nodes that do not lead."""
    leader = cluster.leader()
    return [cluster.nodes[(leader + step) % 3] for step in (1, 2)]


def say(connection: Connection, line: str) -> str:
    return connection.ask_line(f"{line}\r\n".encode()).decode()


def token(answer: str) -> int:
    """The fencing token that an answer gives."""
    words = answer.split()
    assert words[0] == "HD" and words[1].startswith("c"), answer
    return int(words[1][1:])


def waiting(node: Node, name: str) -> int:
    """Returns the number of clients waiting for a lock, according to a node; -1 if it is free."""
    return next((lock["waiters"] for lock in node.verb("locks")["locks"] if lock["name"] == name), -1)


def begin(node: Node, line: str, name: str, watcher: Node) -> Connection:
    """Sends a request that has to wait, and returns when it stands in the queue."""
    before = waiting(watcher, name)
    connection = node.connect()
    connection.send(f"{line}\r\n".encode())
    wait_until(lambda: waiting(watcher, name) == before + 1, "it is queued")
    return connection


def test_one_holder_at_a_time_through_any_node(cache: Cache) -> None:
    counter = {"holders": 0, "most": 0, "last": 0, "taken": 0}
    guard = threading.Lock()
    problems: list[str] = []

    def work(node: Node) -> None:
        with node.connect() as connection:
            for _ in range(30):
                mine = token(say(connection, "ml busy T10 W30000"))
                with guard:
                    counter["holders"] += 1
                    counter["taken"] += 1
                    counter["most"] = max(counter["most"], counter["holders"])
                    if mine <= counter["last"]:
                        problems.append(f"{mine} after {counter['last']}")
                    counter["last"] = mine
                with guard:
                    counter["holders"] -= 1
                answer = say(connection, f"mu busy C{mine}")
                if answer != "HD":
                    problems.append(answer)

    threads = [threading.Thread(target=work, args=(node,)) for node in cache.nodes for _ in range(3)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join(60)
    assert not problems
    assert counter["taken"] == 270
    assert counter["most"] == 1


def test_who_came_first_is_first_and_only_its_connection_waits(cache: Cache, timing: Timing) -> None:
    with cache.nodes[0].connect() as holder:
        held = token(say(holder, "ml queue T30"))
        waiters = [begin(cache.nodes[n % 3], "ml queue T30 W20000", "queue", cache.nodes[0]) for n in range(6)]
        with cache.nodes[1].connect() as other:
            assert say(other, "set beside 0 0 1\r\nx") == "STORED"
            assert say(other, "ml queue T5") == "NS", "who does not wait is told at once"
        for waiter in waiters:
            assert say(holder, f"mu queue C{held}") == "HD"
            start = time.monotonic()
            following = token(waiter.read_line().decode())
            assert time.monotonic() - start < timing.pick(idle=0.5, loaded=10)
            assert following > held
            held, holder_before = following, held
            assert say(holder, f"mu queue C{holder_before}") == "EX"
        assert say(holder, f"mu queue C{held}") == "HD"
        assert say(holder, f"mu queue C{held}") == "NF"
    for waiter in waiters:
        waiter.close()


def test_a_wait_ends_in_time(cache: Cache, timing: Timing) -> None:
    with cache.nodes[0].connect() as holder, cache.nodes[1].connect() as other:
        held = token(say(holder, "ml timed T30"))
        start = time.monotonic()
        assert say(other, "ml timed T5 W400") == "NS"
        assert 0.35 < time.monotonic() - start < timing.pick(idle=1.5, loaded=10)
        wait_until(lambda: waiting(cache.nodes[0], "timed") == 0, "nobody waits")
        assert say(holder, f"mu timed C{held}") == "HD"


def test_a_lock_ends_without_renewal_and_lasts_with_it(cache: Cache, timing: Timing) -> None:
    with cache.nodes[0].connect() as holder, cache.nodes[1].connect() as other:
        seconds = timing.pick(idle=1, loaded=3)
        held = token(say(holder, f"ml short T{seconds}"))
        waiter = begin(cache.nodes[2], f"ml short T{seconds} W20000", "short", cache.nodes[0])
        for number in range(6):
            time.sleep(timing.pick(idle=0.4, loaded=0.6))  # Less than its time, and six of them are more.
            renewed = time.monotonic()
            assert token(say([holder, other][number % 2], f"ml short C{held} T{seconds}")) == held
        start = time.monotonic()
        following = token(waiter.read_line().decode())
        assert time.monotonic() - timing.pick(idle=start, loaded=renewed) > 0.8 * seconds
        assert time.monotonic() - start < timing.pick(idle=2.0, loaded=12)
        assert say(holder, f"ml short C{held} T1") == "EX"
        assert say(waiter, f"mu short C{following}") == "HD"
        assert say(holder, f"ml short C{held} T1") == "NF"
        waiter.close()


def test_a_closed_connection_gives_up_its_place_and_its_lock_in_time(cache: Cache, timing: Timing) -> None:
    holder = cache.nodes[0].connect()
    token(say(holder, f"ml gone T{timing.pick(idle=2, loaded=4)}"))
    absent = begin(cache.nodes[1], "ml gone T60 W30000", "gone", cache.nodes[0])
    patient = begin(cache.nodes[2], "ml gone T60 W30000", "gone", cache.nodes[0])
    absent.close()
    wait_until(lambda: waiting(cache.nodes[0], "gone") == 1, "its place is free")
    holder.close()
    start = time.monotonic()
    held = token(patient.read_line().decode())
    assert time.monotonic() - start < timing.pick(idle=3.0, loaded=20)
    assert say(patient, f"mu gone C{held}") == "HD"
    patient.close()


def test_a_client_that_says_no_more_waits_for_its_lock(cache: Cache) -> None:
    """As `echo "ml ..." | nc` does: it closes its sending half, and reads on."""
    with cache.nodes[0].connect() as holder:
        held = token(say(holder, "ml half T60"))
        patient = begin(cache.nodes[1], "ml half T60 W30000", "half", cache.nodes[0])
        patient.socket.shutdown(socket.SHUT_WR)
        time.sleep(0.5)
        assert waiting(cache.nodes[0], "half") == 1
        assert say(holder, f"mu half C{held}") == "HD"
        following = token(patient.read_line().decode())
        assert patient.read_to_end() == b""
        patient.close()
        assert say(holder, f"mu half C{following}") == "HD"


def test_last_words_give_a_lock_back(cache: Cache) -> None:
    """A program ends as soon as it has sent them, and reads no answer."""
    for number in range(20):
        with cache.nodes[number % 3].connect() as holder:
            held = token(say(holder, "ml last T3600 W10000"))
            holder.send(f"mu last C{held}\r\n".encode())
    with cache.nodes[0].connect() as connection:
        wait_until(lambda: "last" not in {lock["name"] for lock in cache.nodes[0].verb("locks")["locks"]}, "it is free")
        assert say(connection, f"mu last C{held}") == "NF"


def test_a_repeated_request_gives_the_same_token(cache: Cache) -> None:
    name = "0f" * 15
    with cache.nodes[0].connect() as first, cache.nodes[1].connect() as second:
        answer = say(first, f"ml again T30 O{name}")
        assert answer.endswith(f" O{name}")
        assert say(second, f"ml again T30 O{name}") == answer
        assert say(second, "ml again T30 Oshort") == "NS Oshort"
        assert say(first, f"mu again C{token(answer)}") == "HD"


def test_what_makes_no_sense_is_refused(cache: Cache) -> None:
    with cache.nodes[0].connect() as connection:
        for line in ["ml", "mu x", "ml x T0", "ml x T86401", "ml x W3600001", "ml x Z1", "ml x T1 T1"]:
            assert say(connection, line).startswith(("CLIENT_ERROR", "ERROR")), line
        for line in [f"ml {'x' * 251} T1", f"ml x T1 O{'o' * 32}", "ml x C5 W100", "mu x C", "mu x C5 T1"]:
            assert say(connection, line).startswith("CLIENT_ERROR"), line
        assert say(connection, "mu x C5") == "NF"


def test_a_killed_leader_costs_nobody_its_lock_or_its_place(mortal: Cluster, timing: Timing) -> None:
    a, b = followers(mortal)
    with a.connect() as holder:
        held = token(say(holder, "ml solid T5"))
        waiter = begin(b, "ml solid T5 W30000", "solid", a)
        mortal.nodes[mortal.leader()].kill()
        for _ in range(4):
            time.sleep(1)  # Renewals go on through the election.
            assert token(say(holder, f"ml solid C{held} T5")) == held
        assert say(holder, f"mu solid C{held}") == "HD"
        start = time.monotonic()
        assert token(waiter.read_line().decode()) > held
        assert time.monotonic() - start < timing.pick(idle=1.0, loaded=4)
        waiter.close()


@pytest.mark.timed
def test_a_killed_nodes_lock_ends(mortal: Cluster) -> None:
    victim, other = followers(mortal)
    with victim.connect() as holder:
        held = token(say(holder, "ml node T6"))
        waiter = begin(other, "ml node T6 W60000", "node", victim)
        start = time.monotonic()
        victim.kill()
        assert token(waiter.read_line().decode()) > held
        assert 4.0 < time.monotonic() - start < 9.0, "it ends with its time, not with its node"
        waiter.close()


def test_a_killed_nodes_waiters_are_passed_over(mortal: Cluster) -> None:
    victim, other = followers(mortal)
    with other.connect() as holder:
        held = token(say(holder, "ml node T60"))
        lost = begin(victim, "ml node T60 W60000", "node", other)
        waiter = begin(other, "ml node T6 W60000", "node", other)
        victim.kill()
        wait_until(lambda: waiting(other, "node") == 1, "the dead node's waiter has left the queue")
        assert say(holder, f"mu node C{held}") == "HD"
        assert token(waiter.read_line().decode()) > held
        lost.close()
        waiter.close()


def test_a_minority_refuses(mortal: Cluster, timing: Timing) -> None:
    with mortal.nodes[0].connect() as connection:
        held = token(say(connection, "ml last T60"))
        for node in mortal.nodes[1:]:
            node.kill()
        start = time.monotonic()
        assert say(connection, "ml new T5 W100") in (
            "SERVER_ERROR no leader",
            "SERVER_ERROR outcome unknown",
        )
        assert say(connection, f"mu last C{held}") == "SERVER_ERROR no leader"
        assert say(connection, f"ml last C{held}") == "SERVER_ERROR no leader"
        assert time.monotonic() - start < timing.pick(idle=10, loaded=30)
        for number in (1, 2):
            mortal.restart(number)
        mortal.await_ring(3)
        following = token(say(connection, "ml new T5 W5000"))
        assert following > held, "nothing is left of what was refused"


def test_a_former_holders_write_is_refused_through_any_node(cache: Cache) -> None:
    with cache.nodes[0].connect() as former, cache.nodes[1].connect() as present:
        old = token(say(former, "ml fenced T1"))
        assert say(former, f"ms fenced-item 3 G{old}\r\nold") == "HD"
        # It stands still for longer than its time, and somebody else has the lock.
        new = token(say(present, "ml fenced T30 W20000"))
        assert new > old
        cache.warm(b"fenced-item")
        assert say(present, f"ms fenced-item 3 G{new}\r\nnew") == "HD"
        for node in cache.nodes:
            with node.connect() as late:
                assert say(late, f"ms fenced-item 3 G{old}\r\nold") == "EX"
                assert late.ask(b"get fenced-item\r\n", b"END\r\n").split(b"\r\n")[1] == b"new"
        assert say(present, f"mu fenced C{new}") == "HD"


def test_a_node_that_is_alone_says_what_locks_need() -> None:
    with Server("kiln") as server, server.connect() as connection:
        answer = say(connection, "ml x T5")
        assert answer.startswith("SERVER_ERROR locks need a cluster")
        assert "--data-dir" in answer


def test_a_connection_that_was_answered_may_rest(resting: tuple[list[Connection], float]) -> None:
    """The answer of another thread ends a command completely: the next one has not begun."""
    connections, since = resting
    time.sleep(max(0, since + 13 - time.monotonic()))  # A command has ten seconds.
    for connection in connections:
        assert connection.ask_line(b"mn\r\n") == b"MN"
