"""Checks that the Docker build context is complete. Tests/System/ReleaseTests compiles it for real."""

import json
import os
import subprocess
from pathlib import Path

import pytest

from blackbox.servers import REPOSITORY
from build_context import copy_context, run_build_stage


@pytest.fixture(scope="module")
def context(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return copy_context(tmp_path_factory.mktemp("context"))


def describe(package: Path, scratch: Path) -> dict:
    """Returns the package as SwiftPM sees it, with every source file and resource; compiles nothing."""
    command = ["swift", "package", "--package-path", package, "--scratch-path", scratch, "describe", "--type", "json"]
    text = subprocess.run(command, stdout=subprocess.PIPE, text=True, check=True, timeout=120).stdout
    return json.loads(text.replace(str(package), ""))


def test_the_build_stage_runs_with_a_stand_in_compiler(context: Path, standalone: Path, tmp_path: Path) -> None:
    swift = tmp_path / "swift"
    swift.write_text(f'#!/bin/sh\nexec install -D "{standalone}" .build/release/kiln\n')
    swift.chmod(0o755)
    run_build_stage(context, tmp_path / "image", {**os.environ, "PATH": f"{tmp_path}:{os.environ['PATH']}"}, 120)
    assert subprocess.check_output([tmp_path / "image/root/kiln", "--version"]).startswith(b"kiln ")


def test_the_context_has_every_file_that_the_manifest_needs(context: Path, tmp_path: Path) -> None:
    package = describe(REPOSITORY, tmp_path / "whole")
    assert describe(context, tmp_path / "context") == package
    # SwiftPM does not list headers and module maps.
    for path in (REPOSITORY / "Sources").rglob("*"):
        assert (context / path.relative_to(REPOSITORY)).exists(), path
    assert not (context / "docs").exists() and not list(context.glob("Tests/**/*.py"))
    # The context has no Package.resolved, so only the manifest keeps untested minor versions out.
    for dependency in package["dependencies"]:
        (versions,) = dependency["requirement"]["range"]
        major, minor, _ = versions["lower_bound"].split(".")
        assert versions["upper_bound"] == f"{major}.{int(minor) + 1}.0", dependency
