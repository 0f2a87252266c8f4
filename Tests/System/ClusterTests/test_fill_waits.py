"""With nothing configured, the first client that misses a key fills it, and the others wait for the value."""

import re
import time
import urllib.request
from collections import Counter
from collections.abc import Callable, Sequence
from typing import NamedTuple

import pytest

from blackbox import binary
from blackbox.servers import Server
from blackbox.timing import Timing
from blackbox.waiting import wait_until
from blackbox.wire import Connection
from fill_tools import (
    FILL_SECONDS,
    LEASE_SECONDS,
    NEW,
    OLD,
    PROMPT_SECONDS,
    SETTLE_SECONDS,
    Site,
    add,
    answered,
    delete,
    new_prefix,
    read_value,
    repeated_if_slow,
    within,
)

CROWD = 9
NOOP = binary.request(binary.NOOP)


def meta_value(client: Connection) -> bytes | None:
    return None if client.read_line() == b"EN" else client.read_line()


def quiet_meta_value(client: Connection) -> bytes | None:
    lines = client.read_until(b"MN\r\n").split(b"\r\n")
    return lines[1] if len(lines) > 2 else None


def binary_value(client: Connection) -> bytes | None:
    response = binary.read(client)
    return None if response.status == binary.NOT_FOUND else response.value


def quiet_binary_value(client: Connection) -> bytes | None:
    value = None
    while (response := binary.read(client)).opcode != binary.NOOP:
        value = response.value
    return value


def binary_set(client: Connection, key: bytes, value: bytes) -> None:
    assert binary.ask(client, binary.store(binary.SET, key, value)).status == 0


def meta_set(client: Connection, key: bytes, value: bytes) -> None:
    assert client.ask_line(b"ms %b %d\r\n%b\r\n" % (key, len(value), value)) == b"HD"


def text_set(client: Connection, key: bytes, value: bytes) -> None:
    assert client.set(key, value) == b"STORED"


def text_add(client: Connection, key: bytes, value: bytes) -> None:
    assert add(client, key, value) == b"STORED"


class Style(NamedTuple):
    """How a client library reads and stores a key. `ending` is sent after the request, in a separate write."""

    request: Callable[[bytes], bytes]
    reply: Callable[[Connection], bytes | None]
    store: Callable[[Connection, bytes, bytes], None]
    ending: bytes = b""


STYLES = {
    "get": Style(lambda key: b"get %b\r\n" % key, read_value, text_set),
    "get and add": Style(lambda key: b"get %b\r\n" % key, read_value, text_add),
    "gets": Style(lambda key: b"gets %b\r\n" % key, read_value, text_set),
    "get of 3 keys": Style(lambda key: b"get no-logo %b no-footer\r\n" % key, read_value, text_set),
    "mg": Style(lambda key: b"mg %b v f\r\n" % key, meta_value, meta_set),
    "quiet mg": Style(lambda key: b"mg no-logo v q\r\nmg %b v q\r\nmn\r\n" % key, quiet_meta_value, meta_set),
    "binary": Style(lambda key: binary.request(binary.GET, key), binary_value, binary_set),
    "quiet binary": Style(
        lambda key: binary.request(binary.GETKQ, key) + binary.request(binary.GETKQ, b"no-logo") + NOOP,
        quiet_binary_value,
        binary_set,
    ),
    "quiet binary, late noop": Style(
        lambda key: binary.request(binary.GETKQ, key), quiet_binary_value, binary_set, NOOP
    ),
}


@pytest.mark.parametrize("name", STYLES)
@repeated_if_slow
def test_a_stampede_causes_one_query(site: Site, name: str) -> None:
    style, key = STYLES[name], site.learned_key()
    crowd = [site.connect(number) for number in range(CROWD)]
    with within(PROMPT_SECONDS):
        for client in crowd:
            client.send(style.request(key))
        if style.ending:
            time.sleep(SETTLE_SECONDS)
            for client in crowd:
                client.send(style.ending)
        filler = answered(crowd, 20)[0]
        first = style.reply(filler)
        time.sleep(SETTLE_SECONDS)
        style.store(filler, key, NEW)
        others = [style.reply(client) for client in crowd if client is not filler]
    assert (first, others) == (None, [NEW] * (CROWD - 1))


