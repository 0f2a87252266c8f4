"""`kiln migrate --once` and `--dry-run`: what is copied, what is left out, and what is refused."""

import base64
import contextlib
import json
import time

import pytest

from blackbox import binary
from blackbox.certificates import tls_options
from blackbox.cluster import Cluster, run_kiln
from blackbox.migration import Item, Migration, read_items, write_items
from blackbox.pausing import pause, resume
from blackbox.rollout import PoolClient
from blackbox.servers import LOGIN, Server
from blackbox.waiting import wait_until


def migrate(pool, kiln, *options):
    names = ",".join(server.name for server in pool)
    return run_kiln("migrate", "--from", names, "--server", kiln.name, *options, timeout=90)


def once(pool, kiln, *options):
    done = migrate(pool, kiln, "--once", "-o", "json", *options)
    assert done.returncode == 0, done.stderr
    return json.loads(done.stdout), done.stderr


def test_items_arrive_with_their_flags_and_never_a_longer_ttl(pool, kiln):
    ttls = [-1, 600, 86_400, int(time.time()) + 40 * 86_400]
    items = {b"k%d" % n: Item(b"v%d" % n * (n % 50), n * 4_000_000, ttls[n % 4]) for n in range(1_000)}
    old = PoolClient(pool)
    old.write(items)
    for server, other in zip(pool, (b"1", b"2"), strict=True):
        write_items(server.connect(), {b"equal": Item(b"x"), b"different": Item(other)})
    report, _ = once(pool, kiln)
    assert (report["phase"], report["left_out"]["conflicting"]) == ("done", 1)
    new = PoolClient([kiln])
    before, copies, after = old.read(list(items)), new.read(list(items)), old.read(list(items))
    assert {key: item[:2] for key, item in copies.items()} == {key: item[:2] for key, item in items.items()}
    for key, copy in copies.items():
        # A TTL of over 30 days is sent as a date, which can cost a third second.
        assert after[key].ttl - 3 <= copy.ttl <= before[key].ttl, key
        assert (copy.ttl == -1) == (items[key].ttl == -1)
    assert (new.get(b"equal"), new.get(b"different")) == (b"x", None)
    assert [server.statistics()["delete_hits"] for server in pool] == ["0", "0"]

    again, _ = once(pool, kiln)
    assert (again["copied"], again["matched"]) == (0, 1_001)


def test_a_finished_move_is_not_repeated_once_clients_have_written(pool, kiln) -> None:
    PoolClient(pool).write({b"old": Item(b"1")})
    once(pool, kiln)
    new = PoolClient([kiln])
    new.set(b"new", b"2")
    again = migrate(pool, kiln, "--once")
    assert again.returncode == 78 and "this move is done" in again.stderr, again.stderr
    assert (new.get(b"old"), new.get(b"new")) == (b"1", b"2")
    once(pool, kiln, "--delete-existing")
    assert new.get(b"new") is None


def test_the_leftovers_of_a_failover_are_not_copied(pool, kiln) -> None:
    keys = [b"user:%d" % (n * 7919) for n in range(1_000)]
    PoolClient(pool).write(dict.fromkeys(keys[100:], Item(b"new")))
    PoolClient(pool[::-1]).write(dict.fromkeys(keys[:100], Item(b"stale")))
    assert once(pool, kiln)[0]["left_out"]["conflicting"] == 100
    assert set(PoolClient([kiln]).read(keys)) == set(keys[100:])


def delay_ticks(server, fraction):
    """Makes memcached's clock tick this late in each second: its timer starts anew when it is overdue."""
    pause(server.process)
    time.sleep(1 + (fraction - time.monotonic()) % 1)
    resume(server.process)


def test_no_copy_outlives_its_original_when_memcacheds_clock_catches_up(pool, kiln):
    old, new = PoolClient(pool[:1]), PoolClient([kiln])
    keys = [b"k%d" % n for n in range(200)]
    old.write(dict.fromkeys(keys, Item(b"x", 0, 600)))
    delay_ticks(pool[0], 0.85)
    once(pool[:1], kiln, "--rate", "200")
    delay_ticks(pool[0], 0.01)
    for _ in range(20):
        originals, copies = old.read(keys), new.read(keys)
        assert [key for key in keys if copies[key].ttl > originals[key].ttl] == []
        time.sleep(0.05)


def test_a_wrong_address_deletes_nothing(pool, kiln):
    ours, other, new = pool[0].connect(), pool[1].connect(), kiln.connect()
    for connection, key in ((ours, b"ours"), (other, b"other"), (new, b"new")):
        assert connection.set(key, b"1") == b"STORED"

    def assert_refused(servers, holder, *options):
        done = migrate(servers, kiln, "--once", *options)
        assert done.returncode == 78 and f"{holder.name} already holds items" in done.stderr, done.stderr

    assert_refused(pool[:1], kiln)
    assert new.get(b"new") == b"1"
    once(pool[:1], kiln, "--delete-existing")
    assert_refused(pool[1:], kiln)
    assert_refused(pool, pool[1], "--back")
    assert (new.get(b"new"), new.get(b"ours"), other.get(b"other")) == (None, b"1", b"1")

    assert new.ask_line(b"flush_all\r\n") == b"OK"
    assert once(pool, kiln)[0]["copied"] == 2
    # A server may be left out, and listed again.
    once(pool[:1], kiln)
    assert once(pool, kiln)[0]["copied"] == 1

    done = run_kiln("migrate", "--from", f"{pool[0].name},localhost:{pool[0].port}", "--server", kiln.name)
    assert done.returncode == 78 and f"is the same server as {pool[0].name}" in done.stderr


