"""Tests behaviour that clients expect from a single memcached, in clusters whose nodes are lost, full or flushed."""

import contextlib
import socket
import struct
import time

import pytest
from blackbox import binary
from blackbox.cluster import PATIENT, Cluster
from blackbox.pausing import pause, resume
from blackbox.routes import Route
from blackbox.waiting import wait_until
from test_fills import outstanding
from test_limits_between_nodes import owned_by


@pytest.fixture
def start_cache(route: Route):
    """Returns the cache of a test whose direct case has a new cluster with these weights and flags."""
    with contextlib.ExitStack() as stack:

        def start(weights, *flags):
            settings = ("wildcard-delete = true", "fill-limit = 16")
            cache = route(lambda: stack.enter_context(Cluster(weights, *flags)), *settings)
            if cache.is_near:
                # Later tests share this cluster, so it must have recovered from a pause.
                stack.callback(cache.cluster.await_ring, 3)
            return cache

        yield start


def test_a_meta_get_has_its_key_and_opaque_back_though_the_owner_is_gone() -> None:
    """Clients find by them which question was answered."""
    with Cluster([1, 1, 1], *PATIENT) as cluster, cluster.nodes[0].connect() as home:
        lost = owned_by(cluster, 2)[0]
        cluster.nodes[2].kill()
        end = time.monotonic() + 1
        while time.monotonic() < end:
            home.send(b"mg %b v k O7\r\nmg %b k s O8 N30\r\nmg %b k O9 N30 v q\r\nmn\r\n" % (lost, lost, lost))
            answers = home.read_until(b"MN\r\n").split(b"\r\n")
            assert answers[0] == b"EN k%b O7" % lost, answers
            assert [answers[1].split()[i] for i in (0, 1)] == [b"HD", b"k%b" % lost], answers
            assert b"O8" in answers[1].split(), answers
            assert answers[2].split()[:4] == [b"VA", b"0", b"k%b" % lost, b"O9"], answers


def test_a_flush_replaces_one_that_was_to_come_later(start_cache) -> None:
    cache = start_cache([1, 1])
    with cache.nodes[0].connect() as home:
        assert home.ask_line(b"flush_all 2\r\n") == b"OK"
        assert home.ask_line(b"flush_all\r\n") == b"OK"
        keys = owned_by(cache.cluster, 0) + owned_by(cache.cluster, 1)
        for key in keys:
            assert home.set(key, b"x") == b"STORED"
        time.sleep(3)  # Nothing is to happen then.
        assert [home.get(key) for key in keys] == [b"x", b"x"]


def test_what_is_stored_behind_a_flush_stays(start_cache) -> None:
    """Test suites flush without waiting for the answer, and store through the next connection of a pool."""
    cache = start_cache([1, 1, 1])
    home = cache.nodes[0]
    keys = [key for number in range(3) for key in owned_by(cache.cluster, number)]
    with home.connect() as flusher, home.connect() as writer, home.connect() as reader:
        for round_ in range(20):
            flushes = int(home.statistics()["cmd_flush"])
            before = [reader.get(key) for key in keys]
            assert before == ([b"%d" % (round_ - 1)] * len(keys) if round_ else [None] * len(keys))
            flusher.send(b"flush_all noreply\r\n")
            wait_until(lambda before=flushes: int(home.statistics()["cmd_flush"]) > before, "the node has it")
            assert [reader.get(key) for key in keys] == [None] * len(keys), "what was flushed is read"
            for key in keys:
                assert writer.set(key, b"%d" % round_) == b"STORED"
            assert writer.ask_line(b"gat 60 %b\r\n" % keys[0]) == b"VALUE %b 0 %d" % (keys[0], len(str(round_)))
            assert writer.read_until(b"END\r\n")
            flusher.ask_line(b"mn\r\n")  # The flush is done when what came behind it is answered.
            assert [reader.get(key) for key in keys] == [b"%d" % round_] * len(keys)


@contextlib.contextmanager
def stopped(nodes):
    with contextlib.ExitStack() as stack:
        for node in nodes:
            stack.callback(resume, node.process)
            pause(node.process)
        yield


