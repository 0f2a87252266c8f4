"""Small runs of `kiln bench near`, and of the Django site through a near node."""

import json
import os
import subprocess
import sys

import pytest

from blackbox.cluster import run_kiln
from blackbox.network import reason_to_skip
from blackbox.servers import REPOSITORY

SMALL = ("--keys", "1000", "--machines", "2", "--warmup", "3000", "--operations", "200")


def bench(*words):
    """Returns the report, after checking that the exit code agrees with it."""
    done = run_kiln("bench", "near", *words, "-o", "json", timeout=300)
    assert done.stdout, done.stderr
    report = json.loads(done.stdout)
    assert done.returncode == (0 if all(report["met"].values()) else 1), done
    return report


def test_it_counts_local_reads_and_messages_and_fails_below_its_limit():
    report = bench(*SMALL, "--min-local", "100")
    assert not report["met"]["local_share"]
    assert (report["stale_reads"], report["misses"]) == (0, 0)
    assert [mix["write_share"] for mix in report["mixes"]] == [0.5, 0.2, 0.05, 0.01, 0.05, 0.5, 0.5]
    assert [mix["phase"] for mix in report["mixes"]] == [*["steady"] * 5, "rise", "after_rise"]
    *steady, rise, after = (mix["messages_per_operation"] for mix in report["mixes"])
    assert report["met"]["messages_per_operation"] == (max(*steady, after) <= 2.1)
    assert report["met"]["messages_during_rise"] == (rise <= 2.1)
    assert max(mix["shared_memory_reads"] for mix in report["mixes"]) > 0
    for mix in report["mixes"]:
        assert mix["operations"] == 400
        # Every operation that leaves its machine takes a request and a reply, and few reports are in flight.
        forwarded = 1 - mix["local_share"] * mix["reads"] / mix["operations"]
        assert mix["messages_per_operation"] >= 2 * forwarded - 0.1, mix


def test_it_times_writes_that_wait_for_holders():
    report = bench("--writes", "--operations", "3")
    counts = [report[kind]["writes"] for kind in ("unheld", "one_holder", "all_holders", "stopped_holder")]
    assert counts == [3, 3, 3, 3]
    assert report["stopped_holder"]["max_ns"] > 0 and report["meanwhile"]["writes"] > 0


@pytest.mark.parametrize("option", ["--keys=1", "--machines=0", "--zipf=nan", "--operations=0", "--min-local=101"])
def test_a_number_out_of_range_is_refused(option):
    done = run_kiln("bench", "near", option)
    assert done.returncode == 64 and option.partition("=")[0] in done.stderr


def test_django_reads_unpinned_objects_from_shared_memory():
    if reason := reason_to_skip():
        pytest.skip(reason)
    words = ["--objects=100", "--warm-up=1000", "--reads=500", "--min-share=10"]
    environment = {**os.environ, "PYTHONPATH": f"{REPOSITORY}/Benchmarks:{REPOSITORY}/Tests/Support"}
    command = [sys.executable, "-m", "applications.near", *words]
    done = subprocess.run(command, env=environment, capture_output=True, text=True, check=False, timeout=300)
    assert done.returncode == 0, done.stdout + done.stderr
    found = json.loads(done.stdout.splitlines()[-1])["results"]
    assert found["shared_memory_share"] + found["socket_share"] + found["forwarded_share"] == pytest.approx(1, abs=0.1)
