"""A server with two doors: what takes long is tried at both at the same time."""

from collections.abc import Callable
from functools import partial
from pathlib import Path

import pytest

from blackbox.certificates import Authority, tls_options
from blackbox.servers import Server
from blackbox.wire import Connection


@pytest.fixture
def two_door_server(start_server: Callable[..., Server], authority: Authority, identity: tuple[Path, Path]) -> Server:
    """Speaks TLS at its address, and none at another one."""
    flags = ("-m", "256", "-t", "1", "-l", "notls:127.0.0.1:0")
    return start_server(*flags, *tls_options(identity), context=authority.context())


@pytest.fixture
def doors(two_door_server: Server) -> dict[str, Callable[..., Connection]]:
    """Functions that connect to each of them."""
    return {
        "over TLS": partial(Connection, two_door_server.address, context=two_door_server.context),
        "plain": partial(Connection, ("127.0.0.1", two_door_server.client_ports[1])),
    }