@pytest.mark.parametrize("flush", [b"flush_all noreply\r\n", b"flush_all 0 noreply\r\n", b"delete k* noreply\r\n"])
def test_flushes_in_a_row_start_as_they_arrive(start_cache, flush) -> None:
    """A flush that waited for the one before it would remove what the next test has stored."""
    cache = start_cache([1, 1, 1], "--wildcard-delete")
    home = cache.nodes[0]
    with home.connect() as flusher, home.connect() as writer:

        def flushes():
            return int(home.statistics()["cmd_flush"])

        assert writer.set(b"key", b"old") == b"STORED"
        start = flushes()
        # No flush can complete while the other nodes are stopped.
        with stopped(cache.cluster.nodes[1:]):
            flusher.send(flush * 2)
            wait_until(lambda: flushes() == start + 2, "both flushes of one packet have started")
            flusher.send(flush)
            wait_until(lambda: flushes() == start + 3, "a flush that arrives later has started")
            writer.send(b"set key 0 0 3\r\nnew\r\n")
        assert writer.read_until(b"\r\n") == b"STORED\r\n"
        assert flusher.get(b"key") == b"new"


def test_a_series_of_flushes_keeps_its_limit_and_the_order_of_other_commands(start_cache) -> None:
    cache = start_cache([1, 1, 1])
    with cache.nodes[0].connect() as flusher:
        home, flush = cache.nodes[0], b"flush_all noreply\r\n"
        with stopped(cache.cluster.nodes[1:]):
            flusher.send(flush * 20 + b"set a 0 0 1 noreply\r\na\r\n" + flush + b"set b 0 0 1 noreply\r\nb\r\n")
            wait_until(lambda: int(home.statistics()["cmd_flush"]) >= 16, "the first flushes have started")
            assert home.statistics()["cmd_flush"] == "16"
        assert (flusher.get(b"a"), flusher.get(b"b")) == (None, b"b")
        assert home.statistics()["cmd_flush"] == "21"


def test_many_connections_flush_in_a_row_and_none_is_refused(start_cache) -> None:
    cache = start_cache([1, 1, 1], "--wildcard-delete")
    with contextlib.ExitStack() as stack:
        reader, *flushers = (stack.enter_context(cache.nodes[0].connect()) for _ in range(41))
        prefixes = [[b"user%d:%d:" % (user, part) for part in range(16)] for user in range(len(flushers))]
        keys = [prefix + b"key" for own in prefixes for prefix in own]
        assert all(reader.set(key, b"old") == b"STORED" for key in keys)
        for flusher, own in zip(flushers, prefixes, strict=True):
            flusher.send(b"".join(b"delete %s* noreply\r\n" % prefix for prefix in own) + b"mn\r\n")
        assert all(flusher.read_until(b"\r\n") == b"MN\r\n" for flusher in flushers)
        assert [key for key in keys if reader.get(key) is not None] == []


@pytest.mark.parametrize(
    "commands",
    [
        b"flush_all noreply\r\nset key 0 0 3 noreply\r\nnew\r\n",
        b"delete other* noreply\r\nset key 0 0 3 noreply\r\nnew\r\n",
        binary.request(binary.FLUSHQ) + binary.store(binary.SETQ, b"key", b"new"),
    ],
    ids=["flush_all", "wildcard delete", "binary"],
)
def test_commands_behind_a_flush_run_after_a_connection_reset(start_cache, commands) -> None:
    """A client that closes its socket with unread bytes, such as TLS session tickets, resets the connection."""
    cache = start_cache([1, 1, 1], "--wildcard-delete")
    with cache.nodes[0].connect() as reader:
        home = cache.nodes[0]
        assert reader.get(b"key") is None
        connections = int(home.statistics()["curr_connections"])
        with stopped(cache.cluster.nodes[1:]), home.connect() as flusher:
            flusher.socket.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
            flusher.send(commands)
            wait_until(lambda: home.statistics()["cmd_flush"] == "1", "the flush has started")
        wait_until(lambda: reader.get(b"key") == b"new", "the write behind the flush has run")
        wait_until(lambda: int(home.statistics()["curr_connections"]) <= connections, "the connection is closed")


def test_only_a_few_keys_are_filled_at_a_time_after_a_flush(start_cache) -> None:
    with start_cache([1, 1, 1], "--fill-limit", "16").nodes[1].connect() as client:
        assert client.ask_line(b"flush_all\r\n") == b"OK"
        assert 0 < outstanding([client], [f"flushed{i}" for i in range(200)]) <= 3 * 16


def test_flushed_items_make_room() -> None:
    """Without eviction nothing else would, and every write would be refused for ever."""
    with Cluster([1], "-M") as cluster, cluster.nodes[0].connect() as home:
        count = 0
        while home.set(b"old%d" % count, b"x" * 5_000) == b"STORED":
            count += 1
        assert count > 5_000
        assert home.ask_line(b"flush_all\r\n") == b"OK"
        wait_until(lambda: int(home.statistics()["curr_items"]) == 0, "their memory is free")
        for number in range(count * 9 // 10):
            assert home.set(b"new%d" % number, b"y" * 5_001) == b"STORED"
