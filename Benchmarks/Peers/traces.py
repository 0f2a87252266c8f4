#!/usr/bin/env python3
"""Misses at equal `-m` on five public traces, which you download into a folder.

The files may be compressed with xz. They have only keys, so each key gets a made-up size.
"""

import lzma
import struct
import sys
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1]))
from common.page import show_table, write_page
from common.report import add_markdown_option, arguments, finish, verdict
from Peers.miss_ratio import MEMORY_MIB, MISS_TOLERANCE, Workload, compare, spread

#: Each trace's file, and a typical value size at which its keys need more than the memory limit.
TRACES = {
    "web07.trace": 24_000,
    "web12.trace": 24_000,
    "orm-busy.trace": 8_000,
    "orm-night.trace": 8_000,
    "OLTP.lis": 4_000,
}
CREDITS = """\
- `web07`, `web12`, `orm-busy` and `orm-night` are accesses in a web shop, by headissue GmbH and Jens Wilke
  ([CC BY 4.0](https://creativecommons.org/licenses/by/4.0/)). They are in the simulator of
  [Caffeine](https://github.com/ben-manes/caffeine), under `parser/cache2k`.
- `OLTP` is an hour of a database's page references, from Nimrod Megiddo and Dharmendra S. Modha, "ARC: A Self-Tuning,
  Low Overhead Replacement Cache", FAST 2003. It is in [moka-rs/cache-trace](https://github.com/moka-rs/cache-trace),
  under `arc`.
"""


def read_keys(folder: Path, name: str) -> list[int]:
    """Returns a trace's keys: the first number of each line of a `.lis` file, or big-endian words of 32 bits."""
    plain, compressed = folder / name, folder / f"{name}.xz"
    try:
        data = plain.read_bytes() if plain.exists() else lzma.decompress(compressed.read_bytes())
        if name.endswith(".lis"):
            return [int(line.split()[0]) for line in data.splitlines() if line.strip()]
        return [key for (key,) in struct.iter_unpack(">I", data)]
    except (OSError, ValueError, lzma.LZMAError, struct.error) as error:
        sys.exit(f"cannot read the trace {name} in {folder}: {error}")


def reads(keys: list[int], size: int) -> Workload:
    """Returns reads of these keys, with sizes from half to twice the typical one."""
    return lambda _: (("get", key, spread(key, size // 2, size * 2), 0) for key in keys)


def main() -> None:
    """Measures, prints the table, and exits with 1 if a target is missed."""
    parser = arguments(__doc__.splitlines()[0])
    add_markdown_option(parser)
    parser.add_argument("folder", type=Path, help=f"has {', '.join(TRACES)}")
    parser.add_argument("--requests", type=int, default=1_000_000, help="the most requests to replay of each trace")
    parser.add_argument("--threads", type=int, default=4, help="-t of both servers")
    parser.set_defaults(seed=0)
    options = parser.parse_args()
    traces = {name: read_keys(options.folder, name)[: options.requests] for name in TRACES}
    results, rows = [], []
    for name, keys in traces.items():
        result = compare(Path(name).stem, reads(keys, TRACES[name]), options)
        ours, peer = result["ours"], result["peer"]
        results.append(result)
        figures = [f"{len(keys):,}", f"{TRACES[name]:,}", f"{ours:.1%}", f"{peer:.1%}", f"{ours / peer:.2f}"]
        rows.append([result["name"], *figures, verdict(result["passed"])])
    columns = [f"misses at -m {MEMORY_MIB}", "reads", "typical bytes", "Kiln", "memcached", "Kiln / memcached", ""]
    method = f"""`kiln bench` replays each trace against new servers with `-t {options.threads}`, and stores each key
        that it misses. The first quarter is a warm-up, and is not counted. The traces have only keys, so each key
        gets a fixed size between half and twice the typical one. The target is at most {MISS_TOLERANCE * 100:g}
        percentage point more misses than memcached."""
    write_page(options, "Misses on public traces", [method, show_table(columns, rows), CREDITS])
    finish("traces", options, results, all(result["passed"] for result in results))


if __name__ == "__main__":
    main()
