"""Runs clients' own test suites on memcached and through one node of a cluster of three, and compares by test.

Ends with `N passed, N failed`: a test passes that passes on both, and fails that ends otherwise than on memcached.
The suite `partial-replies` instead checks how each library handles a reply that arrives in pieces.
"""

import argparse
import json
import os
import subprocess
import sys
import tempfile
from pathlib import Path

from blackbox.servers import REPOSITORY

from .packages import Packages
from .partial_replies import suite as partial_replies
from .running import Results, Suites
from .targets import Target

KINDS = ("memcached", "kiln")
NAMES = (*Suites.NAMES, partial_replies.NAME)
FOLDER = REPOSITORY / ".build-clients"


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="scripts/client-suites", description=__doc__)
    parser.add_argument("suites", nargs="*", metavar="SUITE", help=f"some of: {', '.join(NAMES)}")
    parser.add_argument("--inside", choices=KINDS, help=argparse.SUPPRESS)
    chosen = parser.parse_args()
    unknown = set(chosen.suites) - set(NAMES)
    if unknown:
        parser.error(f"no suite {', '.join(sorted(unknown))}; there are {', '.join(NAMES)}")
    chosen.suites = [name for name in NAMES if not chosen.suites or name in chosen.suites]
    return chosen


def log_folder(kind: str) -> Path:
    return FOLDER / "logs" / kind


def run_inside(kind: str, names: list[str]) -> None:
    """Runs suites on one kind of server, in a network namespace that has nothing but a loopback interface."""
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    log = log_folder(kind)
    log.mkdir(parents=True, exist_ok=True)
    packages = Packages(FOLDER)
    for name in names:
        with tempfile.TemporaryDirectory() as folder, Target(kind, Path(folder), packages, name) as target:
            results = Suites(packages, target, log).run(name)
        (log / f"{name}.json").write_text(json.dumps(results))


def results_of(kind: str, names: list[str]) -> dict[str, Results]:
    """Each suite's results on one kind of server."""
    files = {name: log_folder(kind) / f"{name}.json" for name in names}
    for file in files.values():
        file.unlink(missing_ok=True)
    user = [] if os.geteuid() == 0 else ["--map-root-user"]
    inside = [sys.executable, "-m", "suites", "--inside", kind, *names]
    subprocess.run(["unshare", *user, "--net", *inside], check=True)
    return {name: json.loads(file.read_text()) for name, file in files.items()}


def summary(results: Results) -> str:
    values = list(results.values())
    return f"{values.count('passed')} passed, {values.count('failed')} failed, {values.count('skipped')} skipped"


def compare(names: list[str]) -> tuple[int, int]:
    """Runs suites on both kinds of server. Returns how many tests pass on both, and how many differ."""
    found = {}
    for kind in KINDS:
        print(f"running {', '.join(names)} on {kind}", flush=True)
        found[kind] = results_of(kind, names)

    passed = failed = 0
    for name in names:
        reference, ours = (found[kind][name] for kind in KINDS)
        print(f"{name}\n  on memcached: {summary(reference)}\n  through Kiln: {summary(ours)}")
        for test in sorted(reference | ours):
            on_memcached, through_kiln = reference.get(test, "absent"), ours.get(test, "absent")
            if on_memcached != through_kiln:
                failed += 1
                print(f"  FAILED: {test}: {on_memcached} on memcached, {through_kiln} through Kiln")
            elif through_kiln == "passed":
                passed += 1
            elif through_kiln == "failed":
                print(f"  fails on both: {test}")
    return passed, failed


def main() -> int:
    chosen = arguments()
    if chosen.inside:
        run_inside(chosen.inside, chosen.suites)
        return 0
    print(f"fetching clients into {FOLDER}, if they are not there", flush=True)
    packages = Packages(FOLDER)
    packages.fetch()
    counts = []
    if compared := [name for name in chosen.suites if name in Suites.NAMES]:
        counts.append(compare(compared))
    if partial_replies.NAME in chosen.suites:
        print(f"running {partial_replies.NAME}", flush=True)
        counts.append(partial_replies.run(packages, log_folder(partial_replies.NAME)))
    passed, failed = map(sum, zip(*counts, strict=True))
    print(f"what they said is in {FOLDER / 'logs'}\n{passed} passed, {failed} failed")
    return 1 if failed or not passed else 0


if __name__ == "__main__":
    sys.exit(main())
