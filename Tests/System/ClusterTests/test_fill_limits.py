"""Fills under clients that hang up and under floods of absent keys. Both change a node, so each test has its own."""

import itertools
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing

import pytest

from blackbox.routes import Cache
from blackbox.servers import Server
from blackbox.wire import Connection
from fill_tools import (
    FILL_SECONDS,
    LEASE_SECONDS,
    OLD,
    PROMPT_SECONDS,
    Site,
    answered,
    delete,
    miss_without_waiting,
    repeated_if_slow,
    within,
)

BATCH_KEYS = 100
FLOOD_KEYS = 60_000
#: 25 bytes for each key of a flood, which is less than any record of it would take.
GROWTH_BYTES = 1_500_000
_LETTERS = bytes.maketrans(b"0123456789", b"abcdefghij")


@pytest.fixture(params=["standalone", pytest.param("near", marks=pytest.mark.near)])
def start_site(request: pytest.FixtureRequest) -> Iterator[Callable[[], Site]]:
    """Starts new nodes with the default settings, and stops those of the previous call."""
    with ExitStack() as running:

        def start() -> Site:
            running.close()
            if request.param == "standalone":
                node = running.enter_context(Server("kiln", "-m", "64", "-t", "1"))
                site = Site(Cache(node), [node], [node])
            else:
                cluster = running.enter_context(request.getfixturevalue("recommended")(1, threads=1))
                site = Site(Cache(cluster), [cluster.add_near_node()], cluster.nodes)
            return running.enter_context(closing(site))

        yield start


@repeated_if_slow
def test_a_client_that_hangs_up_shortens_later_waits(start_site: Callable[[], Site]) -> None:
    site = start_site()
    keys, filler, impatient = (site.learned_key(), site.learned_key()), site.connect(), site.connect()
    with within(PROMPT_SECONDS):
        assert filler.get(keys[0]) is None
        impatient.send(b"get %b\r\n" % keys[0])
        early = answered([impatient], 0.2)
        impatient.close()
    assert not early
    # The limit is now about 0.15 s, which still covers the usual fill.
    reader = site.connect()
    assert reader.ask_line(b"mn\r\n") == b"MN"
    with within(PROMPT_SECONDS):
        assert filler.get(keys[1]) is None
        reader.send(b"get %b\r\n" % keys[1])
        early = answered([reader], FILL_SECONDS / 2)
        assert reader.read_line() == b"END"
    assert not early


def flood(client: Connection, keys: Iterator[bytes], count: int) -> None:
    for _ in range(count // BATCH_KEYS):
        assert client.ask_line(b"get %b\r\n" % b" ".join(itertools.islice(keys, BATCH_KEYS))) == b"END"


@pytest.mark.parametrize("kind", ["the same pattern", "new patterns"])
@repeated_if_slow
def test_a_flood_of_absent_keys_leaves_memory_flat_and_other_keys_protected(
    start_site: Callable[[], Site], kind: str
) -> None:
    site = start_site()
    key, scanner, filler, editor = site.learned_key(), site.connect(), site.connect(), site.connect_stranger()
    if kind == "the same pattern":
        absent = (b"%b%d" % (key, number) for number in itertools.count())
    else:
        absent = ((b"%d:page" % number).translate(_LETTERS) for number in itertools.count())
    nodes = {*site.entries, *site.owners}
    flood(scanner, absent, FLOOD_KEYS)
    before = {node: node.resident_bytes() for node in nodes}
    flood(scanner, absent, FLOOD_KEYS)
    growth = {node.name: node.resident_bytes() - before[node] for node in nodes}
    assert max(growth.values()) < GROWTH_BYTES, growth

    assert site.waits_for_fill(key)
    delete(editor, key)
    with within(LEASE_SECONDS):
        assert filler.get(key) is None
        # A second reader shows that the key is popular, so its lease outlasts those of the flood.
        miss_without_waiting(editor, key)
        flood(scanner, absent, FLOOD_KEYS // 5)
        delete(editor, key)
        assert filler.set(key, OLD) == b"STORED"
    assert filler.get(key) is None
