#!/usr/bin/env python3
"""What a memory file costs: a node that keeps its items in /dev/shm, against one that does not.

Instructions per request are counted by valgrind's callgrind, one request at a time: they are the same on a
busy machine. `--seconds` adds processor time per request at depth 1 and 16, which needs a quiet one: what small pages cost
shows there alone.
"""

import os
import re
import statistics
import subprocess
import sys
import tempfile
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1]))
from common.generator import Generator, Load
from common.report import arguments, finish, in_turn, progress, spread, table, verdict
from common.servers import Server

FILE = Path(f"/dev/shm/kiln-bench-{os.getpid()}")
FLAGS = ["--hot-keys", "off", "--http-listen", "off"]
KEYS = 1000
#: More instructions than without a file, at the most.
MOST = 1.02
LOADS = {"depth1": Load(), "depth16": Load(depth=16)}


def instructions(options, extra, requests):
    """Instructions of a node that is asked so often, by thread."""
    with tempfile.TemporaryDirectory() as folder:
        # valgrind can't read what Swift writes for debuggers.
        subprocess.run(["strip", "-o", f"{folder}/kiln", options.ours], check=True)
        tool = "valgrind --tool=callgrind --separate-threads=yes"
        # With a limit a node takes no more addresses than it needs, which valgrind would refuse.
        words = f"prlimit --as={32 << 30} {tool} --callgrind-out-file={folder}/out {folder}/kiln serve"
        with Server("valgrind", words, memory_mb=64, extra=[*FLAGS, *extra]) as server, server.client(300) as client:
            value = b"x" * 100
            for key in range(KEYS):
                client.send(b"set key:%d 0 0 100\r\n%b\r\n" % (key, value))
                client.line()
            for number in range(requests):
                key = number * 7 % KEYS
                if number % 10:
                    client.send(b"get key:%d\r\n" % key)
                    client.until(b"END\r\n")
                else:
                    client.send(b"set key:%d 0 0 100\r\n%b\r\n" % (key, value))
                    client.line()
        totals = {file.name: re.search(r"^totals: (\d+)", file.read_text(), re.MULTILINE)
                  for file in Path(folder).glob("out-*")}
    FILE.unlink(missing_ok=True)
    return {thread: int(total[1]) for thread, total in totals.items() if total}


def per_request(options, extra):
    """What more requests cost the loop more: starting and stopping are the same."""
    few, many = (instructions(options, extra, count) for count in (options.requests // 10, options.requests))
    return max(many[thread] - few.get(thread, 0) for thread in many) / (options.requests - options.requests // 10)


def times(options):
    """Processor time per request, the two measured in turn."""
    ratios = {name: [] for name in LOADS}
    generator = Generator({1})
    for pair in range(options.pairs):
        common = {"memory_mb": 2048, "threads": 1, "cpus": {0}}
        with (Server("file", options.ours, **common, extra=[*FLAGS, "-e", str(FILE)]) as file,
              Server("memory", options.ours, **common, extra=FLAGS) as memory):
            for server in (file, memory):
                generator.store(server, LOADS["depth1"].data)
            for name, load in LOADS.items():
                found = {server.label: generator.measure(server, load, options.seconds)["srv_us/req"]
                         for server in in_turn([file, memory], pair)}
                ratios[name].append(found["file"] / found["memory"])
                progress(f"pair {pair + 1}/{options.pairs} {name}: {found}")
        FILE.unlink(missing_ok=True)
    return [{"case": f"time, {name}", "ratio": spread(values)} for name, values in ratios.items()]


def main():
    parser = arguments(__doc__.splitlines()[0], pairs=5)
    parser.add_argument("--requests", type=int, default=50_000, help="under valgrind")
    parser.add_argument("--rounds", type=int, default=3, help="counts of instructions")
    parser.add_argument("--seconds", type=float, default=0, help="measured time per case; 0: no times")
    options = parser.parse_args()
    counts = []
    for _ in range(options.rounds):
        counts.append((per_request(options, ["-e", str(FILE)]), per_request(options, [])))
        progress(f"instructions: {counts[-1][0]:.0f} with a file, {counts[-1][1]:.0f} without")
    ratio = statistics.median(file / memory for file, memory in counts)
    results = [{"case": "instructions, depth1", "ratio": spread([file / memory for file, memory in counts]),
                "counts": counts, "passed": ratio <= MOST}]
    if options.seconds:
        results += times(options)
    table(["case", "with / without", "low", "high", ""],
          [[one["case"], *(f"{one['ratio'][key]:.3f}" for key in ("median", "low", "high")), verdict(one.get("passed"))]
           for one in results])
    finish("memory_file", options, results, all(one.get("passed", True) for one in results))


if __name__ == "__main__":
    main()
