"""A fill that a delete has overtaken is not kept, while own writes, locks and counters are never affected."""

import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest

from blackbox import binary
from blackbox.routes import NearCaches
from blackbox.wire import Connection
from fill_tools import (
    LEASE_SECONDS,
    NEW,
    OLD,
    PROMPT_SECONDS,
    RULES,
    SETTLE_SECONDS,
    Site,
    add,
    answered,
    delete,
    miss_without_waiting,
    new_prefix,
    read_value,
    repeated_if_slow,
    within,
)

WORKERS = 4
ROUNDS = 25


def flush(client: Connection, _: bytes) -> None:
    assert client.ask_line(b"flush_all\r\n") == b"OK"


def meta_delete(client: Connection, key: bytes) -> None:
    assert client.ask_line(b"md %b\r\n" % key) == b"NF"


def binary_delete(client: Connection, key: bytes) -> None:
    assert binary.ask(client, binary.request(binary.DELETE, key)).status == binary.NOT_FOUND


Removal = Callable[[Connection, bytes], None]
#: For each way to fill a key: a function that reads it and returns true for a miss, and one that stores `OLD`.
FILLS: dict[str, tuple[Callable[[Connection, bytes], bool], Callable[[Connection, bytes], bool]]] = {
    "set": (lambda client, key: client.get(key) is None, lambda client, key: client.set(key, OLD) == b"STORED"),
    "small set": (lambda client, key: client.get(key) is None, lambda client, key: client.set(key, b"1") == b"STORED"),
    "large add": (lambda client, key: client.get(key) is None, lambda client, key: add(client, key, OLD) == b"STORED"),
    "meta": (
        lambda client, key: client.ask_line(b"mg %b v\r\n" % key) == b"EN",
        lambda client, key: client.ask_line(b"ms %b %d\r\n%b\r\n" % (key, len(OLD), OLD)) == b"HD",
    ),
    "binary": (
        lambda client, key: binary.drain(client, binary.request(binary.GETKQ, key)) == [],
        lambda client, key: binary.ask(client, binary.store(binary.SET, key, OLD)).status == 0,
    ),
}


def value_after_race(site: Site, key: bytes, editor: Connection, remove: Removal = delete) -> bytes | None:
    """Lets an editor remove a key between a client's miss and its `set`, and returns what is cached then."""
    filler = site.connect()
    with within(LEASE_SECONDS):
        assert filler.get(key) is None
        remove(editor, key)
        assert filler.set(key, OLD) == b"STORED"
    return filler.get(key)


@pytest.mark.parametrize("fill", FILLS)
@repeated_if_slow
def test_an_overtaken_fill_succeeds_and_is_not_kept(site: Site, fill: str) -> None:
    misses, stores = FILLS[fill]
    key, filler, editor = site.learned_key(), site.connect(), site.connect_stranger()
    with within(LEASE_SECONDS):
        assert misses(filler, key)
        delete(editor, key)
        assert stores(filler, key)
    assert misses(filler, key), "the stale value is cached"
    assert stores(filler, key)
    assert not misses(filler, key), "the next fill is not cached"


@pytest.mark.parametrize("remove", [meta_delete, binary_delete, flush])
@repeated_if_slow
def test_every_kind_of_removal_overtakes(site: Site, remove: Removal) -> None:
    assert value_after_race(site, site.learned_key(), site.connect_stranger(), remove) is None


@repeated_if_slow
def test_a_delete_overtakes_every_client_that_has_missed(site: Site) -> None:
    key, editor, clients = site.learned_key(), site.connect_stranger(), [site.connect(number) for number in range(4)]
    with within(LEASE_SECONDS):
        for client in clients:
            miss_without_waiting(client, key)
        delete(editor, key)
        assert [client.set(key, OLD) for client in clients] == [b"STORED"] * len(clients)
    assert editor.get(key) is None


@pytest.mark.parametrize("verb", ["set", "add"])
@repeated_if_slow
def test_a_late_set_removes_the_newer_item_and_a_late_add_fails(site: Site, verb: str) -> None:
    key, slow, fast, editor = site.learned_key(), site.connect(), site.connect(1), site.connect_stranger()
    with within(LEASE_SECONDS):
        assert slow.get(key) is None
        delete(editor, key)
        assert fast.get(key) is None
        assert fast.set(key, NEW) == b"STORED"
        assert [fast.get(key) for _ in range(4)] == [NEW] * 4
        reply = slow.set(key, OLD) if verb == "set" else add(slow, key, OLD)
    assert (reply, fast.get(key)) == ((b"STORED", None) if verb == "set" else (b"NOT_STORED", NEW))


@repeated_if_slow
def test_an_overtaken_fill_does_not_end_the_next_lease(site: Site) -> None:
    key, editor = site.learned_key(), site.connect_stranger()
    slow, fast, reader = (site.connect(number) for number in range(3))
    assert slow.get(key) is None
    with within(PROMPT_SECONDS):
        delete(editor, key)
        assert fast.get(key) is None
        reader.send(b"get %b\r\n" % key)
        assert slow.set(key, OLD) == b"STORED"
        early = answered([reader])
        assert fast.set(key, NEW) == b"STORED"
        value = read_value(reader)
    assert (early, value) == ([], NEW)


@pytest.mark.parametrize("remove", [delete, flush])
def test_a_flow_that_misses_removes_and_stores_through_a_pool_keeps_its_value(site: Site, remove: Removal) -> None:
    key, pool = site.learned_key(), [site.connect() for _ in range(3)]
    for reader, remover, writer in ((0, 0, 0), (0, 1, 0), (0, 0, 1), (0, 1, 1), (0, 1, 2)):
        assert pool[reader].get(key) is None
        remove(pool[remover], key)
        assert pool[writer].set(key, NEW) == b"STORED"
        assert pool[reader].get(key) == NEW, (reader, remover, writer)
        delete(pool[0], key)


