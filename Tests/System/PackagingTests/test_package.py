"""Tests the contents of the Debian package; Tests/System/ReleaseTests installs it."""

import os
import subprocess
from pathlib import Path

import pytest

from blackbox.servers import REPOSITORY, kiln_binary


def make_package(kiln: Path, folder: Path) -> Path:
    environment = {**os.environ, "KILN_BINARY": str(kiln)}
    subprocess.run([REPOSITORY / "scripts/package", folder], env=environment, check=True, timeout=60)
    (made,) = folder.glob("kiln_*.deb")
    return made


@pytest.fixture(scope="module")
def package(standalone: Path, tmp_path_factory: pytest.TempPathFactory) -> Path:
    return make_package(standalone, tmp_path_factory.mktemp("package"))


def test_a_trial_release_comes_before_its_release(trial_release: Path, tmp_path: Path) -> None:
    made = make_package(trial_release, tmp_path)
    version = subprocess.check_output(["dpkg-deb", "--field", made, "Version"], text=True).strip()
    assert version == "0.2.0~rc.1"
    subprocess.run(["dpkg", "--compare-versions", version, "lt", "0.2.0"], check=True)


def test_the_package_has_everything_in_debians_places(package: Path, tmp_path: Path) -> None:
    subprocess.run(["dpkg-deb", "--raw-extract", package, tmp_path / "tree"], check=True)
    tree = tmp_path / "tree"
    control = dict(line.split(": ", 1) for line in (tree / "DEBIAN/control").read_text().splitlines() if ": " in line)
    version = subprocess.run([kiln_binary(), "--version"], capture_output=True, text=True, check=True).stdout
    assert f"kiln {control['Version']}\n" == version.replace("-", "~")
    assert "libc6 (>= 2" in control["Depends"]
    # The unit reloads with /bin/kill.
    assert "procps" in control["Depends"].split(", ")
    # dpkg would ask about an edited file in /etc.
    assert not list(tree.glob("etc/**/*.conf"))
    for path in (
        "usr/share/kiln/kiln.conf", "usr/share/kiln/near.conf",
        "usr/bin/kiln", "usr/lib/systemd/system/kiln.service", "usr/lib/sysusers.d/kiln.conf",
        "usr/lib/systemd/system/kiln-near.service", "usr/lib/systemd/system/kiln-near.socket",
        "usr/lib/systemd/system/kiln-near@.service", "usr/lib/systemd/system/kiln-near@.socket",
        "usr/share/bash-completion/completions/kiln", "usr/share/zsh/vendor-completions/_kiln",
        "usr/share/man/man1/kiln-serve.1.gz", "usr/share/man/man5/kiln.conf.5.gz", "usr/share/doc/kiln/copyright",
        "usr/include/kiln_near.h", "usr/lib/libkilnnear.a", "usr/lib/libkilnnear.so.0", "usr/lib/pkgconfig/kiln-near.pc",
    ):  # fmt: skip
        assert (tree / path).is_file(), path
    assert "ExecStart=/usr/bin/kiln serve --config /etc/kiln/kiln.conf" in (
        tree / "usr/lib/systemd/system/kiln.service"
    ).read_text()
    listed = subprocess.run(["dpkg-deb", "--contents", package], capture_output=True, text=True, check=True).stdout
    for line in listed.splitlines():
        assert line.split()[1] == "root/root" and (line[0] == "l" or line[8] != "w"), line


def test_lintian_finds_no_errors(package: Path) -> None:
    done = subprocess.run(
        ["lintian", "--allow-root", "--fail-on", "error", package], capture_output=True, text=True, check=False
    )
    assert done.returncode == 0 and "changelog" not in done.stdout, done.stdout + done.stderr


def test_what_needs_the_compilers_libraries_is_not_installed(tmp_path: Path) -> None:
    library = tmp_path / "libswiftCore.so"
    for words in (["-shared", "-x", "c", "/dev/null", "-o", library],
                  ["-x", "c", "-", "-x", "none", "-Wl,--no-as-needed", library, "-o", tmp_path / "kiln"]):  # fmt: skip
        subprocess.run(["cc", *words], input="int main(void) { return 0; }", text=True, check=True)
    environment = {**os.environ, "KILN_BINARY": str(tmp_path / "kiln"), "DESTDIR": str(tmp_path / "root")}
    done = subprocess.run(
        [REPOSITORY / "scripts/install"], env=environment, capture_output=True, text=True, check=False, timeout=20
    )
    assert done.returncode == 1 and "make build" in done.stderr
    assert not (tmp_path / "root").exists()
