"""The command line where servers want to know who asks, and passwords that are typed."""

import os
import pty
import select
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from blackbox.servers import LOGIN, Server, kiln_binary


@pytest.fixture(scope="module")
def guarded(users: Path) -> Iterator[Server]:
    with Server("kiln", "-m", "64", "-t", "1", "-Y", str(users), login=LOGIN) as running:
        yield running


def run(*words: str, password: str | None = None) -> subprocess.CompletedProcess[str]:
    environment = {name: value for name, value in os.environ.items() if name != "KILN_PASSWORD"}
    if password is not None:
        environment["KILN_PASSWORD"] = password
    return subprocess.run(
        [kiln_binary(), *words],
        env=environment,
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        timeout=60,
        check=False,
    )


def test_who_does_not_log_in_is_told_how(guarded: Server) -> None:
    server = ("--server", guarded.name)
    for words in (("get", "k"), ("stats",), ("hotkeys",), ("bench", "load", "--time", "1", "--load")):
        done = run(*words, *server)
        assert done.returncode != 0
        assert "requires a login: give --user, and the password in KILN_PASSWORD" in done.stderr, words


def test_a_wrong_password_is_called_that(guarded: Server) -> None:
    for words in (("get", "k"), ("bench", "load", "--time", "1")):
        done = run(*words, "--server", guarded.name, "--user", "bob", password="other")
        assert done.returncode == 69
        assert "the password is wrong, or there is no such user" in done.stderr, words


def test_a_space_after_a_password_is_mentioned(guarded: Server, tmp_path: Path) -> None:
    words = ("get", "k", "--server", guarded.name, "--user", "bob")
    (tmp_path / "password").write_text("other \n")
    for done in (run(*words, password="other "), run(*words, "--password-file", str(tmp_path / "password"))):
        assert done.returncode == 69 and "ends with a space" in done.stderr
    assert "space" not in run(*words, password="other").stderr


def test_a_missing_file_is_not_an_empty_one(guarded: Server, tmp_path: Path) -> None:
    words = ("get", "k", "--server", guarded.name, "--user", "bob", "--password-file")
    missing = run(*words, str(tmp_path / "none"))
    assert missing.returncode == 78 and "cannot be opened: No such file" in missing.stderr
    (tmp_path / "empty").touch()
    assert "the file contains no password" in run(*words, str(tmp_path / "empty")).stderr


def typed(words: list[str], keys: list[bytes]) -> tuple[int, bytes]:
    """Runs kiln on a terminal and types an answer to each question; its exit status, and all that was shown."""
    pid, terminal = pty.fork()
    if pid == 0:
        os.environ.pop("KILN_PASSWORD", None)
        os.execv(kiln_binary(), [str(kiln_binary()), *words])
    shown = b""
    deadline = time.monotonic() + 30
    while time.monotonic() < deadline:
        if not select.select([terminal], [], [], 0.2)[0]:
            continue
        try:
            part = os.read(terminal, 4096)
        except OSError:  # The process has ended.
            break
        shown += part
        if part.endswith(b": ") and keys:
            os.write(terminal, keys.pop(0))
    os.close(terminal)
    return os.waitpid(pid, 0)[1], shown


def test_a_password_is_asked_for_and_not_shown(tmp_path: Path) -> None:
    status, shown = typed(["auth", "hash", "eve"], [b"secrex\x7ft\r", b"secret\r"])
    assert status == 0, shown
    assert b"Password: " in shown and b"secre" not in shown
    line = next(one for one in shown.splitlines() if one.startswith(b"eve:"))
    file = tmp_path / "users"
    file.write_bytes(line + b"\n")
    file.chmod(0o600)
    with Server("kiln", "-m", "64", "-t", "1", "-Y", str(file), login=b"eve secret") as server:
        assert run("set", "a", "b", "--server", server.name, "--user", "eve", password="secret").returncode == 0
        status, shown = typed(["get", "a", "--server", server.name, "--user", "eve"], [b"secret\r"])
        assert status == 0 and b"yes" in shown and b"secret" not in shown


def test_two_passwords_that_differ_are_none() -> None:
    status, shown = typed(["auth", "hash", "eve"], [b"one\r", b"two\r"])
    assert os.waitstatus_to_exitcode(status) == 78 and b"passwords do not match" in shown
    status, _ = typed(["auth", "hash", "eve"], [b"\x03"])
    assert os.waitstatus_to_exitcode(status) < 0, "ctrl-C ends it"
