"""`kiln lock` and `kiln locks`: what somebody with a shell has of the cluster's locks."""

import os
import signal
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from blackbox.cluster import Cluster, run_kiln
from blackbox.pausing import pause, resume
from blackbox.routes import Cache, Route
from blackbox.servers import kiln_binary
from blackbox.waiting import wait_until


@pytest.fixture(scope="module")
def pair() -> Iterator[Cluster]:
    with Cluster([1, 1]) as cluster:
        yield cluster


@pytest.fixture
def cache(route: Route) -> Cache:
    return route("pair")


def begin(cluster: Cluster | Cache, number: int, *words: str) -> subprocess.Popen[str]:
    return subprocess.Popen(
        [str(kiln_binary()), "lock", "--server", cluster.nodes[number].name, *words],
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        stdin=subprocess.DEVNULL,
        text=True,
    )


def held(cache: Cache) -> dict[str, dict]:
    return {lock["name"]: lock for lock in cache.nodes[0].verb("locks")["locks"]}


def test_a_command_runs_under_a_lock_and_its_exit_code_is_passed_on(cache: Cache) -> None:
    server = ("--server", cache.nodes[1].name)
    done = run_kiln("lock", "one", *server, "--", "sh", "-c", "echo $KILN_LOCK $KILN_FENCING_TOKEN; exit 3")
    assert done.returncode == 3
    name, first = done.stdout.split()
    assert name == "one"
    again = run_kiln("lock", "one", *server, "--", "sh", "-c", "echo $KILN_FENCING_TOKEN")
    assert int(again.stdout) > int(first)
    assert "one" not in held(cache)
    assert run_kiln("lock", "one", *server, "--", "sh", "-c", "kill -9 $$").returncode == 128 + 9
    assert run_kiln("lock", "one", *server, "--", "/no/such/program").returncode == 1
    assert run_kiln("lock", "one", *server).returncode == 64


def test_it_waits_when_told_to_and_renews_meanwhile(cache: Cache, tmp_path: Path) -> None:
    end = tmp_path / "end"
    script = f"while [ ! -e {end} ]; do sleep 0.1; done"
    holder = begin(cache, 0, "two", "--ttl", "4", "--", "sh", "-c", script)
    wait_until(lambda: "two" in held(cache), "it is held")
    before = held(cache)["two"]["token"]
    refused = run_kiln("lock", "two", "--server", cache.nodes[1].name, "--", "true")
    assert refused.returncode == 75
    assert "another client holds" in refused.stderr
    waiter = begin(cache, 1, "two", "--wait", "30", "--", "echo", "mine")
    wait_until(lambda: held(cache)["two"]["waiters"] == 1, "it waits")
    time.sleep(5)  # More than the lock's time: only renewals keep it.
    assert held(cache)["two"]["token"] == before
    shown = run_kiln("locks", "--server", cache.nodes[1].name).stdout
    assert "two" in shown
    end.touch()
    assert holder.wait(20) == 0
    assert waiter.communicate(timeout=20)[0] == "mine\n"


def test_a_command_whose_lock_is_taken_away_is_stopped(cache: Cache, tmp_path: Path) -> None:
    mark = tmp_path / "late"
    holder = begin(cache, 0, "three", "--ttl", "3", "--", "sh", "-c", f"sleep 8; touch {mark}")
    wait_until(lambda: "three" in held(cache), "it is held")
    assert cache.cluster.nodes[1].run("locks", "break", "three").returncode == 0
    assert holder.wait(20) == 75
    assert "was lost" in holder.stderr.read()
    assert not mark.exists()
    assert cache.cluster.nodes[1].run("locks", "break", "three").returncode == 1


@pytest.mark.xfail_near(reason="`kiln locks` names the cache node that passed the request on", raises=AssertionError)
def test_the_list_names_the_node_that_the_holder_uses(cache: Cache) -> None:
    with cache.nodes[1].connect() as holder:
        assert holder.ask_line(b"ml named T30\r\n").startswith(b"HD ")
        (row,) = (line for line in cache.admin.run("locks").stdout.splitlines() if line.startswith("named "))
    assert ("web2" if cache.is_near else "n1") in row


