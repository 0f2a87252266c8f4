"""Takes all the connections that a server allows."""

from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress

from .waiting import wait_until
from .wire import Connection, ServerClosed


@contextmanager
def occupy(count: int, connect: Callable[[], Connection]) -> Iterator[None]:
    """Holds `count` connections that the server has admitted.

    A connection that an earlier client has closed counts until the server notices that. It can make the server refuse
    one of these and have room again afterwards, so a refused connection is opened again.
    """
    with ExitStack() as stack:

        def is_admitted() -> bool:
            with suppress(OSError, ServerClosed):
                return stack.enter_context(connect()).ask_line(b"mn\r\n") == b"MN"
            return False

        for number in range(count):
            wait_until(is_admitted, f"the server admits connection {number + 1} of {count}")
        yield
