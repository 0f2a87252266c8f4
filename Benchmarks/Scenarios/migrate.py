#!/usr/bin/env python3
"""The memory that `kiln migrate` needs to copy three memcached servers to three nodes. It needs 4 GiB."""

import sys
import time
from contextlib import ExitStack
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1]))
sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "Tests/Support"))
from blackbox.cluster import Cluster
from blackbox.migration import Migration
from blackbox.servers import Server
from common.page import show_table
from common.report import arguments
from common.targets import at_least, at_most, conclude

SERVERS, BATCH, KEY_BYTES = 3, 10_000, 12
#: What docs/reference/migration-reference.md allows for each key, and in addition for the command and the dumps.
BYTES_PER_KEY, FIXED_BYTES = 85 + KEY_BYTES, (30 + SERVERS * 64) << 20


def copy(keys: int) -> tuple[int, int]:
    """Returns the number of copied items, and the command's highest resident memory."""
    flags = ("-t", "1", "-m", str(max(64, keys // 12_000)))
    with ExitStack() as stack:
        pool = [stack.enter_context(Server("memcached", *flags)) for _ in range(SERVERS)]
        cluster = stack.enter_context(Cluster([1] * SERVERS, *flags))
        clients = [stack.enter_context(server.connect()) for server in pool]
        for turn, start in enumerate(range(0, keys, BATCH)):
            client, numbers = clients[turn % SERVERS], range(start, min(keys, start + BATCH))
            client.send(b"".join(b"set key:%08d 0 0 8 noreply\r\n12345678\r\n" % number for number in numbers))
            assert client.barrier() == []
        with Migration(pool, cluster.nodes[0], "--once", "--rate", "1000000") as run:
            # The peak that wait4 reports would include this script, from which the command was forked.
            peak = 0
            while run.process.poll() is None:
                peak = max(peak, run.peak_resident_bytes())
                time.sleep(0.05)
            assert run.process.returncode == 0, run.errors
            return run.status["copied"], peak


def main() -> None:
    parser = arguments(__doc__)
    parser.add_argument("--keys", type=int, default=10_000_000, help="items of 8 bytes in the pool")
    options = parser.parse_args()
    copied, peak = copy(options.keys)
    show_table(["keys", "peak memory, MiB", "bytes per key"], [[f"{options.keys:,}", peak >> 20, peak // options.keys]])
    verdicts = [
        at_most("peak memory, MiB", peak >> 20, (options.keys * BYTES_PER_KEY + FIXED_BYTES) >> 20),
        at_least("% of the items copied", 100 * copied / options.keys, 99),
    ]
    conclude("migrate", options, {"copied": copied, "peak_bytes": peak}, verdicts)


if __name__ == "__main__":
    main()
