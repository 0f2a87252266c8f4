"""Builds the programs in drivers/, and says how to start them with installed or fetched packages."""

import os
import subprocess
from functools import cached_property
from pathlib import Path
from typing import NamedTuple

from ..packages import Packages, run

DRIVERS = Path(__file__).with_name("drivers")


class Program(NamedTuple):
    words: list[str | Path]
    environment: dict[str, str]


class Programs:
    def __init__(self, packages: Packages):
        self._packages = packages
        self._built = packages.folder / "drivers"
        self._built.mkdir(exist_ok=True)

    def python(self, library: str) -> Program:
        return self._program(self._packages.python, DRIVERS / "python_clients.py", library)

    def perl(self, module: str) -> Program:
        folders = self._folders("usr/share/perl5", "usr/lib/*/perl5/*")
        return self._program("perl", DRIVERS / "perl_clients.pl", module, PERL5LIB=folders)

    def php(self, library: str) -> Program:
        extension = library.partition(":")[0]
        names = ("igbinary", "msgpack", extension) if extension == "memcached" else (extension,)
        files = [self._packages.find(f"usr/lib/php/2*/{name}.so") for name in names]
        return self._php([f"-dextension={file}" for file in files], library)

    def mediawiki(self) -> Program:
        return self._php([], "mediawiki", self._packages.find("usr/share/mediawiki"))

    def dalli(self) -> Program:
        return self._program(
            self._packages.find("usr/bin/ruby[0-9]*"),
            DRIVERS / "dalli_client.rb",
            RUBYLIB=self._folders("usr/lib/ruby/vendor_ruby", "usr/lib/ruby/[0-9]*", "usr/lib/*/ruby/[0-9]*"),
            GEM_PATH=self._folders("usr/share/rubygems-integration/all", "usr/lib/ruby/gems/*"),
        )

    def gomemcache(self) -> Program:
        program = self._built / "gomemcache"
        go = self._packages.find("usr/lib/go-*/bin/go")
        settings = {"GOPATH": self._folders("usr/share/gocode"), "GOCACHE": str(self._packages.folder / "go-cache")}
        settings |= {"GO111MODULE": "off", "CGO_ENABLED": "0"}
        subprocess.run([go, "build", "-o", program, DRIVERS / "gomemcache.go"], env=os.environ | settings, check=True)
        return self._program(program, self._debian_version("golang-github-bradfitz-gomemcache-dev"))

    def spymemcached(self, protocol: str) -> Program:
        options = ("-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp", self._java_classes)
        return self._program("java", *options, "Spymemcached", protocol, self._debian_version("libspymemcached-java"))

    @cached_property
    def _java_classes(self) -> str:
        library = self._packages.find("usr/share/java/spymemcached*.jar")
        run("javac", "-cp", library, "-d", self._built, DRIVERS / "Spymemcached.java")
        return f"{library}:{self._built}"

    def _php(self, options: list[str], *arguments: str | Path) -> Program:
        php = self._packages.find("usr/bin/php[0-9]*")
        return self._program(php, "-n", "-ddisplay_errors=stderr", *options, DRIVERS / "php_clients.php", *arguments)

    def _debian_version(self, package: str) -> str:
        for archive in self._packages.folder.glob(f"debian-archives/{package}_*.deb"):
            return run("dpkg-deb", "--field", archive, "Version").strip()
        return run("dpkg-query", "--show", "--showformat=${Version}", package)

    def _folders(self, *patterns: str) -> str:
        roots = (self._packages.debian, Path("/"))
        return ":".join(str(folder) for root in roots for pattern in patterns for folder in sorted(root.glob(pattern)))

    def _program(self, *words: str | Path, **environment: str) -> Program:
        libraries = ":".join(map(str, self._packages.debian.glob("usr/lib/*-linux-gnu")))
        return Program(list(words), os.environ | {"LD_LIBRARY_PATH": libraries} | environment)
