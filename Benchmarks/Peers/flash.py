#!/usr/bin/env python3
"""Misses, bytes written, memory and CPU time of the flash tier, next to memcached's extstore."""

import argparse
import mmap
import os
import random
import statistics
import sys
import tempfile
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, nullcontext
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1]))
sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "Tests/Support"))
from blackbox.disks import can_stall, stalled_flash
from blackbox.servers import Server
from common.costs import GENERATOR_CPUS, KINDS, bench, pinned, run_load
from common.flash_loads import EARLY_COMPACTION, LOADS, REWRITTEN_FILES, Load, Writer
from common.page import show_table, write_page
from common.report import arguments, in_turn, progress
from common.targets import Verdict, at_most, conclude
from common.traces import CREDITS, TRACES, read_keys, reads
from common.workloads import Workload, popular

MEMORY_MIB, FILE_MIB, VALUE_BYTES, KEY_BYTES = 256, 2_048, 16 << 10, 24
#: The least memory with which extstore keeps its own buffers, and a file of eight times that.
SMALL_MIB = (64, 512)
STALL_SECONDS = 10
SMALL_ITEMS = ["--key-prefix", "small:", "--key-count", "100", "--value-size", "100", "--warmup", "0"]
Result = tuple[list[str], list[Verdict]]


@contextmanager
def started(
    kind: str, sizes: tuple[int, int], options: argparse.Namespace, *flags: str
) -> Iterator[tuple[Server, Path]]:
    """Starts a server with this memory and a new file of this size."""
    with tempfile.TemporaryDirectory(dir=options.directory) as folder:
        path = Path(folder) / "flash"
        with pinned(kind, sizes[0], "-o", f"ext_path={path}:{sizes[1]}m", *flags) as server:
            yield server, path


def count(server: Server, name: str) -> int:
    return int(server.statistics()[name])


def replay(server: Server, rows: list[tuple[str, int, int, int]]) -> tuple[float, int]:
    """Reads the rows' keys and stores those that miss; returns the share of misses and the bytes stored."""
    with tempfile.NamedTemporaryFile("w", suffix=".csv") as trace:
        trace.write("op,key,size\n" + "".join(f"{op},key:{key:020},{size}\n" for op, key, size, _ in rows))
        trace.flush()
        sets, received = count(server, "cmd_set"), count(server, "bytes_read")
        bench(server.name, ["--fill", "--clients", "4", "--trace", trace.name], GENERATOR_CPUS)
    # extstore counts a value that it has lost as a hit, so count the client's writes.
    sets = count(server, "cmd_set") - sets
    commands = (len(rows) + sets) * (KEY_BYTES + 6) + sets * 12
    return sets / len(rows), count(server, "bytes_read") - received - commands


