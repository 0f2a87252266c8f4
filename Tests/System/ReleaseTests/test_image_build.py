"""Compiles the image's executable from exactly the Docker build context."""

import os
import subprocess
from pathlib import Path

from build_context import copy_context, run_build_stage


def test_the_image_builds_from_its_context(tmp_path: Path) -> None:
    run_build_stage(copy_context(tmp_path / "context"), tmp_path / "image", dict(os.environ), 3600)
    version = subprocess.check_output(["chroot", tmp_path / "image/root", "/kiln", "--version"], timeout=20)
    assert version.startswith(b"kiln ")
