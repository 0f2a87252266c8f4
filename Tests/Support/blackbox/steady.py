"""Clients that repeat each request until it succeeds, and record the longest wait for a success."""

import random
import threading
import time
from collections.abc import Callable

from .cluster import Cluster
from .wire import Connection, ServerClosed

#: The time after which a client gives up a request.
PATIENCE_SECONDS = 20.0


class SteadyClient(threading.Thread):
    """Runs `work` in a loop, on a connection to any node that runs."""

    def __init__(self, cluster: Cluster, seed: int, work: Callable[["SteadyClient"], None]):
        super().__init__(daemon=True)
        self.draw = random.Random(seed)
        #: The longest wait in seconds, with the request and its last failure.
        self.longest = (0.0, "")
        #: The requests that never succeeded, and the assertions that have failed.
        self.failures: list[str] = []
        self.rounds = 0
        self._cluster, self._work = cluster, work
        self._connection: Connection | None = None
        self._ending = threading.Event()

    def run(self) -> None:
        while not self._ending.wait(self.draw.uniform(0, 0.02)):
            try:
                self._work(self)
            except AssertionError as failure:
                self.failures.append(str(failure))
                break
            self.rounds += 1
        self._disconnect()

    def end(self) -> None:
        self._ending.set()
        self.join()

    def insist(self, what: str, request: Callable[[Connection], object], wanted: object) -> None:
        """Repeats a request until it gives the wanted result."""
        start, last = time.monotonic(), "no failure"
        while (result := self._try(request)) != wanted:
            last = result
            assert time.monotonic() - start < PATIENCE_SECONDS, f"{what} gives {result!r}, not {wanted!r}"
            time.sleep(0.01)
        self.longest = max(self.longest, (time.monotonic() - start, f"{what} at {time.strftime('%T')} after {last!r}"))

    def _try(self, request: Callable[[Connection], object]) -> object:
        try:
            self._connection = self._connection or self.draw.choice(self._cluster.live()).connect()
            result = request(self._connection)
        except (OSError, ServerClosed) as error:
            self._disconnect()
            return error
        if self.draw.random() < 0.02:
            self._disconnect()
        return result

    def _disconnect(self) -> None:
        if self._connection:
            self._connection.close()
        self._connection = None
