"""A sample of `make apps`: Django and PHP on three servers, of which one is killed or cut off."""

import json
import os
import subprocess
import sys

import pytest

from blackbox.network import reason_to_skip
from blackbox.servers import REPOSITORY


def play(*words):
    """Returns the finished run and its results."""
    if reason := reason_to_skip():
        pytest.skip(reason)
    command = [sys.executable, "-m", "applications", "--ways=list", "--rounds=1", "--recovery=4", "--ignore-timeouts"]
    command += words
    environment = {**os.environ, "PYTHONPATH": f"{REPOSITORY}/Benchmarks:{REPOSITORY}/Tests/Support"}
    environment["UNSAFE_FOR_TESTS_ONLY_KILN"] = "follow-quickly"
    done = subprocess.run(command, env=environment, capture_output=True, text=True, check=False)
    assert done.stdout, done.stderr
    return done, json.loads(done.stdout.splitlines()[-1])["results"]


def test_living_nodes_fail_no_application_when_the_leader_is_killed_or_cut_off():
    done, results = play("--plays=kill,cut", "--apps=django,wordpress,sessions")
    assert done.returncode == 0, done.stdout
    assert len(results["rows"]) == 2 * 3 * 2
    assert "NOT JUDGED:\n  server list: cut (1): logouts" in done.stdout
    for row in results["rows"]:
        counts = row["counts"]
        assert counts["pages"] > counts["failed pages"], row
        assert (row["forwarded"] > 0) == (row["servers"] == "kiln"), row
        assert row["forwarded"] < 0.5, row
        # The fault must have reached the clients.
        if row["play"] == "cut":
            assert counts["slow pages"] > 0, row
        elif row["application"] == "django":
            assert counts["logouts"] > 0 and counts["origin reads"] > 0, row


def test_the_run_fails_if_living_nodes_reply_with_errors():
    # The killed leader is the only voter, so the other nodes stay without a lease for longer than writes wait.
    options = ("--kiln-options=--voters 1 --follow off", "--outage=8", "--recovery=1")
    done, results = play("--plays=kill", "--apps=django,wordpress", "--servers=kiln", "--load=2", *options)
    assert done.returncode == 1, done.stdout
    assert any("SERVER_ERROR" in text for found in results["violations"].values() for text in found["kiln"])
