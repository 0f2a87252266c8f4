"""A pytest plugin for suites of the binary protocol's clients: where to log in, and by which account."""

from typing import Any

import pylibmc.test
import pytest

from .targets import LOGIN, SASL_PORT

USER, PASSWORD = LOGIN.split(":")


@pytest.fixture
def memcached_sasl() -> tuple[int, str, str]:
    """Asked for by python-binary-memcached's tests."""
    return SASL_PORT, USER, PASSWORD


def make_test_client(cls: type = pylibmc.Client, **options: Any) -> pylibmc.Client:
    """Takes the place of pylibmc's: its clients log in, whichever protocol and server a test names."""
    left_out = ("server_type", "host", "port", "binary")
    kept = {name: value for name, value in options.items() if name not in left_out}
    return cls([f"127.0.0.1:{SASL_PORT}"], binary=True, username=USER, password=PASSWORD, **kept)


pylibmc.test.make_test_client = make_test_client
