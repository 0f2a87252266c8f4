"""Programs read near nodes' memory while nodes and programs are broken: `scripts/torture near --reads 100000000`.

Three nodes own the keys, three share copies of them, each with four programs that read without asking anybody. Each read
is held against the last write that was answered, or read by anybody, before it began. A few keys are pinned. A
thousand others are not hot, and are often absent. Writes go through all nodes, including the near nodes.
"""

import argparse
import random
import signal
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Iterator
from pathlib import Path

from blackbox.servers import REPOSITORY
from blackbox.wire import ServerClosed
from driver import Driver, parse, parser, set_switches
from faults import FAULTS, Fault, stopped
from near_board import FRESH_SECONDS, KEYS, PINNED, READER, Board, Writer, flush
from violations import Kind, Violation
from world import World

OWNERS, NEAR_NODES, PROGRAMS, WRITERS = 3, 3, 4, 4
HEALING_SECONDS = 60.0
#: Before each fault, programs have read so often from memory since the last one, within this time.
READS_BETWEEN = 5_000
COPYING_SECONDS = 60.0
#: A near node whose programs find nothing for so long is killed: owners give no copies to one that they had to wait for,
#: for ten seconds and more, but know nothing of one that starts again under another name.
PATIENCE_SECONDS = 4.0
#: These faults cannot silence an owner. During the others, a node that takes over an owner's keys correctly reports
#: misses until the owner returns with its items.
FAULTS_WITHOUT_TAKEOVER = ("kill-near", "pause-near", "cut-near", "shift-near", "leave")
#: The earliest takeover after a fault begins: the short lease lasts 0.6 s, and may be 0.1 s old.
TAKEOVER_SECONDS = 0.5


def kill_near(world: World, draw: random.Random) -> Iterator[str]:
    """kill -9 of a near node: its programs go on reading what it has left."""
    number = draw.choice(world.near)
    world.nodes[number].kill()
    yield f"near n{number} killed"
    world.restart(number)


def pause_near(world: World, draw: random.Random) -> Iterator[str]:
    """SIGSTOP of a near node, for about as long as a lease."""
    number = draw.choice(world.near)
    with stopped(world, number):
        yield f"near n{number} stands still"


def cut_near(world: World, draw: random.Random) -> Iterator[str]:
    """A near node and an owner do not hear each other, or one does not hear the other."""
    number, owner = draw.choice(world.near), draw.randrange(OWNERS)
    way = draw.choice(["cut", "deafen", "deafened by"])
    if way == "cut":
        world.network.cut([number], [owner])
    else:
        world.network.deafen(*([number], [owner]) if way == "deafen" else ([owner], [number]))
    yield f"near n{number} and n{owner}: {way}"
    world.network.heal()


def shift_near(world: World, draw: random.Random) -> Iterator[str]:
    """A near node has other clocks than its programs, which must not use its memory."""
    number = draw.choice(world.near)
    world.nodes[number].kill()
    world.clock_seconds[number] = draw.choice([3_600, 1_000_000])
    world.restart(number)
    yield f"near n{number} has other clocks than its programs"
    world.nodes[number].kill()
    world.clock_seconds[number] = 0
    world.restart(number)


NEAR_FAULTS: dict[str, tuple[Fault, float, float]] = {
    "kill-near": (kill_near, 0, 1.5),
    "pause-near": (pause_near, 0.05, 1.5),
    "cut-near": (cut_near, 0.2, 3),
    "shift-near": (shift_near, 0.5, 1),
} | {name: fault for name, fault in FAULTS.items() if name not in ("jump", "fill-disk")}


class Programs:
    """The processes that read."""

    def __init__(self, world: World, board: Board, folder: Path):
        reader = folder / "near_reader"
        includes = [f"-I{REPOSITORY}/Sources/Clients/{name}/include" for name in ("CNear", "CNearClient")]
        library = REPOSITORY / "Sources/Clients/CNearClient/kiln_near.c"
        subprocess.run(["cc", "-O2", *includes, READER, library, "-o", reader], check=True, timeout=60)
        self.board = board
        self.processes = [
            subprocess.Popen([reader, world.socket(node), board.path, str(board.readers), str(number)])
            for number, node in enumerate(node for node in world.near for _ in range(PROGRAMS))
        ]

    def end(self) -> list[int]:
        """Has them end; their exit codes."""
        self.board.end()
        codes = []
        for process in self.processes:
            process.send_signal(signal.SIGCONT)
            try:
                codes.append(process.wait(timeout=20))
            except subprocess.TimeoutExpired:
                process.kill()
                codes.append(process.wait())
        return codes


class Disturber(threading.Thread):
    """Stops programs in the middle of what they read, and ends all items now and then."""

    def __init__(self, world: World, programs: Programs, seed: int):
        super().__init__(name="disturber", daemon=True)
        self.world = world
        self.programs = programs
        self.random = random.Random(seed)
        self.is_over = False
        self.stops = self.flushes = 0

    def run(self) -> None:
        while not self.is_over:
            time.sleep(self.random.uniform(0.05, 0.4))
            if self.random.random() < 0.03:
                self._flush()
                continue
            process = self.random.choice(self.programs.processes)
            process.send_signal(signal.SIGSTOP)
            time.sleep(self.random.choice((0.001, 0.02, 0.6)))
            process.send_signal(signal.SIGCONT)
            self.stops += 1

    def _flush(self) -> None:
        try:
            with self.random.choice(self.world.nodes).connect(timeout=3) as connection:
                self.flushes += flush(self.programs.board, connection)
        except (OSError, ServerClosed):
            pass  # A node that is broken at this moment; nothing is known then.


