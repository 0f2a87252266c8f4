#!/usr/bin/env python3
"""Moving from three memcached servers to three Kiln nodes with `kiln migrate`.

    Benchmarks/Scenarios/migrate.py [--parts switch,rollout,memory] [--markdown FILE]

switch: the pool has a million items and serves reads and writes. After the copy the load stops, and every key is read
from both sides at once. rollout: half of the writes go to each side until the pool's clients leave. memory: the command
copies ten million items. The first two parts run with the `memcached` on the path and with `--newer`, if that is given.
"""

import argparse
import os
import random
import shutil
import statistics
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parents[2]
sys.path[:0] = [str(ROOT / "Benchmarks"), str(ROOT / "Tests/Support")]

from blackbox.cluster import Cluster  # noqa: E402
from blackbox.migration import Item, Migration  # noqa: E402
from blackbox.rollout import PoolClient, Rollout  # noqa: E402
from blackbox.servers import Server  # noqa: E402
from blackbox.waiting import wait_until  # noqa: E402
from common.page import write_page  # noqa: E402
from common.report import cluster_arguments, progress  # noqa: E402
from common.targets import Verdict, at_least, at_most, conclude  # noqa: E402

#: The load of the switch, per second.
WRITES, READS = 1_000, 4_000
#: The writes per second to each side during a rollout.
ROLLOUT_WRITES = 250
#: The number of keys that are read from both sides before the next ones are.
CHUNK = 1_000
LONG_WAIT = 1_800.0
TTL_NOTE = """memcached's clock falls behind by up to a second and then catches up, and a client cannot see how far
behind it is. To never outlive its original, a copy gives up that second, and up to about 0.8 s for rounding and
transit. The gap reads as 3 s if the clock falls further behind by the rest of two seconds before the comparison."""

Row = dict[str, Any]


