#!/usr/bin/env python3
"""A cache that is killed and started again: when it answers its first hit, and when nearly all of them.

    Benchmarks/Scenarios/survival.py [--keys 1000000] [--rounds 3] [--markdown FILE]

Each server keeps its items in a file of /dev/shm (`-e`). It is filled, ended by a signal, and started; from then on keys drawn at
random are asked for. Beside it Debian's memcached, which keeps items only where SIGUSR1 stops it.
"""

import os
import random
import shutil
import signal
import socket
import subprocess
import sys
import time
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
sys.path[:0] = [str(ROOT / "Benchmarks"), str(ROOT / "Tests/Support")]

from blackbox.servers import kiln_binary  # noqa: E402
from common.client import Client  # noqa: E402
from common.page import write_page  # noqa: E402
from common.report import cluster_arguments, progress, spread  # noqa: E402
from common.targets import at_most, conclude  # noqa: E402

VALUE_BYTES = 100
#: Keys in one request, and how long hits are waited for.
KEYS_PER_REQUEST = 1_000
PATIENCE_SECONDS = 20.0


class Keeper:
    """A server on one port and one file, however often it is started."""

    def __init__(self, name: str, words: list[str], file: Path, options: object):
        with socket.socket() as probe:
            probe.bind(("127.0.0.1", 0))
            self.port = probe.getsockname()[1]
        self.name, self.file, self.keys = name, file, options.keys
        memory = str(max(64, options.keys // 2_000))
        self.command = [*words, "-l", "127.0.0.1", "-p", str(self.port), "-m", memory, "-e", str(file)]
        self.start()

    def start(self) -> None:
        self.process = subprocess.Popen(self.command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)

    def connect(self) -> Client:
        end = time.monotonic() + PATIENCE_SECONDS
        while True:
            try:
                return Client(self.port)
            except ConnectionRefusedError:
                if time.monotonic() > end:
                    sys.exit(f"{self.name} does not answer")
                time.sleep(0.001)

    def fill(self) -> None:
        value = b"x" * VALUE_BYTES
        with self.connect() as client:
            for start in range(0, self.keys, KEYS_PER_REQUEST):
                keys = range(start, min(self.keys, start + KEYS_PER_REQUEST))
                client.send(b"".join(b"set key:%d 0 0 %d noreply\r\n%b\r\n" % (key, VALUE_BYTES, value) for key in keys))
                client.version()

    def share(self, client: Client) -> float:
        """The share of keys, drawn at random, that are there."""
        names = " ".join(f"key:{random.randrange(self.keys)}" for _ in range(KEYS_PER_REQUEST))
        client.send(f"get {names}\r\n".encode())
        return client.until(b"END\r\n").count(b"VALUE ") / KEYS_PER_REQUEST

    def end(self, number: int) -> None:
        self.process.send_signal(number)
        self.process.wait(60)

    def survive(self, number: int) -> tuple[float | None, float | None]:
        """Seconds from the start until the first hit, and until 99 % of the former hits; None where they don't come."""
        with self.connect() as client:
            before = self.share(client)
        self.end(number)
        if self.name == "memcached":
            # Started within the same second it would lose all.
            time.sleep(2)
        start = time.monotonic()
        self.start()
        first = None
        with self.connect() as client:
            while (now := time.monotonic() - start) < PATIENCE_SECONDS:
                share = self.share(client)
                if share > 0 and first is None:
                    first = time.monotonic() - start
                if share >= 0.99 * before:
                    return first, time.monotonic() - start
                if share == 0 and now > 3:
                    break
        return first, None

    def stop(self) -> None:
        self.end(signal.SIGKILL)
        self.file.unlink(missing_ok=True)
        Path(f"{self.file}.meta").unlink(missing_ok=True)


def measure(keeper: Keeper, number: int, rounds: int) -> dict[str, object]:
    firsts, alls = [], []
    for _ in range(rounds):
        keeper.fill()
        first, everything = keeper.survive(number)
        firsts.append(PATIENCE_SECONDS if first is None else first)
        alls.append(PATIENCE_SECONDS if everything is None else everything)
        progress(f"{keeper.name}, {signal.Signals(number).name}: {first} s, {everything} s")
    return {"first": spread(firsts), "all": spread(alls)}


def text(seconds: float) -> str:
    return "never" if seconds >= PATIENCE_SECONDS else f"{seconds:.2f} s"


def main() -> None:
    parser = cluster_arguments(__doc__.splitlines()[0])
    parser.add_argument("--keys", type=int, default=1_000_000)
    parser.add_argument("--rounds", type=int, default=3, help="ends of each kind; the slowest counts")
    options = parser.parse_args()
    kiln = [str(kiln_binary()), "serve", "-t", "2", "--http-listen", "off"]
    servers = [("Kiln", kiln, (signal.SIGKILL, signal.SIGTERM))]
    if shutil.which("memcached"):
        words = ["memcached", "-u", "root", "-U", "0", "-t", "2"]
        servers.append(("memcached", words, (signal.SIGKILL, signal.SIGTERM, signal.SIGUSR1)))
    results = {}
    for name, words, ends in servers:
        keeper = Keeper(name, words, Path(f"/dev/shm/survival-{name}-{os.getpid()}"), options)
        try:
            for number in ends:
                results[f"{name}, {signal.Signals(number).name}"] = measure(keeper, number, options.rounds)
        finally:
            keeper.stop()
    lines = ["| server and signal | first hit | 99 % of hits |", "|---|---:|---:|"]
    lines += [f"| {name} | {text(one['first']['high'])} | {text(one['all']['high'])} |" for name, one in results.items()]
    print("\n".join(lines))
    ours = [one for name, one in results.items() if name.startswith("Kiln")]
    verdicts = [
        at_most("first hit: seconds", max(one["first"]["high"] for one in ours), 0.3),
        at_most("99 % of hits: seconds", max(one["all"]["high"] for one in ours), 1),
    ]
    write_page(options, "Items that survive a restart", [
        f"""Time from the start of the new process, with {options.keys:,} items of {VALUE_BYTES} bytes in a memory file
        (`-e`). Each figure is the slowest of {options.rounds} runs.""",
        "\n".join(lines),
    ])
    conclude("survival", options, results, verdicts)


if __name__ == "__main__":
    main()