def pin_keys(world: World) -> None:
    """Pins the first keys, on an owner's machine, because a guest has no right to do so."""
    for key in range(PINNED):
        command = world.command(0, "hotkeys", "pin", f"near-{key}", "--copies", "1")
        subprocess.run(command, stdout=subprocess.DEVNULL, check=True, timeout=60)


class NearTorture(Driver):
    """One run."""

    def __init__(self, options: argparse.Namespace):
        super().__init__(options, NEAR_FAULTS)
        # How soon owners heal is judged where they have the processors to themselves.
        self.serving_seconds = self.whole_seconds = HEALING_SECONDS
        #: The periods in which another node may have answered for a silent owner's new items.
        self.takeovers: list[tuple[float, float]] = []

    def run(self) -> int:
        self.say(f"seed {self.options.seed}, {OWNERS} owners, {NEAR_NODES} near nodes with {PROGRAMS} programs each")
        with (
            tempfile.TemporaryDirectory() as folder,
            World(OWNERS + NEAR_NODES, near=NEAR_NODES) as world,
        ):
            board = Board(Path(folder) / "board", NEAR_NODES, PROGRAMS)
            pin_keys(world)
            programs = Programs(world, board, Path(folder))
            keys = [range(first, KEYS, WRITERS) for first in range(WRITERS)]
            writers = [Writer(world, board, own, self.draw.getrandbits(60), 0.01) for own in keys]
            disturber = Disturber(world, programs, self.draw.getrandbits(60))
            for thread in [*writers, disturber]:
                thread.start()
            try:
                with self.following(world):
                    self.torment(world, board)
                # Without them, programs would read what never changes.
                self.violations += [
                    Violation(Kind.DEATH, thread.name, "it has ended by itself", [])
                    for thread in [*writers, disturber]
                    if not thread.is_alive()
                ]
            finally:
                for thread in [*writers, disturber]:
                    thread.is_over = True
                for thread in [*writers, disturber]:
                    thread.join(timeout=10)
                codes = programs.end()
            self.judge(board, writers, codes)
            self.judge_nodes(world)
        unpinned, absent = board.total("UNPINNED_HITS"), board.total("KNOWN_MISSES")
        own_writes = sum(writer.stored_near for writer in writers)
        self.say(
            f"{sum(board.hits())} reads from memory judged ({unpinned} of keys that are not hot), {absent} known misses,"
            f" {board.total('ANSWERS')} reads from sockets, {sum(writer.stored for writer in writers)} writes"
            f" ({own_writes} through near nodes), {sum(writer.deleted for writer in writers)} deletions,"
            f" {sum(writer.unknown for writer in writers)} without an answer, {disturber.flushes} flushes,"
            f" {disturber.stops} stops of programs"
        )
        return self.report(all([*board.hits(), unpinned, absent, own_writes, *(writer.stored for writer in writers)]))

    def torment(self, world: World, board: Board) -> None:
        """Breaks one thing after the other until time and reads are over, always while programs read."""
        deck: list[str] = []
        end = time.monotonic() + self.options.time
        while self.await_reads(world, board) and (time.monotonic() < end or sum(board.hits()) < self.options.reads):
            deck = deck or self.deck()
            if board.total("WRONG") or not self.break_once(world, deck.pop()):
                return

    def break_once(self, world: World, name: str, seconds: float | None = None) -> bool:
        has_healed = super().break_once(world, name, seconds)
        if name not in FAULTS_WITHOUT_TAKEOVER:
            begin, end = world.troubles[-1]
            self.takeovers.append((begin + TAKEOVER_SECONDS, end + FRESH_SECONDS))
        return has_healed

    def await_reads(self, world: World, board: Board) -> bool:
        """Waits until programs read from memory; false where they do not in time."""
        begin = time.monotonic()
        before = board.hits()
        seen = {number: (begin, count) for number, count in enumerate(board.hits())}
        while sum(board.hits()) < sum(before) + READS_BETWEEN:
            now = time.monotonic()
            if now > begin + COPYING_SECONDS:
                self.not_healed(world, f"programs find nothing in memory: {board.hits()} reads, {before} {COPYING_SECONDS:g} s ago")
                return False
            for number, count in enumerate(board.hits()):
                if count > seen[number][1]:
                    seen[number] = (now, count)
                elif now > seen[number][0] + PATIENCE_SECONDS:
                    world.nodes[world.near[number]].kill()
                    world.restart(world.near[number])
                    seen[number] = (time.monotonic(), count)
            time.sleep(0.02)
        return True

    def judge(self, board: Board, writers: list[Writer], codes: list[int]) -> None:
        found = [(f"program {number}", wrong) for number in range(board.readers) for wrong in board.wrong(number)]
        found += [("writer", wrong) for writer in writers for wrong in writer.wrong]
        self.violations += [
            Violation(wrong.kind, f"near-{wrong.key}", f"{who} {wrong}", []) for who, wrong in found
        ]
        self.violations += [
            Violation(Kind.STALE_READ, f"near-{key}", f"memory said that it was absent while it had write {version}", [])
            for writer in writers
            for key, version, moment in writer.found_again
            if not any(begin <= moment <= end for begin, end in self.takeovers)
        ]
        self.violations += [
            Violation(Kind.DEATH, f"program {number}", f"it has ended with {code}", [])
            for number, code in enumerate(codes)
            if code != 0
        ]


def main(arguments: list[str]) -> int:
    words = parser(__doc__, NEAR_FAULTS)
    words.add_argument("--reads", type=int, default=0, help="go on until so many reads from memory were judged")
    options = parse(words, arguments)
    set_switches(options)
    return NearTorture(options).run()


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
