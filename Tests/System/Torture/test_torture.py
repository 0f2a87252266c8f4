"""A short torture of real nodes; `make torture` is the long one."""

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

from blackbox.network import reason_to_skip
from blackbox.servers import kiln_binary


def torture(folder: Path, *arguments: str) -> str:
    """Runs a torture of three nodes in which every answer has to be explained, and returns its output."""
    reason = reason_to_skip()
    if reason:
        pytest.skip(reason)
    driver = Path(__file__).with_name("torture.py")
    environment = {"PYTHONPATH": str(driver.parents[2] / "Support"), "KILN_BINARY": str(kiln_binary())}
    run = subprocess.run(
        [sys.executable, str(driver), "--nodes", "3", "--clients", "10", "--seed", "1", "--keep", str(folder), *arguments],
        env={**os.environ, **environment},
        capture_output=True,
        text=True,
        timeout=420,
        check=False,
    )
    print(run.stdout)
    assert run.returncode == 0, run.stdout[-4000:] + run.stderr[-2000:]
    return run.stdout


def test_a_short_torture(tmp_path: Path) -> None:
    """Three nodes are killed, cut off, stopped and started."""
    torture(tmp_path, "--time", "18")


def test_a_short_torture_of_nodes_that_keep_their_items(tmp_path: Path) -> None:
    """Items come back from memory files and from saved files, and none of them is stale."""
    faults = [word for name in ("kill-all", "reboot-all", "skip-files") for word in ("--fault", name)]
    output = torture(tmp_path, "--time", "0", "--memory-file", "--save-to", *faults)
    kept = {fault: int(count) for count, fault in re.findall(r"(\d+) items were kept across (\S+)", output)}
    assert kept["kill-all"] > 0
    assert kept["reboot-all"] > 0


def test_a_short_torture_with_backups(tmp_path: Path) -> None:
    """A node that loses its memory file and a paused node cost no item."""
    output = torture(tmp_path, "--time", "0", "--backups", "--fault", "jump", "--fault", "pause")
    assert "120 protected items were checked" in output


def test_a_short_torture_with_a_crossing_and_a_near_node(tmp_path: Path) -> None:
    """The cluster follows clients that hash, and nodes restart in place meanwhile."""
    output = torture(tmp_path, "--time", "0", "--near", "1", "--fault", "cross", "--fault", "restart-in-place")
    assert re.search(r" [1-9]\d* crossings", output)
    assert "faults: 1 cross, 1 restart-in-place" in output


@pytest.mark.timed
def test_no_owner_says_ok_while_only_a_near_nodes_requests_fail(tmp_path: Path) -> None:
    faults = ("--fault", "wall-off", "--fault", "lock-out")
    output = torture(tmp_path, "--time", "0", "--near", "1", "--long-faults", "2", *faults)
    assert "faults: 2 lock-out, 2 wall-off" in output
