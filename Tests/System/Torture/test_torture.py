"""A short torture of real nodes; `make torture` is the long one."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from blackbox.network import reason_to_skip
from blackbox.servers import kiln_binary


def test_a_short_torture(tmp_path: Path) -> None:
    """Three nodes are killed, cut off, stopped and started; every answer has to be explained."""
    reason = reason_to_skip()
    if reason:
        pytest.skip(reason)
    driver = Path(__file__).with_name("torture.py")
    environment = {"PYTHONPATH": str(driver.parents[2] / "Support"), "KILN_BINARY": str(kiln_binary())}
    run = subprocess.run(
        [sys.executable, str(driver), "--time", "18", "--nodes", "3", "--clients", "10", "--keep", str(tmp_path)],
        env={**os.environ, **environment},
        capture_output=True,
        text=True,
        timeout=120,
        check=False,
    )
    print(run.stdout)
    assert run.returncode == 0, run.stdout[-4000:] + run.stderr[-2000:]
