"""An owner checks everything that a guest sends, because the guest's own checks run on the application's machine."""

import contextlib
import select
import time

import pytest

from blackbox import guests as wire
from blackbox.cluster import Cluster
from blackbox.guests import PATIENCE_SECONDS, Fixed, Link, SecureCluster, ask, decode, store
from blackbox.waiting import wait_until
from blackbox.wire import ServerClosed

ACCOUNTS = {"shop": "prefix=shop:", "reader": "read,near", "blind": "write,near", "far": "read"}


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    flags = ("--hot-keys-policy", "shop:private=never")
    with SecureCluster(tmp_path_factory.mktemp("secure"), 1, ACCOUNTS, *flags, threads=2) as cluster:
        for key in ("secret", "shop:own", "shop:private"):
            store(cluster.nodes[0], key, b"value")
        yield cluster
        assert cluster.live(), cluster.nodes[0].log()


def assert_refused(link):
    reason = link.receive(wire.REFUSED).payload
    link.connection.read_to_end()
    return reason


@pytest.mark.parametrize("kind", [wire.REQUEST, wire.UNORDERED_READ, wire.BACKUP_READ])
def test_a_request_needs_a_clients_rights(cluster, kind):
    for account, commands in {
        "shop": [b"get secret", b"get shop:own secret", b"mg c2VjcmV0 b v", b"md secret", b"set secret 0 0 1\r\nx"],
        "reader": [b"md secret", b"set secret 0 0 1\r\nx", b"gat 1 secret"],
        "blind": [b"get secret", b"delete secret"],
    }.items():
        with Link(cluster.log_in(account), "requests") as link:
            for command in commands:
                assert link.request(command, kind).payload.startswith(b"CLIENT_ERROR"), (account, command)


def test_a_forbidden_value_that_is_too_large_deletes_nothing(cluster):
    with Link(cluster.log_in("shop"), "requests") as link:
        assert link.request(b"set secret 0 0 3000000\r\n" + bytes(3_000_000)).payload.startswith(b"CLIENT_ERROR")
    wait_until(lambda: ask(cluster.nodes[0], b"mg secret") == b"HD", "the key is still there")


def test_the_right_to_write_allows_an_owed_delete(cluster):
    with Link(cluster.log_in("blind"), "requests") as link:
        assert link.request(b"md absent").payload == b"NF\r\n"


@pytest.mark.parametrize("command", [b"flush_all", b"shutdown", b"stats", b"kiln drain n0", b"watch", b"ml job"])
def test_a_request_carries_only_commands_on_items(cluster, command):
    with Link(cluster.log_in("root"), "requests") as link, pytest.raises(ServerClosed):
        link.request(command)


def test_one_request_cannot_fill_the_owners_memory(cluster):
    owner = cluster.nodes[0]
    store(owner, "k", bytes(4_000))
    owner.reset_peak()
    before = owner.peak_resident_bytes()
    with Link(cluster.log_in("reader"), "requests") as link, contextlib.suppress(ServerClosed):
        link.send(wire.UNORDERED_READ, b"get k\r\n" * 140_000)
        link.receive(wire.REPLY, wire.NOT_EXECUTED, wire.REFUSED)
    assert owner.peak_resident_bytes() - before < 300 << 20


def test_links_with_unfinished_frames_are_closed_beyond_a_limit():
    with Cluster([1], "-m", "16") as cluster, contextlib.ExitStack() as stack:
        owner = cluster.nodes[0]
        for _ in range(60):
            link = stack.enter_context(Link(owner.connect(), "requests"))
            with contextlib.suppress(ConnectionError):
                link.connection.send(wire.HEADER.pack(1_000_000, wire.REQUEST, 0, 4, 1, 0, 0) + bytes(990_000))
        wait_until(lambda: "too many unfinished requests" in owner.log(), owner.log)


