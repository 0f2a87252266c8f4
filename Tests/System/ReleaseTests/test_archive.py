"""Tests the archive of `make dist` on a Debian without Swift, and the check of the libraries that it needs."""

import os
import re
import shutil
import subprocess
from pathlib import Path

import pytest

from blackbox.servers import REPOSITORY
from debian import Debian
from test_debian import SERVES

AS_NOBODY = "setpriv --reuid nobody --regid nogroup --clear-groups"


def make_archive(folder: Path) -> Path:
    subprocess.run([REPOSITORY / "scripts/archive", folder], check=True, timeout=120)
    (made,) = folder.glob("kiln-*.tar.gz")
    return made


@pytest.fixture(scope="module")
def archive(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return make_archive(tmp_path_factory.mktemp("archive"))


@pytest.fixture
def unpacked(debian: Debian, archive: Path) -> Debian:
    """Returns a plain Debian with the archive unpacked in /opt/kiln."""
    for file in archive.parent.iterdir():
        shutil.copy(file, debian.root / "opt")
    debian.run(f"cd /opt; sha256sum --check *.sha256; tar xf *.tar.gz; mv {archive.name.removesuffix('.tar.gz')} kiln")
    return debian


def readme_commands(debian: Debian) -> list[str]:
    return re.findall(r"(?m)^    (?:sudo )?(\S+(?: \S+)*)$", (debian.root / "opt/kiln/README").read_text())


def test_an_ordinary_user_runs_the_demo_from_the_archive(unpacked: Debian) -> None:
    assert not [path for path in unpacked.files() if "libswift" in path]
    output = unpacked.run(f"cd /opt/kiln; {AS_NOBODY} {readme_commands(unpacked)[0]} --seconds 1")
    assert output.count("a copy") == 2 and "'hello from kiln'" in output, output


def test_the_archive_installs_as_its_readme_says(unpacked: Debian) -> None:
    install = readme_commands(unpacked)[1]
    # The installer creates the user only if systemd seems to run.
    unpacked.run(f"mkdir -p /run/systemd/system; cd /opt/kiln; umask 077; {install}; rmdir /run/systemd/system")
    for path in ("include/kiln_near.h", "lib/libkilnnear.a", "lib/libkilnnear.so", "share/man/man1/kiln-serve.1"):
        unpacked.run(f"{AS_NOBODY} test -r /usr/local/{path}")
    assert "/usr/local/lib/libkilnnear.so.0" in unpacked.run("ldconfig --print-cache")
    assert "kiln" not in unpacked.run("systemd-analyze verify --man=no kiln.service kiln-near.service kiln-near.socket")
    assert unpacked.run(f"PATH=/usr/local/bin:$PATH{SERVES}").endswith("b")

    # An upgrade replaces the executable of a running node, and keeps the settings.
    settings = unpacked.root / "etc/kiln/kiln.conf"
    settings.write_text("memory-limit = 65\n")
    started = "/usr/local/bin/kiln serve & until /usr/local/bin/kiln set a b; do sleep 0.1; done"
    unpacked.run(f"{started}; /opt/kiln/install; /usr/local/bin/kiln get a")
    assert settings.read_text() == "memory-limit = 65\n"


def test_the_units_name_the_chosen_paths(unpacked: Debian) -> None:
    unpacked.run("cd /srv; DESTDIR=staged PREFIX=/usr SYSCONFDIR=/settings /opt/kiln/install")
    staged = unpacked.root / "srv/staged"
    unit = (staged / "usr/lib/systemd/system/kiln-near@.service").read_text()
    assert "\nExecStart=/usr/bin/kiln near --config /settings/kiln/near-%i.conf " in unit
    assert (staged / "usr/lib/pkgconfig/kiln-near.pc").read_text().startswith("prefix=/usr\n")
    assert (staged / "settings/kiln/near.conf").is_file()


def test_the_installer_changes_nothing_if_it_cannot_succeed(unpacked: Debian) -> None:
    before = unpacked.files()
    assert "usage" in unpacked.run("! /opt/kiln/install --help")
    assert "absolute" in unpacked.run("! PREFIX=here /opt/kiln/install")
    assert "Permission denied" in unpacked.run(f"! {AS_NOBODY} /opt/kiln/install")
    assert "does not run here" in unpacked.run("mount --bind /dev/null /usr/lib/*/libssl.so.3; ! /opt/kiln/install")
    assert "lib/libkilnnear.a: FAILED" in unpacked.run("echo >>/opt/kiln/lib/libkilnnear.a; ! /opt/kiln/install")
    assert unpacked.files() == before


def test_the_same_executable_gives_the_same_archive(archive: Path, tmp_path: Path) -> None:
    assert make_archive(tmp_path).read_bytes() == archive.read_bytes()


@pytest.mark.parametrize(
    ("library", "version", "problem"),
    [
        ("libm.so.6", "GLIBC_2.4", None),
        ("libm.so.6", "GLIBC_2.35", "the limit is GLIBC_2.34"),
        ("libm.so.6", "GLIBC_ABI_DT_RELR", "not an allowed symbol version"),
        ("libstdc++.so.6", "GLIBCXX_3.4.29", None),
        ("libstdc++.so.6", "GLIBCXX_3.4.30", "the limit is GLIBCXX_3.4.29"),
        ("libstdc++.so.6", "CXXABI_1.3.14", "the limit is CXXABI_1.3.13"),
        ("libgcc_s.so.1", "GCC_12.0.0", "the limit is GCC_11.0"),
        ("libssl.so.3", "OPENSSL_3.2.0", "the limit is OPENSSL_3.0.0"),
        ("libssl.so.1.1", "OPENSSL_3.0.0", "not an allowed library"),
    ],
)
def test_the_check_of_libraries(library: str, version: str, problem: str | None, tmp_path: Path) -> None:
    (tmp_path / "versions").write_text(f"{version} {{ global: needed; }};")
    (tmp_path / "tree/lib").mkdir(parents=True)
    for source, options in (
        ("void needed(void) {}", [f"-Wl,-soname,{library},--version-script,versions", "-o", "needed.so"]),
        ("void needed(void); void user(void) { needed(); }", ["needed.so", "-o", "tree/lib/user"]),
    ):
        command = ["cc", "-shared", "-fPIC", "-x", "c", "-", "-x", "none", *options]
        subprocess.run(command, input=source, cwd=tmp_path, text=True, check=True)
    done = subprocess.run([REPOSITORY / "scripts/check-libraries", tmp_path / "tree"], capture_output=True, text=True)
    assert done.returncode == (1 if problem else 0) and (problem or "") in done.stderr, done


def test_no_archive_is_written_for_an_executable_that_needs_too_much(tmp_path: Path) -> None:
    kiln = Path(shutil.copy(os.environ["KILN_BINARY"], tmp_path))
    kiln.write_bytes(kiln.read_bytes().replace(b"libgcc_s.so.1\0", b"libgcc_x.so.1\0"))
    (libgcc,) = Path("/usr/lib").glob("*-linux-gnu/libgcc_s.so.1")
    (tmp_path / "libgcc_x.so.1").symlink_to(libgcc)
    environment = {**os.environ, "KILN_BINARY": str(kiln), "LD_LIBRARY_PATH": str(tmp_path)}
    command = [REPOSITORY / "scripts/archive", tmp_path / "dist"]
    done = subprocess.run(command, env=environment, capture_output=True, text=True, timeout=120)
    assert done.returncode == 1 and "bin/kiln needs libgcc_x.so.1" in done.stderr, done
    assert not (tmp_path / "dist").exists()
