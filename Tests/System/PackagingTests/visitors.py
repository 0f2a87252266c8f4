"""Applications that keep sessions and pages in the cache, and check every reply."""

import random
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field

from blackbox.timing import Timing
from blackbox.wire import Connection, ServerClosed
from machines import Machine

#: The pause between two visits, in seconds, which leaves the CPUs to the nodes.
PAUSE = 0.02
#: The number of pages, and of sessions for each prefix. It is small, so that near nodes keep copies.
KEY_COUNT = 30


class RequestFailed(Exception):
    """A reply was an error, or a write was not stored."""


class SoftAnswer(RequestFailed):
    """A page was not stored, because its owner had been silent for 400 ms."""


@dataclass
class Item:
    """The versions that a key may hold. Only one write is in flight at a time."""

    key: bytes
    is_session: bool
    sent: int = 0
    acknowledged: int = 0
    #: A write that has failed may still take effect later.
    failed: set[int] = field(default_factory=set)
    writing: threading.Lock = field(default_factory=threading.Lock)

    def write(self, connection: Connection) -> None:
        with self.writing:
            self.sent += 1
            self.failed.add(self.sent)
            if (reply := connection.set(self.key, b"%d" % self.sent)) != b"STORED":
                raise SoftAnswer(reply) if reply == b"NOT_STORED" and not self.is_session else RequestFailed(reply)
            self.acknowledged = self.sent
            self.failed.remove(self.sent)

    def read(self, connection: Connection, command: bytes = b"get") -> bool:
        """Returns true for a hit; raises AssertionError for a lost session or a stale value."""
        oldest = self.acknowledged
        header = connection.ask_line(b"%b %b\r\n" % (command, self.key))
        if header == b"END":
            assert not (self.is_session and oldest), f"the session {self.key!r} is lost"
            return False
        if not header.startswith(b"VALUE %b " % self.key):
            raise RequestFailed(header)
        version = int(connection.read_line())
        assert connection.read_line() == b"END"
        is_current = oldest <= version <= self.sent or version in self.failed
        assert is_current, f"{self.key!r} is stale: version {version} was read after {oldest} was stored"
        return True


class Application:
    """The items of one account."""

    def __init__(self, account: str, prefix: str) -> None:
        self.account = account
        self.prefix = prefix
        self.pages = self._items("page:", is_session=False)
        self.sessions = self._items("session:", is_session=True)
        #: Sessions that no visitor uses, so that no later write repairs them.
        self.idle_sessions = self._items("session:idle", is_session=True)

    def add_sessions(self, prefix: str) -> None:
        self.sessions = self.sessions + self._items(prefix, is_session=True)

    def _items(self, prefix: str, is_session: bool) -> list[Item]:
        return [Item(f"{self.prefix}{prefix}{number}".encode(), is_session) for number in range(KEY_COUNT)]


def connect(machine: Machine, account: str, timing: Timing) -> Connection:
    """Connects to an account's near node, on an idle machine with the timeout that the manual recommends."""
    name = "near" if account == "app" else f"near-{account}"
    return Connection(f"/proc/{machine.pid}/root/run/kiln/{name}.sock", timing.pick(idle=4, loaded=30))


class Visitor(threading.Thread):
    """Runs an application on one web server."""

    def __init__(self, application: Application, machine: Machine, timing: Timing) -> None:
        super().__init__(daemon=True)
        self.application = application
        self.machine = machine
        self.visits = 0
        #: The lost sessions, the stale reads, and the failed requests that had no excuse.
        self.violations: list[str] = []
        self.excused_failures = 0
        self._timing = timing
        self._may_fail = False
        self._draw = random.Random(f"{application.account} {machine.root.name}")
        self._connection: Connection | None = None
        self._ending = threading.Event()

    def run(self) -> None:
        while not self._ending.wait(PAUSE):
            may_fail = self._may_fail
            try:
                self._visit()
                self.visits += 1
            except (RequestFailed, OSError, ServerClosed) as failure:
                self._disconnect()
                if may_fail or self._may_fail or (isinstance(failure, SoftAnswer) and not self._timing.is_idle):
                    self.excused_failures += 1
                else:
                    self._report(f"a request has failed: {failure!r}")
            except (AssertionError, ValueError) as violation:
                self._disconnect()
                self._report(str(violation))
        self._disconnect()

    def end(self) -> None:
        self._ending.set()
        self.join()

    @contextmanager
    def excusing_failures(self) -> Iterator[None]:
        self._may_fail = True
        yield
        self._may_fail = False

    def _visit(self) -> None:
        self._connection = self._connection or connect(self.machine, self.application.account, self._timing)
        for items in (self.application.sessions, self.application.pages):
            item = self._draw.choice(items)
            if not item.read(self._connection) or self._draw.random() < 0.1:
                item.write(self._connection)

    def _report(self, text: str) -> None:
        now = time.time()
        when = f"{time.strftime('%T', time.gmtime(now))}.{int(now % 1 * 1000):03}"
        self.violations.append(f"{when} {self.application.account} on {self.machine.root.name}: {text}")

    def _disconnect(self) -> None:
        if self._connection:
            self._connection.close()
        self._connection = None
