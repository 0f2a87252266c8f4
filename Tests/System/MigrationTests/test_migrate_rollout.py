"""`kiln migrate` while both sides have clients, and when a server or the command fails."""

import contextlib
import itertools
import os
import re
import subprocess

import pytest

from blackbox import binary
from blackbox.cluster import Cluster
from blackbox.migration import Item, Migration
from blackbox.rollout import PoolClient, Rollout
from blackbox.servers import Server, kiln_binary
from blackbox.waiting import wait_until

QUICK = ("--quiet-time", "1", "--pass-interval", "0.2")
KEYS = [b"k%d" % n for n in range(600)]


def await_safe_again(run: Migration, source: PoolClient) -> None:
    """Waits for a statement that covers every command sent so far."""
    wait_until(lambda: source.get(b"none") or run.status["phase"] != "safe", "the statement is withdrawn")
    run.await_phase("safe")


def filled(pool: list[Server]) -> tuple[PoolClient, Rollout]:
    old, rollout = PoolClient(pool), Rollout(KEYS, seed=1)
    rollout.fill(old)
    return old, rollout


def test_every_kind_of_change_reaches_the_other_side(pool, kiln, stack):
    old, rollout = filled(pool)
    new = PoolClient([kiln])
    run = stack.enter_context(Migration(pool, kiln, *QUICK, output="table"))
    run.await_message("It is safe to stop")
    assert "a flush of either side empties both" in run.output
    assert "Still connected: 127.0.0.1." in run.output
    keys = iter(KEYS)
    for writer, reader in ((old, new), (new, old)):
        changed = [next(keys) for _ in range(5)]
        writer.set(changed[0], b"new")
        assert writer.ask(b"delete", changed[1]) == b"DELETED"
        assert writer.ask(b"incr", changed[2], b"1").isdigit()
        assert writer.ask(b"touch", changed[3], b"100") == b"TOUCHED"
        with (kiln if writer is new else pool[old.connections.index(old.connection(changed[4]))]).connect() as one:
            assert binary.ask(one, binary.request(binary.DELETE, changed[4])).status == 0

        def originals(reader=reader, changed=changed):
            items = reader.read(changed).items()
            return [key for key, item in items if item.value == rollout.latest[key][0] and item.ttl > 100]

        wait_until(lambda: not originals(), lambda: f"still there: {originals()}")
    assert "A client has used memcached again" in run.output
    rest = list(keys)
    assert len(old.read(rest)) == len(new.read(rest)) == len(rest)

    second = stack.enter_context(Migration(pool, kiln))
    assert second.wait() == 75 and "another `kiln migrate`" in second.errors

    rollout.flush(new)
    wait_until(lambda: not old.read(KEYS), "the flush reaches memcached")
    new.set(b"after", b"1")
    rollout.flush(old)
    wait_until(lambda: not new.get(b"after"), "the flush reaches Kiln")


def test_a_rollout_to_a_cluster_and_back_leaves_nothing_stale(pool, stack):
    cluster = stack.enter_context(Cluster([1, 1, 1]))
    old, rollout = filled(pool)
    new = PoolClient(cluster.nodes)
    for leaving, arriving, options in ((old, new, ()), (new, old, ("--back",))):
        with Migration(pool, cluster.nodes[1], *QUICK, *options) as run:
            run.await_phase("following", "safe")
            for _ in range(150):
                rollout.write(old, rollout.random.choice(KEYS[:100]))
                rollout.write(new, rollout.random.choice(KEYS[:100]))
            await_safe_again(run, leaving)
            stale, hits = rollout.stale(arriving)
            assert stale == [] and hits >= 500
            assert run.interrupt() == 0
            assert run.status["last_pass"]["deleted"] <= 100


def test_writes_to_kiln_stop_the_copying_and_cost_no_copied_item(kiln, stack):
    # Without a log, every pass finds new keys to copy.
    pool = [stack.enter_context(Server("memcached", "-t", "1", "-W"))]
    old, new = PoolClient(pool), PoolClient([kiln])
    old.write(dict.fromkeys(KEYS, Item(b"x")))
    run = stack.enter_context(Migration(pool, kiln, "--pass-interval", "0.1"))
    run.await_phase("following")
    numbers = itertools.count()

    def has_stopped() -> bool:
        old.set(b"old%d" % next(numbers), b"x")
        new.write(dict.fromkeys((b"new%d" % n for n in range(30)), Item(b"x")))
        return "no longer copied" in run.errors

    wait_until(has_stopped, lambda: f"copying stops: {run.errors}")
    assert len(new.read(KEYS)) == len(KEYS)


def test_changes_are_found_without_logs(stack):
    pool = [stack.enter_context(Server("memcached", "-t", "1", "-W"))]
    kiln = stack.enter_context(Server("kiln", "-t", "1", "-W"))
    old, rollout = filled(pool)
    new = PoolClient([kiln])
    run = stack.enter_context(Migration(pool, kiln, *QUICK))
    run.await_phase("safe")
    assert run.errors.count("refused `watch`") == 2
    for _ in range(100):
        rollout.write(old)
        rollout.write(new)
    await_safe_again(run, old)
    stale, hits = rollout.stale(new)
    assert stale == [] and hits >= 400


