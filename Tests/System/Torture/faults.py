"""Faults of the nodes. Each lasts a while and is then undone; only a full disk and a lockout need an operator."""

import os
import random
import signal
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from unittest import mock

from blackbox.guests import ask
from blackbox.threads import loops
from blackbox.threads import stopped as one_thread_stopped
from world import World

SWITCHES = "UNSAFE_FOR_TESTS_ONLY_KILN"

#: A fault: what it is called, and the generator that breaks before its `yield` and mends behind it.
Fault = Callable[[World, random.Random], Iterator[str]]


def kill(world: World, draw: random.Random) -> Iterator[str]:
    """kill -9; the node starts again with its disk and its memory file."""
    number = draw.randrange(len(world.nodes))
    world.nodes[number].kill()
    yield f"n{number} killed"
    world.restart(number)


def kill_two(world: World, draw: random.Random) -> Iterator[str]:
    """Two nodes at once; with three there is no majority then."""
    numbers = draw.sample(range(len(world.nodes)), 2)
    for number in numbers:
        world.nodes[number].kill()
    yield f"{' and '.join(f'n{number}' for number in numbers)} killed"
    for number in numbers:
        world.restart(number)


def leave(world: World, draw: random.Random) -> Iterator[str]:
    """SIGTERM: others take over before the node ends."""
    number = draw.randrange(len(world.nodes))
    world.nodes[number].stop()
    yield f"n{number} stopped in order"
    world.restart(number)


def restart_in_place(world: World, draw: random.Random) -> Iterator[str]:
    """`kiln restart`; every third time, the node is killed at some moment of it."""
    number = draw.randrange(len(world.nodes))
    node, is_killed = world.nodes[number], draw.randrange(3) == 0
    command = world.command(number, "restart")
    with world.paused(number), subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT) as asking:
        if is_killed:
            time.sleep(draw.uniform(0, 1.5))
            node.kill()
        output, _ = asking.communicate(timeout=120)
    assert is_killed or asking.returncode == 0, output
    world.restarts_in_place += asking.returncode == 0
    yield f"n{number} {'killed while it restarts' if is_killed else 'restarted'} in place"
    if is_killed:
        world.restart(number)


def jump(world: World, draw: random.Random) -> Iterator[str]:
    """A node starts again on a machine whose clocks show something else."""
    number = draw.randrange(len(world.nodes))
    world.power_off(number)
    world.clock_seconds[number] = draw.choice([0, 3_600, 1_000_000, 100_000_000])
    yield f"n{number} killed, its clocks begin {world.clock_seconds[number]} s later"
    world.restart(number)


def pause(world: World, draw: random.Random) -> Iterator[str]:
    """SIGSTOP."""
    number = draw.randrange(len(world.nodes))
    with stopped(world, number):
        yield f"n{number} stands still"


def stall(world: World, draw: random.Random) -> Iterator[str]:
    """One loop of a node stands still while its others, and its control plane, go on."""
    number = draw.randrange(len(world.nodes))
    thread = draw.choice(loops(world.nodes[number].process.pid))
    with world.paused(number), one_thread_stopped(thread):
        yield f"a loop of n{number} stands still"


def stutter(world: World, draw: random.Random) -> Iterator[str]:
    """Nodes stand still for less than a serve lease, again and again: nobody takes over."""
    numbers = [draw.randrange(len(world.nodes)) for _ in range(3)]
    for number in numbers:
        with stopped(world, number):
            time.sleep(draw.uniform(1.1, 1.6))
        time.sleep(0.5)
    yield f"{', '.join(f'n{number}' for number in numbers)} stood still for 1.1 to 1.6 s each"


def starve(world: World, draw: random.Random) -> Iterator[str]:
    """A node gets a tenth of a processor."""
    number = draw.randrange(len(world.nodes))
    with world.paused(number):
        world.throttle(number, 10)
        yield f"n{number} has a tenth of a processor"
        world.throttle(number, 0)


