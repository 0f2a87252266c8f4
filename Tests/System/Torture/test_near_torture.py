"""A short torture of near nodes; `scripts/torture near` is the long one."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from blackbox.network import reason_to_skip
from blackbox.servers import kiln_binary
from violations import Kind, kinds_in

#: What concerns near nodes most; `test_torture.py` has a share of the others.
FAULTS = ("kill-near", "pause-near", "cut-near", "shift-near", "kill", "leave", "pause")
DRIVER = Path(__file__).with_name("near_torture.py")


def torture(*words: str) -> subprocess.CompletedProcess[str]:
    if reason := reason_to_skip():
        pytest.skip(reason)
    environment = {"PYTHONPATH": str(DRIVER.parents[2] / "Support"), "KILN_BINARY": str(kiln_binary())}
    run = subprocess.run(
        [sys.executable, str(DRIVER), "--seed", "1", *words],
        env={**os.environ, **environment},
        capture_output=True,
        text=True,
        timeout=300,
        check=False,
    )
    print(run.stdout)
    return run


def test_no_program_reads_an_old_value(tmp_path: Path) -> None:
    faults = [word for name in FAULTS for word in ("--fault", name)]
    run = torture("--time", "40", *faults, "--keep", str(tmp_path))
    assert run.returncode == 0, run.stdout[-4000:] + run.stderr[-2000:]


def test_owners_that_do_not_wait_for_copies_are_found_out() -> None:
    run = torture("--time", "40", "--fault", "pause-near", "--unsafe", "answer-before-round")
    assert run.returncode == 1 and Kind.STALE_READ in kinds_in(run.stdout), run.stdout[-4000:] + run.stderr[-2000:]
