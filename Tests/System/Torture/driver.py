"""What all tortures share: they break one thing after the other, and the nodes must heal each time."""

import argparse
import os
import random
import time
from collections import Counter
from collections.abc import Collection, Iterator
from contextlib import contextmanager
from pathlib import Path

from crossings import CROSS, Crossings, HashedTraffic
from faults import Fault, broken
from violations import Kind, Violation, kinds_line
from world import World

#: How long it may take, when a fault is over, until all keys can be written through all nodes again.
SERVING_SECONDS = 10.0
#: And until all nodes own keys again: one that was taken out for dead comes back by a change of the table.
WHOLE_SECONDS = 20.0
#: A node that is lost repeatedly is kept waiting: for 10 s, each time twice as long, and for so long at most (in the
#: sources `comebackLimitMilliseconds`). With `--shipped-settings` that is added.
LONGEST_WAIT_SECONDS = 300.0


class Driver:
    """One run, with faults out of ``faults``."""

    def __init__(self, options: argparse.Namespace, faults: dict[str, tuple[Fault, float, float]]):
        self.options = options
        self.faults = dict(faults)
        self.draw = random.Random(options.seed)
        self.violations: list[Violation] = []
        self.begin = time.monotonic()
        self.slowest: dict[str, tuple[float, float]] = {}
        self.injected: Counter[str] = Counter()
        self.crossings: Crossings | None = None
        self.serving_seconds = SERVING_SECONDS
        self.whole_seconds = WHOLE_SECONDS + (LONGEST_WAIT_SECONDS if options.shipped_settings else 0)

    def say(self, text: str) -> None:
        print(f"{time.monotonic() - self.begin:7.1f} s  {text}", flush=True)

    @contextmanager
    def following(self, world: World) -> Iterator[HashedTraffic | None]:
        """With `--follow`, runs clients that hash and adds the fault that changes their hash."""
        if not self.options.follow:
            yield None
            return
        traffic = HashedTraffic(world, self.draw.getrandbits(60))
        others = [name for name in self.options.fault or [] if name != CROSS] or list(self.faults)
        self.crossings = Crossings(traffic, [self.faults[name][0] for name in others])
        self.faults[CROSS] = (self.crossings.cross, 0.5, 4)
        traffic.start()
        try:
            yield traffic
            if not self.violations:
                self.crossings.finish()
            if not traffic.is_alive():
                self.violations.append(Violation(Kind.DEATH, traffic.name, "it has ended by itself", []))
        finally:
            traffic.is_over = True
            traffic.join(timeout=30)
        self.violations += self.crossings.violations
        self.say(self.crossings.summary)

    def deck(self) -> list[str]:
        """All faults once, in any order."""
        names = self.options.fault or list(self.faults)
        return self.draw.sample(names, len(names))

    def break_once(self, world: World, name: str, seconds: float | None = None) -> bool:
        """One fault, and the time until the cluster is whole again; false where it is not in time."""
        fault, least, most = self.faults[name]
        self.injected[name] += 1
        trouble = (time.monotonic(), float("inf"))
        world.troubles.append(trouble)
        with broken(fault, world, self.draw) as what:
            seconds = seconds or self.draw.uniform(least, most)
            world.broken_since = time.monotonic()
            time.sleep(seconds)
            world.broken_since = float("inf")
        serving = world.wait_for(world.serves, self.serving_seconds)
        healing = None if serving is None else world.wait_for(world.is_whole, self.whole_seconds)
        world.troubles[-1] = (trouble[0], time.monotonic())
        lasted = f" for {seconds:.1f} s" if most else ""
        if serving is None or healing is None:
            reason = f"{what}{lasted}: " + ("it does not serve again" if serving is None else "not whole again")
            self.say(reason)
            self.not_healed(world, reason)
            return False
        self.say(f"{what}{lasted}: serves after {serving:.1f} s, whole after {serving + healing:.1f} s")
        slowest = self.slowest.get(name, (0.0, 0.0))
        self.slowest[name] = (max(slowest[0], serving), max(slowest[1], serving + healing))
        return not (self.crossings and self.crossings.violations)

    def not_healed(self, world: World, reason: str) -> None:
        logs = "\n".join(f"-- n{number}\n{node.log()[-1500:]}" for number, node in enumerate(world.nodes))
        self.violations.append(Violation(Kind.NOT_HEALED, "cluster", f"{reason}\n{logs}", []))

    def judge_nodes(self, world: World) -> None:
        """All nodes must be there at the end; of a failure their logs are kept."""
        self.say(f"{world.restarts_in_place} restarts in place")
        deaths = world.deaths + [
            f"n{number} has died: {node.log()[-2000:]}" for number, node in enumerate(world.nodes) if not node.is_running()
        ]
        self.violations += [Violation(Kind.DEATH, "cluster", death, []) for death in deaths]
        if self.violations and self.options.keep:
            self.options.keep.mkdir(parents=True, exist_ok=True)
            for number, node in enumerate(world.nodes):
                (self.options.keep / f"n{number}.log").write_text(node.log())

    def report(self, has_seen: bool) -> int:
        """Says what was found; the exit code."""
        self.say("faults: " + ", ".join(f"{count} {name}" for name, count in sorted(self.injected.items())))
        healed = (f"{name} {serving:.1f}/{whole:.1f}" for name, (serving, whole) in sorted(self.slowest.items()))
        self.say(f"slowest to serve/be whole again, in seconds: {', '.join(healed)}")
        for violation in self.violations[:10]:
            print(violation)
        if self.violations:
            print(kinds_line(self.violations))
            print(f"{len(self.violations)} violations; seed {self.options.seed}")
            return 1
        if not has_seen or (self.crossings and self.crossings.traffic.hits == 0):
            print("clients saw nothing: this run proves nothing")
            return 2
        print("every answer is explained")
        return 0


def parser(description: str | None, faults: Collection[str]) -> argparse.ArgumentParser:
    """The arguments that all tortures take."""
    parser = argparse.ArgumentParser(description=description)
    parser.add_argument("--time", type=float, default=60, help="seconds of faults")
    parser.add_argument("--seed", type=int, default=int.from_bytes(os.urandom(4)))
    parser.add_argument("--fault", action="append", choices=[*faults, CROSS], help="only this one; may be given again")
    parser.add_argument("--follow", action="store_true", help="clients hash, and change their hash (short timers only)")
    parser.add_argument("--unsafe", default="", help="promises that nodes break on purpose (NodeTransport/UnsafeSwitches)")
    parser.add_argument("--keep", type=Path, help="folder for the histories and logs of a failure")
    parser.add_argument(
        "--shipped-settings",
        action="store_true",
        help="nodes that died wait as long as everywhere until they own keys again: up to five minutes",
    )
    return parser


def parse(words: argparse.ArgumentParser, arguments: list[str]) -> argparse.Namespace:
    """Returns the options; the fault that changes the clients' hash implies `--follow`."""
    options = words.parse_args(arguments)
    crosses = CROSS in (options.fault or [])
    if crosses and options.shipped_settings:
        words.error(f"--fault {CROSS} needs short timers; production timers allow one crossing in ten minutes")
    options.follow = (options.follow or crosses) and not options.shipped_settings
    return options


def set_switches(options: argparse.Namespace) -> None:
    """Tells the nodes that will be started which promises they are to break."""
    # Members that come and go get no longer trials each time: otherwise there would soon be few owners and few faults.
    switches = options.unsafe if options.shipped_settings else f"forgive-at-once,{options.unsafe}"
    if options.follow:
        switches += ",follow-quickly"
    os.environ["UNSAFE_FOR_TESTS_ONLY_KILN"] = switches