def fill_disk(world: World, draw: random.Random) -> Iterator[str]:
    """Not a byte more fits on a node's disk."""
    number = draw.randrange(len(world.members))
    filler = world.disk(number).parent / "filler"
    with filler.open("wb", buffering=0) as file:
        try:
            while file.write(b"x" * 4_096):
                pass
        except OSError:
            pass
    yield f"n{number}'s disk is full"
    filler.unlink()
    # A node that has found its disk full does not vote until its operator restarts it.
    if not world.nodes[number].verb("raft")["has_disk"]:
        with world.paused(number):
            done = subprocess.run(world.command(number, "restart"), capture_output=True, timeout=120, check=False)
        assert done.returncode == 0, done.stdout + done.stderr


def split(world: World, draw: random.Random) -> Iterator[str]:
    """Two groups that do not hear each other."""
    one, other = groups(world, draw)
    world.network.cut(one, other)
    yield f"{one} and {other} do not hear each other"
    world.network.heal()


def deafen(world: World, draw: random.Random) -> Iterator[str]:
    """One group hears the other, which does not hear it."""
    one, other = groups(world, draw)
    world.network.deafen(one, other)
    yield f"{one} do not hear {other}, who hear them"
    world.network.heal()


def part(world: World, draw: random.Random) -> Iterator[str]:
    """Two nodes do not hear each other; all others hear both."""
    one, other = draw.sample(range(len(world.nodes)), 2)
    world.network.cut([one], [other])
    yield f"n{one} and n{other} do not hear each other, the others hear both"
    world.network.heal()


def lose(world: World, draw: random.Random) -> Iterator[str]:
    """A part of all packets between nodes is lost."""
    percent = draw.choice([5, 20, 40])
    world.network.lose(percent)
    yield f"{percent} of 100 packets are lost"
    world.network.heal()


def delay(world: World, draw: random.Random) -> Iterator[str]:
    """Packets between nodes come late, overtake each other, and some come twice."""
    milliseconds = draw.choice([2, 10, 40])
    world.network.detour(milliseconds)
    yield f"packets take up to {milliseconds} ms, some ten times that, in any order, some twice"
    world.network.heal()


def wall_off(world: World, draw: random.Random) -> Iterator[str]:
    """A guest cannot reach one owner, not even through another, because that one takes no new peer connections."""
    guest, owner = draw.choice(world.near), draw.randrange(len(world.members))
    rule = "add rule inet cut input tcp dport 21211 tcp flags & (syn | ack) == syn drop"
    subprocess.run(["ip", "netns", "exec", world.network.names[owner], "nft", rule], check=True)
    world.network.cut([guest], [owner])
    yield f"the guest n{guest} has no way to n{owner}"
    world.network.heal()


def lock_out(world: World, draw: random.Random) -> Iterator[str]:
    """One owner's accounts file lacks the guests' account."""
    owner = draw.randrange(len(world.members))
    users = world.machines[f"n{owner}"].settings.with_name("users")
    accounts = users.read_text()
    users.write_text("".join(line for line in accounts.splitlines(True) if not line.startswith("app:")))
    assert ask(world.nodes[owner], b"refresh_certs") == b"OK"
    yield f"n{owner} refuses the guests' login"
    users.write_text(accounts)
    assert ask(world.nodes[owner], b"refresh_certs") == b"OK"
    # A reload ends the guests' backoff, which may be as long as the time that the cluster has to heal.
    for guest in world.near:
        world.nodes[guest].process.send_signal(signal.SIGHUP)


def cut_off(world: World, draw: random.Random) -> Iterator[str]:
    """One node, every second time a guest, reaches no other, while its clients go on."""
    number = draw.choice(world.near if world.near and draw.random() < 0.5 else range(len(world.nodes)))
    world.network.cut([number], [other for other in range(len(world.nodes)) if other != number])
    yield f"n{number} is cut off"
    world.network.heal()


