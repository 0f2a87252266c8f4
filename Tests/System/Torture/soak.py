"""Mixed load for long, while a node comes and goes: no client sees an error, and what the others take stays flat.

`make soak-node TIME=3600`. The load is `kiln bench`: reads and writes of many sizes, with times to live, at the nodes
that stay. Beside it each node has clients that delete, count and touch, and know what must come of it. Every second is
judged. The node that leaves is told to by SIGTERM; its own clients may see that it hangs up, and nothing else.
"""

import argparse
import json
import signal
import subprocess
import sys
import time

from blackbox.cluster import Node
from blackbox.servers import kiln_binary
from residents import Counter, Deleter, Resident, Trouble
from world import World

#: What the resident memory may grow by, in parts of a hundred a minute, when caches are full.
SLOPE_PERCENT = 0.1
#: The caches fill, and allocators settle, before anything is measured.
WARM_UP_PART = 0.4
#: How long the node is away, and how long it stays.
PAUSE_SECONDS = 8.0
#: A node may take 10 s to give its items away, 8 s to take leave, and 5 s until its clients have their last answers.
LEAVING_SECONDS = 30.0
#: The last round begins so long before the load ends: with all it waits for it rarely takes as long.
ROUND_SECONDS = 45.0
#: In a shorter run a page more or less looks like growth.
JUDGED_SECONDS = 600
#: Seconds with errors that are printed.
SHOWN = 40


class Diary:
    """The changes to the cluster, with their times in seconds of the load."""

    def __init__(self) -> None:
        self.entries: list[tuple[float, str]] = [(0.0, "all nodes are there")]

    def note(self, moment: float, what: str) -> None:
        self.entries.append((moment, what))
        print(f"{moment:6.0f} s  {what}", flush=True)

    def during(self, second: int) -> str:
        """Returns the events of that second and the next: the load starts to count its seconds a little later."""
        before = [what for moment, what in self.entries if moment <= second]
        return ", then ".join(before[-1:] + [what for moment, what in self.entries if second < moment < second + 2])


def slope_percent(samples: list[tuple[float, int]]) -> float:
    """Growth by a minute, as a part of the mean, by least squares."""
    times, sizes = [time for time, _ in samples], [size for _, size in samples]
    middle, mean = sum(times) / len(times), sum(sizes) / len(sizes)
    spread = sum((moment - middle) ** 2 for moment in times)
    rise = sum((moment - middle) * (size - mean) for moment, size in samples)
    return rise / spread * 60 / mean * 100


def load(world: World, seconds: float) -> subprocess.Popen[str]:
    """Clients of all nodes but the last, which comes and goes."""
    servers = ",".join(node.name for node in world.nodes[:-1])
    command = [str(kiln_binary()), "bench", "--server", servers, "--time", str(int(seconds)), "--clients", "24"]
    command += ["--ratio", "3:7", "--key-count", "400000", "--value-size", "10-4000", "--ttl", "300"]
    # Without a warm-up its seconds are those of the diary.
    command += ["--rate", "8000", "--warmup", "0", "--on-error", "continue", "--quiet", "-o", "json"]
    return subprocess.Popen(["ip", "netns", "exec", world.network.hub, *command], stdout=subprocess.PIPE, text=True)


def residents(world: World) -> list[Resident]:
    """Two clients at each node; when it is gone they ask one that stays."""
    steady = range(len(world.nodes) - 1)
    return [
        kind(world, f"{name}-of-n{home}", home, [number for number in steady if number != home])
        for home in range(len(world.nodes))
        for name, kind in (("deleter", Deleter), ("counter", Counter))
    ]


def leave(node: Node) -> bool:
    """Tells a node to stop, and nothing more: whether it ends by itself in time."""
    node.process.send_signal(signal.SIGTERM)
    try:
        return node.process.wait(timeout=LEAVING_SECONDS) == 0
    except subprocess.TimeoutExpired:
        return False


def is_allowed(trouble: Trouble, leaver: int, absences: list[tuple[float, float]]) -> bool:
    """A node that was told to stop may hang up on its own clients."""
    is_away = any(begin <= trouble.moment <= end for begin, end in absences)
    return trouble.is_closed and trouble.node == leaver and is_away


def errors_by_second(run: dict, troubles: list[Trouble], began: float) -> dict[int, list[str]]:
    """Everything that went wrong, by the second of the load in which it did."""
    found: dict[int, list[str]] = {}
    for sample in run["per_second"]:
        if sample["errors"]:
            found.setdefault(sample["second"], []).append(f"errors of the load: {sample['errors']}")
    for trouble in troubles:
        found.setdefault(int(trouble.moment - began), []).append(trouble.what)
    return dict(sorted(found.items()))


def told(found: dict[int, list[str]], diary: Diary) -> list[str]:
    """A line for each second with errors: what went on, and the first of what went wrong."""
    lines = []
    for second, errors in list(found.items())[:SHOWN]:
        more = f"; {len(errors) - 3} more" if len(errors) > 3 else ""
        lines.append(f"{second:6} s, {diary.during(second)}: {'; '.join(errors[:3])}{more}")
    if len(found) > SHOWN:
        lines.append(f"and {len(found) - SHOWN} more seconds with errors")
    return lines


