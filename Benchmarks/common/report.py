"""Arguments, medians, tables and the JSON line that every benchmark script ends with."""

import argparse
import json
import os
import platform
import signal
import statistics
import sys
import time
from pathlib import Path

from blackbox.servers import kiln_binary

SCHEMA_VERSION = 1


class _NameBinary(argparse.Action):
    """Servers are started by the modules of the test suites, which find Kiln by its variable."""

    def __call__(self, parser, options, value, flag=None):
        os.environ["KILN_BINARY"] = value
        setattr(options, self.dest, value)


def arguments(description) -> argparse.ArgumentParser:
    """Creates a parser with the options common to all scripts."""
    # A script that is told to stop must still stop its servers: turn the signal into an exit.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    parser = argparse.ArgumentParser(
        description=description, formatter_class=argparse.ArgumentDefaultsHelpFormatter)
    parser.add_argument("--json", metavar="FILE", help="write the JSON there as well")
    parser.add_argument("--ours", default=str(kiln_binary()), action=_NameBinary,
                        help="Kiln's program (env KILN_BINARY)")
    # Benchmarks/record.py sets the variable.
    parser.add_argument("--markdown", metavar="FILE", type=Path,
                        default=os.environ.get("BENCH_MARKDOWN"),
                        help="write the tables there as well (env BENCH_MARKDOWN)")
    return parser


def add_former_option(parser: argparse.ArgumentParser) -> None:
    """Adds --former, for a script that compares two builds of Kiln."""
    parser.add_argument("--former", default=os.environ.get("KILN_FORMER_BINARY"),
                        help="a build to compare with (env KILN_FORMER_BINARY)")


def progress(text):
    """Tells a person at a terminal how far the run is; never part of the output."""
    print(f"[{time.strftime('%H:%M:%S')}] {text}", file=sys.stderr, flush=True)


def in_turn(servers, pair):
    """The servers in the order of this pair: every second pair is reversed, so drift cancels."""
    return servers if pair % 2 == 0 else servers[::-1]


def spread(values) -> dict[str, float]:
    """Median, lowest and highest of a list of figures."""
    return {"median": statistics.median(values), "low": min(values), "high": max(values)}


def verdict(passed) -> str:
    """Returns the text for a row's result; `None` is a row without a target."""
    return {True: "ok", False: "MISSED", None: "-"}[passed]


def table(columns, rows):
    """Prints rows under their columns, numbers to the right."""
    cells = [[str(cell) for cell in row] for row in rows]
    widths = [max(len(row[i]) for row in [columns, *cells]) for i in range(len(columns))]
    for row in [list(columns), ["-" * width for width in widths], *cells]:
        aligned = [cell.rjust(width) for cell, width in zip(row, widths)]
        aligned[0] = row[0].ljust(widths[0])
        print("  ".join(aligned).rstrip())


def finish(name, options, results, passed):
    """Prints the JSON line, writes it where asked, and exits 0, or 1 for a missed target."""
    document = {
        "schema_version": SCHEMA_VERSION, "benchmark": name, "passed": passed,
        "options": {k: v for k, v in vars(options).items() if k != "json"},
        "machine": {"kernel": platform.release(), "cpus": os.cpu_count(),
                    "load_average": os.getloadavg()},
        "results": results,
    }
    text = json.dumps(document, default=str)
    print(text)
    if options.json:
        with open(options.json, "w", encoding="utf-8") as file:
            file.write(text + "\n")
    sys.exit(0 if passed else 1)
