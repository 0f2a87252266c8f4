"""A pool of Debian's memcached and a Kiln node, new for each test."""

from collections.abc import Iterator
from contextlib import ExitStack

import pytest

from blackbox.servers import Server


@pytest.fixture
def stack() -> Iterator[ExitStack]:
    with ExitStack() as stack:
        yield stack


@pytest.fixture
def pool(stack: ExitStack) -> list[Server]:
    return [stack.enter_context(Server("memcached", "-t", "1")) for _ in range(2)]


@pytest.fixture
def kiln(stack: ExitStack) -> Server:
    return stack.enter_context(Server("kiln", "-t", "1"))
