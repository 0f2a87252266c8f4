"""The package that the tests of this folder install."""

import re
import subprocess
from pathlib import Path

import pytest

from blackbox.servers import REPOSITORY
from debian import Debian


@pytest.fixture(scope="session")
def package(tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp("package")
    subprocess.run([REPOSITORY / "scripts/package", folder], check=True, timeout=120)
    (made,) = folder.glob("kiln_*.deb")
    return made


@pytest.fixture(scope="session")
def former_package(package: Path, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The same under an older number, with other settings and a file that has gone since."""
    folder = tmp_path_factory.mktemp("former")
    tree = folder / "tree"
    subprocess.run(["dpkg-deb", "--raw-extract", package, tree], check=True)
    control = tree / "DEBIAN/control"
    control.write_text(re.sub(r"(?m)^Version: .*", "Version: 0.0.1", control.read_text()))
    # Up to 0.4.0 the settings were conffiles.
    for name in ("kiln.conf", "near.conf"):
        text = (tree / "usr/share/kiln" / name).read_text()
        (tree / "etc/kiln" / name).write_text("# Settings of a former release.\n" + text.split("\n", 1)[1])
    (tree / "DEBIAN/conffiles").write_text("/etc/kiln/kiln.conf\n/etc/kiln/near.conf\n")
    (tree / "usr/share/doc/kiln/former").touch()
    subprocess.run(["dpkg-deb", "--root-owner-group", "-Znone", "--build", tree, folder], check=True)
    (made,) = folder.glob("kiln_*.deb")
    return made


@pytest.fixture
def debian(tmp_path: Path) -> Debian:
    return Debian(tmp_path / "debian")
