"""Items that survive the process: killed, stopped, and started on a file that is not what it should be."""

import json
import os
import signal
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from blackbox import forwarded
from blackbox.cluster import KEEP
from blackbox.keeping import Keeper, found, store
from blackbox.servers import Server, kiln_binary, kind_under_test
from blackbox.waiting import wait_until

pytestmark = [
    pytest.mark.skipif(kind_under_test() == "memcached", reason="it keeps items only where SIGUSR1 stops it"),
    pytest.mark.skipif(forwarded.is_asked_for(), reason="the file is the same behind TLS"),
]
KEYS = 20_000
#: Kills while `kiln bench verify` looks on; the release's figure is made with 50.
KILLS = int(os.environ.get("KILN_TEST_KILLS", "8"))


class FileKeeper(Keeper):
    """A node that keeps its items in a file."""

    def __init__(self, file: Path):
        self.file = file
        super().__init__("-e", str(file), *KEEP)


@pytest.fixture
def keeper() -> Iterator[FileKeeper]:
    file = Path(f"/dev/shm/kiln-test-{os.getpid()}")
    keeper = FileKeeper(file)
    yield keeper
    keeper.server.stop()
    file.unlink(missing_ok=True)


@pytest.mark.parametrize("number", [signal.SIGKILL, signal.SIGTERM])
def test_items_are_there_again(keeper: FileKeeper, number: int) -> None:
    with keeper.server.connect() as connection:
        store(connection, "key:", "first", range(KEYS))
        store(connection, "key:", "other", range(0, KEYS, 2))  # Written over in place.
        store(connection, "key:", "a longer value", range(0, KEYS, 5))
        store(connection, "gone:", "value", range(1000))
        store(connection, "flushed:", "value", range(1000))
        store(connection, "ends:", "value", range(1000), ttl=2)
        for key in range(1000):
            connection.send(f"delete gone:{key} noreply\r\n".encode())
        assert connection.ask(b"kiln flush flushed:*\r\n", b"END\r\n").startswith(b"VALUE ")
        last = int(connection.ask(b"gets key:1\r\n", b"END\r\n").split()[4])
    keeper.end(number)
    keeper.restart()
    with keeper.server.connect() as connection:
        # Changed while items are still being found.
        store(connection, "key:", "new", range(1, 1000, 2))
        for key in range(1, 1000, 4):
            connection.send(f"delete key:{key} noreply\r\n".encode())
        keeper.await_items()
        values = found(connection, "key:", range(KEYS))
        for key in range(KEYS):
            wanted = b"a longer value" if key % 5 == 0 else b"first" if key % 2 else b"other"
            if key < 1000 and key % 2:
                wanted = None if key % 4 == 1 else b"new"
            if key < 1000 and key % 2 == 0 or key >= 1000:
                assert values.get(f"key:{key}") == wanted, key
            else:
                assert values.get(f"key:{key}") == wanted, f"{key}, which was changed after the start"
        time.sleep(2)
        for prefix in ("gone:", "flushed:", "ends:"):
            assert found(connection, prefix, range(1000)) == {}
        assert connection.set(b"key:1", b"x") == b"STORED"
        assert int(connection.ask(b"gets key:1\r\n", b"END\r\n").split()[4]) > last


def test_a_flush_of_everything_is_not_forgotten(keeper: FileKeeper) -> None:
    with keeper.server.connect() as connection:
        store(connection, "key:", "value", range(5000))
        assert connection.ask_line(b"flush_all\r\n") == b"OK"
        store(connection, "new:", "value", range(100))
    keeper.end()
    keeper.restart()
    keeper.await_items()
    with keeper.server.connect() as connection:
        assert found(connection, "key:", range(5000)) == {}
        assert len(found(connection, "new:", range(100))) == 100


def test_a_flush_that_is_to_come_is_not_forgotten(keeper: FileKeeper) -> None:
    with keeper.server.connect() as connection:
        store(connection, "key:", "value", range(5000))
        assert connection.ask_line(b"flush_all 2\r\n") == b"OK"
    keeper.end()
    time.sleep(2)  # It is due while nobody is there.
    keeper.restart()
    keeper.await_items()
    with keeper.server.connect() as connection:
        assert found(connection, "key:", range(5000)) == {}
        store(connection, "new:", "value", range(100))
        assert connection.ask_line(b"flush_all 2\r\n") == b"OK"
    keeper.end()
    keeper.restart()
    keeper.await_items()
    time.sleep(2)
    with keeper.server.connect() as connection:
        wait_until(lambda: not found(connection, "new:", range(100)), "the flush is carried out")
        store(connection, "last:", "value", range(100))
    keeper.end()
    keeper.restart()
    keeper.await_items()
    with keeper.server.connect() as connection:
        assert len(found(connection, "last:", range(100))) == 100, "it was carried out again"


