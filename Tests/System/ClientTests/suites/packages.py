"""Fetches clients and their tests from Debian and PyPI into a folder that is no part of the repository."""

import os
import shutil
import subprocess
import sys
from pathlib import Path

from blackbox.archives import unpack
from blackbox.servers import REPOSITORY

REQUIREMENTS = Path(__file__).with_name("requirements.txt")
#: Python packages whose tests are in their source distribution alone.
SOURCES = ("limits", "Django", "pylibmc", "python-binary-memcached")
#: Debian's packages that suites run with, and what those need. What is installed already is not fetched.
DEBIAN = (
    "golang-go",
    "golang-github-bradfitz-gomemcache-dev",
    "libcache-memcached-fast-perl",
    "libcache-memcached-perl",
    "libmemcached-tools",
    "libtest2-suite-perl",
    "libsasl2-modules",
    "php-cli",
    "php-dev",
    "php-memcache",
    "php-memcached",
    "ruby",
    "ruby-activesupport",
    "ruby-dalli",
    "sasl2-bin",
)
#: Debian's packages that are fetched without their dependencies, which their clients do not need.
DEBIAN_ALONE = ("libspymemcached-java", "mediawiki", "mediawiki-classes")
#: Debian's source packages whose tests are in no binary package.
DEBIAN_SOURCES = ("libcache-memcached-fast-perl", "libcache-memcached-perl")
#: One that not every mirror has: without it the suite is left out, and says so.
PHP_MEMCACHED = "php-memcached"
FETCH_SECONDS = 900.0


def run(*command: str | Path, folder: Path | None = None) -> str:
    """Returns the output of a command; if that fails, ends this program with its output."""
    words = [str(word) for word in command]
    done = subprocess.run(words, cwd=folder, capture_output=True, text=True, timeout=FETCH_SECONDS, check=False)
    if done.returncode != 0:
        sys.exit(f"{' '.join(words)} failed:\n{done.stdout[-2000:]}{done.stderr[-2000:]}")
    return done.stdout


class Packages:
    """The folder: `python` (an environment), `debian` (unpacked packages) and `sources` (suites)."""

    def __init__(self, folder: Path):
        self.folder = folder
        self.debian = folder / "debian"
        self.sources = folder / "sources"
        self.python = folder / "python/bin/python"

    def fetch(self) -> None:
        """Fetches what is missing. A folder made for other versions is made anew."""
        wanted = "\n".join((REQUIREMENTS.read_text(), *DEBIAN, *DEBIAN_ALONE, *DEBIAN_SOURCES))
        complete = self.folder / "complete"
        if not complete.is_file() or complete.read_text() != wanted:
            shutil.rmtree(self.folder, ignore_errors=True)
            self.sources.mkdir(parents=True)
            self._fetch_python()
            self._fetch_debian()
            complete.write_text(wanted)
        self._install_own()

    def find(self, pattern: str) -> Path:
        """A file of Debian's packages, whether installed or fetched."""
        found = [file for root in (self.debian, Path("/")) for file in sorted(root.glob(pattern))]
        assert found, f"{pattern} is in no package"
        return found[0]

    def sasl_path(self) -> str:
        """The folders of the system's SASL mechanisms."""
        return ":".join(str(folder) for root in (self.debian, Path("/")) for folder in root.glob("usr/lib/*/sasl2"))

    def source(self, name: str) -> Path:
        """The folder of an unpacked source package, whose name has a version behind it."""
        found = sorted(self.sources.glob(f"{name}-[0-9]*"))
        assert len(found) == 1, f"{name} in {self.sources}: {found}"
        return found[0]

    def php_memcached_tests(self) -> Path | None:
        """The tests in php-memcached's source, which log in where `LOGS_IN` says so."""
        found = sorted(self.sources.glob("*memcached*/**/tests/config.inc"))
        if not found:
            return None
        made, added = "addServer($host, $port);", "$memcached->setSaslAuthData(MEMC_SASL_USER, MEMC_SASL_PASS);"
        text = found[-1].read_text()
        if added not in text:
            binary = "$memcached->setOption(Memcached::OPT_BINARY_PROTOCOL, true);"
            found[-1].write_text(text.replace(made, f"{made}\n\tif (LOGS_IN) {{ {binary} {added} }}"))
        # Settings outside the tests say by which protocol sessions are kept.
        for file in found[-1].parent.glob("session_*.phpt"):
            file.write_text(file.read_text().replace("memcached.sess_binary_protocol = Off\n", ""))
        return found[-1].parent

    def _fetch_python(self) -> None:
        run(sys.executable, "-m", "venv", self.folder / "python")
        pip = (self.python, "-m", "pip", "--quiet", "--disable-pip-version-check")
        run(*pip, "install", "--requirement", REQUIREMENTS)
        versions = [line for line in REQUIREMENTS.read_text().splitlines() if line.startswith(SOURCES)]
        archives = self.folder / "archives"
        run(*pip, "download", "--no-deps", "--no-binary", ":all:", "--dest", archives, *versions)
        self._unpack(archives)

    def _install_own(self) -> None:
        """Installs the repository's Python package, as it is now."""
        wheels = self.folder / "wheels"
        shutil.rmtree(wheels, ignore_errors=True)
        run(REPOSITORY / "scripts/wheel", wheels)
        pip = (self.python, "-m", "pip", "--quiet", "--disable-pip-version-check")
        run(*pip, "install", "--no-deps", "--force-reinstall", *wheels.glob("*.whl"))

    def _fetch_debian(self) -> None:
        """Downloads packages without installing them: no service starts, and the machine stays as it is."""
        archives = self.folder / "debian-archives"
        (archives / "partial").mkdir(parents=True)
        # Run as root, apt would change to a user who may not write here.
        apt = ("apt-get", "-qq", "--option", "APT::Sandbox::User=root")
        run(*([] if os.geteuid() == 0 else ["sudo"]), *apt, "update")
        into = ("--option", f"Dir::Cache::archives={archives}", "--no-install-recommends", "--download-only")
        run(*apt, *into, "--yes", "install", *DEBIAN)
        run(*apt, "download", *DEBIAN_ALONE, folder=archives)
        for archive in archives.glob("*.deb"):
            run("dpkg-deb", "--extract", archive, self.debian)

        # The machine's own registry, asked for sources as well.
        form = "deb-src $(REPO_URI) $(RELEASE) $(COMPONENT)"
        lines = run("apt-get", "indextargets", "--format", form, "Created-By: Packages", "Label: Debian")
        listed = self.folder / "debian-sources.list"
        listed.write_text("\n".join(sorted(set(lines.splitlines()))) + "\n")
        lists = self.folder / "debian-lists"
        (lists / "partial").mkdir(parents=True)
        apt += ("--option", f"Dir::Etc::sourcelist={listed}", "--option", "Dir::Etc::sourceparts=/dev/null")
        apt += ("--option", f"Dir::State::lists={lists}")
        run(*apt, "update")
        run(*apt, "source", "--tar-only", "--download-only", *DEBIAN_SOURCES, folder=archives)
        try:
            run(*apt, "source", "--tar-only", "--download-only", PHP_MEMCACHED, folder=archives)
        except SystemExit as failure:
            print(f"{failure}\n{PHP_MEMCACHED}'s own tests are left out; its source may be unpacked in {self.sources}")
        self._unpack(archives)

    def _unpack(self, archives: Path) -> None:
        for archive in archives.glob("*.tar.*"):
            unpack(archive, self.sources)
