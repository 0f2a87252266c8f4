"""The Debian package on a machine that has never seen Swift."""

import os
import re
import shutil
import subprocess
from pathlib import Path

from blackbox.servers import REPOSITORY
from debian import Debian
from sources import tagged_copy

SERVES = """
install -d -o kiln -g kiln -m 700 /var/lib/kiln
setpriv --reuid kiln --regid kiln --clear-groups kiln serve --config /etc/kiln/kiln.conf --data-dir /var/lib/kiln/node 2>/dev/null &
until kiln set a b; do sleep 0.1; done 2>/dev/null
kiln get --raw a
kill %1 && wait
"""


def test_lintian_finds_no_errors_in_the_release(package: Path) -> None:
    subprocess.run(["lintian", "--allow-root", "--fail-on", "error", package], check=True, timeout=300)


def test_the_package_needs_only_the_glibc_of_rhel_9(package: Path) -> None:
    depends = subprocess.check_output(["dpkg-deb", "--field", package, "Depends"], text=True)
    assert "libc6 (>= 2.34)" in depends, depends


def test_the_package_comes_changes_and_goes(debian: Debian, package: Path, former_package: Path) -> None:
    for name, file in {"new.deb": package, "former.deb": former_package}.items():
        shutil.copy(file, debian.root / "root" / name)
    before = debian.files()
    debian.run("dpkg -i /root/former.deb")
    assert "not found" not in debian.run("ldd /usr/bin/kiln")
    # What is released keeps its promises, whoever asks it to break them.
    assert "only test builds support it" in debian.run("! UNSAFE_FOR_TESTS_ONLY_KILN=old-copies kiln serve 2>&1")
    # No manual is read: a plain Debian may have no program for it.
    assert "kiln" not in debian.run("systemd-analyze verify --man=no kiln.service kiln-near.service kiln-near.socket")
    assert debian.run(SERVES).endswith("b")

    settings = debian.root / "etc/kiln/kiln.conf"
    settings.write_text(settings.read_text().replace("memory-limit = 64 ", "memory-limit = 65 "))
    debian.run("systemctl enable kiln.service")
    installed = debian.files()
    # Both sides have changed the settings, and nobody is there to answer a question.
    debian.run("dpkg -i /root/new.deb </dev/null")
    assert debian.files() == installed - {"usr/share/doc/kiln/former"}
    assert "= 65 " in settings.read_text() and "former" in settings.read_text()
    version = debian.run("dpkg-query --show --showformat='${Version}' kiln")
    assert version != "0.0.1" and debian.run("kiln --version").replace("-", "~") == f"kiln {version}\n"
    assert debian.run(SERVES).endswith("b")

    debian.run("dpkg --remove kiln")
    left = debian.files() - before
    assert {"etc/kiln", "etc/kiln/kiln.conf", "var/lib/kiln"} <= left
    assert all(path.startswith(("etc/kiln", "var/lib/kiln")) for path in left), left
    debian.run("id kiln && getent group kiln-near && dpkg --purge kiln && ! id kiln && ! getent group kiln-near")
    assert debian.files() == before


def test_nothing_that_is_in_the_way_stops_the_packages_going(debian: Debian, package: Path) -> None:
    shutil.copy(package, debian.root / "root/new.deb")
    # systemctl fails: systemd seems to run, and does not.
    broken = "mkdir -p /run/systemd/system\nif systemctl daemon-reload; then exit 1; fi\n"
    mounted = "install -d /var/lib/kiln; mount -t tmpfs none /var/lib/kiln\n"
    running = "setpriv --reuid kiln --clear-groups sleep 60 &\nuntil pgrep -u kiln sleep; do sleep 0.1; done\n"
    said = debian.run(f"{broken}dpkg -i /root/new.deb\n{mounted}{running}dpkg --purge kiln; id kiln")
    assert "some of /etc/kiln or /var/lib/kiln is left" in said and "the user kiln is left" in said
    assert not (debian.root / "etc/kiln").exists()
    assert "kiln" not in debian.run("dpkg-query --show")


def test_an_administrators_own_user_stays(debian: Debian, package: Path) -> None:
    shutil.copy(package, debian.root / "root/new.deb")
    debian.run("useradd --comment 'Our cache' kiln; dpkg -i /root/new.deb; dpkg --purge kiln; id kiln")


def first_screen() -> str:
    text = (REPOSITORY / "README.md").read_text()
    return text[text.index("## Quick start") : text.index("## Results")]


def test_the_readmes_first_screen_works_as_written(debian: Debian, tmp_path: Path) -> None:
    tagged_copy(tmp_path / "sources")
    clone = tmp_path / "kiln"
    subprocess.run(["git", "clone", "-q", tmp_path / "sources", clone], check=True)
    # Made by an earlier release.
    (clone / "dist").mkdir()
    (clone / "dist/kiln_0.0.1_all.deb").touch()
    environment = {name: value for name, value in os.environ.items() if not name.startswith("KILN_")}
    rows = re.findall(r"(?m)^\| `(.*?)` \|", first_screen())
    assert rows == ["make demo", "make test"]
    guide = (REPOSITORY / "docs/getting-started/tutorial.md").read_text()
    installing = re.findall(r"```\n(.*?)```", guide, re.DOTALL)[0].splitlines()
    assert [line.split()[0] for line in installing] == ["make", "apt"]
    for row in [rows[0], *installing]:
        if row.startswith("apt "):
            shutil.copytree(clone / "dist", debian.root / "root/dist")
            debian.run(f"cd && {row}")
        else:
            subprocess.run(row.split(), cwd=clone, env=environment, stdin=subprocess.DEVNULL, check=True, timeout=3000)
    cluster, commands = re.findall(r"```sh\n(.*?)```", first_screen(), re.DOTALL)
    assert len(cluster.splitlines()) == 3
    # A reader needs longer to the second block than three nodes to share the keys.
    ready = """
export KILN_SERVER=127.0.0.1:11311
until [ $(kiln members 2>/dev/null | grep -c 'alive *yes') = 3 ]; do sleep 0.1; done
until kiln rebalance | grep -q 'yet to move *0.0 %'; do sleep 0.1; done
"""
    stop = "kill %1 %2 %3 && wait\n"
    assert "hello" in debian.run(f"{cluster}{ready}{commands}{stop}")
    # Started again, they are one cluster again.
    debian.run(f"{cluster}{ready}{stop}")


def test_the_demonstration_shows_copies_and_what_can_be_typed(debian: Debian, package: Path) -> None:
    shutil.copy(package, debian.root / "root/new.deb")
    said = debian.run("dpkg -i /root/new.deb && kiln demo --seconds 1")
    assert said.count("a copy") == 2 and said.count("the item") == 1, said
    assert re.search(r"(?m)^  http://127\.0\.0\.1:\d+/$", said)
    typed = re.findall(r"(?m)^\$ (.*)$", said)
    assert len(typed) >= 8 and all(line.startswith("kiln ") for line in typed)
    assert "'hello from kiln'" in said
