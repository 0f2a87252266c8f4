"""Fixtures for several suites of packages."""

import subprocess
from pathlib import Path

import pytest

from blackbox.servers import kiln_binary
from image import Image

STAND_IN = """
#include <stdio.h>
#include <string.h>
#include <unistd.h>
int main(int count, char **words) {
#ifdef VERSION
    if (count == 2 && strcmp(words[1], "--version") == 0) return puts("kiln " VERSION) < 0;
#endif
    return execv(KILN, words) + count;
}
"""


def build_stand_in(file: Path, *options: str) -> Path:
    """An executable that needs no library of Swift's, and hands over to the one under test, which does."""
    name = f'-DKILN="{kiln_binary().resolve()}"'
    subprocess.run(["cc", name, *options, "-x", "c", "-", "-o", file], input=STAND_IN, text=True, check=True)
    return file


@pytest.fixture(scope="session")
def standalone(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return build_stand_in(tmp_path_factory.mktemp("standalone") / "kiln")


@pytest.fixture(scope="session")
def trial_release(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The same, which calls itself 0.2.0-rc.1."""
    return build_stand_in(tmp_path_factory.mktemp("trial") / "kiln", '-DVERSION="0.2.0-rc.1"')


@pytest.fixture(scope="module")
def image(tmp_path_factory: pytest.TempPathFactory) -> Image:
    folder = tmp_path_factory.mktemp("image")
    # Another user has to get there.
    for parent in [folder, *folder.parents][:3]:
        parent.chmod(0o755)
    return Image(folder)
