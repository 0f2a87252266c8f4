"""Compiles the image's executable from exactly the Docker build context."""

import os
import subprocess
from pathlib import Path

from build_context import copy_context, run_build_stage


def test_the_image_builds_from_its_context(tmp_path: Path) -> None:
    run_build_stage(copy_context(tmp_path / "context"), tmp_path / "image", dict(os.environ), 3600)
    # Swift reads a program's arguments from /proc, which every container has.
    script = 'mkdir -p "$0/proc" && mount -t proc proc "$0/proc" && exec chroot "$0" /kiln --version'
    version = subprocess.check_output(["unshare", "--mount", "sh", "-c", script, tmp_path / "image/root"], timeout=20)
    assert version.startswith(b"kiln ")
