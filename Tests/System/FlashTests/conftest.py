"""Fixtures of the flash tests."""

import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest


@pytest.fixture
def memory_file() -> Iterator[Path]:
    with tempfile.TemporaryDirectory(dir="/dev/shm", prefix="kiln-test-") as folder:
        yield Path(folder) / "items"


@pytest.fixture
def tmp_path() -> Iterator[Path]:
    """A folder that is removed after the test; pytest would keep the large files of its last three runs."""
    with tempfile.TemporaryDirectory(prefix="kiln-test-") as folder:
        yield Path(folder)
