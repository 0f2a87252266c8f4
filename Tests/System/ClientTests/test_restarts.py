"""Restarts under difficult conditions: overlapping processes, changed settings, little space, no boot ID."""

import ctypes
import fcntl
import lzma
import os
import shutil
import signal
import socket
import struct
import subprocess
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from blackbox import forwarded
from blackbox.keeping import found, store
from blackbox.pausing import pause, resume
from blackbox.servers import IS_SANITIZED, Server, kiln_binary, kind_under_test
from blackbox.waiting import wait_until

pytestmark = [
    pytest.mark.skipif(kind_under_test() == "memcached", reason="memcached has nothing like it"),
    pytest.mark.skipif(forwarded.is_asked_for(), reason="the files are the same behind TLS"),
]
needs_root = pytest.mark.skipif(os.getuid() != 0, reason="it mounts a file system")
FLAGS = ("-m", "64", "-t", "2", "--http-listen", "off")


class Node(Server):
    """A node, optionally started through a wrapper command."""

    def __init__(self, *flags, wrapper=()):
        self.wrapper = wrapper
        super().__init__("kiln", *FLAGS, *map(str, flags))

    def _command(self):
        return [*self.wrapper, *super()._command()]

    def await_log(self, words):
        wait_until(lambda: words in self.log(), lambda: f"{words}: {self.log()}")

    def await_count(self, count):
        def items():
            return int(self.statistics()["curr_items"])

        wait_until(lambda: items() >= count, lambda: f"{items()} of {count} items: {self.log()}", 60)

    def fill(self, prefix, value, keys, ttl=0):
        with self.connect(60) as connection:
            store(connection, prefix, value, keys, ttl)

    def values(self, prefix, keys):
        with self.connect(60) as connection:
            return found(connection, prefix, keys)

    def end(self, number=signal.SIGTERM):
        self.process.send_signal(number)
        self.process.wait(60)


def run_until_exit(*flags, **options):
    command = [kiln_binary(), "serve", "-l", "127.0.0.1", "-p", "0", *FLAGS, *flags]
    return subprocess.run(command, capture_output=True, text=True, timeout=60, check=False, **options)


@pytest.fixture
def shared_memory():
    with tempfile.TemporaryDirectory(prefix="kiln-test-", dir="/dev/shm") as folder:
        yield Path(folder)


@pytest.fixture
def mount_tmpfs(tmp_path):
    folder = tmp_path / "tmpfs"
    folder.mkdir()

    def mount(megabytes):
        subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={megabytes}m", "tmpfs", folder], check=True)
        return folder

    yield mount
    subprocess.run(["umount", "-l", folder], check=True)


def test_a_successor_waits_for_the_items_of_a_stopping_node(tmp_path):
    saving = ("--save-to", tmp_path / "items")
    with Node(*saving) as first, first.connect() as slow, ThreadPoolExecutor(1) as pool:
        first.fill("key:", "old", range(100))
        assert slow.set(b"large", b"x" * 500_000) == b"STORED"
        # A client that does not read its replies delays the stop by five seconds.
        slow.send(b"get large\r\n" * 100)
        wait_until(lambda: first.statistics()["get_hits"] != "0", "the replies are queued")
        first.process.send_signal(signal.SIGTERM)
        with pool.submit(Node, *saving).result() as second:
            assert "waiting for the previous process" in second.log()
            second.await_count(101)
            second.fill("key:", "new", range(100))
            first.process.wait(20)
            second.end(signal.SIGKILL)
    with Node(*saving) as third:
        third.await_log("the cache starts empty: the previous process ended without saving")
        assert third.values("key:", range(100)) == {}


def test_two_running_nodes_cannot_share_a_save_file(tmp_path):
    with Node("--save-to", tmp_path / "items"):
        second = run_until_exit("--save-to", tmp_path / "items")
    assert second.returncode == 75 and "another node saves its items to" in second.stderr
    assert [file.name for file in tmp_path.iterdir()] == ["items"]


def test_the_wait_for_a_node_that_never_stops_has_a_limit(tmp_path):
    with (tmp_path / "items.lock").open("wb", buffering=0) as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        lock.write(b"KILNLCK\n" + struct.pack("<qQ", time.time_ns(), 1))  # The holder says that it is stopping.
        second = run_until_exit("--save-to", tmp_path / "items", "--save-timeout", "1")
    assert second.returncode == 75 and "waiting for the previous process" in second.stderr