def test_a_note_gets_no_copy_outside_the_prefix_or_by_calling_a_key_hot(cluster):
    with Link(cluster.log_in("shop")) as link:
        assert list(link.hold(b"shop:own", b"secret", b"absent", b"shop:private", is_hot=True)) == [b"shop:own"]


@pytest.mark.parametrize("account", ["blind", "far"])
def test_a_session_needs_the_rights_read_and_near(cluster, account):
    with Link(cluster.log_in("root")) as allowed, Link(cluster.log_in(account), secret=allowed.secret) as link:
        wait_until(link.renew, "an answer", PATIENCE_SECONDS)
        assert link.session == 0
        allowed.hold(b"shop:own")
        link.session = allowed.session
        assert not link.fetch(b"shop:own")


ROUND = {1: 1, 2: 1, 3: Fixed(1)}
MESSAGES = {
    "fetch-outside-prefix": ("shop", "leases", wire.FETCH, {1: 1, 2: 1, 3: b"secret"}),
    "fetch-without-read": ("blind", "leases", wire.FETCH, {1: 1, 2: 1, 3: b"secret"}),
    "fetch-without-near": ("far", "leases", wire.FETCH, {1: 1, 2: 1, 3: b"secret"}),
    "renewal-on-request-link": ("root", "requests", wire.RENEWAL, {1: 1}),
    "acknowledgement-on-request-link": ("root", "requests", wire.ACKNOWLEDGED, ROUND),
    "forgotten-on-request-link": ("root", "requests", wire.FORGOTTEN, 1),
    "fill-outside-prefix": ("shop", "requests", wire.FILL_OF_KEY_AWAITED, {3: b"secret"}),
    "fill-without-read": ("blind", "requests", wire.FILL_OF_KEY_AWAITED, {3: b"secret"}),
    "fill-without-key": ("root", "requests", wire.FILL_AWAITED, Fixed(1)),
    "fill-given-up-without-read": ("blind", "requests", wire.FILL_GIVEN_UP, {1: Fixed(1), 2: 1}),
    "lease": ("root", "leases", wire.LEASE, {1: 1}),
    "invalidation": ("root", "leases", wire.INVALIDATION, ROUND),
    "copy": ("root", "leases", wire.COPY, {1: 1, 2: 1, 3: b"secret"}),
    "recall": ("root", "leases", wire.RECALL, 1),
    "hot-keys": ("root", "leases", wire.HOT_KEYS, {}),
    "inquiry": ("root", "leases", wire.INQUIRY, {1: 1}),
    "decisions": ("root", "leases", wire.DECIDED, {}),
    "fill-over": ("root", "leases", wire.FILL_OVER, {1: Fixed(1)}),
    "retained": ("root", "leases", wire.RETAINED, {1: 1, 2: 1}),
}


@pytest.mark.parametrize("name", MESSAGES)
def test_a_forbidden_message_closes_the_link(cluster, name):
    account, purpose, field, body = MESSAGES[name]
    with Link(cluster.log_in(account), purpose) as link:
        link.tell(field, body)
        assert b"does not allow" in assert_refused(link)


@pytest.mark.parametrize("kind", [wire.HELLO, wire.REPLY, wire.HAND_OFF, wire.BACKUP, wire.RESTART, wire.TABLE, 200])
def test_a_members_frame_closes_the_link(cluster, kind):
    with Link(cluster.log_in("root")) as link:
        link.send(kind, b"" if kind == wire.BACKUP else b"\x03")
        assert_refused(link)


def test_a_message_in_anothers_name_closes_the_link(cluster):
    with Link(cluster.log_in("root")) as holder, Link(cluster.log_in("root")) as link:
        link.id = holder.id
        link.tell(wire.FORGOTTEN, 1)
        assert_refused(link)


