"""Faults and checks for nodes whose items survive a restart (`--memory-file`, `--save-to`)."""

import random
import signal
import subprocess
from collections.abc import Iterator

from faults import Fault
from violations import Kind, Violation
from world import LASTING_PREFIX, World

#: The time limit for a node to stop in order, or for a restarted node to serve.
STEP_SECONDS = 60.0
#: The time limit for restarted nodes to load a witness.
LOADING_SECONDS = 10.0
WITNESS_KEYS = [f"{prefix}witness-{number}".encode() for prefix in ("", LASTING_PREFIX) for number in range(30)]


def kill_all(world: World, draw: random.Random) -> Iterator[str]:
    """Kills all nodes, so that only their memory files have the items."""
    for node in world.nodes:
        node.kill()
    yield "all nodes killed"
    restart_all(world, draw)


def reboot_all(world: World, draw: random.Random) -> Iterator[str]:
    """Stops all nodes in order and deletes their memory files, so that only the saved items remain."""
    for node in world.nodes:
        node.process.send_signal(signal.SIGTERM)
    for number, node in enumerate(world.nodes):
        node.process.wait(timeout=STEP_SECONDS)
        world.memory_path(number).unlink(missing_ok=True)
    yield "all nodes stopped in order and rebooted"
    restart_all(world, draw)


def skip_files(world: World, draw: random.Random) -> Iterator[str]:
    """Runs one process of a node without its files, so that the next process finds stale items."""
    number = draw.randrange(len(world.members))
    world.nodes[number].kill()
    world.without_files.add(number)
    world.restart(number)
    world.without_files.remove(number)
    # The caller reports a cluster that does not heal.
    world.wait_for(world.is_whole, STEP_SECONDS)
    yield f"n{number} runs without its files"
    world.nodes[number].kill()
    world.restart(number)


def restart_all(world: World, draw: random.Random) -> None:
    """Starts all members in a random order, and then the guests, whose start waits for a cluster."""
    for number in [*draw.sample(range(len(world.members)), len(world.members)), *world.near]:
        world.restart(number)


#: The faults, each with its shortest and longest duration in seconds.
MEMORY_FILE_FAULTS: dict[str, tuple[Fault, float, float]] = {
    "kill-all": (kill_all, 0.1, 1),
    "skip-files": (skip_files, 1, 2),
}
SAVE_TO_FAULTS: dict[str, tuple[Fault, float, float]] = {"reboot-all": (reboot_all, 0.1, 1)}
#: The faults after which an item can only have come from a file.
TOTAL_RESTARTS = ("kill-all", "reboot-all")
#: The faults that backups need not survive: they can hit several machines, or one while keys move.
BEYOND_BACKUPS = (*TOTAL_RESTARTS, "kill-two", "stop-majority", "split", "skip-files", "cross")


class Witnesses:
    """Keys that are written before each fault and read after it, while no client touches them."""

    def __init__(self, world: World) -> None:
        self.world = world
        self.round = 0
        #: The keys whose write in this round was acknowledged.
        self.written: list[bytes] = []
        #: The number of witnesses that survived, by fault, for the total restarts so far.
        self.kept: dict[str, int] = {}
        #: The number of witnesses that had to survive a fault because they were protected.
        self.protected = 0

    def write(self) -> None:
        """Gives every witness a new value."""
        self.round += 1
        self.written = []
        # `wait_for` retries after a lost connection, which a busy machine can cause.
        self.world.wait_for(self._write, STEP_SECONDS)
        if self.world.backs_up:
            waiting = self.world.command(0, "backup", "--wait", "--timeout", "120")
            subprocess.run(waiting, check=True, stdout=subprocess.DEVNULL)

    def check(self, fault: str) -> list[Violation]:
        """Returns the witnesses that have a stale value after a fault, and counts those that survived."""
        found: dict[bytes, bytes] = {}

        def is_read() -> bool:
            with self.world.nodes[0].connect() as connection:
                found.update({key: value for key in self.written if (value := connection.get(key)) is not None})
            return bool(found) or fault not in TOTAL_RESTARTS

        self.world.wait_for(is_read, LOADING_SECONDS)
        if fault in TOTAL_RESTARTS:
            self.kept[fault] = self.kept.get(fault, 0) + len(found)
        protected = self.written if self.world.backs_up and fault not in BEYOND_BACKUPS else []
        self.protected += len(protected)
        lost = [Violation(Kind.LOST_ITEM, key.decode(), f"after {fault}", []) for key in protected if key not in found]
        return lost + [
            Violation(Kind.STALE_READ, key.decode(), f"after {fault} it is {value!r}, not {self.round}", [])
            for key, value in found.items()
            if value != b"%d" % self.round
        ]

    def _write(self) -> bool:
        value = b"%d" % self.round
        with self.world.nodes[0].connect() as connection:
            self.written = [
                key
                for key in WITNESS_KEYS
                if connection.ask_line(b"set %b 0 0 %d\r\n%b\r\n" % (key, len(value), value)) == b"STORED"
            ]
        return bool(self.written)