def test_a_foreign_file_in_place_of_the_lock_is_left_alone(tmp_path):
    (tmp_path / "items.lock").write_text("something else")
    with Node("--save-to", tmp_path / "items") as node:
        node.await_log("items will not be saved")
    assert {file.name: file.read_text() for file in tmp_path.iterdir()} == {"items.lock": "something else"}


@pytest.mark.parametrize("option", ["--memory-file", "--save-to"])
def test_a_stop_during_loading_keeps_the_items(shared_memory, option):
    def queue_stop_signal():
        signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
        os.kill(os.getpid(), signal.SIGTERM)

    flags = (option, shared_memory / "items")
    with Node(*flags) as node:
        node.fill("key:", "x" * 800, range(50_000))
        node.end()
    assert run_until_exit(*flags, preexec_fn=queue_stop_signal).returncode == 0
    with Node(*flags) as node:
        node.await_count(50_000)
        assert set(node.values("key:", range(0, 2000)).values()) == {b"x" * 800}


@pytest.mark.parametrize("change", [("-m", "1024"), ("-t", "1"), ("-t", "8")], ids=" ".join)
def test_saved_items_survive_other_settings(tmp_path, change):
    saving = ("--save-to", tmp_path / "items")
    with Node(*saving) as node, node.connect() as connection:
        store(connection, "before:", "value", range(500))
        assert connection.ask_line(b"flush_all\r\n") == b"OK"
        store(connection, "key:", "x" * 300, range(3000))
        store(connection, "expiring:", "value", range(500), ttl=1000)
        store(connection, "large:", "y" * 200_000, range(3))
        store(connection, "flushed:", "old", range(500))
        assert connection.ask(b"kiln flush flushed:*\r\n", b"END\r\n").startswith(b"VALUE ")
        store(connection, "flushed:", "new", range(10))
        assert connection.ask_line(b"delete key:0\r\n") == b"DELETED"
        item = connection.ask(b"gets key:2999\r\n", b"END\r\n")
    # The second start changes the settings back.
    for flags in (change, ()):
        with Node(*saving, *flags) as node, node.connect() as connection:
            node.await_count(2999 + 500 + 3 + 10)
            assert found(connection, "key:", range(3000)) == {f"key:{n}": b"x" * 300 for n in range(1, 3000)}
            assert found(connection, "large:", range(3)) == {f"large:{n}": b"y" * 200_000 for n in range(3)}
            assert found(connection, "flushed:", range(500)) == {f"flushed:{n}": b"new" for n in range(10)}
            assert found(connection, "before:", range(500)) == {}
            assert 800 < int(connection.ask_line(b"mg expiring:1 t\r\n").removeprefix(b"HD t")) <= 1000
            assert connection.ask(b"gets key:2999\r\n", b"END\r\n") == item
            assert connection.set(b"key:1", b"x" * 300) == b"STORED"
            assert int(connection.ask(b"gets key:1\r\n", b"END\r\n").split()[4]) > int(item.split()[4])


def test_a_smaller_memory_gets_the_most_read_items(tmp_path):
    saving = ("--save-to", tmp_path / "items")
    with Node(*saving) as node:
        node.fill("hot:", "x" * 10_000, range(400))
        assert len(node.values("hot:", range(400))) == 400
        node.fill("cold:", "x" * 10_000, range(3000))
    with Node(*saving, "-m", "16") as node:
        node.await_log("some rarely read items were not loaded: the memory is full")
        wait_until(lambda: len(node.values("hot:", range(400))) > 350, "the most read items are back")
        with node.connect() as connection:
            assert connection.ask_line(b"cache_memlimit 8\r\n") == b"OK"
        node.await_log("the memory limit is lowered from 16 to 8 MiB")