def missing(options: argparse.Namespace) -> Result:
    loads: dict[str, tuple[Workload, tuple[int, int]]] = {
        "Zipf, 16 KiB": (popular(400_000, options.reads, VALUE_BYTES, VALUE_BYTES), (MEMORY_MIB, FILE_MIB)),
        "Zipf, 1 kB": (popular(1_500_000, options.reads, 1_000, 1_000), SMALL_MIB),
    }
    for name in ("orm-busy.trace", "OLTP.lis") if options.traces else ():
        loads[Path(name).stem] = (reads(read_keys(options.traces, name)[: options.reads], TRACES[name]), SMALL_MIB)
    table, verdicts = [], []
    for name, (workload, sizes) in loads.items():
        progress(name)
        rows, misses, wear = list(workload(random.Random(1))), [], []
        for kind in KINDS:
            with started(kind, sizes, options) as (server, _):
                _, stored = replay(server, rows[: len(rows) // 4])
                share, more = replay(server, rows[len(rows) // 4 :])
                misses.append(share)
                wear.append(count(server, "extstore_bytes_written") / (stored + more))
        table.append([name, f"{sizes[0]} + {sizes[1]:,}", *(f"{m:.1%}" for m in misses), *(f"{w:.2f}" for w in wear)])
        verdicts.append(at_most(f"{name}: misses over extstore's", misses[0] / misses[1], 1))
        verdicts.append(at_most(f"{name}: bytes written for each byte set", wear[0], 1.2))
    text = f"""Four clients make up to {options.reads:,} reads, and store each key that misses. Misses count after the
        first quarter. The Zipf loads have an exponent of 0.9, over 400,000 and 1,500,000 keys."""
    columns = ["load", "MiB", "misses", "extstore", "bytes written for each byte set", "extstore"]
    return [text, show_table(columns, table), CREDITS if options.traces else ""], verdicts


def play(load: Load, share: float, kind: str, options: argparse.Namespace) -> tuple[float, int]:
    """Returns the share of the live keys that miss after a load, and the bytes that were written to the file."""
    with started(kind, load.sizes, options, *load.options) as (server, _):
        writer, keys = Writer(server, load.value_bytes, load.bytes_per_second), load.keys(share)
        writer.write(keys)
        if load.then:
            load.then(load, writer, keys)
        time.sleep(1)
        written = count(server, "extstore_bytes_written")
        return writer.miss_ratio(keys), written


def keeping(options: argparse.Namespace) -> Result:
    rows, extra_misses, wear = [], [], []
    for name, load in LOADS.items():
        for share in (0.3, 0.5, 0.8):
            progress(f"{name}: {share:.0%}")
            results = [play(load, share, kind, options) for kind in KINDS]
            misses, written = zip(*results, strict=True)
            extra_misses.append(100 * (misses[0] - misses[1]))
            wear.append(written[0] / written[1])
            figures = [*(f"{m:.1%}" for m in misses), *(f"{w >> 20:,}" for w in written), f"{wear[-1]:.2f}"]
            rows.append([name, f"{load.sizes[0]} + {load.sizes[1]:,}", f"{share:.0%}", *figures])
    text = f"""One client stores values at 30 or 60 MB a second, until they fill the memory and the given share of the
        file. The loads with rewrites then write {REWRITTEN_FILES} times the file's size. At the end, up to 5,000 of the
        live keys are read once. For the random replacements, extstore has `{EARLY_COMPACTION[1]}`. With its defaults it
        compacts so small a file too late, and drops live values instead of writing them again."""
    columns = ["load", "MiB", "live", "misses", "extstore", "MiB written", "extstore", "ratio"]
    return [text, show_table(columns, rows)], [
        at_most("values that fit: points of misses above extstore's, at worst", max(extra_misses), 1),
        at_most("values that fit: bytes written over extstore's, at worst", max(wear), 1.2),
    ]


def data(keys: int) -> list[str]:
    return ["--key-count", str(keys), "--key-size", str(KEY_BYTES), "--value-size", str(VALUE_BYTES), "--warmup", "0"]


def store(server: Server, keys: int, bytes_per_second: float) -> None:
    """Stores each key once, at a fixed rate."""
    words = ["--ratio", "1:0", "--keys", "sequential", "--clients", "1", "--requests", str(keys)]
    bench(server.name, [*data(keys), *words, "--rate", str(int(bytes_per_second / VALUE_BYTES))])
    time.sleep(1)


def empty_page_cache(path: Path) -> None:
    with path.open("rb") as file:
        os.fsync(file.fileno())
        os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


def cost_of_hit(server: Server, path: Path, keys: int, together: int, seed: int) -> float:
    """Returns the CPU time of the random reads in microseconds, for each one that has reached the disk."""
    empty_page_cache(path)
    before = count(server, "extstore_objects_read")
    words = ["--ratio", "0:1", "--keys", "uniform", "--clients", "4", "--mget", str(together), "--seed", str(seed)]
    costs = run_load([server], [*data(keys), *words, "--requests", str(keys // 20 // together)], GENERATOR_CPUS)
    return float(costs.cpu_us * costs.run["requests"] / (count(server, "extstore_objects_read") - before))


def reading(options: argparse.Namespace) -> Result:
    keys, sizes = 100_000, (SMALL_MIB[0], FILE_MIB)
    with started("kiln", sizes, options) as ours, started("memcached", sizes, options) as peer:
        for server, _ in (ours, peer):
            store(server, keys, 80e6)
        rows, verdicts = [], []
        for together in (1, 16):
            progress(f"{together} keys a get")
            found: dict[Server, list[float]] = {ours[0]: [], peer[0]: []}
            for pair in range(options.pairs):
                for server, path in in_turn([ours, peer], pair):
                    found[server].append(cost_of_hit(server, path, keys, together, together * 100 + pair))
            ratio = statistics.median(a / b for a, b in zip(*found.values(), strict=True))
            rows.append([together, *(f"{statistics.median(costs):.0f}" for costs in found.values()), f"{ratio:.2f}"])
            verdicts.append(at_most(f"CPU for a hit from disk at {together} keys, over extstore's", ratio, 0.8))
    text = f"""Each server has `-m {sizes[0]}` and {keys:,} values of 16 KiB. The page cache is emptied before each of
        {options.pairs} rounds of random reads, in which the servers take turns."""
    return [text, show_table(["keys in a `get`", "CPU for a hit from disk, us", "extstore", "ratio"], rows)], verdicts


def write_rate(options: argparse.Namespace) -> float:
    """Returns the bytes a second that the device writes in pieces of 1 MiB."""
    with tempfile.NamedTemporaryFile(dir=options.directory) as file:
        descriptor, piece = os.open(file.name, os.O_WRONLY | os.O_DIRECT), mmap.mmap(-1, 1 << 20)
        os.posix_fallocate(descriptor, 0, 1 << 30)
        start = time.monotonic()
        for _ in range(1 << 10):
            os.write(descriptor, piece)
        os.close(descriptor)
        return (1 << 30) / (time.monotonic() - start)


def filling(options: argparse.Namespace) -> Result:
    keys, rate = 100_000, write_rate(options)
    with pinned("kiln", MEMORY_MIB) as plain:
        store(plain, keys // 4, rate / 2)
        without = plain.status("VmRSS")
    with started("kiln", (MEMORY_MIB, FILE_MIB), options) as (server, _):
        store(server, keys, rate / 2)
        growth, stats = (server.status("VmRSS") - without) / 1_024, server.statistics()
    items, on_flash = int(stats["curr_items"]), int(stats["extstore_objects_used"])
    # An item in memory has a header of 16 bytes. The whole index counts for the items on flash.
    in_memory = (items - on_flash) * (16 + KEY_BYTES + VALUE_BYTES)
    each = (int(stats["bytes"]) - in_memory + int(stats["hash_bytes"])) / on_flash
    text = f"""The device writes {rate / 1e6:,.0f} MB a second. Of {keys:,} values of 16 KiB stored at half that rate,
        Kiln keeps {items:,}. An item on flash takes {each:.0f} bytes of memory with a key of {KEY_BYTES} bytes, and the
        node has {growth:.1f} MiB more resident memory than one without flash."""
    return [text], [
        at_most("items lost at half the device's write rate", keys - items, 0),
        at_most("bytes of memory for an item on flash", each, 80),
        at_most("MiB of resident memory beyond a node without flash", growth, 10),
    ]


def memory_latency(server: Server, keys: int) -> float:
    """Returns the 99th percentile of hits from memory in microseconds, while other clients use the flash file."""
    address, pace = server.name, ["--time", str(STALL_SECONDS), "--clients", "4", "--keys", "uniform"]
    with ThreadPoolExecutor() as pool:
        others = pool.submit(bench, address, [*data(keys), *pace, "--ratio", "1:1", "--rate", "400"], GENERATOR_CPUS)
        run = bench(address, [*SMALL_ITEMS, *pace, "--ratio", "0:1", "--rate", "2000"], GENERATOR_CPUS)
        others.result()
    if run["operations"][0]["hit_ratio"] < 1:
        sys.exit("the small items have left memory")
    return float(run["operations"][0]["latency_ns"]["p99"]) / 1e3


def stalling(options: argparse.Namespace) -> Result:
    if not can_stall(Path(options.directory)):
        return ["A stalled device was not measured, because that needs root and the blkio cgroup."], []
    keys = 20_000
    found: dict[bool, list[float]] = {False: [], True: []}
    with started("kiln", SMALL_MIB, options) as (server, path):
        store(server, keys, 80e6)
        bench(server.name, [*SMALL_ITEMS, "--load", "--ratio", "0:1", "--requests", "2000"])
        for pair in range(options.pairs):
            for is_stalled in in_turn([False, True], pair):
                before = count(server, "get_aborted_extstore")
                with stalled_flash(server.process.pid, path) if is_stalled else nullcontext():
                    found[is_stalled].append(memory_latency(server, keys))
                if is_stalled and count(server, "get_aborted_extstore") == before:
                    sys.exit("the device did not stall")
                time.sleep(1)
    ratio = statistics.median(stalled / working for working, stalled in zip(*found.values(), strict=True))
    working, stalled = (statistics.median(times) for times in found.values())
    text = f"""A cgroup stops Kiln's disk for {STALL_SECONDS} s, while four clients read and write 400 values of 16 KiB
        a second. Four others read 2,000 small items a second from memory. Their 99th percentile is {stalled:.0f} us,
        and {working:.0f} us while the disk works (medians of {options.pairs} rounds in turn)."""
    return [text], [at_most("p99 of hits from memory in a stall, over that without", ratio, 1.2)]


PLAYS = {"misses": missing, "keeps": keeping, "reads": reading, "fill": filling, "stall": stalling}


def main() -> None:
    parser = arguments(__doc__)
    parser.add_argument("--pairs", type=int, default=5, help="times that the servers are measured, in turn")
    parser.add_argument("--plays", nargs="+", choices=list(PLAYS), default=list(PLAYS), help="what to measure")
    parser.add_argument("--directory", default="/var/tmp", help="a folder on the device to measure")
    parser.add_argument("--traces", type=Path, help="a folder with public traces, to replay two of them too")
    parser.add_argument("--reads", type=int, default=1_000_000, help="the reads of each load")
    options = parser.parse_args()
    blocks, verdicts = ["Each server has one thread, one core, and its defaults."], []
    for name in options.plays:
        text, found = PLAYS[name](options)
        blocks += text
        verdicts += found
    write_page(options, "How does flash compare with memcached's extstore?", blocks)
    conclude("flash", options, {}, verdicts)


if __name__ == "__main__":
    main()
