"""Tests errors of quiet text commands: `q` suppresses only the expected reply."""

import base64

import pytest

from blackbox.servers import Server, kind_under_test

LONG = base64.b64encode(b"k" * 200)
BAD = b"CLIENT_ERROR bad command line format"


@pytest.mark.skipif(kind_under_test() == "memcached", reason="1.6.18 takes the value for a command")
@pytest.mark.parametrize(
    "command, refusal",
    [
        (b"md %b b q\r\n", BAD),
        (b"mg %b b v q\r\n", BAD),
        (b"ma %b b q\r\n", b"CLIENT_ERROR invalid or duplicate flag"),
        (b"ms %b 1 b q\r\nx\r\n", BAD),
    ],
)
def test_keys_that_are_too_long(endpoint: Server, command: bytes, refusal: bytes) -> None:
    with endpoint.connect() as connection:
        connection.send(command % LONG + b"mn\r\n")
        assert connection.read_line() == refusal
        assert connection.read_line() == b"MN"