def test_a_log_that_drops_lines_leaves_nothing_stale(pool, kiln, stack):
    old, rollout = filled(pool)
    new = PoolClient([kiln])
    run = stack.enter_context(Migration(pool, kiln, *QUICK))
    run.await_phase("safe")
    for _ in range(100):
        rollout.write(new)

    def overflow() -> bool:
        # An idle memcached buffers about 700 lines.
        old.write(dict.fromkeys((b"burst%d" % n for n in range(10_000)), Item(b"x")))
        rollout.fill(old)
        return "has dropped lines" in run.errors

    wait_until(overflow, "a gap is reported")
    await_safe_again(run, old)
    assert rollout.stale(new)[0] == []


def test_a_terminal_shows_a_progress_bar(pool, kiln):
    filled(pool)
    screen, terminal = os.openpty()
    command = [kiln_binary(), "migrate", "--from", f"{pool[0].name},{pool[1].name}", "--server", kiln.name]
    with subprocess.Popen([*command, "--once", "--rate", "500"], stdout=terminal, stderr=terminal) as process:
        os.close(terminal)
        shown = b""
        # Reading fails once the command has closed the terminal.
        with contextlib.suppress(OSError):
            while part := os.read(screen, 4_096):
                shown += part
    os.close(screen)
    assert process.returncode == 0
    assert re.search(rb"\r\x1b\[Kcopying \[#*-+\] [\d.]+ %, \d+ of 600", shown), shown
    assert re.search(rb"The copy is verified.*copied +600", shown, re.DOTALL), shown


@pytest.mark.parametrize("writes_to_kiln", [False, True])
def test_a_killed_command_can_be_run_again(pool, kiln, stack, writes_to_kiln):
    old, rollout = filled(pool)
    new = PoolClient([kiln])
    first = stack.enter_context(Migration(pool, kiln, "--rate", "200"))
    wait_until(lambda: int(kiln.statistics()["curr_items"]) > 100, "some copies")
    first.kill()
    for _ in range(100):
        rollout.write(old)
        if writes_to_kiln:
            rollout.write(new)
    run = stack.enter_context(Migration(pool, kiln, *QUICK))
    run.await_phase("safe")
    stale, hits = rollout.stale(new)
    assert stale == []
    assert ("no more keys are copied" in run.errors) == writes_to_kiln
    assert hits > 0 if writes_to_kiln else hits == len(old.read(KEYS))


def test_a_killed_memcached_costs_its_items_and_keeps_the_move_open(pool, kiln, stack):
    _, rollout = filled(pool)
    new = PoolClient([kiln])
    run = stack.enter_context(Migration(pool, kiln))
    run.await_phase("following")
    survivors = PoolClient(pool[:1]).read(KEYS)
    pool[1].process.kill()
    run.await_message(f"the move cannot finish: {pool[1].name} is unreachable")
    assert f"lost the connection to {pool[1].name}" in run.errors
    wait_until(lambda: set(new.read(KEYS)) == set(survivors), "Kiln keeps only what can be verified")
    assert run.interrupt() == 75 and "run the command again" in run.errors

    again = stack.enter_context(Migration(pool, kiln))
    assert again.wait() == 69 and f"cannot connect to {pool[1].name}" in again.errors
    last = stack.enter_context(Migration(pool[:1], kiln, *QUICK))
    last.await_phase("safe")
    # Stopping the pool after the move deletes nothing.
    pool[0].process.kill()
    assert last.wait() == 0
    assert rollout.stale(new) == ([], len(survivors))


def test_writes_to_the_keys_of_a_killed_kiln_node_are_not_undone(pool, stack):
    cluster = stack.enter_context(Cluster([1, 1, 1]))
    old, rollout = filled(pool)
    new = PoolClient(cluster.nodes[:1])
    run = stack.enter_context(Migration(pool, cluster.nodes[0], "--quiet-time", "5"))
    wait_until(lambda: old.get(b"none") or run.status.get("phase") == "following", "the copy", 60)
    cluster.nodes[2].kill()
    for key in KEYS[:60]:
        reply = new.connection(key).set(key, b"new", ttl=Rollout.TTL)
        # After a soft answer, the application expects the previous value to be gone.
        if not reply.startswith(b"SERVER_ERROR"):
            rollout.latest[key] = (b"new", float("inf"))
        else:
            rollout.latest.pop(key)
            wait_until(lambda key=key: new.ask(b"delete", key) in (b"DELETED", b"NOT_FOUND"), "a delete")
    run.await_message(f"lost the connection to {cluster.nodes[2].name}")
    run.await_phase("safe")
    stale, hits = rollout.stale(new)
    assert stale == [] and hits > 0


def test_a_killed_kiln_node_is_refilled(pool, stack):
    cluster = stack.enter_context(Cluster([1, 1, 1]))
    old, rollout = filled(pool)
    run = stack.enter_context(Migration(pool, cluster.nodes[0], "--quiet-time", "600"))
    run.await_phase("following")
    cluster.nodes[0].kill()
    for _ in range(100):
        rollout.write(old)
    run.await_message(f"lost the connection to {cluster.nodes[0].name}")
    new = PoolClient(cluster.nodes[1:])
    expected = ([], len(old.read(KEYS)))
    wait_until(lambda: rollout.stale(new) == expected, lambda: f"{rollout.stale(new)} {run.errors}", 60)
    run.kill()

    # A key that is deleted between two runs stays deleted.
    kept = next(iter(new.read(KEYS)))
    assert new.ask(b"delete", kept) == b"DELETED"
    del rollout.latest[kept]
    again = stack.enter_context(Migration(pool, cluster.nodes[1], "--once"))
    assert again.wait() == 0, again.errors
    assert rollout.stale(new) == ([], expected[1] - 1)