@repeated_if_slow
def test_a_get_of_several_keys_returns_hits_and_fills_in_order(site: Site) -> None:
    first, last, present = site.learned_key(), site.learned_key(), new_prefix()
    filler, reader = site.connect(), site.connect(1)
    text_set(filler, present, b"here")
    with within(PROMPT_SECONDS):
        assert filler.ask(b"get %b %b\r\n" % (first, last), b"END\r\n") == b"END\r\n"
        reader.send(b"get %b %b %b\r\n" % (first, present, last))
        time.sleep(SETTLE_SECONDS)
        text_set(filler, last, b"last")
        text_set(filler, first, b"first")
        reply = reader.read_until(b"END\r\n")
    items = ((first, b"first"), (present, b"here"), (last, b"last"))
    assert reply == b"".join(b"VALUE %b 0 %d\r\n%b\r\n" % (key, len(value), value) for key, value in items) + b"END\r\n"


@repeated_if_slow
def test_nobody_waits_until_a_fill_has_been_seen(site: Site) -> None:
    key = new_prefix() + b"1"
    assert not site.waits_for_fill(key)
    delete(site.connect(), key)
    assert site.waits_for_fill(key)


@repeated_if_slow
def test_a_fill_protects_its_pattern_and_prefix_at_every_owner(site: Site) -> None:
    prefix = site.learned_key().removesuffix(b"1")
    time.sleep(0.3)  # The owners tell each other, and any probe of ours would teach them too.
    for ending in (b"2", b"77", b"a3f9", b"4096", b"front", b"about"):
        assert site.waits_for_fill(prefix + ending), ending
    assert not site.waits_for_fill(new_prefix() + b"1")


@repeated_if_slow
def test_a_wait_for_a_hanging_filler_ends_in_a_miss(site: Site, timing: Timing) -> None:
    key, filler, reader = site.learned_key(), site.connect(), site.connect(1)
    start = time.monotonic()
    assert filler.get(key) is None
    with within(timing.pick(idle=0.5, loaded=LEASE_SECONDS / 2)):
        assert reader.get(key) is None
    assert time.monotonic() - start > PROMPT_SECONDS


@repeated_if_slow
def test_the_wait_for_a_fast_pattern_is_short(site: Site) -> None:
    with within(0.06):
        key = site.learned_key(seconds=0.01)
    filler, reader = site.connect(), site.connect(1)
    assert filler.get(key) is None
    with within(PROMPT_SECONDS):
        assert reader.get(key) is None


@repeated_if_slow
def test_nobody_waits_for_a_fill_that_cannot_end_in_time(site: Site) -> None:
    assert not site.waits_for_fill(site.learned_key(seconds=0.7))


@pytest.mark.parametrize("pause", [0, SETTLE_SECONDS], ids=["pipelined", "sent later"])
@repeated_if_slow
def test_a_wait_does_not_hold_up_a_shared_connection(site: Site, pause: float) -> None:
    key, present, filler, shared = site.learned_key(), new_prefix(), site.connect(), site.connect(1)
    text_set(filler, present, b"here")
    first, second = b"get %b\r\n" % key, b"get %b\r\n" % present
    with within(PROMPT_SECONDS):
        assert filler.get(key) is None
        shared.send(first if pause else first + second)
        was_waiting = not pause or not answered([shared], pause)
        shared.send(second if pause else b"")
        values = read_value(shared), read_value(shared)
    assert was_waiting and values == (None, b"here")


@repeated_if_slow
def test_a_connection_that_holds_a_lease_never_waits(site: Site) -> None:
    keys, clients = (site.learned_key(), site.learned_key()), (site.connect(), site.connect(1))
    with within(PROMPT_SECONDS):
        # Each client reads its own key again, and then the key that the other one fills.
        for order in (keys, keys, keys[::-1]):
            assert [client.get(key) for client, key in zip(clients, order, strict=True)] == [None, None]


@repeated_if_slow
def test_one_waiter_takes_over_from_a_closed_filler(site: Site) -> None:
    key, filler, crowd = site.learned_key(), site.connect(), [site.connect(number) for number in range(4)]
    with within(PROMPT_SECONDS):
        assert filler.get(key) is None
        for client in crowd:
            client.send(b"get %b\r\n" % key)
        early = answered(crowd)
        filler.close()
        heir = answered(crowd, 20)[0]
        first = read_value(heir)
        time.sleep(SETTLE_SECONDS)
        text_set(heir, key, NEW)
        others = [read_value(client) for client in crowd if client is not heir]
    assert (early, first, others) == ([], None, [NEW] * 3)


