"""Five public traces, which you download into a folder.

The files may be compressed with xz. They have only keys, so each key gets a made-up size.
"""

import lzma
import struct
import sys
from pathlib import Path

from .workloads import Workload, spread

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
