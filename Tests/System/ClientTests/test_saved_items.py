"""Items that are written to a disk when the node is told to stop, and read back once."""

import os
import signal
import subprocess
import time
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from blackbox import forwarded
from blackbox.cluster import run_kiln
from blackbox.keeping import Keeper, found, store
from blackbox.pausing import pause, resume
from blackbox.servers import kiln_binary, kind_under_test
from blackbox.waiting import wait_until

pytestmark = [
    pytest.mark.skipif(kind_under_test() == "memcached", reason="memcached has nothing like it"),
    pytest.mark.skipif(forwarded.is_asked_for(), reason="the file is the same behind TLS"),
]
KEYS = range(20_000)


class Saver(Keeper):
    """A node that saves its items."""

    def __init__(self, file: Path, *flags: str):
        self.file = file
        super().__init__("--save-to", str(file), *flags)

    def await_log(self, words: str) -> None:
        wait_until(lambda: words in self.server.log(), lambda: f"{words}: {self.server.log()}")


@pytest.fixture
def saver(tmp_path: Path) -> Iterator[Saver]:
    saver = Saver(tmp_path / "items")
    yield saver
    saver.server.stop()


def test_items_come_back_once(saver: Saver) -> None:
    with saver.server.connect() as connection:
        store(connection, "key:", "value", KEYS)
        store(connection, "gone:", "value", range(1000))
        store(connection, "flushed:", "value", range(1000))
        store(connection, "ends:", "value", range(1000), ttl=2)
        for key in range(1000):
            connection.send(f"delete gone:{key} noreply\r\n".encode())
        assert connection.ask(b"kiln flush flushed:*\r\n", b"END\r\n").startswith(b"VALUE ")
        assert connection.set(b"large", b"x" * 700_000) == b"STORED"
        last = int(connection.ask(b"gets key:1\r\n", b"END\r\n").split()[4])
    saver.end(signal.SIGTERM)
    assert saver.file.stat().st_mode & 0o777 == 0o600
    assert list(saver.file.parent.iterdir()) == [saver.file]
    time.sleep(2)
    saver.restart()
    with saver.server.connect() as connection:
        # Changed while items are still being read.
        store(connection, "key:", "new", range(500))
        for key in range(500, 1000):
            connection.send(f"delete key:{key} noreply\r\n".encode())
        assert not saver.file.exists()
        saver.await_log("of saved items in")
        saver.await_items()
        values = found(connection, "key:", KEYS)
        # A key may look as if it had been changed: that costs a miss.
        untouched = [values.get(f"key:{key}") for key in KEYS[1000:]]
        assert set(untouched) <= {b"value", None} and untouched.count(None) < 400
        assert {values.get(f"key:{key}") for key in range(500)} == {b"new"}
        for prefix in ("gone:", "flushed:", "ends:"):
            assert found(connection, prefix, range(1000)) == {}
        assert connection.ask(b"get large\r\n", b"END\r\n").count(b"x") == 700_000
        assert connection.set(b"key:1", b"x") == b"STORED"
        assert int(connection.ask(b"gets key:1\r\n", b"END\r\n").split()[4]) > last
    saver.end(signal.SIGKILL)
    saver.restart()
    saver.await_items()
    with saver.server.connect() as connection:
        assert found(connection, "key:", KEYS) == {}, "an old state came back"


def overwrite(place: int) -> Callable[[Path], None]:
    def change(file: Path) -> None:
        with file.open("r+b") as bytes_:
            bytes_.seek(place, os.SEEK_END if place < 0 else os.SEEK_SET)
            bytes_.write(b"??")

    return change