def test_large_values_binary_keys_and_stale_items(stack):
    old = stack.enter_context(Server("memcached", "-t", "1", "-I", "4m"))
    kiln = stack.enter_context(Server("kiln", "-t", "1", "--wildcard-delete"))
    source, target, long_key = old.connect(), kiln.connect(), b"\n" * 200
    values = {b"a b\r\n\0": b"1", "é".encode() * 125: b"2", long_key: b"3", b"large": b"x" * 2_000_000}
    values |= {b"fits": b"\r\n" * 500_000, b"star:1": b"4"}
    for server, stored in ((old, values), (kiln, {long_key: b"stale", b"large": b"stale", b"star:*": b"stale"})):
        with server.connect() as connection:
            for key, value in stored.items():
                assert binary.ask(connection, binary.store(binary.SET, key, value)).status == 0
    assert source.set(b"invalid", b"5") == b"STORED"
    assert source.ask_line(b"md invalid I\r\n") == b"HD"

    plan = json.loads(migrate([old], kiln, "--dry-run", "-o", "json").stdout)
    assert (plan["keys"], plan["too_large"], plan["long_binary_key"], plan["kiln_items"]) == (7, 1, 1, 3)
    assert [client["connections"] for client in plan["clients"]] == [1]
    assert target.get(b"large") == b"stale"

    assert target.ask_line(b"delete large\r\n") == b"DELETED"
    report, errors = once([old], kiln, "--delete-existing")
    assert "larger than Kiln's -I" in errors and "binary keys over 186 bytes" in errors
    assert report["left_out"]["too_large"] == 1
    with kiln.connect() as connection:
        keys = [*values, b"star:*", b"invalid"]
        found = {key: binary.ask(connection, binary.request(binary.GET, key)) for key in keys}
    copied = {key: reply.value for key, reply in found.items() if reply.status == 0}
    assert copied == {key: value for key, value in values.items() if key not in (long_key, b"large")}
    assert target.ask_line(b"mg %b b\r\n" % base64.b64encode(b"a b\r\n\0")) == b"HD"
    # The right to refresh the stale item is still there for a client to win.
    assert b" W" in source.ask_line(b"mg invalid c\r\n")


def test_a_small_kiln_gets_the_most_recently_used_items(stack):
    old = stack.enter_context(Server("memcached", "-t", "1"))
    kiln = stack.enter_context(Server("kiln", "-t", "1", "-m", "16"))
    source = old.connect()
    write_items(source, {b"cold%d" % n: Item(b"x" * 10_000) for n in range(2_500)})
    second = source.statistics()["time"]
    wait_until(lambda: source.statistics()["time"] != second, "memcached's clock ticks")
    hot = {b"hot%d" % n: Item(b"y" * 10_000) for n in range(200)}
    write_items(source, hot)
    plan = json.loads(migrate([old], kiln, "--dry-run", "-o", "json").stdout)
    report, errors = once([old], kiln)
    assert "Kiln is full" in errors
    assert report["left_out"]["no_room"] == pytest.approx(plan["no_room"], rel=0.25)
    assert read_items(kiln.connect(), list(hot)) == hot


def test_a_dry_run_counts_backed_up_items_twice(stack):
    old = stack.enter_context(Server("memcached", "-t", "1"))
    kiln = stack.enter_context(Cluster([1, 1])).nodes[0]
    write_items(old.connect(), {b"%c:%d" % (kind, n): Item(b"x" * 1_000) for kind in b"ab" for n in range(100)})

    def needed_bytes():
        return json.loads(migrate([old], kiln, "--dry-run", "-o", "json").stdout)["needed_bytes"]

    plain = needed_bytes()
    assert run_kiln("backup", "a:*", "--wait", "--server", kiln.name, timeout=60).returncode == 0
    assert needed_bytes() == pytest.approx(plain * 1.5, rel=0.01)


def test_keys_that_clients_write_or_delete_in_kiln_are_left_alone(pool, kiln, stack):
    old, new = PoolClient(pool), PoolClient([kiln])
    keys = [b"k%d" % n for n in range(300)]
    old.write(dict.fromkeys(keys, Item(b"old")))
    started = time.monotonic()
    run = stack.enter_context(Migration(pool, kiln, "--once", "--rate", "100"))
    wait_until(lambda: int(kiln.statistics()["curr_items"]) > 2, "the first copies")
    written, deleted = keys[:20], keys[20:40]
    for key in written:
        new.set(key, b"new")
    replies = [new.ask(b"delete", key) for key in deleted]
    assert run.wait() == 0, run.errors
    assert time.monotonic() - started > 2, "the rate is not limited"
    assert new.read(keys) == dict.fromkeys(keys[40:], Item(b"old")) | dict.fromkeys(written, Item(b"new")), replies


