"""Clients that use the cache through the service's address, and check every reply."""

import itertools
import random
import threading
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor

from blackbox.wire import ServerClosed

ITEMS = 5000


def item(number):
    return b"item:%d" % number, b"%0200d" % number


def fill(kubernetes):
    with kubernetes.connect() as connection:
        for start in range(0, ITEMS, 100):
            items = map(item, range(start, start + 100))
            connection.send(b"".join(b"set %b 0 0 %d\r\n%b\r\n" % (key, len(value), value) for key, value in items))
            assert {connection.read_line() for _ in range(100)} == {b"STORED"}


def share_kept(kubernetes):
    with kubernetes.connect() as connection:
        found = [(connection.get(key), value) for key, value in map(item, range(ITEMS))]
    assert all(value in (None, stored) for value, stored in found)
    return sum(value is not None for value, _ in found) / ITEMS


class Traffic:
    """Two clients, each the only writer of its keys. Any reply to a set but STORED is a failure.

    One client opens a connection for every ten requests and never retries. The other keeps its connection, as a pool
    does. If a stopping pod closes that, it counts a reconnect and repeats the request once.
    """

    def __init__(self, kubernetes):
        self.kubernetes = kubernetes
        #: The time and description of each failed request.
        self.failures = []
        self.stale = []
        self.counts = Counter()
        self._lock = threading.Lock()
        self._stopping = threading.Event()

    def __enter__(self):
        self._threads = ThreadPoolExecutor(2)
        self._clients = [self._threads.submit(self._run, is_pooled) for is_pooled in (False, True)]
        return self

    def __exit__(self, *_):
        self._stopping.set()
        self._threads.shutdown()
        for client in self._clients:
            client.result()

    def _count(self, name):
        with self._lock:
            self.counts[name] += 1

    def _run(self, is_pooled):
        draw, acknowledged, connection = random.Random(is_pooled), {}, None
        for number in itertools.count(1):
            if self._stopping.wait(0.01):
                break
            key, is_write = b"client:%d:%d" % (is_pooled, draw.randrange(50)), draw.random() < 0.5
            self._count("requests")
            for may_retry in (is_pooled and connection is not None, False):
                try:
                    connection = connection or self.kubernetes.connect()
                    self._request(connection, key, number if is_write else None, acknowledged)
                    break
                except (OSError, ServerClosed, AssertionError) as error:
                    if connection:
                        connection.close()
                    connection = None
                    if not (may_retry and isinstance(error, ConnectionError | ServerClosed)):
                        self.failures.append((time.monotonic(), repr(error)))
                        break
                    self._count("reconnects")
            if connection and not is_pooled and number % 10 == 0:
                connection.close()
                connection = None
        if connection:
            connection.close()

    def _request(self, connection, key, version, acknowledged):
        if version is not None:
            reply = connection.set(key, b"%d" % version)
            assert reply == b"STORED", reply
            acknowledged[key] = version
        elif (value := connection.get(key)) is None:
            if key in acknowledged:
                self._count("misses")
        elif int(value) < acknowledged.get(key, 0):
            self.stale.append((key, value, acknowledged[key]))