def saved_by(commit):
    """Returns a file that an earlier release wrote (c88f4cf with `-t 2 -m 64`), dated a minute ago.

    A node rejects a file from the future or from many years ago, so the date and the two checksums
    that cover it are rewritten.
    """
    xxh3 = ctypes.CDLL("libxxhash.so.0").XXH3_64bits
    xxh3.argtypes, xxh3.restype = (ctypes.c_char_p, ctypes.c_size_t), ctypes.c_uint64
    data = bytearray(lzma.decompress((Path(__file__).parent / f"data/saved-items-{commit}.xz").read_bytes()))
    (head_bytes,) = struct.unpack_from("<Q", data, 16)
    struct.pack_into("<q", data, 4096 + 18 * 8, time.time_ns() - 60 * 10**9)
    struct.pack_into("<Q", data, 40, xxh3(bytes(data[4096 : 4096 + head_bytes]), head_bytes))
    struct.pack_into("<Q", data, 56, xxh3(bytes(data[:56]), 56))
    return data


@pytest.mark.parametrize("flags", [(), ("-m", "512", "-t", "4")], ids=["same settings", "other settings"])
@pytest.mark.parametrize("commit", ["c88f4cf", "882e8dc"])
def test_items_saved_by_an_earlier_release_load_completely(tmp_path, commit, flags):
    (tmp_path / "items").write_bytes(saved_by(commit))
    with Node("--save-to", tmp_path / "items", *flags) as node, node.connect() as connection:
        node.await_count(2999)
        for number in range(3000):
            value = b"%d," % number * (number % 97 + 1 if number % 500 else 40_000)
            item = b"VALUE item:%d %d %d\r\n%b\r\n" % (number, number, len(value), value)
            # Item 7 was deleted before the stop.
            expected = b"END\r\n" if number == 7 else item + b"END\r\n"
            assert connection.ask(b"get item:%d\r\n" % number, b"END\r\n") == expected


def test_a_memory_file_of_the_first_layout_starts_empty(shared_memory):
    file = shared_memory / "items"
    file.write_bytes(b"KILNMEM\n" + struct.pack("<Q", 1) + bytes(4096))
    with Node("--memory-file", file) as node:
        node.await_log("was written by another release (layout 1)")
        node.await_count(0)


@pytest.mark.parametrize("option", ["--memory-file", "--save-to"])
def test_values_of_all_sizes_survive_between_gaps(shared_memory, option):
    flags = (option, shared_memory / "items")
    values = {b"item:%d" % number: b"%d," % number * (number * 37 % 9000 + 1) for number in range(600)}
    with Node(*flags) as node, node.connect() as connection:
        for key, value in values.items():
            assert connection.set(key, value) == b"STORED"
        for key in list(values)[::3]:
            assert connection.ask_line(b"delete %b\r\n" % key) == b"DELETED"
            del values[key]
        statistics = node.statistics()
        assert int(statistics["kiln_gap_bytes"]) > 1 << 20 and int(statistics["kiln_slack_bytes"]) > 0
        node.end()
    with Node(*flags) as node, node.connect() as connection:
        node.await_count(len(values))
        for number in range(200):
            assert connection.set(b"new:%d" % number, b"x" * number * 200) == b"STORED"
        for key, value in values.items():
            expected = b"VALUE %b 0 %d\r\n%b\r\nEND\r\n" % (key, len(value), value)
            assert connection.ask(b"get %b\r\n" % key, b"END\r\n") == expected


def without_boot_id(uptime_offset):
    """A wrapper that hides /proc/sys, as systemd's ProcSubset=pid does, and shifts the uptime."""
    script = 'mount -t proc -o subset=pid proc /proc && exec "$@"'
    return ("unshare", "--mount", "--time", f"--boottime={uptime_offset}", "sh", "-c", script, "sh")


@needs_root
@pytest.mark.parametrize("option", ["--memory-file", "--save-to"])
def test_without_a_boot_id_items_expire_by_the_date(shared_memory, option):
    flags = (option, shared_memory / "items")
    with Node(*flags, wrapper=without_boot_id(0)) as node:
        node.fill("key:", "value", range(1), ttl=1000)
    # After a reboot the uptime says nothing about how much time has passed.
    with Node(*flags, wrapper=without_boot_id(500)) as node, node.connect() as connection:
        node.await_count(1)
        assert 900 < int(connection.ask_line(b"mg key:0 t\r\n").removeprefix(b"HD t")) <= 1000


