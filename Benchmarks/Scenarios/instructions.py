#!/usr/bin/env python3
"""The instructions of a hit, a miss and a set, counted by callgrind in each node's event loop.

The times of one build differ by a fifth from run to run, and these counts by up to half a percent. One client sends one
request at a time. Each instruction's executions per request are rounded to a whole number. That leaves out a loop's
periodic work, which depends on the speed of the machine, but also any other work that only a few requests cause.
"""

import argparse
import re
import subprocess
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import ExitStack
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from statistics import median

sys.path.insert(0, str(Path(__file__).resolve().parents[1]))
sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "Tests/Support"))
from blackbox.cluster import Cluster
from blackbox.near import NearNode
from blackbox.servers import Server
from blackbox.wire import Connection
from common.builds import compare_builds
from common.report import add_former_option, arguments, progress
from common.targets import conclude

VALUE = b"v" * 100
#: The keys that a near node has copies of.
COPIES = 100
COPY_HIT = "hit of a copy"
#: A node with a limited address space reserves less of it, and callgrind has less than the kernel.
ADDRESS_SPACE = 50 << 30
#: The hot-key detector samples every request at this pace, so its cost does not depend on the machine either.
REQUEST_SECONDS = 0.0006
#: A loop does each kind of its frequent periodic work a few times in this time.
QUIET_SECONDS = 0.6
#: The share of the requests that may take another path, or get a wrong reply from a busy machine's cluster.
STRAY_SHARE = 0.05


@dataclass(frozen=True)
class Profile:
    """How often each thread of a process has executed the instruction at each address."""

    threads: dict[str, Counter[bytes]]
    seconds: float


class Callgrind:
    """Runs an executable under callgrind, and reads its counters."""

    def __init__(self, executable: str, folder: Path) -> None:
        self._folder = folder
        # callgrind cannot read all debug information that Swift writes.
        subprocess.run(["strip", "--strip-debug", "-o", folder / "kiln", executable], check=True)
        self.program = ["prlimit", f"--as={ADDRESS_SPACE}", "valgrind", "--quiet", "--tool=callgrind"]
        self.program += ["--fair-sched=yes", "--separate-threads=yes", "--instr-atstart=no"]
        self.program += ["--dump-instr=yes", "--dump-line=no", "--compress-pos=no", f"--vgdb-prefix={folder}/vgdb"]
        self.program += [f"--callgrind-out-file={folder}/out.%p", str(folder / "kiln")]

    def tell(self, pid: int, *words: str) -> None:
        command = ["vgdb", f"--vgdb-prefix={self._folder}/vgdb", f"--pid={pid}", *words]
        subprocess.run(command, check=True, capture_output=True, timeout=60)

    def during(self, pids: Collection[int], work: Callable[[], object]) -> list[Profile]:
        """Returns what each process executes while the work is done."""
        starts = []
        for pid in pids:
            self.tell(pid, "zero")
            starts.append(time.monotonic())
        work()
        return [self._dump(pid, start) for pid, start in zip(pids, starts, strict=True)]

    def _dump(self, pid: int, start: float) -> Profile:
        self.tell(pid, "dump")
        profile = Profile({}, time.monotonic() - start)
        for file in self._folder.glob(f"out.{pid}.*"):
            counts = profile.threads[file.name.rpartition("-")[2]] = Counter()
            # The line after a call has the cost of the whole callee.
            for call, address, count in re.findall(rb"(?m)^(calls=.*\n)?(0x\w+) (\d+)$", file.read_bytes()):
                counts[address] += 0 if call else int(count)
            file.unlink()
        return profile


def per_request(rounds: Sequence[Profile], quiet: Profile, requests: int) -> int:
    """Returns the instructions that the event loop executes for a request, of which each round has `requests`."""

    def once_each(thread: str) -> int:
        return sum(abs(count / requests - 1) <= STRAY_SHARE for count in rounds[0].threads[thread].values())

    loop, total = max(rounds[0].threads, key=once_each), 0
    for address in rounds[0].threads[loop]:
        least, periodic = min(one.threads[loop][address] for one in rounds), quiet.threads[loop][address]
        # The inner loops of periodic work run so often that the error of their subtraction would count.
        if least >= 0.7 * requests and periodic < max(2 * requests, least / 2):
            counts = (one.threads[loop][address] - periodic * one.seconds / quiet.seconds for one in rounds)
            total += max(0, round(median(counts) / requests))
    return total


@dataclass(frozen=True)
class Setup:
    """A client, the node that owns its keys, and the processes that are counted."""

    client: Connection
    owner: Server
    pids: dict[str, int]
    keeps_copies: bool = False


def standalone(stack: ExitStack, program: list[str]) -> Setup:
    node = stack.enter_context(Server("kiln", "-t", "1", "-m", "64", program=program))
    stack.callback(node.process.kill)
    return Setup(stack.enter_context(node.connect()), node, {"standalone node": node.process.pid})


