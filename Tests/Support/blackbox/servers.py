"""Starting and stopping the server under test, and Debian's memcached as the reference.

The server under test is Kiln unless ``KILN_TEST_SERVER=memcached`` puts memcached in its place,
which checks the suites themselves. ``KILN_BINARY`` and ``MEMCACHED_BINARY`` name the executables.
The benchmarks start their servers with this module too.
"""

import ctypes
import json
import os
import re
import resource
import shutil
import signal
import ssl
import subprocess
import tempfile
from collections.abc import Mapping, Sequence
from pathlib import Path

from .waiting import wait_until
from .wire import Connection

REPOSITORY = Path(__file__).resolve().parents[3]
PR_SET_PDEATHSIG = 1
#: memcached's `stats cachedump` shows one of its LRU queues: with these flags it has only that one.
CACHEDUMP_FLAGS = ("-o", "no_lru_maintainer") if os.environ.get("KILN_TEST_SERVER") == "memcached" else ()
#: Who the file of the fixture `users` lets in.
LOGIN = b"bob se:cret"
#: Nodes of `scripts/sanitize` keep what they free for a while, and shadow all they have: their size says nothing.
IS_SANITIZED = "KILN_SANITIZER" in os.environ
#: A node that cannot hand off its keys gives up after 10 s, and that must not pass for an orderly stop.
STOP_SECONDS = 60 if IS_SANITIZED else 9.5
#: The failed assertions that stopped servers have logged. Tests/System/conftest.py fails the test that stopped them.
failed_assertions: list[str] = []
_FAILED_ASSERTION = re.compile(r"^.*\.swift:\d+: (?:Assertion failed|Precondition failed|Fatal error).*", re.MULTILINE)
_LIBC = ctypes.CDLL(None, use_errno=True)


def kind_under_test() -> str:
    """``kiln`` or ``memcached``."""
    kind = os.environ.get("KILN_TEST_SERVER", "kiln")
    if kind not in ("kiln", "memcached"):
        raise ValueError(f"KILN_TEST_SERVER is {kind!r}; it must be kiln or memcached")
    return kind


def kiln_binary() -> Path:
    """The executable under test."""
    return Path(os.environ.get("KILN_BINARY", REPOSITORY / ".build/release/kiln"))


def memcached_binary() -> str:
    """The reference's executable."""
    return os.environ.get("MEMCACHED_BINARY", "memcached")


def process_status(pid: int, field: str) -> int:
    """A field of /proc/PID/status, in its own unit (kB for sizes)."""
    match = re.search(rf"^{field}:\s+(\d+)", Path(f"/proc/{pid}/status").read_text(), re.MULTILINE)
    assert match, f"no {field} in /proc/PID/status"
    return int(match.group(1))


def is_listening(path: Path) -> bool:
    """True once a Unix socket accepts connections; its file exists before that."""
    rows = (line.split(maxsplit=7) for line in Path("/proc/net/unix").read_text().splitlines())
    return any(row[3] == "00010000" and row[7:] == [str(path)] for row in rows)