@pytest.mark.skipif(os.getuid() != 0, reason="it gives the file to another user")
def test_a_file_that_cannot_be_used_is_given_up(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    keeper = FileKeeper(tmp_path / "kiln")
    try:
        with keeper.server.connect() as connection:
            store(connection, "key:", "old", range(100))
        keeper.end()
        os.chown(keeper.file, 65534, -1)
        # Root without the right to change the mode of others' files.
        binary = tmp_path / "serve"
        binary.write_text(f'#!/bin/sh\nexec setpriv --bounding-set=-fowner "{kiln_binary()}" "$@"\n')
        binary.chmod(0o755)
        with monkeypatch.context() as patch:
            patch.setenv("KILN_BINARY", str(binary))
            keeper.restart()
        assert "because its mode can't be changed" in keeper.server.log()
        with keeper.server.connect() as connection:
            store(connection, "key:", "new", range(50))
        keeper.end()
        keeper.restart()
        keeper.await_items()
        with keeper.server.connect() as connection:
            assert found(connection, "key:", range(100)) == {}, "what was changed since is old"
    finally:
        keeper.server.stop()


def test_the_file_is_the_nodes_own(keeper: FileKeeper) -> None:
    assert keeper.file.stat().st_mode & 0o777 == 0o600
    second = subprocess.run(
        [kiln_binary(), "serve", "-p", "0", "--http-listen", "off", "-e", keeper.file],
        capture_output=True, text=True, timeout=30, check=False,
    )  # fmt: skip
    assert second.returncode == 75
    assert "another node keeps its items in" in second.stderr
    with keeper.server.connect() as connection:
        assert connection.set(b"key", b"value") == b"STORED"


def test_another_limit_or_a_damaged_file_begins_empty(keeper: FileKeeper) -> None:
    def log_after(*flags: str) -> str:
        with keeper.server.connect() as connection:
            store(connection, "key:", "value", range(100))
        keeper.end()
        if not flags:
            with keeper.file.open("r+b") as file:
                file.seek(16)
                file.write(b"x")
        keeper.restart(*flags)
        time.sleep(0.5)
        with keeper.server.connect() as connection:
            assert found(connection, "key:", range(100)) == {}
        return keeper.server.log()

    assert "the cache starts empty" in log_after("-m", "100")
    assert "was created with a different value of -m, -t or -I" in log_after("-t", "8")
    keeper.end()
    keeper.restart()
    assert "is damaged" in log_after()


@pytest.mark.parametrize("start", [b"", bytes(1 << 17)], ids=["letter", "disk image"])
def test_a_foreign_file_is_left_as_it_is(tmp_path: Path, start: bytes) -> None:
    file = tmp_path / "letter"
    file.write_bytes(start + b"Dear Jane, ..\n" * 10_000)
    before = file.read_bytes()
    with Server("kiln", "-m", "64", "--http-listen", "off", "-e", str(file)) as server:
        with server.connect() as connection:
            assert connection.set(b"key", b"value") == b"STORED"
        assert "it was not written by Kiln and is left unchanged" in server.log()
    assert file.read_bytes() == before


@pytest.mark.skipif(os.getuid() != 0, reason="it mounts a file system")
def test_a_full_file_system_is_a_smaller_cache(tmp_path: Path) -> None:
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=24m", "tmpfs", tmp_path], check=True)
    try:
        with Server("kiln", "-m", "64", "--http-listen", "off", "-e", str(tmp_path / "kiln")) as server:
            with server.connect(60) as connection:
                store(connection, "key:", "x" * 1000, range(50_000))
                assert len(found(connection, "key:", range(49_000, 50_000))) > 900
                assert 5_000 < len(found(connection, "key:", range(50_000))) < 25_000
            assert "the cache is smaller than its limit of 64 MiB" in server.log()
    finally:
        subprocess.run(["umount", tmp_path], check=True)


def test_memory_that_is_given_back_leaves_the_file(keeper: FileKeeper) -> None:
    def megabytes() -> int:
        return keeper.file.stat().st_blocks * 512 >> 20

    with keeper.server.connect(60) as connection:
        store(connection, "key:", "x" * 1000, range(50_000))
        assert megabytes() > 40
        assert connection.ask_line(b"cache_memlimit 16\r\n") == b"OK"
        wait_until(lambda: megabytes() < 30, lambda: f"{megabytes()} MiB are left")


def test_memory_that_nobody_uses_leaves_the_file_at_the_next_start(keeper: FileKeeper) -> None:
    with keeper.server.connect(60) as connection:
        store(connection, "key:", "x" * 1000, range(50_000))
        store(connection, "kept:", "x" * 1000, range(100))
        for key in range(50_000):
            connection.send(f"delete key:{key} noreply\r\n".encode())
        assert connection.ask_line(b"mn\r\n") == b"MN"
    keeper.end()
    before = keeper.file.stat().st_blocks
    keeper.restart()
    keeper.await_items()
    with keeper.server.connect() as connection:
        assert len(found(connection, "kept:", range(100))) == 100
    # What is made ready for new items takes 8 MiB at the most.
    after = keeper.file.stat().st_blocks
    assert before * 512 > 40 << 20 and after * 512 < 24 << 20, (before, after)


def test_the_limit_may_have_been_higher_for_a_while(keeper: FileKeeper) -> None:
    with keeper.server.connect(60) as connection:
        assert connection.ask_line(b"cache_memlimit 512\r\n") == b"OK"
        store(connection, "key:", "x" * 100_000, range(4_500))
        assert connection.ask_line(b"cache_memlimit 64\r\n") == b"OK"
    keeper.end()
    keeper.restart()
    keeper.await_items()
    with keeper.server.connect() as connection:
        assert connection.set(b"key", b"value") == b"STORED"


def test_nothing_old_comes_back_over_many_kills(keeper: FileKeeper) -> None:
    check = subprocess.Popen(
        [kiln_binary(), "bench", "verify", "--server", keeper.server.name, "--quiet", "-o", "json",
         "--time", str(KILLS + 4), "--clients", "8"],
        stdout=subprocess.PIPE, text=True,
    )  # fmt: skip
    # The check tolerates lost connections only once it has begun.
    wait_until(lambda: int(keeper.server.statistics()["cmd_get"]) > 200, "the check has begun")
    for _ in range(KILLS):
        keeper.end()
        keeper.restart()
        time.sleep(0.4)
    output, _ = check.communicate(timeout=60)
    assert check.returncode == 0, output[-3000:]
    assert json.loads(output)
