"""In an outage, the replies of a near node of `kiln init` are true or errors, and it forgets no write."""

import itertools
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import pytest

from blackbox import binary
from blackbox.waiting import wait_until
from blackbox.wire import ServerClosed
from test_backups import fill, missing
from test_hiccups import paused
from test_soft_answers import figure

UNREACHABLE, UNKNOWN = b"SERVER_ERROR owner unreachable", b"SERVER_ERROR outcome unknown"
#: A write that fails after a partial reply would close its connection.
WHOLE_REPLIES = ("--partial-replies", "off")
#: The time limit for a near node to reconnect and deliver its deletes.
RECOVERY_SECONDS = 60

#: The commands that leave their item alone while it has no owner, with their replies.
SPARING = {
    "add KEY 0 0 1\r\n1": [UNREACHABLE],
    "get other\r\nadd KEY 0 0 1\r\n1": [b"END", UNREACHABLE],
    "get KEY\r\nadd KEY 0 0 1\r\n1": [b"END", b"NOT_STORED"],
    **{f"{verb} KEY 0 0 1\r\n1": [UNREACHABLE] for verb in ("replace", "append", "prepend")},
    "cas KEY 0 0 1 UNIQUE\r\n1": [UNREACHABLE],
    **{line: [UNREACHABLE] for line in ("touch KEY 5", "mg KEY T5", "incr KEY 1", "decr KEY 1", "ma KEY")},
    "gat 5 KEY": [b"END"],
    "gats 5 KEY": [b"END"],
    "mg KEY T5 v": [b"EN"],
    **{line: [] for line in ("add KEY 0 0 1 noreply\r\n1", "touch KEY 5 noreply", "incr KEY 1 noreply")},
}
#: The commands that owe a delete.
OWING = {
    "set KEY 0 0 1\r\n1": [b"NOT_STORED"],
    "ms KEY 1 q\r\n1": [b"NS"],
    **{line: [UNREACHABLE] for line in ("touch KEY -1", "gat -1 KEY", "mg KEY T-1 v")},
    **{f"{verb} KEY 0 0 1 noreply\r\n1": [] for verb in ("set", "replace", "append", "prepend")},
    "cas KEY 0 0 1 UNIQUE noreply\r\n1": [],
}
#: The deletes, which wait for an owner until the outage is five seconds old.
DELETES = {"delete KEY": [UNREACHABLE], "md KEY": [UNREACHABLE], "md KEY I": [UNREACHABLE], "delete KEY noreply": []}


@pytest.fixture(scope="module")
def cluster(recommended):
    with recommended(backups=["session:*"], threads=1) as running:
        yield running


@pytest.fixture
def near(cluster):
    node = cluster.add_near_node(*WHOLE_REPLIES)
    yield node
    node.kill()


def names(prefix, count):
    return [b"%b%d" % (prefix, number) for number in range(count)]


@contextmanager
def cut_off(cluster, near):
    """Drops a near node's packets, and lets it notice that with a read, so that no write is in flight."""
    cluster.network.isolate(near.number)
    try:
        with near.connect() as client:
            assert client.get(b"probe") is None
        yield
    finally:
        cluster.network.heal()


def await_delivery(near):
    near.await_serving()
    wait_until(lambda: figure(near, "owed_deletes") == "0", near.log, RECOVERY_SECONDS)


def found(node, keys):
    """Returns the keys that have any value."""
    hits = []
    with node.connect() as client:
        for start in range(0, len(keys), 500):
            batch = keys[start : start + 500]
            client.send(b"".join(b"mg %b\r\n" % key for key in batch))
            replies = [client.read_line() for _ in batch]
            assert set(replies) <= {b"HD", b"EN"}, set(replies)
            hits += [key for key, reply in zip(batch, replies, strict=True) if reply == b"HD"]
    return hits


def ask_meanwhile(near, requests):
    """Sends a request every 20 ms, each on a new connection, and returns the replies and the longest wait."""

    def ask(request):
        with near.connect() as client:
            began = time.monotonic()
            return client.ask_line(request), time.monotonic() - began

    with ThreadPoolExecutor(60) as pool:
        calls = []
        for request in requests:
            calls.append(pool.submit(ask, request))
            time.sleep(0.02)
    replies, waits = zip(*(call.result() for call in calls), strict=True)
    return replies, max(waits)


