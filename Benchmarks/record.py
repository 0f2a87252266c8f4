#!/usr/bin/env python3
"""Runs a benchmark and writes its result to Benchmarks/Results, with the commit, machine and command.

    Benchmarks/record.py NAME COMMAND [ARGUMENT...]

Kiln is built from this checkout. To measure another executable, set KILN_BINARY and pass --commit.
MEMCACHED_BINARY selects the memcached to compare with. A run that fails leaves the previous result in place;
a run that only misses a target is recorded.
"""

import argparse
import datetime
import json
import os
import platform
import shlex
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

REPOSITORY = Path(__file__).resolve().parents[1]
RESULTS = REPOSITORY / "Benchmarks/Results"
#: Options of the benchmark scripts that would make the recorded commit or result wrong.
FORBIDDEN_OPTIONS = ("--ours", "--markdown")


class BenchmarkFailed(Exception):
    """A benchmark ended without a result."""


def output_of(*command: str) -> str:
    """Runs a command in the repository and returns its standard output."""
    return subprocess.run(command, cwd=REPOSITORY, stdout=subprocess.PIPE, text=True, check=True).stdout.strip()


def build_checkout() -> str:
    """Builds Kiln and returns the commit that it was built from."""
    subprocess.run([REPOSITORY / "scripts/build"], check=True)
    commit = f"`{output_of('git', 'rev-parse', '--short=7', 'HEAD')}`"
    changes = output_of("git", "status", "--porcelain", "--untracked-files=no", "--", ".", ":!*.md", ":!*.svg")
    return f"{commit} with uncommitted changes" if changes else commit


def machine() -> str:
    """Describes the hardware, the kernel and the current load."""
    lines = Path("/proc/cpuinfo").read_text().splitlines()
    cpu = next((line.partition(":")[2].strip() for line in lines if line.startswith("model name")), platform.machine())
    memory = os.sysconf("SC_PAGE_SIZE") * os.sysconf("SC_PHYS_PAGES") / (1 << 30)
    return (
        f"{cpu}, {os.cpu_count()} CPUs, {memory:.1f} GiB, Linux {platform.release()};"
        f" load average {os.getloadavg()[0]:.1f} at the start"
    )


def peer_versions(result: str, memcached: str | None) -> list[str]:
    """Asks each other server that the result mentions for its version."""
    versions = []
    if memcached and "memcached" in result:
        versions.append(output_of(memcached, "-V"))
    if "redis" in result.lower() and shutil.which("redis-server"):
        versions.append("Redis " + output_of("redis-server", "--version").partition("v=")[2].split()[0])
    return versions


def split_report(output: str) -> tuple[str, bool]:
    """Removes the JSON line that ends a benchmark script's output, and returns whether it was there."""
    text, _, last = output.rstrip().rpartition("\n")
    try:
        report = json.loads(last)
    except ValueError:
        return output.rstrip(), False
    return (text.rstrip(), True) if isinstance(report, dict) and "passed" in report else (output.rstrip(), False)


def run(name: str, command: list[str], directory: Path, memcached: str | None) -> tuple[str, int]:
    """Runs the benchmark, copies its plot to `directory`, and returns its result as Markdown, with its exit code."""
    with tempfile.TemporaryDirectory() as folder:
        page = Path(folder) / f"{name}.md"
        environment = {**os.environ, "BENCH_MARKDOWN": str(page), "SWIFT_BACKTRACE": "enable=no"}
        if memcached:
            environment["MEMCACHED_BINARY"] = memcached
        try:
            done = subprocess.run(command, cwd=REPOSITORY, env=environment, stdout=subprocess.PIPE, text=True)
        except OSError as error:
            raise BenchmarkFailed(f"cannot run {command[0]}: {error.strerror}; nothing was recorded") from error
        text, has_report = split_report(done.stdout)
        print(text, flush=True)
        # Exit code 1 is a missed target if the script got as far as its report, and a crash otherwise.
        if done.returncode != 0 and not (done.returncode == 1 and has_report):
            raise BenchmarkFailed(f"the benchmark failed with exit code {done.returncode}; nothing was recorded")
        for plot in Path(folder).glob("*.svg"):
            shutil.copy(plot, directory)
        return (page.read_text() if page.exists() else f"# {name}\n\n```\n{text}\n```\n"), done.returncode


def with_facts(result: str, facts: dict[str, str]) -> str:
    """Inserts the facts of a run below the result's title."""
    title, _, body = result.partition("\n")
    lines = "".join(f"- **{name}:** {value}\n" for name, value in facts.items() if value)
    return f"{title}\n\n{lines}\n{body.strip()}\n"


def record(name: str, command: list[str], directory: Path, commit: str, memcached: str | None) -> int:
    """Runs a benchmark, writes its page, and returns 1 if it missed a target."""
    directory.mkdir(parents=True, exist_ok=True)
    hardware = machine()
    result, status = run(name, command, directory, memcached)
    facts = {
        "Commit": commit,
        "Date": str(datetime.date.today()),
        "Machine": hardware,
        "Compared with": ", ".join(peer_versions(result, memcached)),
        "Command": f"`Benchmarks/record.py {shlex.join([name, *command])}`",
    }
    file = directory / f"{name}.md"
    file.write_text(with_facts(result, facts))
    print(f"wrote {file}", file=sys.stderr)
    return status


def add_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--commit", help="the commit that KILN_BINARY was built from")
    parser.add_argument("--directory", type=Path, default=RESULTS, help="where to write (default: Benchmarks/Results)")


def choose_programs(parser: argparse.ArgumentParser, options: argparse.Namespace) -> tuple[str, str | None]:
    """Builds Kiln unless KILN_BINARY is set, and returns its commit and the path of memcached."""
    if bool(options.commit) != ("KILN_BINARY" in os.environ):
        parser.error("KILN_BINARY and --commit must be given together")
    memcached = shutil.which(os.environ.get("MEMCACHED_BINARY", "memcached"))
    if memcached is None and "MEMCACHED_BINARY" in os.environ:
        parser.error(f"MEMCACHED_BINARY is not an executable: {os.environ['MEMCACHED_BINARY']}")
    commit = f"`{options.commit}`" if options.commit else build_checkout()
    return commit, memcached and os.path.abspath(memcached)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    add_options(parser)
    parser.add_argument("name", help="the result's file name, without .md")
    parser.add_argument("command", nargs=argparse.REMAINDER, help="the benchmark, run in the repository's root")
    options = parser.parse_args()
    if not options.command:
        parser.error("the benchmark's command is missing")
    if any(word.partition("=")[0] in FORBIDDEN_OPTIONS for word in options.command):
        parser.error(f"{', '.join(FORBIDDEN_OPTIONS)} cannot be recorded; set KILN_BINARY to measure another build")
    try:
        return record(options.name, options.command, options.directory, *choose_programs(parser, options))
    except BenchmarkFailed as failure:
        sys.exit(str(failure))


if __name__ == "__main__":
    sys.exit(main())
