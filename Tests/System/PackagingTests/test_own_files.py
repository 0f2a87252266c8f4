"""Tests a node's files: its unix socket, its pid file, and those that its settings name."""

import grp
import os
import pwd
import shutil
import socket
import stat
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from blackbox.servers import kiln_binary
from blackbox.waiting import wait_until

needs_root = pytest.mark.skipif(os.geteuid() != 0, reason="becomes another user")


def answers(path: Path) -> bool:
    with socket.socket(socket.AF_UNIX) as client:
        client.settimeout(10)
        try:
            client.connect(str(path))
            client.sendall(b"version\r\n")
            return client.recv(100).startswith(b"VERSION")
        except OSError:
            return False


@contextmanager
def node(*flags: str | Path) -> Iterator[subprocess.Popen]:
    command = [kiln_binary(), "serve", "-m", "64", "--http-listen", "off", *flags]
    process = subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True)
    try:
        yield process
    finally:
        process.terminate()
        process.communicate(timeout=20)


def test_a_second_node_leaves_the_socket_of_a_living_one(tmp_path: Path) -> None:
    path = tmp_path / "socket"
    with node("-s", path):
        wait_until(lambda: answers(path), "the first node answers")
        with node("-s", path) as second:
            assert second.wait(20) == 75
            assert "in use" in second.stderr.read()
        assert answers(path)
    assert not path.exists()


def test_a_socket_that_nobody_serves_is_replaced_and_only_ones_own_is_removed(tmp_path: Path) -> None:
    path = tmp_path / "socket"
    with socket.socket(socket.AF_UNIX) as dead:
        dead.bind(str(path))
    with node("-s", path):
        wait_until(lambda: answers(path), "the node answers")
        path.unlink()
        path.write_text("another program's")
    assert path.read_text() == "another program's"


@needs_root
def test_socket_and_pid_file_belong_to_the_user_of_the_node(tmp_path: Path) -> None:
    """The web server beside it is in that user's group."""
    for folder in [tmp_path, *tmp_path.parents[:2]]:
        folder.chmod(0o755)
    user = pwd.getpwnam("nobody")
    path, pid = tmp_path / "socket", tmp_path / "kiln.pid"
    with node("-u", "nobody", "-s", path, "-a", "770", "-P", pid) as process:
        wait_until(lambda: answers(path), "the node answers")
        found = path.stat()
        assert (found.st_uid, found.st_gid) == (user.pw_uid, user.pw_gid), grp.getgrgid(found.st_gid).gr_name
        assert stat.S_IMODE(found.st_mode) == 0o770
        assert pid.read_text() == f"{process.pid}\n"
        assert pid.stat().st_uid == user.pw_uid


def test_a_pid_file_that_can_not_be_written_stops_nobody(tmp_path: Path) -> None:
    path = tmp_path / "socket"
    with node("-s", path, "-P", tmp_path / "missing/kiln.pid") as process:
        wait_until(lambda: answers(path), "the node answers")
        process.terminate()
        assert "without a pid file" in process.communicate(timeout=20)[1]


@pytest.mark.skipif(not shutil.which("cc"), reason="needs a C compiler")
def test_a_preloaded_library_takes_no_arguments_away(tmp_path: Path) -> None:
    """Agents that watch processes set variables before the program begins."""
    source, library = tmp_path / "agent.c", tmp_path / "agent.so"
    source.write_text(
        "#include <stdlib.h>\n"
        '__attribute__((constructor)) static void begin(void) { setenv("AGENT", "1", 1); }\n'
    )
    subprocess.run(["cc", "-shared", "-fPIC", "-o", library, source], check=True)
    environment = {**os.environ, "LD_PRELOAD": str(library)}
    done = subprocess.run([kiln_binary(), "--version"], env=environment, capture_output=True, text=True, timeout=20)
    assert done.stdout.startswith("kiln "), (done.stdout, done.stderr)