def fill_ledger(world: World, draw: random.Random) -> Iterator[str]:
    """A node, a guest if there is one, starts again with room for about 16 owed deletes, and is cut off."""
    number = draw.choice(world.near or range(len(world.nodes)))
    world.nodes[number].stop()
    with mock.patch.dict(os.environ, {SWITCHES: f"{os.environ[SWITCHES]},small-ledger"}):
        world.restart(number)
    # The caller reports a cluster that does not heal.
    world.wait_for(world.is_whole, 30)
    world.network.cut([number], [other for other in range(len(world.nodes)) if other != number])
    yield f"n{number} is cut off with a small ledger"
    world.overflows += int(world.nodes[number].statistics("cluster")["cluster_owed_delete_overflows"])
    world.network.heal()


def stop_majority(world: World, draw: random.Random) -> Iterator[str]:
    """A majority of the voters is paused, killed or stopped in order."""
    voters = sorted(int(name[1:]) for name in world.nodes[world.leader()].verb("raft")["voters"])
    numbers = draw.sample(voters, len(voters) // 2 + 1)
    way = draw.choice([signal.SIGSTOP, signal.SIGKILL, signal.SIGTERM])
    with ExitStack() as undoing:
        for number in numbers:
            if way == signal.SIGSTOP:
                undoing.enter_context(stopped(world, number))
            else:
                world.nodes[number].process.send_signal(way)
                undoing.callback(world.restart, number)
        for number in numbers if way != signal.SIGSTOP else ():
            world.nodes[number].process.wait(60)
        yield f"the majority {sorted(numbers)} got {way.name}"


@contextmanager
def stopped(world: World, number: int) -> Iterator[None]:
    """That process does nothing."""
    process = world.nodes[number].process.pid
    with world.paused(number):
        os.kill(process, signal.SIGSTOP)
        try:
            yield
        finally:
            os.kill(process, signal.SIGCONT)


def groups(world: World, draw: random.Random) -> tuple[list[int], list[int]]:
    """The nodes in two parts."""
    numbers = list(range(len(world.nodes)))
    draw.shuffle(numbers)
    size = draw.randint(1, len(numbers) - 1)
    return sorted(numbers[:size]), sorted(numbers[size:])


#: With how long each lasts at least and at most, in seconds.
FAULTS: dict[str, tuple[Fault, float, float]] = {
    "kill": (kill, 0.2, 4),
    "stutter": (stutter, 0, 0),
    "split": (split, 1, 6),
    "stall": (stall, 1.2, 3),
    "pause": (pause, 0.3, 6),
    "part": (part, 1, 5),
    "deafen": (deafen, 1, 6),
    "lose": (lose, 1, 5),
    "delay": (delay, 1, 6),
    "leave": (leave, 0.1, 2),
    "restart-in-place": (restart_in_place, 0, 1),
    "jump": (jump, 0.2, 3),
    "starve": (starve, 2, 5),
    "fill-disk": (fill_disk, 1, 4),
    "kill-two": (kill_two, 0.2, 3),
}
#: The faults that make only a guest's requests fail, while it still reaches an owner.
GUEST_FAULTS: dict[str, tuple[Fault, float, float]] = {"wall-off": (wall_off, 1, 5), "lock-out": (lock_out, 1, 5)}
#: The faults that outlast the five seconds for which a delete waits.
OUTAGE_FAULTS: dict[str, tuple[Fault, float, float]] = {
    "cut-off": (cut_off, 6, 60),
    "stop-majority": (stop_majority, 6, 60),
    "fill-ledger": (fill_ledger, 6, 12),
}


@contextmanager
def broken(fault: Fault, world: World, draw: random.Random) -> Iterator[str]:
    """Breaks something; mends it at the end."""
    steps = fault(world, draw)
    try:
        yield next(steps)
    finally:
        next(steps, None)