@pytest.mark.parametrize(
    ("change", "reason"),
    [
        (overwrite(33), "is damaged"),
        (overwrite(5000), "is damaged"),
        (overwrite(-50_000), "is damaged"),
        (lambda file: os.truncate(file, file.stat().st_size // 2), "is damaged"),
        (overwrite(8), "was written by another release"),
    ],
    ids=["first page", "header", "item", "half of it", "layout"],
)
def test_a_file_that_is_not_what_it_was_is_none(saver: Saver, change: Callable[[Path], None], reason: str) -> None:
    with saver.server.connect() as connection:
        store(connection, "key:", "value", KEYS)
    saver.end(signal.SIGTERM)
    change(saver.file)
    saver.restart()
    with saver.server.connect() as connection:
        store(connection, "new:", "value", range(100))
        saver.await_log(reason)
        saver.await_items()
        assert saver.server.log().count("the cache starts empty") == 1
        assert found(connection, "key:", KEYS) == {}
        assert len(found(connection, "new:", range(100))) == 100
    assert not saver.file.exists()


def test_saved_items_win_over_an_older_memory_file(saver: Saver, tmp_path: Path) -> None:
    memory = ("-e", str(tmp_path / "memory"))
    for value, flags in (("old", memory), ("new", ()), (None, memory)):
        saver.end(signal.SIGTERM)
        saver.restart(*flags)
        saver.await_items()
        with saver.server.connect() as connection:
            if value:
                store(connection, "key:", value, range(1000))
            else:
                assert set(found(connection, "key:", range(1000)).values()) == {b"new"}


def test_a_start_that_fails_uses_nothing_up(saver: Saver) -> None:
    with saver.server.connect() as connection:
        store(connection, "key:", "value", range(1000))
    saver.end(signal.SIGTERM)
    failed = subprocess.run(
        [kiln_binary(), "serve", "-p", "0", "--http-listen", "off", "--save-to", saver.file,
         "--auth-file", saver.file.parent / "missing"],
        capture_output=True, text=True, timeout=30, check=False,
    )  # fmt: skip
    assert failed.returncode != 0 and "missing" in failed.stderr
    saver.restart()
    saver.await_log("of saved items in")
    saver.await_items()
    with saver.server.connect() as connection:
        assert len(found(connection, "key:", range(1000))) == 1000


def test_a_foreign_file_is_left_as_it_is(tmp_path: Path) -> None:
    file = tmp_path / "letter"
    file.write_text("Dear Jane, ..\n")
    saver = Saver(file)
    with saver.server.connect() as connection:
        store(connection, "key:", "value", range(100))
    assert "was not written by Kiln" in saver.server.log()
    saver.end(signal.SIGTERM)
    assert "the items are lost" in saver.server.log()
    saver.server.stop()
    assert file.read_text() == "Dear Jane, ..\n" and list(tmp_path.iterdir()) == [file]


def test_items_survive_another_memory_limit_and_other_threads(saver: Saver) -> None:
    def values() -> int:
        saver.await_items()
        with saver.server.connect() as connection:
            return len(found(connection, "key:", range(1000)))

    # Both limits have segments of the same size.
    saver.end()
    saver.restart("-m", "600")
    with saver.server.connect() as connection:
        store(connection, "key:", "value", range(1000))
    saver.end(signal.SIGTERM)
    saver.restart("-m", "700")
    saver.await_log("of saved items in")
    assert values() == 1000
    saver.end(signal.SIGTERM)
    saver.restart("-m", "700", "-t", "8")
    saver.await_log("of saved items in")
    assert values() == 1000


def fill(saver: Saver) -> None:
    """Stores 50 MiB, of which the last tenth is read."""
    with saver.server.connect(60) as connection:
        store(connection, "cold:", "x" * 10_000, range(4_500))
        store(connection, "hot:", "x" * 10_000, range(500))
        assert len(found(connection, "hot:", range(500))) == 500


def check_that_the_hottest_are_there(saver: Saver) -> None:
    saver.restart()
    saver.await_log("of saved items in")
    saver.await_items()
    with saver.server.connect(60) as connection:
        assert len(found(connection, "hot:", range(500))) > 400
        assert 0 < len(found(connection, "cold:", range(4_500))) < 4_400


@pytest.mark.skipif(os.getuid() != 0, reason="it mounts a file system")
def test_a_small_disk_gets_what_is_read_most(tmp_path: Path) -> None:
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=90m", "tmpfs", tmp_path], check=True)
    try:
        saver = Saver(tmp_path / "items")
        fill(saver)
        wait_until(
            lambda: "The disk is too small" in run_kiln("status", "--server", saver.server.name).stdout,
            "the status warns",
        )
        saver.end(signal.SIGTERM)
        assert (tmp_path / "items").stat().st_size < 40 << 20
        check_that_the_hottest_are_there(saver)
        saver.server.stop()
    finally:
        subprocess.run(["umount", "-l", tmp_path], check=True)


def length(file: Path) -> int:
    try:
        return file.stat().st_size
    except FileNotFoundError:
        return 0


def test_time_that_is_over_is_kept_to(tmp_path: Path) -> None:
    saver = Saver(tmp_path / "items", "--save-timeout", "1")
    for _ in range(5):
        fill(saver)
        saver.server.process.send_signal(signal.SIGTERM)
        # It is stopped in the middle, behind those that are read most.
        while saver.server.is_running() and length(tmp_path / "items.tmp") < 12 << 20:
            time.sleep(0.0005)
        if saver.server.is_running():
            pause(saver.server.process)
            time.sleep(1.1)
            resume(saver.server.process)
        saver.server.process.wait(20)
        if "saved 4" not in saver.server.log():
            break
        saver.restart()  # It was faster than this test.
    check_that_the_hottest_are_there(saver)
    saver.server.stop()


def test_a_memory_file_is_newer_than_a_disk(tmp_path: Path) -> None:
    saver = Saver(tmp_path / "items", "-e", f"/dev/shm/kiln-test-{os.getpid()}")
    try:
        with saver.server.connect() as connection:
            store(connection, "key:", "value", range(1000))
        saver.end(signal.SIGTERM)
        assert saver.file.exists()
        saver.restart()
        assert not saver.file.exists()
        saver.await_items()
        with saver.server.connect() as connection:
            assert len(found(connection, "key:", range(1000))) == 1000
    finally:
        saver.server.stop()
        Path(f"/dev/shm/kiln-test-{os.getpid()}").unlink()