@repeated_if_slow
def test_a_store_through_another_connection_ends_the_wait(site: Site) -> None:
    key, filler, reader, writer = site.learned_key(), site.connect(), site.connect(1), site.connect_stranger()
    with within(PROMPT_SECONDS):
        assert filler.get(key) is None
        reader.send(b"get %b\r\n" % key)
        time.sleep(SETTLE_SECONDS)
        text_set(writer, key, NEW)
        value = read_value(reader)
    assert value == NEW


@repeated_if_slow
def test_a_key_that_is_never_stored_stops_being_waited_for(site: Site) -> None:
    key, clients = site.learned_key(), [site.connect(number) for number in range(6)]
    with within(LEASE_SECONDS / 2):
        assert [client.get(key) for client in clients[:2]] == [None] * 2
    time.sleep(LEASE_SECONDS)
    with within(PROMPT_SECONDS):
        assert [client.get(key) for client in clients] == [None] * len(clients)
    site.cache.warm(key)
    # The key's pattern stays protected, and a value that arrives after all is seen everywhere.
    assert site.waits_for_fill(key + b"0")
    text_set(site.connect_stranger(), key, NEW)
    assert [client.get(key) for client in clients] == [NEW] * len(clients)


@pytest.mark.parametrize("loss", ["delete", "close"])
@repeated_if_slow
def test_three_lost_leases_stop_the_waiting_until_a_fill_is_kept(site: Site, loss: str) -> None:
    key, editor = site.learned_key(), site.connect_stranger()
    for _ in range(3):
        filler = site.connect()
        assert filler.get(key) is None
        if loss == "delete":
            delete(editor, key)
        else:
            filler.close()
            time.sleep(SETTLE_SECONDS)
    with within(LEASE_SECONDS):
        has_waited = site.waits_for_fill(key)
    assert not has_waited
    delete(editor, key)
    assert site.waits_for_fill(key)


@repeated_if_slow
def test_a_fill_wait_of_zero_exempts_a_prefix(site: Site) -> None:
    assert not site.waits_for_fill(site.learned_key(b"exempt:"))


def test_fill_wait_allows_a_longer_wait_before_any_fill(site: Site) -> None:
    key, filler, reader = b"patient:" + new_prefix(), site.connect(), site.connect(1)
    assert filler.get(key) is None
    reader.send(b"get %b\r\n" % key)
    assert not answered([reader], 0.6)
    text_set(filler, key, NEW)
    assert read_value(reader) == NEW


def statistic(nodes: Sequence[Server], name: str) -> int:
    return sum(int(node.statistics()[f"kiln_{name}"]) for node in nodes)


def metric(nodes: Sequence[Server], name: str) -> int:
    total = 0
    for node in nodes:
        with urllib.request.urlopen(f"http://127.0.0.1:{node.http_port}/metrics", timeout=20) as answer:
            (value,) = re.findall(rf"(?m)^kiln_{name}_total (\d+)$", answer.read().decode())
        total += int(value)
    return total


@repeated_if_slow
def test_leases_waits_and_overtaken_fills_are_counted(site: Site) -> None:
    places = {
        "fill_leases": site.owners,
        "fills_overtaken": site.owners,
        "fill_refreshes": site.owners,
        "fill_waits": site.entries,
        "fill_waits_unfilled": site.entries,
    }

    def counts() -> Counter[str]:
        return Counter({name: statistic(nodes, name) for name, nodes in places.items()})

    key, filler, reader, editor = site.learned_key(), site.connect(), site.connect(1), site.connect_stranger()
    time.sleep(0.25)  # Counts are published every 100 ms.
    before = counts()
    assert site.waits_for_fill(key)
    delete(editor, key)
    with within(FILL_SECONDS):
        assert filler.get(key) is None
        reader.send(b"get %b\r\n" % key)
    with within(LEASE_SECONDS / 2):
        assert read_value(reader) is None
        delete(editor, key)
        text_set(filler, key, OLD)
    expected = Counter(fill_leases=2, fill_waits=2, fill_waits_unfilled=1, fills_overtaken=1)
    wait_until(lambda: counts() - before == expected, lambda: f"{expected}, not {counts() - before}", 5)
    if not site.cache.is_near:
        totals = counts()
        wait_until(lambda: all(metric(nodes, name) == totals[name] for name, nodes in places.items()), "equal metrics")