@pytest.mark.parametrize("who", ["stranger", "twin", "closed-link"])
def test_only_the_holders_own_link_shortens_a_writes_wait(cluster, who):
    key = f"shop:{who}".encode()
    store(cluster.nodes[0], key.decode(), b"old")
    with (
        Link(cluster.log_in("shop")) as holder,
        Link(cluster.log_in("shop"), secret=holder.secret if who == "twin" else "") as other,
        cluster.nodes[0].connect() as writer,
    ):
        hashed = holder.hold(key)[key]
        other.session = holder.session
        wait_until(other.renew, "an answer", PATIENCE_SECONDS)
        assert other.session != holder.session
        other.tell(wire.FORGOTTEN, holder.session)
        if who == "stranger":
            other.tell(wire.RELEASE, {1: 1 << 40, 2: holder.session, 3: hashed.to_bytes(8, "little")})
        if who == "closed-link":
            holder.connection.close()
        other.messages(wire.RETAINED)
        writer.send(b"set %b 0 0 3\r\nnew\r\n" % key)
        while who != "closed-link" and not select.select([writer.socket], [], [], 0.01)[0]:
            for invalidation in holder.messages(wire.INVALIDATION):
                other.tell(wire.ACKNOWLEDGED, invalidation)
        assert writer.read_line() != b"STORED" or time.monotonic() > holder.lease_end


def test_only_hot_keys_within_the_prefix_are_announced(cluster):
    def announced(account):
        with Link(cluster.log_in(account)) as link:
            lists = wait_until(lambda: link.messages(wire.HOT_KEYS), "an announcement")
            return {dict(decode(key))[1] for _, key in decode(lists[-1])}

    with Link(cluster.log_in("root")) as link:
        own, other = (link.hold(key)[key] for key in (b"shop:own", b"secret"))
        for key in (b"shop:own", b"secret"):
            assert ask(cluster.nodes[0], b"kiln hotkeys pin %b copies=1" % key).startswith(b"VALUE")

        def are_announced():
            # A single owner acts on pins only while a near node is connected.
            return link.renew() and {own, other} <= announced("root") and own in announced("shop")

        wait_until(are_announced, "the pins", PATIENCE_SECONDS)
        assert other not in announced("shop") and not announced("far")


@pytest.mark.parametrize("reads", [5_000, 2**62])
def test_heat_counts_only_within_the_prefix(cluster, reads):
    own = f"shop:warm{reads}"
    with Link(cluster.log_in("shop")) as link:

        def listed():
            keys = [{1: key.encode(), 2: reads, 3: reads} for key in ("foreign", own)]
            link.tell(wire.HEAT, {1: reads, 2: reads, 4: keys, 5: {1: 1, 2: reads}})
            names = [key["key"] for key in cluster.nodes[0].verb("hotkeys")["hot_keys"]]
            return own in names and names

        assert "foreign" not in wait_until(listed, "the account's own key is listed", PATIENCE_SECONDS)


def test_renewals_and_tables_are_rationed(cluster):
    with Link(cluster.log_in("shop"), "requests") as requests, Link(cluster.log_in("shop")) as leases:
        began, tables = time.monotonic(), 0
        for _ in range(500):
            leases.tell(wire.RENEWAL, {1: 1})
            requests.send(wire.TABLE)
        requests.send(wire.REQUEST)
        while (frame := requests.receive(wire.TABLE, wire.REPLY, wire.NOT_EXECUTED)).kind == wire.TABLE:
            tables += bool(frame.payload)
        answers = len(leases.messages(wire.LEASE))
        seconds = time.monotonic() - began + 2
        assert answers <= 50 * seconds and 1 <= tables <= 2 * seconds


@pytest.mark.parametrize("words", ["", "23 leases short web", "22 leases S web", "23 gossip S web", "23 leases S \x1b"])
def test_a_bad_greeting_leaves_an_ordinary_connection(cluster, words):
    with cluster.log_in("root") as connection:
        reply = connection.ask_line(f"kiln guest {words.replace('S', 's' * 32)}\r\n".encode())
        assert b"ERROR" in reply
        assert reply.endswith(b"upgrade it to Kiln 0.5.0 first") == words.startswith("22")
        assert connection.ask_line(b"mn\r\n") == b"MN"
