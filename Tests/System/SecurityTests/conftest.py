"""The server of these suites speaks TLS: tests of other suites run against it as they are."""

from collections.abc import Callable
from functools import partial
from pathlib import Path

import pytest

from blackbox.certificates import Authority, tls_options
from blackbox.servers import Server, kind_under_test


@pytest.fixture(scope="session")
def launch(authority: Authority, identity: tuple[Path, Path]) -> Callable[..., Server]:
    return partial(Server, kind_under_test(), *tls_options(identity), context=authority.context())
