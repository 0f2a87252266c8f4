"""Compares `kiln status` with what the torture's clients see."""

import itertools
import json
import time
from collections import Counter, deque
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, contextmanager
from threading import Event

from blackbox.status import text_of
from blackbox.wire import ServerClosed
from clients import PATIENCE_SECONDS, Client
from violations import Kind, Violation
from world import World

#: Requests "have failed for 15 s" if over 1 % did so in each of three periods of this length.
PERIOD_SECONDS, PERIODS = 5, 3
HEALING_SECONDS = 30
#: The faults that are also injected for long enough to test that rule, in this order.
LONG_FAULTS = ("part", "kill", "deafen", "lose", "pause", "split", "wall-off", "lock-out")
LONG_SECONDS = 25


@contextmanager
def _running(work: Callable[..., None], arguments: list[tuple[int, ...]]) -> Iterator[None]:
    """Runs `work` in a thread for each list of arguments, and gives it an event that is set after the block."""
    done = Event()
    with ThreadPoolExecutor(len(arguments)) as pool:
        threads = [pool.submit(work, *given, done) for given in arguments]
        try:
            yield
        finally:
            done.set()
        for thread in threads:
            thread.result()


class StatusJudge:
    """No node may say OK while requests fail, and all must say it once the cluster has healed."""

    def __init__(self, world: World, clients: list[Client], ignored_topics: set[str]):
        self.world, self.clients, self.ignored_topics = world, clients, ignored_topics
        self.violations: list[Violation] = []
        #: The number of answers that were given while requests had been failing.
        self.judged = 0
        #: The number of those that owners gave while only guests' requests had been failing.
        self.judged_for_guests = 0
        #: The outcomes of `probing_guests`, like those of a client.
        self._probes: deque[tuple[float, int, bool]] = deque(maxlen=10_000)

    def warnings(self, number: int) -> list[str] | None:
        """Returns a node's warnings, or None if it does not answer."""
        try:
            with self.world.nodes[number].connect(timeout=2) as connection:
                if not connection.ask_line(b"kiln status\r\n").startswith(b"VALUE"):
                    return None
                checks = json.loads(connection.read_line())["checks"]
        except (OSError, ServerClosed):
            return None
        return [text_of(one) for one in checks if one["level"] != "ok" and one["topic"] not in self.ignored_topics]

    def reaches_an_owner(self, number: int) -> bool:
        """Returns true if an owner has just answered a guest's renewal."""
        try:
            with self.world.nodes[number].connect(timeout=2) as connection:
                return int(connection.statistics("cluster")["cluster_serve_lease_ms"]) > 0
        except (OSError, ServerClosed):
            return False

    def failing_nodes(self) -> list[int]:
        now = time.monotonic()
        counts = Counter(
            (node, int((now - when) / PERIOD_SECONDS), has_failed)
            for outcomes in (self._probes, *(client.outcomes for client in self.clients))
            for when, node, has_failed in outcomes.copy()
        )
        return [
            node
            for node in range(len(self.world.nodes))
            if all(99 * counts[node, period, True] > counts[node, period, False] for period in range(PERIODS))
        ]

    def _watch(self, done: Event) -> None:
        cut_off_at = dict.fromkeys(self.world.near, 0.0)
        while not done.wait(1):
            cut_off_at |= {number: time.monotonic() for number in cut_off_at if not self.reaches_an_owner(number)}
            began = time.monotonic()
            failing = self.failing_nodes()
            # A guest that is dead or cut off from all owners cannot report, so only that guest must warn.
            concerns_all = any(cut_off_at.get(number, 0.0) < began - PERIOD_SECONDS for number in failing)
            for number in range(len(self.world.nodes)) if concerns_all else failing:
                warnings = self.warnings(number)
                # OK can be right after a fault, and at the start of the next one.
                if warnings is None or not self.world.broken_since < began - PERIOD_SECONDS:
                    continue
                self.judged += 1
                self.judged_for_guests += number not in self.world.near and set(failing) <= set(self.world.near)
                if not warnings:
                    reason = f"it says OK, although requests fail on the nodes {failing}"
                    self.violations.append(Violation(Kind.WRONG_STATUS, f"n{number}", reason, []))

    def watching(self) -> AbstractContextManager[None]:
        return _running(self._watch, [()])

    def _probe(self, number: int, done: Event) -> None:
        for turn in itertools.takewhile(lambda _: not done.wait(0.02), itertools.count()):
            try:
                with self.world.nodes[number].connect(timeout=PATIENCE_SECONDS) as connection:
                    has_failed = connection.set(b"probe-%d" % (turn % 64), b"x") != b"STORED"
            except (OSError, ServerClosed):
                has_failed = True
            self._probes.append((time.monotonic(), number, has_failed))

    def probing_guests(self) -> AbstractContextManager[None]:
        """Keeps writing through each guest, because the clients may all use other nodes for a whole period."""
        return _running(self._probe, [(number,) for number in self.world.near])

    def await_health(self) -> float | None:
        """Returns the time that all nodes of a healed cluster took to say OK; None if it was too long."""
        numbers = range(len(self.world.nodes))
        seconds = self.world.wait_for(lambda: all(self.warnings(number) == [] for number in numbers), HEALING_SECONDS)
        if seconds is None:
            reason = f"not OK after {HEALING_SECONDS} s: {[self.warnings(number) for number in numbers]}"
            self.violations.append(Violation(Kind.WRONG_STATUS, "cluster", reason, []))
        return seconds