def near(stack: ExitStack, program: list[str]) -> Setup:
    (owner,) = stack.enter_context(Cluster([1], disks=False, program=program)).nodes
    path = Path(stack.enter_context(tempfile.TemporaryDirectory())) / "near.sock"
    node = stack.enter_context(NearNode(owner.name, path, "-t", "1", program=program))
    stack.callback(node.process.kill)
    pids = {"near node": node.process.pid, "its owner": owner.process.pid}
    return Setup(stack.enter_context(Connection(str(path))), owner, pids, keeps_copies=True)


def member(stack: ExitStack, program: list[str]) -> Setup:
    owner, entry = stack.enter_context(Cluster([1, 0], disks=False, program=program)).nodes
    pids = {"forwarding member": entry.process.pid, "owning member": owner.process.pid}
    return Setup(stack.enter_context(entry.connect()), owner, pids)


SETUPS = {"standalone": standalone, "near": near, "member": member}


def cases(setup: Setup, count: int) -> Iterator[tuple[str, Callable[[int], bool]]]:
    """Yields each kind of request as a function that sends the one with a number, and says if its reply is right.

    A near node keeps a copy of a key that is read twice, so the other cases use each key once.
    """
    client = setup.client
    with setup.owner.connect() as writer:
        writer.send(b"".join(b"set key%06d 0 0 %d noreply\r\n%b\r\n" % (n, len(VALUE), VALUE) for n in range(count)))
        assert writer.barrier() == []
    yield "hit", lambda number: client.get(b"key%06d" % number) == VALUE
    # A node that has seen no fill does less for a miss than any node in use.
    assert client.get(b"art:000000") is None and client.set(b"art:000000", VALUE) == b"STORED"
    yield "miss", lambda number: client.get(b"not:%06d" % number) is None
    yield "miss before a fill", lambda number: client.get(b"art:1%05d" % number) is None
    yield "set", lambda number: client.set(b"new%06d" % number, VALUE) == b"STORED"
    if setup.keeps_copies:
        yield COPY_HIT, lambda number: client.get(b"key%06d" % (number % COPIES)) == VALUE


def send(request: Callable[[int], bool], numbers: range, wrong: list[int]) -> None:
    """Sends requests at a steady pace, and adds the numbers of those with a wrong reply to `wrong`."""
    for number in numbers:
        due = time.monotonic() + REQUEST_SECONDS
        if not request(number):
            wrong.append(number)
        time.sleep(max(0, due - time.monotonic()))


def count_setup(counter: Callgrind, setup: Setup, options: argparse.Namespace) -> Iterator[tuple[str, int]]:
    """Yields the instructions of each kind of request at each node."""
    pids, size = setup.pids.values(), options.requests
    warm_up, *batches = (range(first * size, (first + 1) * size) for first in range(1 + options.rounds))
    for pid in pids:
        counter.tell(pid, "instrumentation", "on")
    for case, request in cases(setup, batches[-1].stop):
        send(request, warm_up, [])
        wrong: list[int] = []
        rounds = [counter.during(pids, partial(send, request, batch, wrong)) for batch in batches]
        if len(wrong) > STRAY_SHARE * size * len(batches):
            sys.exit(f"{case}: {len(wrong)} replies were wrong; is the machine busy?")
        quiet = counter.during(pids, partial(time.sleep, QUIET_SECONDS))
        for place, (node, pid) in enumerate(setup.pids.items()):
            # An owner takes no part in a read of a copy.
            if case != COPY_HIT or pid != setup.owner.process.pid:
                yield f"{node}: {case}", per_request([one[place] for one in rounds], quiet[place], size)


def measure(executable: str, options: argparse.Namespace) -> dict[str, float]:
    figures: dict[str, float] = {}
    with tempfile.TemporaryDirectory(prefix="kiln-instructions-") as folder:
        counter = Callgrind(executable, Path(folder))
        for name in options.setups:
            progress(f"{executable}: {name}")
            with ExitStack() as stack:
                figures.update(count_setup(counter, SETUPS[name](stack, counter.program), options))
    return figures


def main() -> None:
    parser = arguments(__doc__)
    add_former_option(parser)
    parser.add_argument("--setups", nargs="+", choices=list(SETUPS), default=list(SETUPS), help="what to measure")
    parser.add_argument("--requests", type=int, default=400, help="requests in each round")
    parser.add_argument("--rounds", type=int, default=4, help="rounds of each kind of request")
    options = parser.parse_args()
    figures, verdicts = compare_builds("instructions", options, lambda executable: measure(executable, options))
    conclude("instructions", options, figures, verdicts)


if __name__ == "__main__":
    main()