def test_in_a_network_gap_no_counter_is_missing_and_no_new_key_exists(cluster, near):
    counters, ids = names(b"attempts:", 6), names(b"gap:", 60)
    with near.connect() as client:
        assert {client.set(key, b"5") for key in counters} == {b"STORED"}
    cluster.network.interrupt(near.number, 2000)
    pairs = zip(itertools.cycle(counters), ids)
    replies, _ = ask_meanwhile(
        near, [line for counter, key in pairs for line in (b"incr %b 1\r\n" % counter, b"add %b 0 0 1\r\n1\r\n" % key)]
    )
    increments, adds = replies[::2], replies[1::2]
    assert UNREACHABLE in increments and UNREACHABLE in adds
    assert {reply for reply in increments if not reply.isdigit()} <= {UNREACHABLE, UNKNOWN}
    assert set(adds) <= {b"STORED", UNREACHABLE, UNKNOWN}
    await_delivery(near)
    assert figure(near, "owed_deletes_total") == "0"
    assert found(cluster.nodes[0], [key for key, reply in zip(ids, adds, strict=True) if reply == UNREACHABLE]) == []
    with cluster.nodes[0].connect() as client:
        for place, key in enumerate(counters):
            own = increments[place :: len(counters)]
            counted = 5 + sum(map(bytes.isdigit, own))
            assert counted <= int(client.get(key)) <= counted + own.count(UNKNOWN), (key, own)


class Table:
    """Commands with their expected replies, each on a stored key of its own."""

    def __init__(self, member, prefix, rows):
        self.member, self.rows = member, rows
        self.keys = dict(zip(rows, names(prefix, len(rows)), strict=True))
        with member.connect() as client:
            assert {client.set(key, b"7") for key in self.keys.values()} == {b"STORED"}
        self.before = self.items()

    def items(self):
        """Returns each key's CAS unique and time to live, or EN."""
        with self.member.connect() as client:
            return {row: client.ask_line(b"mg %b c t\r\n" % key) for row, key in self.keys.items()}

    def play(self, near):
        def ask(row):
            unique = self.before[row].split()[1].removeprefix(b"c")
            with near.connect() as client:
                client.send(row.encode().replace(b"KEY", self.keys[row]).replace(b"UNIQUE", unique) + b"\r\n")
                return client.barrier()

        with ThreadPoolExecutor(len(self.rows)) as pool:
            assert dict(zip(self.rows, pool.map(ask, self.rows), strict=True)) == self.rows

    def assert_only_the_spared_items_are_left(self):
        assert self.items() == {row: item if row in SPARING else b"EN" for row, item in self.before.items()}


def delete_in_pipelines(near, keys):
    """Deletes a third of the keys with `noreply`, a third with `q`, and the rest with quiet binary commands."""
    with near.connect() as client:
        client.send(b"".join(b"delete %b noreply\r\n" % key for key in keys[::3]))
        assert client.barrier() == []
        client.send(b"".join(b"md %b q\r\n" % key for key in keys[1::3]) + b"mn\r\n")
        assert client.read_to_end() == b""
    with near.connect() as client:
        try:
            responses = binary.drain(client, *(binary.request(binary.DELETEQ, key) for key in keys[2::3]))
        except ServerClosed:
            return
        assert [response.status for response in responses] == [binary.TEMPORARY_FAILURE] * len(keys[2::3])


def test_the_replies_and_owed_deletes_are_the_same_early_and_late_in_an_outage(cluster, near):
    member, piped = cluster.nodes[0], names(b"piped:", 300)
    early, late = Table(member, b"early:", SPARING | OWING), Table(member, b"late:", SPARING | OWING | DELETES)
    logout = Table(member, b"session:ended:", {"delete KEY": [UNREACHABLE]})
    fill(member, piped)
    with cut_off(cluster, near):
        early.play(near)
        with near.connect() as client:
            wait_until(lambda: client.ask_line(b"delete probe\r\n") == UNREACHABLE, "deletes no longer wait")
        late.play(near)
        delete_in_pipelines(near, piped)
        logout.play(near)
    await_delivery(near)
    for table in (early, late, logout):
        table.assert_only_the_spared_items_are_left()
    assert found(member, piped) == []


