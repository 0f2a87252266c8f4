"""`kiln send`: its input, its output, and commands that the server would not finish answering."""

import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from blackbox.certificates import Authority, tls_options
from blackbox.servers import Server, kiln_binary
from blackbox.terminal import on_terminal


@pytest.fixture(scope="module")
def node() -> Iterator[Server]:
    with Server("kiln", "-t", "1") as server:
        yield server


def send(node: Server, *words: str, piped: bytes = b"") -> subprocess.CompletedProcess[bytes]:
    command = [str(kiln_binary()), "send", *words, "--server", node.name]
    return subprocess.run(command, input=piped, capture_output=True, timeout=120, check=False)


@pytest.mark.parametrize(
    ("lines", "advice"),
    [
        (["set a 0 0 5"], b"the value of `set a 0 0 5` is missing"),
        (["ms a 5", "four"], b"give its 5 bytes"),
        (["watch", "mn"], b"must be the last command"),
    ],
)
def test_a_mistake_is_found_before_anything_is_sent(node: Server, lines: list[str], advice: bytes) -> None:
    done = send(node, "ms unsent 1", "x", *lines)
    assert done.returncode == 64 and advice in done.stderr
    assert send(node, "mg unsent").stdout == b"EN\r\n"


@pytest.mark.parametrize("end", [b"\n", b"\r\n"])
def test_standard_input_may_have_either_line_end(node: Server, end: bytes) -> None:
    done = send(node, piped=end.join([b"set a 0 0 7", b"watch\nx", b"mg a v"]))
    assert (done.returncode, done.stdout) == (0, b"STORED\r\nVA 7\r\nwatch\nx\r\n")


@pytest.mark.parametrize(("size", "advice"), [(0, b"pipe them in"), ((64 << 20) + 1, b"longer than 64 MiB")])
def test_standard_input_has_limits(node: Server, size: int, advice: bytes) -> None:
    done = send(node, piped=b"x" * size)
    assert done.returncode == 64 and advice in done.stderr


def test_commands_and_replies_may_exceed_the_buffers(authority: Authority, identity: tuple[Path, Path]) -> None:
    value = b"v" * 100_000
    with Server("kiln", "-t", "1", *tls_options(identity), context=authority.context()) as node:
        done = send(node, "--ca-file", str(authority.certificate), piped=b"ms a 100000\n%s\nmg a v\n" % value * 250)
    assert (done.returncode, done.stdout.count(value)) == (0, 250), done.stderr


def test_only_a_terminal_gets_escaped_replies(node: Server) -> None:
    assert send(node, "ms raw 4", "\x1b[2J", "mg raw v").stdout == b"HD\r\nVA 4\r\n\x1b[2J\r\n"
    assert on_terminal("send", "mg raw v", "--server", node.name).splitlines() == ["VA 4", r"\u{1b}[2J"]


def test_a_watch_outlasts_the_timeout(node: Server) -> None:
    command = [str(kiln_binary()), "send", "watch fetchers", "--server", node.name]
    with subprocess.Popen(command, stdout=subprocess.PIPE) as watch:
        try:
            assert watch.stdout and watch.stdout.readline() == b"OK\r\n"
            with pytest.raises(subprocess.TimeoutExpired):
                watch.wait(6)
            send(node, "get watched")
            assert b"key=watched" in watch.stdout.readline()
        finally:
            watch.terminate()


def test_a_refused_watch_ends() -> None:
    with Server("kiln", "-t", "1", "--disable-watching") as node:
        assert send(node, "watch fetchers").returncode == 1