@contextmanager
def caches(memcached: str, keys: int) -> Iterator[tuple[list[Server], list[Server]]]:
    """Starts three servers of the given memcached executable, and a cluster of three nodes."""
    flags = ("-t", "1", "-m", str(max(64, keys // 12_000)))
    with ExitStack() as stack, tempfile.TemporaryDirectory() as folder:
        Path(folder, "memcached").symlink_to(memcached)
        path = os.environ["PATH"]
        os.environ["PATH"] = f"{folder}:{path}"
        pool = [stack.enter_context(Server("memcached", *flags)) for _ in range(3)]
        os.environ["PATH"] = path
        yield pool, list(stack.enter_context(Cluster([1, 1, 1], *flags)).nodes)


@contextmanager
def load(pool: list[Server], keys: list[bytes]) -> Iterator[None]:
    """Reads and overwrites random keys at a steady rate."""
    client, stop = PoolClient(pool), threading.Event()

    def send() -> None:
        generator, due = random.Random(1), time.monotonic()
        while not stop.wait(max(0, due - time.monotonic())):
            due += 0.05
            value = b"%d" % generator.randrange(10**8)
            client.write({key: Item(value, 7, 3_600) for key in generator.choices(keys, k=WRITES // 20)})
            client.read(generator.choices(keys, k=READS // 20))

    thread = threading.Thread(target=send)
    thread.start()
    try:
        yield
    finally:
        stop.set()
        thread.join()
        client.close()


def compare(old: PoolClient, new: PoolClient, keys: list[bytes]) -> Row:
    """Reads every key from Kiln and then from the pool."""
    hits = longer = shorter = 0
    different: list[bytes] = []
    for start in range(0, len(keys), CHUNK):
        chunk = keys[start : start + CHUNK]
        copies, originals = new.read(chunk), old.read(chunk)
        equal = {key for key, copy in copies.items() if key in originals and copy[:2] == originals[key][:2]}
        hits += len(equal)
        different += copies.keys() - equal
        shorter = max(shorter, 0, *(originals[key].ttl - copies[key].ttl for key in equal))
        # The pool's TTLs have run down since Kiln was read, so a longer TTL counts only if it is still longer.
        suspects = [key for key in equal if copies[key].ttl > originals[key].ttl]
        longer += sum(copy.ttl > originals[key].ttl for key, copy in new.read(suspects).items())
    # The last writes before the switch may still have been on their way.
    originals = old.read(different)
    wrong = sum(copy[:2] != originals[key][:2] for key, copy in new.read(different).items())
    return {
        "hit_percent": 100 * hits / len(keys), "in_lag": len(different), "wrong": wrong, "longer": longer,
        "shorter_s": shorter,
    }  # fmt: skip


def switch(memcached: str, count: int) -> Row:
    keys = [b"key:%08d" % number for number in range(count)]
    with caches(memcached, count) as (pool, nodes):
        old, new = PoolClient(pool), PoolClient(nodes[:1])
        old.write({key: Item(key[4:], n % 65_536, 3_600 + n % 9_000 if n % 4 else -1) for n, key in enumerate(keys)})
        with ExitStack() as stack:
            with load(pool, keys):
                run = stack.enter_context(Migration(pool, nodes[0]))
                copied = run.await_phase("following", seconds=LONG_WAIT)
                time.sleep(3)
            row = compare(old, new, keys)
            return row | {"copy_s": copied["seconds"], "peak_bytes": run.peak_resident_bytes()}


def lag(writer: PoolClient, reader: PoolClient, rollout: Rollout, key: bytes, is_logged: bool) -> float:
    """Returns the seconds for which the other side still returns a changed key's previous value."""
    before = reader.get(key)
    rollout.latest.pop(key, None)
    if is_logged:
        writer.set(key, b"0")
        rollout.latest[key] = (b"0", float("inf"))
    elif (reply := writer.ask(b"incr", key, b"1")).isdigit():
        rollout.latest[key] = (reply, float("inf"))
    start = time.monotonic()
    while before is not None and reader.get(key) == before:
        assert time.monotonic() - start < 120, f"{key!r} stays stale"
        time.sleep(0.001 if is_logged else 0.05)
    return time.monotonic() - start


def write_for(seconds: float, sides: list[PoolClient], rollout: Rollout, keys: list[bytes]) -> None:
    start = time.monotonic()
    for number in range(int(seconds * ROLLOUT_WRITES)):
        time.sleep(max(0, start + number / ROLLOUT_WRITES - time.monotonic()))
        for side in sides:
            rollout.write(side, rollout.random.choice(keys))


def finish(run: Migration, new: PoolClient, rollout: Rollout, keys: list[bytes]) -> tuple[list[bytes], int]:
    """Writes only to Kiln until the command says that it is safe, and returns the stale keys and the hits."""
    assert run.status["phase"] != "safe"
    while run.status["phase"] != "safe":
        write_for(0.2, [new], rollout, keys)
        assert run.process.poll() is None, run.errors
    return rollout.stale(new)


def mixed(memcached: str, count: int, seconds: float) -> Row:
    keys = [b"key:%08d" % number for number in range(count)]
    probes, used = iter(keys[:100]), keys[100:]
    with caches(memcached, count) as (pool, nodes):
        old, new, rollout = PoolClient(pool), PoolClient(nodes), Rollout(keys, seed=1)
        rollout.fill(old)
        with Migration(pool, nodes[0], "--quiet-time", "5") as run:
            wait_until(lambda: old.get(b"none") or run.status.get("phase") == "following", "the copy", LONG_WAIT)
            logged, unlogged = [], []
            for turn in range(20):
                write_for(seconds / 20, [old, new], rollout, used)
                logged += [lag(*pair, rollout, next(probes), True) for pair in ((old, new), (new, old))]
                if turn % 10 == 0:
                    unlogged += [lag(*pair, rollout, next(probes), False) for pair in ((old, new), (new, old))]
            stale, hits = finish(run, new, rollout, used)
            last = run.status["last_pass"]
            # A flush costs every item, so it gets a second rollout.
            write_for(1, [old, new], rollout, used)
            rollout.flush(old)
            start = time.monotonic()
            wait_until(lambda: not new.read(keys[::100]), "the flush reaches Kiln", 120)
            flush_seconds = time.monotonic() - start
            write_for(2, [old, new], rollout, used[:1_000])
            stale += finish(run, new, rollout, used[:1_000])[0]
            return {
                "stale": len(stale), "hit_percent": 100 * hits / count, "flush_s": flush_seconds,
                "lag_ms": statistics.median(logged) * 1e3, "longest_lag_ms": max(logged) * 1e3,
                "unlogged_s": max(unlogged), "last_pass_percent": 100 * last["deleted"] / last["items"],
            }  # fmt: skip


def memory(memcached: str, count: int) -> Row:
    with caches(memcached, count) as (pool, nodes):
        connections = [server.connect() for server in pool]
        for turn, start in enumerate(range(0, count, 10_000)):
            numbers = range(start, min(count, start + 10_000))
            sets = [b"set key:%08d 0 0 8 noreply\r\n12345678\r\n" % number for number in numbers]
            assert connections[turn % 3].ask_line(b"".join(sets) + b"mn\r\n") == b"MN"
        with Migration(pool, nodes[0], "--once", "--rate", "1000000") as run:
            # The peak that wait4 reports would include this script, from which the command was forked.
            peak = 0
            while not (ended := os.wait4(run.process.pid, os.WNOHANG))[0]:
                peak = max(peak, run.peak_resident_bytes())
                time.sleep(0.05)
            _, code, usage = ended
            assert code == 0, run.errors
            report = run.status
            return {
                "keys": report["listed"], "copied": report["copied"], "peak_bytes": peak,
                "seconds": report["seconds"], "cpu_s": usage.ru_utime + usage.ru_stime,
            }  # fmt: skip


def section(method: str, headings: list[str], rows: list[list[str]]) -> list[str]:
    lines = [headings, ["---"] + ["---:"] * (len(headings) - 1), *rows]
    return [method, "\n".join(f"| {' | '.join(line)} |" for line in lines)]


def report_switch(options: argparse.Namespace, versions: dict[str, str]) -> tuple[list[str], list[Verdict]]:
    rows, verdicts = [], []
    for name, memcached in versions.items():
        row = switch(memcached, options.keys)
        progress(f"switch, {name}: {row}")
        cells = [f"{row['copy_s']:.0f} s", f"{row['hit_percent']:.2f} %", str(row["in_lag"])]
        rows.append([name, *cells, f"{row['peak_bytes'] >> 20} MiB"])
        verdicts += [
            at_least(f"{name}: % of hits after the switch", row["hit_percent"], 99),
            at_most(f"{name}: different values or flags", row["wrong"], 0),
            at_most(f"{name}: longer TTLs", row["longer"], 0),
            at_most(f"{name}: seconds by which a TTL is shorter", row["shorter_s"], 2),
        ]
    heading = (
        f"A switch of {options.keys:,} items of 8 bytes, at the default rate. The pool serves {READS:,} reads and"
        f" {WRITES:,} writes a second\nuntil the switch. Then every key is read from both sides."
    )
    headings = ["pool", "listing and copying", "hits", "stale at first, within the lag", "memory of the command"]
    return [*section(heading, headings, rows), TTL_NOTE], verdicts


def report_rollout(options: argparse.Namespace, versions: dict[str, str]) -> tuple[list[str], list[Verdict]]:
    rows, verdicts = [], []
    for name, memcached in versions.items():
        row = mixed(memcached, options.rollout_keys, options.seconds)
        progress(f"rollout, {name}: {row}")
        lags = [f"{row['lag_ms']:.0f} ms", f"{row['longest_lag_ms']:.0f} ms"]
        lags += [f"{row['unlogged_s']:.1f} s", f"{row['flush_s']:.1f} s"]
        rows.append([name, *lags, f"{row['last_pass_percent']:.1f} %", f"{row['hit_percent']:.1f} %"])
        verdicts.append(at_most(f"{name}: stale keys after the rollout", row["stale"], 0))
    heading = (
        f"A rollout with {options.rollout_keys:,} keys. Each side gets"
        f" {ROLLOUT_WRITES} sets, deletes, `incr` and\n`touch` a second for {options.seconds:g} s. A lag is the time"
        " for which the other side returns the previous value (40 sets, 4 `incr`).\nA second rollout includes a flush."
    )
    headings = ["pool", "set: median lag", "longest", "`incr`: longest", "flush", "last pass deleted", "hits after"]
    return section(heading, headings, rows), verdicts


def report_memory(options: argparse.Namespace, versions: dict[str, str]) -> tuple[list[str], list[Verdict]]:
    name, memcached = next(iter(versions.items()))
    small, large = (memory(memcached, count) for count in (options.memory_keys // 10, options.memory_keys))
    rows = [
        [f"{row['keys']:,}", f"{row['peak_bytes'] >> 20} MiB", f"{row['peak_bytes'] / row['keys']:.0f}",
         f"{row['cpu_s']:.1f} s", f"{row['seconds']:.0f} s"]
        for row in (small, large)
    ]  # fmt: skip
    growth = large["peak_bytes"] / small["peak_bytes"] / (large["keys"] / small["keys"])
    verdicts = [
        at_most("memory per key with ten times the keys, as a ratio", growth, 1),
        at_least("% of the items copied", 100 * large["copied"] / large["keys"], 99),
    ]
    heading = f"`--once --rate 1000000` from {name}, with keys of 12 bytes and values of 8."
    return section(heading, ["keys", "peak memory", "bytes per key", "CPU time", "time"], rows), verdicts


def main() -> None:
    parts = {"switch": report_switch, "rollout": report_rollout, "memory": report_memory}
    parser = cluster_arguments(__doc__.splitlines()[0])
    parser.add_argument("--parts", default=",".join(parts), help="the parts to run")
    parser.add_argument("--newer", default=os.environ.get("MEMCACHED_NEWER"), help="a second memcached to try")
    parser.add_argument("--keys", type=int, default=1_000_000, help="items of the switch")
    parser.add_argument("--rollout-keys", type=int, default=50_000, help="items of the rollout")
    parser.add_argument("--seconds", type=float, default=10, help="for which both sides have writers")
    parser.add_argument("--memory-keys", type=int, default=10_000_000, help="items of the largest copy")
    options = parser.parse_args()
    programs = [os.path.realpath(shutil.which(name) or name) for name in ("memcached", options.newer) if name]
    versions = {subprocess.check_output([name, "-V"], text=True).strip(): name for name in programs}
    blocks = ["Each part moves from three memcached servers to a cluster of three nodes."]
    verdicts: list[Verdict] = []
    for name in options.parts.split(","):
        part, found = parts[name](options, versions)
        print("\n\n".join(part), end="\n\n", flush=True)
        blocks += part
        verdicts += found
    write_page(options, "Moving from memcached", blocks)
    conclude("migrate", options, {}, verdicts)


if __name__ == "__main__":
    main()
