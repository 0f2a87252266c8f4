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
from blackbox.servers import kiln_binary
from blackbox.waiting import wait_until


@pytest.fixture(scope="module")
def pair() -> Iterator[Cluster]:
    with Cluster([1, 1]) as cluster:
        yield cluster


def begin(cluster: Cluster, number: int, *words: str) -> subprocess.Popen[str]:
    return subprocess.Popen(
        [str(kiln_binary()), "lock", "--server", cluster.nodes[number].name, *words],
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        stdin=subprocess.DEVNULL,
        text=True,
    )


def held(cluster: Cluster) -> dict[str, dict]:
    return {lock["name"]: lock for lock in cluster.nodes[0].verb("locks")["locks"]}


def test_a_command_runs_under_a_lock_and_its_exit_code_is_passed_on(pair: Cluster) -> None:
    server = ("--server", pair.nodes[1].name)
    done = run_kiln("lock", "one", *server, "--", "sh", "-c", "echo $KILN_LOCK $KILN_FENCING_TOKEN; exit 3")
    assert done.returncode == 3
    name, first = done.stdout.split()
    assert name == "one"
    again = run_kiln("lock", "one", *server, "--", "sh", "-c", "echo $KILN_FENCING_TOKEN")
    assert int(again.stdout) > int(first)
    assert "one" not in held(pair)
    assert run_kiln("lock", "one", *server, "--", "sh", "-c", "kill -9 $$").returncode == 128 + 9
    assert run_kiln("lock", "one", *server, "--", "/no/such/program").returncode == 1
    assert run_kiln("lock", "one", *server).returncode == 64


def test_it_waits_when_told_to_and_renews_meanwhile(pair: Cluster, tmp_path: Path) -> None:
    end = tmp_path / "end"
    script = f"while [ ! -e {end} ]; do sleep 0.1; done"
    holder = begin(pair, 0, "two", "--ttl", "4", "--", "sh", "-c", script)
    wait_until(lambda: "two" in held(pair), "it is held")
    before = held(pair)["two"]["token"]
    refused = run_kiln("lock", "two", "--server", pair.nodes[1].name, "--", "true")
    assert refused.returncode == 75
    assert "another client holds" in refused.stderr
    waiter = begin(pair, 1, "two", "--wait", "30", "--", "echo", "mine")
    wait_until(lambda: held(pair)["two"]["waiters"] == 1, "it waits")
    time.sleep(5)  # More than the lock's time: only renewals keep it.
    assert held(pair)["two"]["token"] == before
    shown = run_kiln("locks", "--server", pair.nodes[1].name).stdout
    assert "two" in shown
    end.touch()
    assert holder.wait(20) == 0
    assert waiter.communicate(timeout=20)[0] == "mine\n"


def test_a_command_whose_lock_is_taken_away_is_stopped(pair: Cluster, tmp_path: Path) -> None:
    mark = tmp_path / "late"
    holder = begin(pair, 0, "three", "--ttl", "3", "--", "sh", "-c", f"sleep 8; touch {mark}")
    wait_until(lambda: "three" in held(pair), "it is held")
    server = ("--server", pair.nodes[1].name)
    assert run_kiln("locks", "break", "three", *server).returncode == 0
    assert holder.wait(20) == 75
    assert "was lost" in holder.stderr.read()
    assert not mark.exists()
    assert run_kiln("locks", "break", "three", *server).returncode == 1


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
def test_on_a_terminal_all_that_the_command_has_started_ends_with_it(pair: Cluster, end: str) -> None:
    sleep = {"break": "97.31", "signal": "97.32"}[end] + str(os.getpid())
    far, near = os.openpty()
    words = ("lock", "--server", pair.nodes[0].name, "tree", "--", "sh", "-c", f"sleep {sleep}; true")
    holder = subprocess.Popen([str(kiln_binary()), *words], stdin=near, start_new_session=True)
    try:
        wait_until(lambda: len(running(sleep)) == 1, "the command's child runs")
        if end == "break":
            assert run_kiln("locks", "break", "tree", "--server", pair.nodes[1].name).returncode == 0
            assert holder.wait(20) == 75
        else:
            holder.send_signal(signal.SIGTERM)
            assert holder.wait(20) == 128 + signal.SIGTERM
        assert running(sleep) == []
        wait_until(lambda: "tree" not in held(pair), "the lock is free")
    finally:
        os.close(far)
        os.close(near)


def test_a_lock_may_last_for_hours(pair: Cluster) -> None:
    server = ("--server", pair.nodes[0].name)
    assert run_kiln("lock", "long", "--ttl", "86400", *server, "--", "sleep", "0.3").returncode == 0
    assert "long" not in held(pair)


def test_a_signal_reaches_the_command(pair: Cluster, tmp_path: Path) -> None:
    mark = tmp_path / "ready"
    script = f"trap 'exit 7' TERM; touch {mark}; while :; do sleep 0.1; done"
    holder = begin(pair, 0, "four", "--", "sh", "-c", script)
    wait_until(mark.exists, "the command runs")
    holder.send_signal(signal.SIGTERM)
    assert holder.wait(20) == 7
    wait_until(lambda: "four" not in held(pair), "it is given back")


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
