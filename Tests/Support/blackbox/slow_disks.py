"""Slows down the disks of the machines of a `RecommendedCluster`."""

import os
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from unittest import mock

from .recommended import Machine


@contextmanager
def adjustable_disks() -> Iterator[None]:
    """Makes the nodes that start within the block obey `delay_syncs`."""
    with tempfile.TemporaryDirectory(prefix="kiln-disk-") as folder:
        library, source = Path(folder, "slow_disk.so"), Path(__file__).parents[1] / "slow_disk.c"
        subprocess.run(["cc", "-shared", "-fPIC", "-o", library, source], check=True)
        with mock.patch.dict(os.environ, LD_PRELOAD=str(library)):
            yield


def delay_syncs(machine: Machine, seconds: float) -> None:
    (machine.state / "sync-delay").write_text(str(round(seconds * 1000)))
