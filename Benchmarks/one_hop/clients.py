"""Real client libraries, each in a process of its own.

A driver reads lines of keys. It gets each key, sets those that miss, and answers the line with the number of misses.
"""

import os
import random
import subprocess
import sys
import threading
import time
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

DRIVERS = Path(__file__).with_name("drivers")
#: Steady traffic picks among this many keys, evenly.
TRAFFIC_KEYS = 50_000
#: Items that are stored first and not touched again until they are counted.
KEPT_ITEMS = 3_000
BATCHES_PER_SECOND = 5
BATCH_LIMIT = 200


@dataclass(frozen=True)
class Library:
    """A client with its default settings."""

    #: The name under which `kiln clients` lists it.
    title: str
    command: tuple[str | Path, ...]
    key_prefix: str


def _python(name: str) -> tuple[str | Path, ...]:
    return (sys.executable, DRIVERS / "python_clients.py", name)


def _php(name: str) -> tuple[str | Path, ...]:
    return ("php", "-d", "display_errors=stderr", DRIVERS / "php_clients.php", name)


LIBRARIES = {
    "django": Library("Django", _python("django"), "page-"),
    "pylibmc": Library("pylibmc", _python("pylibmc"), "user:"),
    "php-memcached": Library("php-memcached", _php("php-memcached"), "laravel_cache_:"),
    "sessions": Library("PHP sessions", _php("sessions"), ""),
    "pecl-memcache": Library("pecl-memcache", _php("pecl-memcache"), "wp_:posts:"),
    "dalli": Library("Dalli", ("ruby", DRIVERS / "dalli_client.rb"), "views/"),
    # An empty command stands for the program that `Client` compiles.
    "gomemcache": Library("gomemcache", (), "chunk/"),
}
#: Sends each request to a random server of its list.
ANY_NODE = Library("any node", _python("any"), "item:")


def _compile_gomemcache(directory: Path) -> Path:
    program = directory / "gomemcache"
    if not program.exists():
        environment = {**os.environ, "GO111MODULE": "off", "GOPATH": "/usr/share/gocode"}
        subprocess.run(["go", "build", "-o", program, DRIVERS / "gomemcache.go"], env=environment, check=True)
    return program


def _with_aliases(hosts: Sequence[str], directory: Path) -> list[str | Path]:
    """Returns a command prefix under which these host names lead to 127.0.0.1. The servers do not see them."""
    file = directory / "hosts"
    file.write_text(f"127.0.0.1 localhost {' '.join(hosts)}\n")
    user = [] if os.geteuid() == 0 else ["--map-root-user"]
    return ["unshare", "--mount", *user, "sh", "-c", 'mount --bind "$0" /etc/hosts && exec "$@"', file]


class Client:
    """A running driver with one server list. Use it in a `with` statement."""

    def __init__(self, library: Library, servers: Sequence[str], directory: Path, keys_per_second: int) -> None:
        self.library = library
        aliases = [server.split(":")[0] for server in servers if not server[0].isdigit()]
        command = _with_aliases(aliases, directory) if aliases else []
        command += [*(library.command or [_compile_gomemcache(directory)]), *servers]
        self._process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        self._batch = max(1, keys_per_second // BATCHES_PER_SECOND)
        self._lock = threading.Lock()
        self._is_stopped = threading.Event()
        self._traffic = threading.Thread(target=self._send_traffic)
        #: The time at which the client began to store its items.
        self.began = time.monotonic()
        self._kept = [f"{library.key_prefix}{random.getrandbits(64):x}" for _ in range(KEPT_ITEMS)]

    def start_traffic(self) -> None:
        self._traffic.start()

    def store_items(self) -> None:
        self.began = time.monotonic()
        self._misses(self._kept)

    def share_of_items_lost(self) -> float:
        return self._misses(self._kept) / len(self._kept)

    def check(self) -> None:
        """Raises an error if the driver has exited."""
        if self._process.poll() is not None:
            raise RuntimeError(f"{self.library.title} exited with {self._process.returncode}")

    def _misses(self, keys: Sequence[str]) -> int:
        assert self._process.stdin and self._process.stdout
        misses = 0
        for first in range(0, len(keys), BATCH_LIMIT):
            with self._lock:
                print(*keys[first : first + BATCH_LIMIT], file=self._process.stdin, flush=True)
                answer = self._process.stdout.readline()
            if not answer:
                raise RuntimeError(f"{self.library.title} exited with {self._process.wait()}")
            misses += int(answer)
        return misses

    def _send_traffic(self) -> None:
        due = time.monotonic()
        while not self._is_stopped.wait(max(0.0, due - time.monotonic())):
            numbers = random.sample(range(TRAFFIC_KEYS), self._batch)
            self._misses([f"{self.library.key_prefix}{number}" for number in numbers])
            due = max(due + 1 / BATCHES_PER_SECOND, time.monotonic() - 1)

    def __enter__(self) -> "Client":
        return self

    def __exit__(self, *_: object) -> None:
        self._is_stopped.set()
        if self._traffic.is_alive():
            self._traffic.join()
        self._process.kill()
        self._process.communicate()
