"""The Python client reports its misses to the node, so its fills are protected like those of any client."""

import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from typing import Any

import pytest

from blackbox.cluster import Node
from blackbox.waiting import wait_until
from fill_tools import (
    FILL_SECONDS,
    LEASE_SECONDS,
    NEW,
    OLD,
    PROMPT_SECONDS,
    delete,
    new_prefix,
    repeated_if_slow,
    within,
)
from near_tools import ServingNearNode

CROWD = 6


@pytest.fixture
def connect(package: None, near: ServingNearNode) -> Iterator[Callable[[], Any]]:
    from kiln_near import Client

    with ExitStack() as clients:

        def connect() -> Any:
            client = clients.enter_context(closing(Client(near.path, timeout=20)))
            wait_until(lambda: client.is_near, "the client attaches")
            return client

        yield connect


def learned_key(client: Any) -> bytes:
    """Returns an absent key that was filled once, and then read from shared memory."""
    key = new_prefix() + b"1"
    with within(FILL_SECONDS + 0.1):
        assert client.get(key) is None
        time.sleep(FILL_SECONDS)
        assert client.set(key, OLD)
    wait_until(lambda: client.get(key) == OLD and client.read_near(key, None) == OLD, "the near node has a copy")
    assert client.delete(key)
    return key


@pytest.mark.parametrize("method", ["get", "get_many"])
@repeated_if_slow
def test_a_stampede_causes_one_query(connect: Callable[[], Any], method: str) -> None:
    clients = [connect() for _ in range(CROWD)]
    key = learned_key(clients[0])

    def queries(client: Any) -> bool:
        if (client.get(key) if method == "get" else client.get_many([key, b"no-logo"]).get(key)) == NEW:
            return False
        time.sleep(FILL_SECONDS)
        assert client.set(key, NEW)
        return True

    with ThreadPoolExecutor(CROWD) as pool, within(PROMPT_SECONDS):
        count = sum(pool.map(queries, clients))
    assert count == 1


@repeated_if_slow
def test_an_overtaken_fill_is_not_kept(connect: Callable[[], Any], owner: Node) -> None:
    client = connect()
    key = learned_key(client)
    with owner.connect() as editor, within(LEASE_SECONDS):
        # An application may read an absent key several times, which must not make it a known miss.
        assert [client.get(key) for _ in range(5)] == [None] * 5
        delete(editor, key)
        assert client.set(key, OLD)
    assert client.get(key) is None
    assert client.set(key, NEW)
    assert client.get(key) == NEW


def test_the_miss_of_a_key_that_nobody_fills_comes_from_shared_memory(connect: Callable[[], Any]) -> None:
    client, key = connect(), new_prefix() + b"1"
    wait_until(lambda: client.get(key) is None and client.read_near(key, b"absent") == b"absent", "a known miss")
