#!/usr/bin/env python3
"""What becomes of a lock's holder that is late: Kiln's locks beside RedLock on five Redis servers.

    Benchmarks/Scenarios/late_holder.py [--markdown FILE] [--parts pause,clock,partition]

- pause: the holder is stopped between its last look at the clock and its write, for longer than its lock lasts;
  meanwhile somebody else has the lock and writes
- clock: the wall clocks of all servers leap ahead while a holder is well within its time
- partition: the holder's node is cut off from the others (needs root; RedLock has no nodes that know each other)

Needs a C compiler; for RedLock `redis-server`, and from PyPI `redis` and `redlock-py`: without them it is left out.
"""

import os
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from importlib.metadata import version
from importlib.util import find_spec
from pathlib import Path
from typing import NamedTuple

ROOT = Path(__file__).resolve().parents[2]
sys.path[:0] = [str(ROOT / "Benchmarks"), str(ROOT / "Tests/Support")]

from blackbox.cluster import Cluster  # noqa: E402
from blackbox.network import NetworkCluster, reason_to_skip  # noqa: E402
from blackbox.servers import kiln_binary  # noqa: E402
from blackbox.waiting import wait_until  # noqa: E402
from blackbox.wire import Connection  # noqa: E402
from common.page import write_page  # noqa: E402
from common.report import cluster_arguments, progress  # noqa: E402
from common.targets import conclude, holds  # noqa: E402

REDIS_SERVERS = 5
SHORT, LONG = 2, 60  # seconds that a lock lasts


class Outcome(NamedTuple):
    """The outcome of a fault: what happened, what is stored in the end, and whether only one holder's writes count."""

    what: str
    end: str
    is_safe: bool


class KilnClient:
    """One client of Kiln's locks, and of what they guard."""

    def __init__(self, connection: Connection):
        self.connection = connection
        self.token = 0

    def ask(self, line: str) -> str:
        return self.connection.ask_line(line.encode()).decode()

    def acquire(self, seconds: int) -> bool:
        answer = self.ask(f"ml guarded T{seconds}\r\n")
        if answer.startswith("HD c"):
            self.token = int(answer[4:])
        return answer.startswith("HD c")

    def write(self, value: str) -> bool:
        return self.ask(f"ms result {len(value)} G{self.token}\r\n{value}\r\n") == "HD"

    def read(self) -> str:
        head = self.ask("mg result v\r\n")
        return self.connection.read_line().decode() if head.startswith("VA") else head


class RedisClient:
    """One client of RedLock, which guards a key of the first server."""

    def __init__(self, *ports: int):
        import redis
        import redlock

        self.locks = redlock.Redlock(
            [{"host": "127.0.0.1", "port": port} for port in ports], retry_count=1)
        self.store = redis.Redis(port=ports[0])

    def acquire(self, seconds: int) -> bool:
        return bool(self.locks.lock("guarded", seconds * 1_000))

    def write(self, value: str) -> bool:
        return bool(self.store.set("result", value))

    def read(self) -> str:
        return self.store.get("result").decode()


def client(system: str, ports: list[int]) -> KilnClient | RedisClient:
    if system == "Kiln":
        return KilnClient(Connection(("127.0.0.1", ports[0])))
    return RedisClient(*ports)


def be_late(system: str, ports: list[int]) -> None:
    """A holder that is stopped where it can't notice: after its last look at the clock."""
    holder = client(system, ports)
    start = time.monotonic()
    assert holder.acquire(SHORT)
    assert time.monotonic() - start < SHORT, "it has looked: there is time left"
    os.kill(os.getpid(), signal.SIGSTOP)
    print("written" if holder.write("old") else "refused", flush=True)


@contextmanager
def servers(system: str, clock: Path | None = None) -> Iterator[list[int]]:
    """The ports of a running system; with `clock` its wall time is ahead by what that file says."""
    with tempfile.TemporaryDirectory() as directory:
        program = str(kiln_binary()) if system == "Kiln" else "redis-server"
        if clock:
            program = str(with_wall_clock(program, clock, Path(directory) / "server"))
        if system == "Kiln":
            before = os.environ.get("KILN_BINARY")
            os.environ["KILN_BINARY"] = program
            try:
                with Cluster([1, 1, 1]) as cluster:
                    yield [node.port for node in cluster.nodes]
            finally:
                os.environ.pop("KILN_BINARY")
                if before:
                    os.environ["KILN_BINARY"] = before
        else:
            with redis_servers(program) as ports:
                yield ports


def with_wall_clock(program: str, clock: Path, wrapper: Path) -> Path:
    """A script that runs a program whose wall clock, and only that, is ahead by what a file says."""
    library = wrapper.with_suffix(".so")
    source = Path(__file__).with_name("wall_clock.c")
    subprocess.run(["cc", "-O2", "-shared", "-fPIC", "-o", library, source], check=True)
    wrapper.write_text(
        f'#!/bin/sh\nexport WALL_CLOCK_AHEAD={clock} LD_PRELOAD={library}\nexec {program} "$@"\n')
    wrapper.chmod(0o700)
    return wrapper


@contextmanager
def redis_servers(program: str) -> Iterator[list[int]]:
    import socket

    with tempfile.TemporaryDirectory() as directory:
        probes = [socket.create_server(("127.0.0.1", 0)) for _ in range(REDIS_SERVERS)]
        ports = [probe.getsockname()[1] for probe in probes]
        for probe in probes:
            probe.close()
        processes = [
            subprocess.Popen(
                [program, "--port", str(port), "--save", "", "--dir", directory],
                stdout=subprocess.DEVNULL)
            for port in ports]
        try:
            wait_until(lambda: all(answers(port) for port in ports), "Redis answers")
            yield ports
        finally:
            for process in processes:
                process.terminate()
                process.wait()