def test_a_client_that_leaves_while_it_waits_loses_no_delete_and_holds_no_socket(cluster, near):
    member, keys = cluster.nodes[0], names(b"left:", 2000)
    fill(member, keys)
    with cut_off(cluster, near), near.connect() as observer:
        with near.connect() as client:
            client.send(b"get session:left\r\n")
            time.sleep(0.6)  # The read is given up at its silent owner, which pauses the connection.
            client.send(b"".join(b"delete %b noreply\r\nmn\r\n" % key for key in keys))
        wait_until(lambda: observer.statistics()["curr_connections"] == "1", "the connection is closed", 30)
    await_delivery(near)
    assert found(member, keys) == []


def test_a_value_that_waited_behind_a_departed_client_s_command_replaces_no_newer_one(cluster, near):
    member = cluster.nodes[0]
    with cut_off(cluster, near):
        with near.connect() as client:
            client.send(b"set session:overtaken 0 0 1 noreply\r\n1\r\n")
            time.sleep(0.02)
            client.send(b"set overtaken 0 0 3 noreply\r\nold\r\n")
        time.sleep(0.5)
        with member.connect() as client:
            assert client.set(b"overtaken", b"new") == b"STORED"
    with near.connect() as observer:
        wait_until(lambda: observer.statistics()["curr_connections"] == "1", "the connection is closed", 30)
    await_delivery(near)
    with member.connect() as client:
        assert client.get(b"overtaken") in (b"new", None)


@pytest.mark.parametrize(
    "between",
    [b"ms behind 900000 q\r\n%b\r\n" % bytes(900_000), b"stats cluster\r\n", b"mn\r\n" * 5000],
    ids=["a large value", "a streamed reply", "local commands"],
)
def test_a_failed_quiet_write_closes_its_connection_only_after_the_commands_behind_it(cluster, near, between):
    member, keys = cluster.nodes[0], names(b"behind:", 2)
    fill(member, keys)
    with cut_off(cluster, near), near.connect() as client:
        client.send(b"md %b q I\r\n%bmd %b q I\r\n" % (keys[0], between, keys[1]))
        assert client.read_to_end() == b""
    await_delivery(near)
    assert found(member, keys) == []


def test_a_near_node_that_starts_before_its_network_owes_its_writes(cluster):
    member, machine = cluster.nodes[0], cluster.add_near_machine("booting")
    keys = replaced, deleted, logout, untouched = [b"boot:replaced", b"boot:deleted", b"session:boot", b"boot:kept"]
    fill(member, keys)
    cluster.network.isolate(machine.number)
    try:
        near = cluster.start_near_node(machine, *WHOLE_REPLIES)
        with near.connect() as client:
            client.send(b"set %b 0 0 1\r\n1\r\ndelete %b\r\ndelete %b\r\n" % (replaced, deleted, logout))
            assert client.barrier() == [b"SERVER_ERROR no serve lease"] * 3
        assert figure(near, "owed_deletes") == "3"
    finally:
        cluster.network.heal()
    await_delivery(near)
    assert found(member, keys) == [untouched]
    near.kill()


def test_the_next_process_of_a_killed_near_node_sends_its_deletes_and_spares_newer_items(cluster, near):
    member, owed, untouched = cluster.nodes[0], names(b"killed:", 40), names(b"killed:not:", 10)
    fill(member, owed + untouched)
    with cut_off(cluster, near), near.connect() as client:
        client.send(b"".join(b"set %b 0 0 1\r\n1\r\n" % key for key in owed))
        assert {client.read_line() for _ in owed} == {b"NOT_STORED"}
        near.kill()
    assert any(near.machine.state.glob("owed-deletes.*"))
    time.sleep(1.5)  # The newer items must be clearly newer than the deletes, even if the start is slow.
    fill(member, owed[:5])
    successor = cluster.start_near_node(near.machine)
    await_delivery(successor)
    assert found(member, owed + untouched) == owed[:5] + untouched
    wait_until(lambda: not any(near.machine.state.glob("owed-deletes*")), "the files are removed")
    successor.kill()


