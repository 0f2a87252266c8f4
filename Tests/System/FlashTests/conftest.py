"""Fixtures of the flash tests."""

import os
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest

DISK = tempfile.gettempdir()


@pytest.fixture(scope="module", autouse=True)
def _files_in_memory() -> Iterator[None]:
    """Puts temporary files in memory if it has room, because reads miss while other work stalls the disk."""
    space = os.statvfs("/dev/shm")
    with pytest.MonkeyPatch.context() as patch:
        if space.f_bavail * space.f_frsize > 4 << 30 and not space.f_flag & os.ST_NOEXEC:
            patch.setattr(tempfile, "tempdir", "/dev/shm")
        yield


@pytest.fixture
def disk(monkeypatch: pytest.MonkeyPatch) -> Iterator[Path]:
    """A folder on a real device, where the test's other temporary files go too."""
    monkeypatch.setattr(tempfile, "tempdir", DISK)
    with tempfile.TemporaryDirectory(prefix="kiln-test-") as folder:
        yield Path(folder)


@pytest.fixture
def memory_file() -> Iterator[Path]:
    with tempfile.TemporaryDirectory(dir="/dev/shm", prefix="kiln-test-") as folder:
        yield Path(folder) / "items"


@pytest.fixture
def tmp_path() -> Iterator[Path]:
    """A folder that is removed after the test; pytest would keep the large files of its last three runs."""
    with tempfile.TemporaryDirectory(prefix="kiln-test-") as folder:
        yield Path(folder)