def running(word: str) -> list[str]:
    """Processes that have `word` among their arguments."""
    found = []
    for folder in Path("/proc").glob("[0-9]*"):
        try:
            words = (folder / "cmdline").read_bytes().split(b"\0")
        except OSError:
            continue  # It has ended meanwhile.
        if word.encode() in words:
            found.append(folder.name)
    return found


@pytest.mark.parametrize("end", ["break", "signal"])
def test_on_a_terminal_all_that_the_command_has_started_ends_with_it(cache: Cache, end: str) -> None:
    sleep = {"break": "97.31", "signal": "97.32"}[end] + str(os.getpid())
    far, near = os.openpty()
    words = ("lock", "--server", cache.nodes[0].name, "tree", "--", "sh", "-c", f"sleep {sleep}; true")
    holder = subprocess.Popen([str(kiln_binary()), *words], stdin=near, start_new_session=True)
    try:
        wait_until(lambda: len(running(sleep)) == 1, "the command's child runs")
        if end == "break":
            assert cache.cluster.nodes[1].run("locks", "break", "tree").returncode == 0
            assert holder.wait(20) == 75
        else:
            holder.send_signal(signal.SIGTERM)
            assert holder.wait(20) == 128 + signal.SIGTERM
        assert running(sleep) == []
        wait_until(lambda: "tree" not in held(cache), "the lock is free")
    finally:
        os.close(far)
        os.close(near)


def test_a_lock_may_last_for_hours(cache: Cache) -> None:
    server = ("--server", cache.nodes[0].name)
    assert run_kiln("lock", "long", "--ttl", "86400", *server, "--", "sleep", "0.3").returncode == 0
    assert "long" not in held(cache)


def test_a_signal_reaches_the_command(cache: Cache, tmp_path: Path) -> None:
    mark = tmp_path / "ready"
    script = f"trap 'exit 7' TERM; touch {mark}; while :; do sleep 0.1; done"
    holder = begin(cache, 0, "four", "--", "sh", "-c", script)
    wait_until(mark.exists, "the command runs")
    holder.send_signal(signal.SIGTERM)
    assert holder.wait(20) == 7
    wait_until(lambda: "four" not in held(cache), "it is given back")


def test_a_lock_outlives_the_node_it_was_asked_of() -> None:
    with Cluster([1, 1, 1]) as cluster:
        number = (cluster.leader() + 1) % 3
        other = cluster.nodes[cluster.leader()]
        command = begin(cluster, number, "five", "--ttl", "4", "--", "sleep", "9")
        wait_until(lambda: other.verb("locks")["count"] == 1, "it is held")
        cluster.nodes[number].kill()
        assert command.wait(30) == 0
        wait_until(lambda: other.verb("locks")["count"] == 0, "it is given back")


def test_who_waits_for_a_lock_stands_an_election() -> None:
    with Cluster([1, 1, 1]) as cluster:
        others = cluster.nodes[1:]
        for node in others:
            pause(node.process)
        try:
            wait_until(
                lambda: cluster.nodes[0].statistics("cluster")["cluster_serve_lease_ms"] == "0", "nobody leads", 30
            )
            waiter = begin(cluster, 0, "patient", "--wait", "40", "--", "echo", "mine")
            time.sleep(2)
            assert waiter.poll() is None, waiter.communicate()
        finally:
            for node in others:
                resume(node.process)
        assert waiter.communicate(timeout=40)[0] == "mine\n"


def test_the_command_and_its_children_die_with_a_killed_kiln_lock(pair: Cluster) -> None:
    with begin(pair, 0, "killed", "--", "sh", "-c", "setsid sleep 60 & (sleep 60 &); echo running; sleep 60") as job:
        assert job.stdout is not None and job.stdout.readline() == "running\n"
        # The watcher is told of the command right after its start.
        time.sleep(0.2)
        job.kill()
        # The output ends once no process has it open.
        assert job.communicate(timeout=30)[0] == ""


def test_a_short_job_keeps_its_lock_for_the_least_time(pair: Cluster) -> None:
    def run(*options: str) -> int:
        return run_kiln("lock", "cron", *options, "--server", pair.nodes[0].name, "--", "true").returncode

    assert run("--ttl", "1", "--at-least", "600") == 0
    assert (run("--wait", "2"), run("--conflict-exit-code", "9"), run("--conflict-exit-code", "0")) == (75, 9, 0)