@repeated_if_slow
def test_only_the_last_delete_counts(site: Site) -> None:
    def delete_twice(editor: Connection, key: bytes) -> None:
        delete(editor, key)
        delete(site.connect(), key)

    assert value_after_race(site, site.learned_key(), site.connect_stranger(), delete_twice) == OLD


def test_a_store_through_a_connection_that_has_not_missed_is_kept(site: Site) -> None:
    key, reader, writer, editor = site.learned_key(), site.connect(), site.connect(), site.connect_stranger()
    assert reader.get(key) is None
    delete(editor, key)
    assert writer.set(key, NEW) == b"STORED"
    assert reader.get(key) == NEW


@repeated_if_slow
def test_a_waiter_that_got_the_value_keeps_its_later_write(site: Site) -> None:
    key, filler, waiter, editor = site.learned_key(), site.connect(), site.connect(1), site.connect_stranger()
    with within(PROMPT_SECONDS):
        assert filler.get(key) is None
        waiter.send(b"get %b\r\n" % key)
        time.sleep(SETTLE_SECONDS)
        assert filler.set(key, OLD) == b"STORED"
        value = read_value(waiter)
    assert value == OLD
    delete(editor, key)
    assert waiter.set(key, NEW) == b"STORED"
    assert filler.get(key) == NEW


@repeated_if_slow
def test_an_unknown_pattern_and_an_exempt_prefix_are_not_overtaken(site: Site) -> None:
    for key in (new_prefix() + b"1", site.learned_key(b"exempt:")):
        assert value_after_race(site, key, site.connect_stranger()) == OLD, key


def test_a_small_add_is_never_overtaken(site: Site) -> None:
    key, client, editor = site.learned_key(), site.connect(), site.connect_stranger()
    assert client.get(key) is None
    delete(editor, key)
    assert add(client, key, OLD[:64]) == b"STORED"
    assert add(editor, key, b"other") == b"NOT_STORED"
    assert client.get(key) == OLD[:64]


def test_the_release_of_a_lock_does_not_overtake_the_next_holders_large_add(site: Site) -> None:
    key, client, holder = site.learned_key(), site.connect(), site.connect_stranger()
    assert client.get(key) is None
    assert add(holder, key, OLD) == b"STORED"
    delete(holder, key)
    assert add(client, key, NEW) == b"STORED"
    assert add(holder, key, OLD) == b"NOT_STORED"


def in_parallel(site: Site, work: Callable[[Connection], None]) -> None:
    """Runs `work` for clients that the node takes for different programs."""
    with ThreadPoolExecutor(WORKERS) as pool:
        list(pool.map(work, [site.connect_stranger(number) for number in range(WORKERS)]))


@pytest.mark.parametrize("token", [b"1", OLD], ids=["small token", "large token"])
def test_a_lock_of_get_and_add_never_has_two_holders(site: Site, token: bytes) -> None:
    key, holder = site.learned_key(), threading.Lock()

    def work(client: Connection) -> None:
        deadline = time.monotonic() + 60
        for _ in range(ROUNDS):
            while client.get(key) is not None or add(client, key, token) != b"STORED":
                assert time.monotonic() < deadline, "the lock is never free"
                time.sleep(0.001)
            is_alone, stored = holder.acquire(blocking=False), client.get(key)
            if is_alone:
                holder.release()
            delete(client, key)
            assert is_alone and stored == token

    in_parallel(site, work)


@pytest.mark.parametrize("verb", ["incr", "cas"])
def test_counters_are_exact(site: Site, verb: str) -> None:
    """All clients count in each of a throttle's windows, and create the window's key if they miss it."""
    prefix = site.learned_key()
    keys, together = [b"%b%d" % (prefix, window) for window in range(ROUNDS)], threading.Barrier(WORKERS)

    def counts(client: Connection, key: bytes) -> bool:
        words = client.ask(b"gets %b\r\n" % key, b"END\r\n").split()
        if words == [b"END"]:
            return add(client, key, b"1") == b"STORED"
        if verb == "incr":
            return client.ask_line(b"incr %b 1\r\n" % key).isdigit()
        return client.ask_line(b"cas %b 0 0 1 %b\r\n%d\r\n" % (key, words[4], int(words[5]) + 1)) == b"STORED"

    def work(client: Connection) -> None:
        for key in keys:
            together.wait(20)
            assert any(counts(client, key) for _ in range(2 * WORKERS))

    in_parallel(site, work)
    reader = site.connect()
    assert [reader.get(key) for key in keys] == [b"%d" % WORKERS] * ROUNDS


@pytest.mark.near
class TestNearNodes:
    @pytest.fixture
    def site(self, near_caches: NearCaches) -> Iterator[Site]:
        cache = near_caches.get([f"fill-wait = {RULES}"])
        with closing(Site(cache, cache.nodes, cache.cluster.nodes)) as site:
            yield site

    @repeated_if_slow
    def test_a_process_is_the_same_at_two_near_nodes_of_its_machine(self, site: Site) -> None:
        assert value_after_race(site, site.learned_key(), site.connect(1)) == OLD

    @repeated_if_slow
    def test_backed_up_keys_take_no_part(self, site: Site) -> None:
        key = site.learned_key(b"memc.sess.key.")
        assert not site.waits_for_fill(key)
        delete(site.connect(), key)
        assert value_after_race(site, key, site.connect_stranger()) == OLD
