"""Measures the pause of a restart in place with many items; `make restarts` runs it.

KILN_ITEMS sets their number. The figures are printed, and only the result for the items is checked.
"""

import os
import tempfile
import threading
import time
from pathlib import Path

import pytest

from blackbox.keeping import found
from blackbox.restarting import InstalledServer, restart
from blackbox.servers import Server
from blackbox.waiting import wait_until

ITEMS = int(os.environ.get("KILN_ITEMS", "10000000"))
VALUE = b"v" * 100
#: The keys of one pipelined batch.
BATCH = 10_000


def fill(node: Server) -> None:
    batch = b"".join(b"set k@%04d 0 0 %d noreply\r\n%b\r\n" % (n, len(VALUE), VALUE) for n in range(BATCH))
    with node.connect() as client:
        for number in range(ITEMS // BATCH):
            client.send(batch.replace(b"@", b"%d" % (number + 1)))
        assert client.ask_line(b"mn\r\n") == b"MN"


def held_mebibytes(node: Server) -> int:
    """Returns the process's own memory and that of its memory files, whether mapped or not."""
    try:
        files = [path for path in Path(f"/proc/{node.process.pid}/fd").iterdir() if "memory" in str(path.readlink())]
        files += [path for path in Path(f"/proc/{node.process.pid}/fd").iterdir() if "indexes" in str(path.readlink())]
        return (sum(path.stat().st_blocks for path in files) * 512 + node.status("RssAnon") * 1024) >> 20
    except FileNotFoundError:
        return 0


@pytest.mark.parametrize("has_file", [True, False], ids=["memory-file", "default"])
def test_pause(has_file: bool) -> None:
    with tempfile.TemporaryDirectory(dir="/dev/shm") as folder:
        flags = ["-m", str(max(64, ITEMS // 5_000)), *(["-e", f"{folder}/memory"] if has_file else [])]
        with Server("kiln", *flags) as node, node.connect() as client:
            fill(node)
            for attempt in (1, 2, 3):
                reports: list[dict] = []
                thread = threading.Thread(target=lambda into=reports: into.append(restart(node)))
                before = peak = held_mebibytes(node)
                longest, start = 0.0, time.monotonic()
                thread.start()
                while thread.is_alive():
                    asked = time.monotonic()
                    assert client.get(b"k10000") == VALUE
                    longest = max(longest, time.monotonic() - asked)
                    peak = max(peak, held_mebibytes(node))
                    thread.join(0.005)
                print(
                    f"\n{ITEMS} items, {'a memory file' if has_file else 'default settings'}, restart {attempt}:"
                    f" pause {reports[0]['pause_ms']} ms, slowest get {longest * 1000:.0f} ms,"
                    f" {time.monotonic() - start:.1f} s in all, {before} MiB before and {peak} MiB at most"
                )
                assert client.statistics()["curr_items"] == str(ITEMS)
            assert len(found(client, "k", range(BATCH, 11 * BATCH))) == min(ITEMS, 10 * BATCH)


def test_pause_with_another_layout(tmp_path: Path) -> None:
    with InstalledServer(tmp_path, "threads = 1\n", "-m", str(max(64, ITEMS // 5_000))) as node:
        fill(node)
        node.settings.write_text("threads = 4\n")
        start = time.monotonic()
        report = restart(node)
        assert report["items"] == "reloaded"
        wait_until(lambda: node.statistics()["curr_items"] == str(ITEMS), "all items are loaded", 120)
        print(f"\n{ITEMS} items, other threads: pause {report['pause_ms']} ms, loaded {time.monotonic() - start:.1f} s")