class Soak:
    """One run."""

    def __init__(self, seconds: float):
        self.seconds = seconds
        self.began = time.monotonic()
        self.diary = Diary()
        self.problems: list[str] = []
        #: From when to when the last node was away.
        self.absences: list[tuple[float, float]] = []
        #: Of each node that stays: resident bytes and when, and descriptors.
        self.samples: list[list[tuple[float, int]]] = []
        self.files: list[list[int]] = []

    def now(self) -> float:
        """Seconds since the load began."""
        return time.monotonic() - self.began

    def run(self) -> int:
        with World(4, init=["--server-list", "--trusted-network"]) as world:
            steady = world.nodes[:-1]
            self.samples, self.files = [[] for _ in steady], [[] for _ in steady]
            clients = residents(world)
            self.began = time.monotonic()
            bench = load(world, self.seconds)
            try:
                for client in clients:
                    client.start()
                while self.now() < self.seconds - ROUND_SECONDS:
                    self.come_and_go(world)
                    for client in clients:
                        client.is_home_open = True
                    time.sleep(PAUSE_SECONDS)
                    self.measure(steady)
                output, _ = bench.communicate(timeout=120)
                self.problems += [f"{client.name} has ended by itself" for client in clients if not client.is_alive()]
            finally:
                bench.kill()
                bench.wait()
                for client in clients:
                    client.is_over = True
                for client in clients:
                    client.join(timeout=10)
        # 1 with results: the generator itself had too little processor now and then.
        if bench.returncode not in (0, 1) or not output:
            self.problems.append(f"the load ended with {bench.returncode}")
        else:
            self.judge_errors(json.loads(output)["runs"][-1], clients)
        return self.judge_growth()

    def come_and_go(self, world: World) -> None:
        """The last node is stopped in order, and starts again."""
        number = len(world.nodes) - 1
        self.absences.append((time.monotonic(), float("inf")))
        self.diary.note(self.now(), f"n{number} is told to stop")
        if not leave(world.nodes[number]):
            self.problems.append(f"n{number} did not end in order at {self.now():.0f} s")
        self.diary.note(self.now(), f"n{number} is gone")
        time.sleep(PAUSE_SECONDS)
        self.absences[-1] = (self.absences[-1][0], time.monotonic())
        self.diary.note(self.now(), f"n{number} starts")
        world.restart(number)
        if world.wait_for(world.is_whole, 30) is None:
            self.problems.append(f"not whole at {self.now():.0f} s")
        else:
            self.diary.note(self.now(), f"n{number} is back")

    def measure(self, steady: list[Node]) -> None:
        """Measures the nodes that stay."""
        for number, node in enumerate(steady):
            if self.now() > self.seconds * WARM_UP_PART:
                self.samples[number].append((time.monotonic(), node.resident_bytes()))
                self.files[number].append(node.open_file_count())
        sizes = ", ".join(f"{node.resident_bytes() >> 20} MiB/{node.open_file_count()}" for node in steady)
        print(f"{self.now():6.0f} s  resident/files: {sizes}", flush=True)

    def judge_errors(self, run: dict, clients: list[Resident]) -> None:
        """Each second of all clients."""
        leaver = max(client.home for client in clients)
        troubles = [trouble for client in clients for trouble in client.troubles]
        wrong = [trouble for trouble in troubles if not is_allowed(trouble, leaver, self.absences)]
        found = errors_by_second(run, wrong, self.began)
        print(
            f"{len(run['per_second'])} seconds judged: {run['requests']} requests of the load, and"
            f" {sum(client.answers for client in clients)} of clients that know the answer; n{leaver} went"
            f" {len(self.absences)} times, and hung up on its clients {len(troubles) - len(wrong)} times"
        )
        print(f"errors in {len(found)} of them", *told(found, self.diary), sep="\n")
        if found:
            self.problems.append(f"errors in {len(found)} seconds")
        if run["interruption"]:
            self.problems.append(f"the load was interrupted: {run['interruption']}")

    def judge_growth(self) -> int:
        """Memory and descriptors of the nodes that stay; the exit code."""
        if len(self.samples[0]) < 2:
            print("\n".join([*self.problems, "too short to tell whether anything grows: TIME=600 or more"]))
            return 1 if self.problems else 2
        for number, (sizes, counts) in enumerate(zip(self.samples, self.files, strict=True)):
            slope = slope_percent(sizes)
            print(f"n{number}: {slope:+.3f} % a minute, {min(counts)} to {max(counts)} descriptors")
            if slope > SLOPE_PERCENT and self.seconds >= JUDGED_SECONDS:
                self.problems.append(f"n{number} grows by {slope:.3f} % a minute")
            # A link more or less is being opened at any time.
            if counts[-1] > counts[0] + 8:
                self.problems.append(f"n{number} went from {counts[0]} to {counts[-1]} descriptors")
        print("\n".join(self.problems) or "no errors, and flat")
        return 1 if self.problems else 0


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--time", type=float, default=3_600)
    return Soak(parser.parse_args().time).run()


if __name__ == "__main__":
    sys.exit(main())