class Server:
    """One running server process, listening on a port of 127.0.0.1 that it chose itself.

    `program` replaces the words that name the executable, `variables` are added to the environment, and `cpus` are
    the only ones that the process may use.
    """

    #: The address that its lists and its log have for clients of these tests.
    sees_clients_at = "127.0.0.1"
    #: The address that it listens on. A test that needs a fixed port chooses another one.
    loopback = "127.0.0.1"
    #: The prefix with which a command reaches this server and may administer it.
    operator: Sequence[str] = ()

    def __init__(
        self,
        kind: str,
        *flags: str,
        open_files: int | None = None,
        unix_socket: Path | None = None,
        context: ssl.SSLContext | None = None,
        login: bytes = b"",
        descriptors: tuple[int, ...] = (),
        loopback: str = "127.0.0.1",
        program: Sequence[str] = (),
        variables: Mapping[str, str] | None = None,
        cpus: set[int] | None = None,
    ):
        self._program = program or [memcached_binary() if kind == "memcached" else str(kiln_binary())]
        self._cpus = cpus
        self.loopback = loopback
        self.kind = kind
        self.context = context  # For clients that use TLS.
        self.login = login  # `user password`, where clients must say who they are.
        self.flags = flags
        self._open_files = open_files
        self._unix_socket = unix_socket  # Instead of a port, as memcached's -s has it.
        self._directory = Path(tempfile.mkdtemp(prefix="kiln-test-"))
        self._ports_file = self._directory / "ports"
        self.log_path = self._directory / "log"
        environment = {**os.environ, **(variables or {})}
        environment["MEMCACHED_PORT_FILENAME"] = str(self._ports_file)
        environment["SWIFT_BACKTRACE"] = "enable=no"  # A crash must show as a dead process at once.
        with self.log_path.open("wb") as log:
            self.process = subprocess.Popen(
                self._command(),
                env=environment,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=subprocess.STDOUT,
                pass_fds=descriptors,
                preexec_fn=self._prepare_child,
            )
        try:
            self._await_start()
        except BaseException:
            self.stop()
            raise

    def _await_start(self) -> None:
        if (path := self._unix_socket) is None:
            self.port = wait_until(self._read_port, f"{self.kind} names its port")
            wait_until(self._accepts, f"{self.kind} accepts on port {self.port}")
        else:
            wait_until(lambda: is_listening(path), f"{self.kind} listens on {path}")

    @property
    def address(self) -> tuple[str, int]:
        return (self.loopback, self.port)

    @property
    def name(self) -> str:
        return f"{self.loopback}:{self.port}"

    @property
    def client_ports(self) -> list[int]:
        """All ports that clients of Kiln connect to."""
        return [int(port) for port in re.findall(r"^client (\d+)$", self._ports_file.read_text(), re.MULTILINE)]

    @property
    def http_port(self) -> int:
        """The port of Kiln's admin pages."""
        match = re.search(r"^http (\d+)$", self._ports_file.read_text(), re.MULTILINE)
        assert match, f"no admin pages: {self._ports_file.read_text()}"
        return int(match.group(1))

    def connect(self, timeout: float = 20.0) -> Connection:
        connection = Connection(self.address, timeout, context=self.context)
        try:
            if self.login:
                assert connection.set(b"login", self.login) == b"STORED"
        except BaseException:
            connection.close()
            raise
        return connection

    def command(self, *words: str) -> list[str]:
        """Returns the command line with which an operator runs `kiln WORDS` against this server."""
        return [*self.operator, str(kiln_binary()), *words, "--server", self.name]

    def run(self, *words: str, timeout: float = 30.0) -> subprocess.CompletedProcess[str]:
        """Runs that command to its end."""
        return subprocess.run(self.command(*words), capture_output=True, text=True, timeout=timeout, check=False)

    def is_running(self) -> bool:
        return self.process.poll() is None

    def log(self) -> str:
        return self.log_path.read_text(errors="replace")

    def status(self, field: str) -> int:
        return process_status(self.process.pid, field)

    def resident_bytes(self) -> int:
        """Allocated memory, without the code pages that a node drops and maps again; 0 under a sanitizer."""
        return 0 if IS_SANITIZED else (self.status("RssAnon") + self.status("RssShmem")) * 1024

    def peak_resident_bytes(self) -> int:
        """The most resident memory so far, including code."""
        return 0 if IS_SANITIZED else self.status("VmHWM") * 1024

    def reset_peak(self) -> None:
        """Makes :meth:`peak_resident_bytes` start again from the present size."""
        Path(f"/proc/{self.process.pid}/clear_refs").write_text("5")

    def open_file_count(self) -> int:
        return len(os.listdir(f"/proc/{self.process.pid}/fd"))

    def cpu_seconds(self) -> float:
        fields = Path(f"/proc/{self.process.pid}/stat").read_text().rsplit(")", 1)[1].split()
        return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")

    def statistics(self, group: str = "") -> dict[str, str]:
        """``stats [group]`` as a dictionary."""
        with self.connect() as connection:
            return connection.statistics(group)

    def connected(self, ports: set[int]) -> set[int]:
        """Returns those of some clients' ports that the server has a connection from."""
        addresses = [value for name, value in self.statistics("conns").items() if name.endswith(":addr")]
        return {port for port in ports if any(address.endswith(f":{port}") for address in addresses)}

    def stop(self) -> int:
        """Stops exactly this process in order, and returns its exit status. Fails if it has to be killed."""
        complaint = ""
        if self.is_running():
            self.process.send_signal(signal.SIGTERM)
            self.process.send_signal(signal.SIGCONT)
            try:
                self.process.wait(timeout=STOP_SECONDS)
            except subprocess.TimeoutExpired:
                self.process.kill()
                complaint = f"{self.kind} did not stop within {STOP_SECONDS} s: {self.log()[-2000:]}"
        status = self.process.wait()
        if status < 0 and self.log_path.exists():
            failed_assertions.extend(_FAILED_ASSERTION.findall(self.log()[-20_000:]))
        shutil.rmtree(self._directory, ignore_errors=True)
        assert not complaint, complaint
        return status

    def __enter__(self) -> "Server":
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()

    def _command(self) -> list[str]:
        if self.kind == "memcached":
            words, ports = ["-u", "root"], ["-p", "-1", "-U", "0"]
        else:
            words, ports = ["serve"], ["-p", "0", "--ports-file", str(self._ports_file)]
        words += ["-s", str(self._unix_socket)] if self._unix_socket else ["-l", self.loopback, *ports]
        return [*self._program, *words, *self.flags]

    def _prepare_child(self) -> None:
        _LIBC.prctl(PR_SET_PDEATHSIG, signal.SIGKILL)  # No server outlives a killed test run.
        if self._cpus:
            os.sched_setaffinity(0, self._cpus)
        hard = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
        limit = hard if self._open_files is None else self._open_files
        resource.setrlimit(resource.RLIMIT_NOFILE, (limit, limit))

    def _read_port(self) -> int | None:
        if not self.is_running():
            raise AssertionError(f"{self._command()} ended at once:\n{self.log()}")
        try:
            return parse_ports_file(self._ports_file.read_text())
        except FileNotFoundError:
            return None

    def _accepts(self) -> bool:
        try:
            with self.connect() as connection:
                return connection.ask_line(b"version\r\n").startswith(b"VERSION")
        except OSError:
            return False


def parse_ports_file(text: str) -> int | None:
    """The client port in a ports file: memcached's ``TCP INET: N``, JSON or ``client N``."""
    try:
        ports = json.loads(text)
        if isinstance(ports, dict) and "client" in ports:
            return int(str(ports["client"]).rsplit(":", 1)[-1])
    except ValueError:
        pass
    match = re.search(r"^(?:TCP INET|client)\b.*?(\d+)\s*$", text, re.MULTILINE)
    return int(match.group(1)) if match else None