def answers(port: int) -> bool:
    import redis

    try:
        return redis.Redis(port=port).ping()
    except redis.ConnectionError:
        return False


def pause(system: str) -> Outcome:
    """Tests whose write counts when a holder wakes up after its lock has expired."""
    with servers(system) as ports:
        words = [sys.executable, __file__, "--late", system, *map(str, ports)]
        late = subprocess.Popen(words, stdout=subprocess.PIPE, text=True)
        os.waitpid(late.pid, os.WUNTRACED)
        other = client(system, ports)
        wait_until(lambda: other.acquire(LONG), "the lock ends", 10 * SHORT)
        assert other.write("new")
        late.send_signal(signal.SIGCONT)
        answer = late.communicate(timeout=30)[0].strip()
        return Outcome(f"the late write is {answer}", f"`{other.read()}`", answer == "refused")


def leap(system: str) -> Outcome:
    """Tests whether a second client gets a held lock when clocks jump an hour ahead."""
    with tempfile.TemporaryDirectory() as directory:
        clock = Path(directory) / "clock"
        clock.write_bytes(bytes(8))
        with servers(system, clock) as ports:
            first, second = client(system, ports), client(system, ports)
            start = time.monotonic()
            assert first.acquire(LONG) and not second.acquire(LONG)
            with clock.open("r+b") as file:  # The page that the servers see, not another file.
                file.write((3_600).to_bytes(8, "little"))
            taken = second.acquire(LONG)
            assert time.monotonic() - start < LONG / 2, "its holder is well within its time"
            writers = first.write("first") + (taken and second.write("second"))
            told = "a second holder" if taken else "still one holder"
            return Outcome(told, f"{writers} may write", not taken)


def cut() -> Outcome:
    """Tests what a holder can do whose node is cut off, and after the network is restored."""
    with tempfile.TemporaryDirectory() as directory:
        key = Path(directory) / "cluster.key"
        key.write_text("0f" * 32)
        key.chmod(0o600)
        with NetworkCluster(3, key) as cluster:
            apart = next(n for n in range(3) if n != cluster.leader())
            rest = [n for n in range(3) if n != apart]
            old, new = (KilnClient(cluster.nodes[number].connect()) for number in (apart, rest[0]))
            assert old.acquire(SHORT) and old.write("old")
            cluster.network.deafen([apart], rest)
            cluster.network.deafen(rest, [apart])
            wait_until(lambda: new.acquire(LONG), "the lock ends", 30)
            wait_until(lambda: new.write("new"), "the key has an owner", 30)
            meanwhile = old.write("late")
            cluster.network.heal()
            cluster.await_ring(3)
            healed = old.write("late")
            told = {True: "written", False: "refused"}
            return Outcome(
                f"the late write is {told[meanwhile]}, and {told[healed]} after healing",
                f"`{new.read()}`", not meanwhile and not healed)


def systems() -> list[str]:
    """Kiln, and RedLock where it is installed."""
    has_redlock = shutil.which("redis-server") and find_spec("redis") and find_spec("redlock")
    if not has_redlock:
        progress("no RedLock: redis-server, redis or redlock-py is missing")
    return ["Kiln", "RedLock"] if has_redlock else ["Kiln"]


def main() -> None:
    if sys.argv[1:2] == ["--late"]:
        return be_late(sys.argv[2], [int(port) for port in sys.argv[3:]])
    parser = cluster_arguments(__doc__.splitlines()[0])
    parser.add_argument("--parts", default="pause,clock,partition", help="with commas between them")
    options = parser.parse_args()
    present = systems()
    rows: list[tuple[str, str, Outcome]] = []
    for part in options.parts.split(","):
        if part == "partition":
            if reason := reason_to_skip():
                progress(f"no partition: {reason}")
                continue
            rows.append(("the holder's node is cut off", "Kiln", cut()))
            continue
        run, name = {
            "pause": (pause, f"holder stopped beyond its {SHORT} s"),
            "clock": (leap, "wall clocks jump an hour ahead")}[part]
        rows += [(name, system, run(system)) for system in present]
    lines = ["| fault | system | what happens | final state |", "|---|---|---|---|"]
    lines += [f"| {name} | {system} | {found.what} | {found.end} |" for name, system, found in rows]
    text = "\n".join(lines) + "\n"
    verdicts = [
        holds(f"{name}: only one holder's writes count", found.is_safe)
        for name, system, found in rows if system == "Kiln"]
    print(text)
    has_redlock = "RedLock" in present
    write_page(options, "A late lock holder", [
        """What a lock protects when its holder, the clocks or the network fail. Kiln has three nodes and guards a key
        with fenced writes (`ms .. G<token>`).""",
        f"""RedLock (`redlock-py` {version('redlock-py')}) has {REDIS_SERVERS} Redis servers, and guards a key on one of
        them.""" if has_redlock else "",
        text,
        """- The holder is paused (SIGSTOP) after it last checked the time. No client can rule that out, so the guarded
        resource has to detect a late writer. RedLock has no fencing token for that.
        - Redis expires keys by the wall clock, which an operator or NTP can change. Kiln's leader uses a monotonic clock.
        - RedLock's servers do not talk to each other, so a partition between them does not apply.""" if has_redlock else "",
    ])
    figures = [{"trouble": name, "system": system, **found._asdict()} for name, system, found in rows]
    conclude("late_holder", options, figures, verdicts)


if __name__ == "__main__":
    main()
