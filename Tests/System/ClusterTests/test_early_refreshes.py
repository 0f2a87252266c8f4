"""A fill that is too slow to wait for starts before its item expires."""

import time

from blackbox.waiting import wait_until
from fill_tools import NEW, OLD, Site, add, repeated_if_slow, within

SLOW_SECONDS = 0.6
TTL_SECONDS = 4
#: One reader gets its miss 1.5 fill times before the expiry. This leaves room for the checks that follow.
MARGIN_SECONDS = 0.6


def refreshes(site: Site) -> int:
    return sum(int(node.statistics()["kiln_fill_refreshes"]) for node in site.owners)


@repeated_if_slow
def test_one_reader_refreshes_a_contended_item_while_the_others_hit(site: Site) -> None:
    first = site.learned_key(seconds=SLOW_SECONDS)
    uncontended, added, touched, key = (b"%b%d" % (first, number) for number in range(4))
    filler, rival, readers = site.connect(), site.connect(1), [site.connect(number) for number in range(3)]
    time.sleep(0.3)  # The owners tell each other of the pattern.
    with within(SLOW_SECONDS + 0.2):
        assert [filler.get(one) for one in (uncontended, added, touched, key)] == [None] * 4
        assert [rival.get(one) for one in (added, touched, key)] == [None] * 3
        time.sleep(SLOW_SECONDS)
        # If these three were refreshed too, their turn would come before that of `key`.
        assert filler.set(uncontended, OLD, ttl=TTL_SECONDS) == b"STORED"
        assert add(filler, added, OLD, TTL_SECONDS) == b"STORED"
        assert filler.set(touched, OLD, ttl=TTL_SECONDS) == b"STORED"
        assert filler.ask_line(b"touch %b 60\r\n" % touched) == b"TOUCHED"
        stored = time.monotonic()
        assert filler.set(key, OLD, ttl=TTL_SECONDS) == b"STORED"
    before = refreshes(site)
    with within(TTL_SECONDS / 3):
        # The rest of the test runs against the copies of near nodes.
        assert [reader.get(key) for reader in readers * 3] == [OLD] * 9

    refresher = None
    while refresher is None:
        with within(MARGIN_SECONDS / 2):
            time.sleep(0.02)
            refresher = next((reader for reader in readers if reader.get(key) is None), None)
    age = time.monotonic() - stored
    with within(MARGIN_SECONDS / 2):
        others = [reader.get(key) for reader in readers * 3 if reader is not refresher]
        unaffected = [readers[0].get(one) for one in (uncontended, added, touched)]
    assert others == [OLD] * 6
    assert unaffected == [OLD] * 3
    assert age > TTL_SECONDS * 2 / 3 - 1, "the refresh is earlier than a third of the TTL and the clock's second allow"

    assert refresher.set(key, NEW, ttl=TTL_SECONDS) == b"STORED"
    assert [reader.get(key) for reader in readers] == [NEW] * 3
    wait_until(lambda: refreshes(site) == before + 1, "one refresh is counted")
