"""Tests that torture finds nodes that break one promise on purpose, by the violations that follow from just that.

Each switch is one of ``NodeTransport/UnsafeSwitches``. With it go the faults under which it matters, and the kinds of
violation that show it: any other, such as a node that has died, proves nothing. Before that the same faults go, in the
same order, over nodes that keep their promises, where nothing may be found.
"""

import os
import subprocess
import sys
from pathlib import Path
from typing import NamedTuple

from violations import Kind, kinds_in

TORTURE = Path(__file__).with_name("torture.py")
#: Of faults without a switch: two or three of them.
CONTROL_SECONDS = 20.0


class Switch(NamedTuple):
    """The faults that make a broken promise visible, and the kinds of violation that prove it: one is enough."""

    faults: tuple[str, ...]
    kinds: frozenset[Kind]


#: Where two nodes own a key, each of them goes on from what it has: what one writes is old or lost by the other.
TWO_OWNERS = frozenset({Kind.STALE_READ, Kind.LOST_UPDATE})
STALE = frozenset({Kind.STALE_READ})
SWITCHES = {
    "serve-without-lease": Switch(("split", "pause"), TWO_OWNERS),
    "answer-before-round": Switch(("part", "stutter"), STALE),
    "old-copies": Switch(("part", "split"), STALE),
    "ignore-epochs": Switch(("split", "pause"), TWO_OWNERS),
    "ignore-deadlines": Switch(("stall",), STALE),
    "ignore-fences": Switch(("leave",), frozenset({Kind.LATE_WRITE})),
}


def torture(seconds: float, faults: tuple[str, ...], seed: int, *more: str) -> subprocess.CompletedProcess[str]:
    words = [word for fault in faults for word in ("--fault", fault)]
    return subprocess.run(
        [sys.executable, str(TORTURE), "--time", str(seconds), "--nodes", "4", "--seed", str(seed), *words, *more],
        capture_output=True,
        text=True,
        check=False,
    )


def passes(faults: tuple[str, ...], seed: int) -> bool:
    """Returns true if nodes that keep their promises survive these faults."""
    run = torture(CONTROL_SECONDS, faults, seed)
    print(f"without a switch, {', '.join(faults)}: {'passes' if run.returncode == 0 else 'FAILS'}", flush=True)
    if run.returncode != 0:
        print(run.stdout[-3000:] + run.stderr[-2000:])
    return run.returncode == 0


def shows(switch: str, output: str) -> bool:
    """Returns true if a run has found a violation that follows from that switch."""
    return bool(SWITCHES[switch].kinds & kinds_in(output))


def finds_out(switch: str, seconds: float, seed: int) -> bool:
    """Returns true if a run detects nodes that break that promise."""
    run = torture(seconds, SWITCHES[switch].faults, seed, "--unsafe", switch)
    is_found = run.returncode == 1 and shows(switch, run.stdout)
    found = ", ".join(sorted(kinds_in(run.stdout))) or "nothing"
    wanted = " or ".join(sorted(SWITCHES[switch].kinds))
    print(f"{switch}: {found}" if is_found else f"{switch}: NOT FOUND OUT: {found} instead of {wanted}", flush=True)
    if not is_found:
        print(run.stdout[-3000:] + run.stderr[-2000:])
    return is_found


def main() -> int:
    seconds, switches = float(sys.argv[1]), sys.argv[2:] or list(SWITCHES)
    seed = int.from_bytes(os.urandom(4))
    good = [passes(faults, seed) for faults in dict.fromkeys(SWITCHES[switch].faults for switch in switches)]
    good += [finds_out(switch, seconds, seed) for switch in switches]
    return 0 if all(good) else 1


if __name__ == "__main__":
    sys.exit(main())
