"""Runs clients' suites and reads what they say about each test."""

import json
import os
import re
import subprocess
import xml.etree.ElementTree as ElementTree
from collections.abc import Callable
from pathlib import Path
from typing import ClassVar

from blackbox.servers import kiln_binary
from blackbox.wire import Connection

from .packages import Packages
from .targets import LOGIN, PORT, SASL_PORT, TLS_PORT, Target

#: `passed`, `failed` or `skipped`, by the test's name.
Results = dict[str, str]
SUITE_SECONDS = 900.0
HERE = Path(__file__).parent


class Suites:
    """The suites, run against one target; all they print goes to files of `log`."""

    def __init__(self, packages: Packages, target: Target, log: Path):
        self._packages = packages
        self._target = target
        self._log = log

    def run(self, name: str) -> Results:
        return self.NAMES[name](self)

    def limits(self) -> Results:
        chosen = ("-m", "memcached and not benchmark", "tests")
        options = ("--override-ini=addopts=", "-p", "suites.limits_services")
        return self._pytest("limits", (*options, *chosen), self._packages.source("limits"))

    def pymemcache(self) -> Results:
        code = "import pymemcache.test; print(pymemcache.test.__path__[0])"
        tests = Path(self._run("pymemcache-folder", [self._packages.python, "-c", code])[1].strip())
        # The suite trusts the authority of a server that its authors run.
        (tests / "certs").mkdir(exist_ok=True)
        (tests / "certs/ca-root.crt").write_bytes(self._target.authority.certificate.read_bytes())
        words = ("--server=localhost", f"--port={PORT}", f"--tls-port={TLS_PORT}", "test_integration.py")
        return self._pytest("pymemcache", words, tests)

    def python_binary_memcached(self) -> Results:
        """Most of its tests expect a Unix socket, which no node of a cluster serves."""
        folder = self._packages.source("python_binary_memcached")
        for file in (folder / "test").glob("*.py"):
            server = '__import__("os").environ["MEMCACHED_SERVER"]'
            file.write_text(file.read_text().replace('"/tmp/memcached.sock"', server))
        # These start servers of their own.
        left_out = [f"--ignore=test/test_{name}.py" for name in ("tls", "ipv6")]
        words = ("-p", "suites.logins", *left_out, "test")
        results: Results = {}
        for kind, port in (("plain", PORT), ("login", SASL_PORT)):
            where = {"MEMCACHED_HOST": "127.0.0.1", "MEMCACHED_SERVER": f"127.0.0.1:{port}"}
            found = self._pytest(f"python-binary-memcached-{kind}", words, folder, **where)
            results |= {f"{kind} {name}": result for name, result in found.items()}
        return results

    def django(self) -> Results:
        tests = self._packages.source("django") / "tests"
        (tests / "cache/near.py").write_text((HERE / "near_cache.py").read_text())
        labels = ["cache.tests.PyMemcacheCacheTests", "cache.tests.PyLibMCCacheTests", "cache.near"]
        labels += ["sessions_tests.tests.CacheSessionTests", "sessions_tests.tests.CacheDBSessionTests"]
        command = [self._packages.python, "runtests.py", "--settings=suites.django_settings", "--parallel=1", "-v2"]
        status, said = self._run("Django", [*command, *labels], tests)
        # The second line, if there is one, is the beginning of the test's documentation.
        line = r"^\w+ \((\S+)\)(?:\n.*)? \.\.\. (?:.*\n)*?(ok|FAIL|ERROR|skipped|expected)"
        told = re.findall(line, said, re.MULTILINE)
        words = {"ok": "passed", "skipped": "skipped", "expected": "skipped"}
        results = {name: words.get(word, "failed") for name, word in told}
        count = re.search(r"^Ran (\d+) tests", said, re.MULTILINE)
        complete = count is not None and int(count.group(1)) == len(results)
        results["every test has a result"] = "passed" if complete else "failed"
        return results | self._end(status, results)

    def gomemcache(self) -> Results:
        """Runs each test on an empty server: one stores what another expects to be absent."""
        environment = self._go_environment()
        package = "github.com/bradfitz/gomemcache/memcache"
        listed = self._run("gomemcache-list", ["go", "test", "-list", "^Test", package], **environment)[1]
        results: Results = {}
        for name in re.findall(r"^Test\w+$", listed, re.MULTILINE):
            self._empty()
            said = self._run(f"gomemcache-{name}", ["go", "test", "-v", "-run", f"^{name}$", package], **environment)[1]
            told = re.search(rf"^--- (PASS|FAIL|SKIP): {name} ", said, re.MULTILINE)
            results[name] = {"PASS": "passed", "SKIP": "skipped"}.get(told.group(1) if told else "", "failed")
        return results | self._end(0, results)

    def _go_environment(self) -> dict[str, str]:
        """Go and its packages, whether installed or fetched, and a `memcached` for the test that starts one."""
        shim = self._log / "bin/memcached"
        shim.parent.mkdir(exist_ok=True)
        server = "/usr/bin/memcached -u root" if self._target.kind == "memcached" else f"{kiln_binary()} serve"
        shim.write_text(f'#!/bin/sh\nexec {server} "$@"\n')
        shim.chmod(0o755)
        roots = (self._packages.debian, Path("/"))
        return {
            "PATH": ":".join([str(shim.parent), *(str(root / "usr/lib/go/bin") for root in roots), os.environ["PATH"]]),
            "GOPATH": ":".join(str(root / "usr/share/gocode") for root in roots),
            "GOCACHE": str(self._packages.folder / "go-cache"),
            "GO111MODULE": "off",
            "GOFLAGS": "-count=1",
            "CGO_ENABLED": "0",
        }

    def cache_memcached_fast(self) -> Results:
        return self._perl("Cache-Memcached-Fast")

    def cache_memcached(self) -> Results:
        # One file asks no server: it connects to an address that nobody has, and judges how long that takes.
        return self._perl("Cache-Memcached", "05_reconnect_timeout.t")

    def php_memcached(self) -> Results:
        """php-memcached's own tests, if its source could be fetched, and the repository's."""
        folder = self._packages.find("usr/lib/php/2*/memcached.so").parent
        modules = (word for name in ("igbinary", "msgpack", "memcached") for word in ("-d", f"extension={name}"))
        settings = ("-n", "-d", f"extension_dir={folder}", *modules)
        php = self._packages.find("usr/bin/php[0-9]*")
        results = self._binary_clients("php-memcached", php, *settings, HERE / "php_memcached.php")
        tests = self._packages.php_memcached_tests()
        if tests is None:
            return results | {"its own tests": "skipped"}
        for kind, logs_in in (("text", False), ("login", True)):
            results |= self._phpt(kind, php, settings, tests, logs_in)
        return results

    def _phpt(self, kind: str, php: Path, settings: tuple, tests: Path, logs_in: bool) -> Results:
        """Runs php-memcached's own tests, whose sessions are kept by the same protocol as all else."""
        (tests / "config.inc.local").write_text(self._php_settings(logs_in))
        user, password = LOGIN.split(":")
        account = {"sess_sasl_username": user, "sess_sasl_password": password} if logs_in else {}
        for name, value in {"sess_binary_protocol": int(logs_in), **account}.items():
            settings += ("-d", f"memcached.{name}={value}")
        # All but E_DEPRECATED: some tests are older than PHP's latest advice.
        settings += ("-d", f"error_reporting={32767 & ~8192}")
        # In a variable, servers that tests start get the settings, too.
        environment = self._binary_environment() | {"TEST_PHP_ARGS": " ".join(map(str, settings)), "NO_COLOR": "1"}
        runner = self._packages.find("usr/lib/php/2*/build/run-tests.php")
        self._empty()
        command = [php, "-n", runner, "-q", "-p", php, tests]
        status, said = self._run(f"php-memcached-own-{kind}", command, tests.parent, **environment)
        words = {"PASS": "passed", "SKIP": "skipped"}
        told = re.findall(r"\b(PASS|SKIP|FAIL|BORK|WARN|LEAK|XFAIL) [^\r\n]*?\[tests/(\S+\.phpt)\]", said)
        found = {f"{kind} {name}": words.get(word, "failed") for word, name in told}
        return found | self._end(status, found, f"{kind} tests ")

    @staticmethod
    def _php_settings(logs_in: bool) -> str:
        """The server's address for php-memcached's own tests; `LOGS_IN` comes from our addition to `config.inc`."""
        user, password = LOGIN.split(":")
        constants = {
            "MEMC_SERVER_HOST": "127.0.0.1",
            "MEMC_SERVER_PORT": SASL_PORT if logs_in else PORT,
            "MEMC_SASL_SERVER_HOST": "127.0.0.1",
            "MEMC_SASL_SERVER_PORT": SASL_PORT,
            "MEMC_SASL_USER": user,
            "MEMC_SASL_PASS": password,
            "LOGS_IN": logs_in,
        }
        return "<?php\n" + "".join(f"define({json.dumps(k)}, {json.dumps(v)});\n" for k, v in constants.items())

    def pylibmc(self) -> Results:
        """Its own tests, by text and binary, then all by binary with a login; and the repository's."""
        results = self._binary_clients("pylibmc", self._packages.python, "-m", "suites.pylibmc_binary")
        folder = self._packages.source("pylibmc")
        # Its tests of automatic configuration store a key that lists a cluster's nodes in Kiln.
        words = ("--ignore=tests/test_autoconf.py", "tests")
        for kind, plugin in (("plain", ()), ("login", ("-p", "suites.logins"))):
            found = self._pytest(f"pylibmc-own-{kind}", (*plugin, *words), folder, **self._binary_environment())
            results |= {f"{kind} {name}": result for name, result in found.items()}
        return results

    def libmemcached_tools(self) -> Results:
        return self._binary_clients("libmemcached-tools", self._packages.python, "-m", "suites.libmemcached_tools")

    def dalli(self) -> Results:
        """Dalli 3.0 and Rails' cache store, by checks of the repository's own as well."""
        roots = (self._packages.debian, Path("/"))
        forms = ("usr/lib/ruby", "usr/lib/*/ruby")
        gem_forms = ("usr/share/rubygems-integration/all", "usr/lib/ruby/gems/*")
        libraries = [folder for root in roots for form in forms for folder in root.glob(form)]
        folders = [folder for library in libraries for folder in (library / "vendor_ruby", *library.glob("[0-9]*"))]
        environment = {
            "RUBYLIB": ":".join(map(str, folders)),
            "GEM_PATH": ":".join(str(gems) for root in roots for form in gem_forms for gems in root.glob(form)),
        }
        return self._binary_clients(
            "Dalli", self._packages.find("usr/bin/ruby[0-9]*"), HERE / "dalli.rb", **environment
        )

    def _binary_clients(self, name: str, *command: str | Path, **environment: str) -> Results:
        """Runs a script on a plain server, and on one that wants a login."""
        results: Results = {}
        for kind, words in (("plain", (PORT,)), ("login", (SASL_PORT, *LOGIN.split(":")))):
            port, *login = words
            self._empty()
            arguments = [*command, f"127.0.0.1:{port}", *login]
            status, said = self._run(f"{name}-{kind}", arguments, **self._binary_environment(), **environment)
            found = self._read_tap(said, f"{kind} ")
            # A script that ends early has not said so of the checks that it left out.
            ended_well = status == 0 and len(found) > 0
            results |= found | {f"{kind} ends well": "passed" if ended_well else "failed"}
        return results

    def _binary_environment(self) -> dict[str, str]:
        """Lets programs of fetched packages find their libraries, and SASL its mechanisms."""
        libraries = sorted((self._packages.debian / "usr/lib").glob("*-linux-gnu"))
        return {
            "LD_LIBRARY_PATH": ":".join(map(str, libraries)),
            "PATH": f"{self._packages.debian / 'usr/bin'}:{os.environ['PATH']}",
            "SASL_PATH": self._packages.sasl_path(),
        }

    @staticmethod
    def _read_tap(said: str, prefix: str) -> Results:
        """Reads the Test Anything Protocol, of which a test's number is its name."""
        found: Results = {}
        for bad, number, more in re.findall(r"^(not )?ok (\d+)(.*)$", said, re.MULTILINE):
            is_skipped = re.search(r"# (skip|todo)\b", more, re.IGNORECASE)
            found[f"{prefix}{number}"] = "skipped" if is_skipped else "failed" if bad else "passed"
        return found

    NAMES: ClassVar[dict[str, Callable[["Suites"], Results]]] = {
        "limits": limits,
        "gomemcache": gomemcache,
        "Cache::Memcached::Fast": cache_memcached_fast,
        "Cache::Memcached": cache_memcached,
        "pymemcache": pymemcache,
        "Django": django,
        "python-binary-memcached": python_binary_memcached,
        "php-memcached": php_memcached,
        "Dalli": dalli,
        "pylibmc": pylibmc,
        "libmemcached-tools": libmemcached_tools,
    }

    def _perl(self, name: str, *left_out: str) -> Results:
        folder = self._packages.source(name)
        shared = self._packages.debian / "usr/share/perl5"
        compiled = sorted((self._packages.debian / "usr/lib").glob("*/perl5/*"))
        environment = {"PERL5LIB": ":".join(map(str, [shared, *compiled]))}
        results: Results = {}
        for file in sorted((folder / "t").glob("*.t")):
            if file.name in left_out:
                continue
            self._empty()
            status, said = self._run(f"{name}-{file.stem}", ["perl", f"t/{file.name}"], folder, **environment)
            found = self._read_tap(said, f"{file.name} ")
            if re.search(r"^1\.\.0 # SKIP", said, re.MULTILINE | re.IGNORECASE):
                found[file.name] = "skipped"
            results |= found | self._end(status, found, f"{file.name} ")
        return results

    def _pytest(self, name: str, words: tuple[str, ...], folder: Path, **environment: str) -> Results:
        file = self._log / f"{name}.xml"
        file.unlink(missing_ok=True)
        command = [self._packages.python, "-m", "pytest", "-p", "no:cacheprovider", f"--junitxml={file}", *words]
        status, _ = self._run(name, command, folder, **environment)
        results: Results = {}
        for case in ElementTree.parse(file).iter("testcase") if file.exists() else ():
            said = {child.tag for child in case}
            result = "failed" if said & {"failure", "error"} else "skipped" if "skipped" in said else "passed"
            results[f"{case.get('classname')}.{case.get('name')}"] = result
        return results | self._end(status, results)

    def _end(self, status: int, results: Results, prefix: str = "") -> Results:
        """A runner that fails though none of its tests did is a failure; so is one that ran nothing."""
        ended_well = bool(results) and (status == 0 or "failed" in results.values())
        return {f"{prefix}ends well": "passed" if ended_well else "failed"}

    def _empty(self) -> None:
        with Connection(("127.0.0.1", PORT)) as connection:
            assert connection.ask_line(b"flush_all\r\n") == b"OK"

    def _run(self, name: str, command: list, folder: Path | None = None, **environment: str) -> tuple[int, str]:
        """Returns the exit status and all that was printed."""
        file = self._log / f"{name}.txt"
        paths = f"{HERE.parent}:{os.environ.get('PYTHONPATH', '')}"
        with file.open("wb") as log:
            try:
                done = subprocess.run(
                    [str(word) for word in command],
                    cwd=folder,
                    env=os.environ | {"PYTHONPATH": paths} | environment,
                    stdin=subprocess.DEVNULL,
                    stdout=log,
                    stderr=subprocess.STDOUT,
                    timeout=SUITE_SECONDS,
                    check=False,
                )
                status = done.returncode
            except subprocess.TimeoutExpired:
                log.write(f"\nnot done after {SUITE_SECONDS} s\n".encode())
                status = -1
        return status, file.read_text(errors="replace")
