"""The examples of docs/reference/protocol-deviations.md, run on Kiln, and on the live peer where that is the reference."""

import re
import time
from collections.abc import Iterator
from dataclasses import dataclass

import pytest

from accepted_differences import NEWEST
from blackbox.servers import REPOSITORY, Server, kind_under_test
from blackbox.wire import Connection, ServerClosed
from runner import Runner

PAGE = REPOSITORY / "docs/reference/protocol-deviations.md"
CODE = re.compile(r"`([^`]+)`")


@dataclass(frozen=True)
class Example:
    """A row whose example can be sent."""

    what: str
    request: bytes
    memcached: str  # The cells as they stand.
    kiln: str


def _bytes(code: str) -> bytes:
    """Returns the bytes that a piece of code stands for."""
    code = re.sub(r"(.)\{(\d+)\}", lambda match: match[1] * int(match[2]), code)
    return code.replace(r"\r\n", "\r\n").replace(r"\n", "\n").encode()


def examples() -> list[Example]:
    """The rows that say byte for byte what is answered."""
    found = []
    for line in PAGE.read_text().splitlines():
        cells = [cell.strip() for cell in line.strip("|").split(" | ")]
        if len(cells) < 4 or not all(_is_reply(cell) for cell in cells[2:4]):
            continue
        if code := CODE.fullmatch(cells[1]):
            request = _bytes(code[1])
            found.append(Example(cells[0], request + b"\r\n" * (not request.endswith(b"\n")), *cells[2:4]))
    return found


def _is_reply(cell: str) -> bool:
    return bool(re.fullmatch(r"(`[^`]+`)?(, )?(closed)?|no reply", cell))


#: Sent behind an example, and its answer.
MARKER, MARKED = b"mg nosuchmarker O77\r\n", b"EN O77\r\n"


def check(connection: Connection, example: Example, cell: str) -> None:
    """The server says what the cell says, and closes where it says so."""
    code = CODE.match(cell)
    connection.send(example.request)
    if cell.endswith("closed"):
        reply = connection.read_to_end()
    else:
        connection.send(MARKER)
        try:
            reply = connection.read_until(MARKED).removesuffix(MARKED)
        except ServerClosed as closed:
            pytest.fail(f"{example.what}: closed after {closed.received!r}")
    if code:
        expected = re.escape(_bytes(code[1]) + b"\r\n").replace(rb"\*", b".*")
        assert re.search(rb"(?:^|\r\n)" + expected + rb"$", reply, re.DOTALL), f"{example.what}: {reply!r}"
    else:
        assert reply == b"", example.what


@pytest.fixture(scope="module")
def reference() -> Iterator[Server]:
    """With the threads that other tests of this suite leave out: some examples are theirs."""
    with Server("memcached", "-m", "64", "-t", "1") as running:
        yield running


@pytest.mark.parametrize("example", examples(), ids=lambda example: example.what[:50])
def test_example(reference: Server, endpoint: Server, example: Example) -> None:
    if kind_under_test() == "memcached":
        pytest.skip("the page says how Kiln differs")
    with endpoint.connect() as connection:
        check(connection, example, example.kiln)
    if Runner(reference.address).version >= NEWEST:
        with reference.connect() as connection:
            check(connection, example, example.memcached)
    if b"flush_all" in example.request:
        time.sleep(1.2)  # Its time comes before the next example.


def test_most_rows_are_run() -> None:
    assert len(examples()) >= 27