def test_a_dump_that_fills_the_socket_does_not_block_a_busy_memcached(kiln, stack):
    """memcached 1.6.18 holds an item lock while its dump waits, which can block the thread of the command's link."""
    old = stack.enter_context(Server("memcached", "-t", "1"))
    source = old.connect()
    keys = [b"%d" % n for n in range(250_000)]
    write_items(source, dict.fromkeys(keys, Item(b"x")))
    run = stack.enter_context(Migration([old], kiln, "--rate", "1"))

    def has_begun():
        states = list(source.statistics("conns").values())
        return states.count("conn_watch") == 2 or run.status.get("phase") == "copying"

    wait_until(has_begun, "the dump begins")
    pause(run.process)
    reads = b"".join(b"mg %d q\r\n" % n for n in range(10_000)) + b"mn\r\n"
    with old.connect(timeout=0.5) as client, contextlib.suppress(TimeoutError):
        while client.statistics()["lru_crawler_running"] == "1":
            client.ask(reads, b"MN\r\n")
    resume(run.process)
    run.await_phase("copying", "reconnecting")
    assert (run.status["listed"], run.errors) == (len(keys), "")


def test_tls_and_logins_on_both_sides(stack, authority, identity, users, tmp_path):
    protected = {"context": authority.context(), "login": LOGIN}
    flags = ("-t", "1", *tls_options(identity), "-Y", str(users))
    old, kiln = (stack.enter_context(Server(kind, *flags, **protected)) for kind in ("memcached", "kiln"))
    items = {b"k%d" % n: Item(b"x" * n * 10) for n in range(300)}
    source = old.connect()
    for key, item in items.items():
        assert source.set(key, item.value) == b"STORED"
    user, password = LOGIN.decode().split(" ")
    (tmp_path / "password").write_text(password)
    options = ["--ca-file", str(authority.certificate), "--user", user, "--password-file", str(tmp_path / "password")]
    for_pool = [word.replace("--", "--from-") if word.startswith("--") else word for word in options]
    done = migrate([old], kiln, "--once", *options, *for_pool[:2])
    assert done.returncode == 1 and "--from-user" in done.stderr
    run = stack.enter_context(Migration([old], kiln, "--quiet-time", "1", *options, *for_pool))
    run.await_phase("safe")
    assert read_items(kiln.connect(), list(items)) == items


@pytest.mark.parametrize(
    ("flags", "message"),
    [(("-X",), "has dumps disabled"), (("-o", "no_lru_crawler"), "has dumps disabled"), (("-C",), "without CAS")],
)
def test_a_pool_that_cannot_be_verified_is_refused_before_anything_changes(stack, kiln, flags, message):
    old = stack.enter_context(Server("memcached", "-t", "1", *flags))
    assert old.connect().set(b"k", b"v") == b"STORED"
    done = migrate([old], kiln)
    assert done.returncode == 78 and f"{old.name} " in done.stderr and message in done.stderr
    assert kiln.statistics()["cmd_set"] == "0"


def test_mistaken_addresses_and_options_are_refused(pool, kiln):
    for old, new, options, code, message in [
        ([kiln], kiln, (), 78, "is a Kiln node"),
        (pool[:1], pool[1], (), 78, "is not a Kiln node"),
        (pool[:1] * 2, kiln, (), 64, "names a server twice"),
        (pool, kiln, ("--rate", "0"), 64, "--rate must be"),
        (pool, kiln, ("--quiet-time", "nan"), 64, "--quiet-time"),
        (pool, kiln, ("--from-user", "bob"), 64, "--from-password-file"),
    ]:
        done = migrate(old, new, *options)
        assert (done.returncode, message in done.stderr) == (code, True), done.stderr


def test_an_account_that_may_not_delete_is_refused_before_anything_is_copied(stack, pool, tmp_path, monkeypatch):
    monkeypatch.setenv("KILN_PASSWORD", "secret")
    users = tmp_path / "users"
    users.write_text(run_kiln("auth", "hash", "bob", "--rights", "read,write,stats").stdout)
    users.chmod(0o600)
    kiln = stack.enter_context(Server("kiln", "-t", "1", "-Y", str(users), login=b"bob secret"))
    assert pool[0].connect().set(b"k", b"v") == b"STORED"
    run = stack.enter_context(Migration(pool, kiln, "--user", "bob"))
    wait_until(lambda: run.process.poll() is not None or run.status.get("copied"), "an exit or a copy")
    assert kiln.connect().get(b"k") is None
    assert run.wait() == 1 and "needs the rights" in run.errors