def test_a_memory_file_copied_while_in_use_is_rejected(shared_memory):
    file, copy = shared_memory / "items", shared_memory / "copy"
    with Node("-e", file) as node:
        node.fill("key:", "old", range(100))
        subprocess.run(["cp", "--sparse=always", file, copy], check=True)
        node.fill("key:", "new", range(100))
        node.end(signal.SIGKILL)
    subprocess.run(["cp", "--sparse=always", copy, file], check=True)
    with Node("-e", file) as node:
        node.await_log("is a copy made while its node was running")
        assert node.values("key:", range(100)) == {}
        node.fill("key:", "last", range(100))
    # The file of a stopped node may be copied.
    subprocess.run(["cp", "--sparse=always", file, copy], check=True)
    with Node("-e", copy) as node:
        node.await_count(100)


def check_that_large_values_evict_little(node, small):
    before = len(node.values("small:", small))
    with node.connect(60) as connection:
        for number in range(8):
            assert connection.set(b"large:%d" % number, b"x" * 400_000) == b"STORED"
    assert len(node.values("small:", small)) > before // 2 > 400


@needs_root
def test_a_file_system_smaller_than_the_limit_gives_a_smaller_cache(mount_tmpfs):
    flags = ("-m", "256", "-e", mount_tmpfs(32) / "items")
    with Node(*flags) as node:
        node.fill("small:", "x" * 10_000, range(5000))
        count = int(node.statistics()["curr_items"])
    with Node(*flags) as node:
        node.await_log("the cache is smaller than its limit of 256 MiB")
        node.await_count(count * 9 // 10)
        check_that_large_values_evict_little(node, range(5000))


@needs_root
def test_the_cache_adapts_when_another_program_fills_the_file_system(mount_tmpfs):
    folder = mount_tmpfs(100)
    with Node("-e", folder / "items") as node:
        node.fill("small:", "x" * 10_000, range(2000))
        assert "smaller than its limit" not in node.log()
        pause(node.process)  # It allocates ahead, so the free space could shrink after it was measured.
        with (folder / "other").open("wb") as other:
            os.posix_fallocate(other.fileno(), 0, shutil.disk_usage(folder).free - (4 << 20))
        resume(node.process)
        node.await_log("the cache is smaller than its limit of 64 MiB")
        node.fill("small:", "x" * 10_000, range(2000, 6000))
        check_that_large_values_evict_little(node, range(6000))
        (folder / "other").unlink()

        def has_grown():
            node.fill("more:", "x" * 10_000, range(5000))
            return int(node.statistics()["curr_items"]) > 4500

        wait_until(has_grown, "the cache uses the space that became free")


@needs_root
def test_saving_leaves_64_mib_free(mount_tmpfs):
    folder = mount_tmpfs(75)
    with Node("--save-to", folder / "items") as node:
        node.fill("key:", "x" * 10_000, range(2000))
        node.end()
        assert "some rarely read items were not saved: the disk is full" in node.log()
    assert 64 << 20 <= shutil.disk_usage(folder).free < 65 << 20


@pytest.mark.skipif(IS_SANITIZED, reason="sanitizers reserve terabytes of address space")
@pytest.mark.parametrize("threads", [2, 16])
def test_a_gigabyte_fits_in_three_gigabytes_of_address_space(threads):
    wrapper = ("sh", "-c", 'ulimit -v 3000000 && exec "$@"', "sh")
    with Node("-m", "1024", "-t", threads, "--http-listen", "127.0.0.1:0", wrapper=wrapper) as node:
        node.fill("key:", "x" * 500_000, range(100))
        assert node.statistics()["curr_items"] == "100"


def test_systemd_is_asked_for_the_whole_stop(tmp_path, monkeypatch):
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
        manager.bind(str(tmp_path / "notify"))
        manager.settimeout(20)
        monkeypatch.setenv("NOTIFY_SOCKET", str(tmp_path / "notify"))
        cluster = ("--peer-listen", "127.0.0.1:0", "--data-dir", tmp_path / "data", "--drain-timeout", "300")
        with Node(*cluster, "--save-to", tmp_path / "items", "--save-timeout", "40") as node:
            assert manager.recv(100) == b"READY=1"
            node.process.send_signal(signal.SIGTERM)
            assert manager.recv(100) == b"STOPPING=1"
            # Hand-offs, clients' last replies, the rest of the loading, and saving.
            assert int(manager.recv(100).removeprefix(b"EXTEND_TIMEOUT_USEC=")) > (300 + 5 + 40 + 40) * 10**6