def test_a_full_ledger_flushes_the_written_prefixes_and_spares_sessions(cluster, monkeypatch):
    monkeypatch.setenv("UNSAFE_FOR_TESTS_ONLY_KILN", "small-ledger")
    member, near = cluster.nodes[0], cluster.add_near_node(*WHOLE_REPLIES)
    # The last two groups share their first letters with the sessions.
    written = [key for prefix in (b"full:page:", b"full:row:", b"sessions", b"sess:") for key in names(prefix, 100)]
    spared = names(b"session:full:", 30) + names(b"unwritten:", 30)
    fill(member, written + spared)
    with cut_off(cluster, near), near.connect() as client:
        client.send(b"".join(b"set %b 0 0 1\r\n1\r\n" % key for key in written))
        assert {client.read_line() for _ in written} == {b"NOT_STORED"}
        assert int(figure(near, "owed_delete_overflows")) > len(written) - 50

    def is_flushed():
        assert found(near, written) == []
        return found(member, written) == []

    wait_until(is_flushed, near.log, RECOVERY_SECONDS)
    assert missing(member, spared) == []
    with near.connect() as client:
        wait_until(lambda: client.set(written[-1], b"new") == b"STORED" and client.get(written[-1]), "it serves again")
    near.kill()


def test_in_a_stall_no_new_key_exists(cluster, near):
    """This test comes after those that count items, because the cluster removes the stalled node for a moment."""
    with paused(cluster.nodes[(cluster.leader() + 1) % 3]):
        replies, longest = ask_meanwhile(near, [b"add %b 0 0 1\r\n1\r\n" % key for key in names(b"message:", 75)])
    assert {b"STORED"} <= set(replies) <= {b"STORED", UNREACHABLE, UNKNOWN}
    assert longest > 0.2, "no add met the stall"
    cluster.await_ring(3)


@pytest.mark.timed
def test_a_read_of_a_backed_up_key_fails_after_a_minute(cluster, near):
    with cut_off(cluster, near), near.connect(timeout=70) as client:
        began = time.monotonic()
        assert client.ask_line(b"get session:unreachable\r\n").startswith(b"SERVER_ERROR")
        assert 55 < time.monotonic() - began < 62


@pytest.mark.timed
def test_a_busy_minute_without_network_and_a_crash_lose_no_delete_and_cost_no_other_item(recommended):
    """Each tenth of a second has 200 requests: 90 reads, the 90 fills that follow their misses, and 20 deletes."""
    with recommended(backups=["session:*"]) as cluster:
        member, other, near = cluster.nodes[0], cluster.add_near_node(), cluster.add_near_node(*WHOLE_REPLIES)
        pages, sessions = names(b"page:", 30_000), names(b"session:", 1_200)
        fill(other, pages + sessions)
        deleted, fills = [], (b"page:new:%d" % number for number in itertools.count())
        flushes = member.run("events", "--kind", "flush").stdout
        with cut_off(cluster, near):
            began = time.monotonic()
            for step in range(600):
                if step == 300:
                    assert figure(near, "owed_delete_overflows") == "0"
                    near.kill()
                    near = cluster.start_near_node(near.machine, *WHOLE_REPLIES)
                time.sleep(max(0, began + step / 10 - time.monotonic()))
                keys = [*pages[38 * step : 38 * (step + 1) : 2], sessions[2 * step]]
                lines = [b"get %b\r\nset %b 0 0 1\r\n1\r\n" % (key, key) for key in itertools.islice(fills, 90)]
                with near.connect() as client:
                    client.send(b"".join(lines + [b"delete %b\r\n" % key for key in keys]))
                    replies = client.barrier()
                assert len(replies) == 200 and not {b"STORED", b"DELETED", b"NOT_FOUND"} & set(replies), set(replies)
                deleted += keys
            assert time.monotonic() - began < 65, "the near node did not keep up"
        healed = time.monotonic()
        await_delivery(near)
        print(f"the deletes were delivered {time.monotonic() - healed:.1f} s after the network returned")
        assert figure(near, "owed_delete_overflows") == "0"
        kept = sorted({*pages, *sessions} - {*deleted})
        for reader in (member, other):
            assert sorted(found(reader, pages + sessions)) == kept
        assert found(near, deleted) == []
        events = member.run("events", "--kind", "flush").stdout.splitlines()
        new = {line for line in events[1:] if line not in flushes}
        assert new and all("a near node has crashed" in line for line in new), events
