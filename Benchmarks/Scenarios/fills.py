#!/usr/bin/env python3
"""What fill leases are worth: stampedes on keys that are missing, with slow, dying and hanging winners.

    Benchmarks/Scenarios/fills.py [--markdown FILE] [--parts crowd,origin,winners,waiting,loss]

- crowd: 200 clients, a key that expires, an origin of 300 ms (`kiln bench stampede`), memcached beside it
- origin: how many clients are let through until an origin of 5 s has filled the key
- winners: how long until the next client may fill when the winner's connection closes, and when it hangs
- waiting: how soon 200 waiting clients have the value once it is stored
- loss: a node of three is killed; 5,000 of its keys are wanted at once, with --fill-limit 64 and without
"""

import json
import socket
import statistics
import struct
import subprocess
import sys
import threading
import time
from collections import Counter
from contextlib import ExitStack
from pathlib import Path
from typing import NamedTuple

ROOT = Path(__file__).resolve().parents[2]
sys.path[:0] = [str(ROOT / "Benchmarks"), str(ROOT / "Tests/Support")]

from blackbox.cluster import Cluster, Node  # noqa: E402
from blackbox.servers import Server, kiln_binary  # noqa: E402
from blackbox.waiting import wait_until  # noqa: E402
from blackbox.wire import Connection  # noqa: E402
from common.page import formatted, write_page  # noqa: E402
from common.report import cluster_arguments  # noqa: E402
from common.targets import Verdict, at_most, conclude  # noqa: E402

CLIENTS = 200
LOST_KEYS = 5_000
#: Linux's number; Python has no name for it.
SO_TIMESTAMPNS = 35
#: Connections to each surviving node, and how long the origin of lost keys takes.
LOSS_CONNECTIONS, LOSS_ORIGIN_SECONDS = 8, 0.3


class Part(NamedTuple):
    """The report of one part: text, its figures, and those with a target."""

    lines: list[str]
    figures: dict
    verdicts: list[Verdict]


def crowd() -> Part:
    lines = ["| server | method | reads | origin requests | most at once | p99 of a read |", "|---|---|---:|---:|---:|---:|"]
    figures, verdicts = {}, []
    for kind in ("kiln", "memcached"):
        with Server(kind, "-m", "64", "-t", "1") as server:
            done = subprocess.run(
                [str(kiln_binary()), "bench", "stampede", "--server", server.name, "--clients", str(CLIENTS), "--ttl", "2",
                 "--origin", "300", "--time", "11", "--mode", "all", "-o", "json", "--quiet"],
                capture_output=True, text=True, check=True,
            )  # fmt: skip
        figures[kind] = json.loads(done.stdout)["modes"]
        for mode in figures[kind]:
            lines.append(
                f"| {kind} | {mode['mode']} | {mode['reads']:,} | {mode['fills']} | {mode['peak_origin_load']}"
                f" | {mode['p99_ns'] / 1e6:.0f} ms |"
            )
    # A fill lease has one winner at a time.
    for mode in figures["kiln"]:
        if mode["mode"] in ("leases", "waiting"):
            verdicts.append(at_most(f"{mode['mode']}: clients at the origin at once", mode["peak_origin_load"], 1))
    method = f"""{CLIENTS} clients read one key with a TTL of 2 s for 11 s. The origin takes 300 ms.
        [bench.md](../../docs/reference/bench.md#keys-that-expire) explains the four methods."""
    return Part([method, "\n".join(lines)], figures, verdicts)


def ask(connection: Connection, request: bytes) -> bytes:
    line = connection.ask_line(request)
    if line.startswith(b"VA "):
        connection.read_exactly(int(line.split()[1]) + 2)
    return line


def origin(server: Server) -> Part:
    """Clients ask for the value; whoever wins takes 5 s to bring it."""
    grants, filled = [], threading.Event()

    def live() -> None:
        with server.connect() as connection:
            while not filled.is_set():
                line = ask(connection, b"mg slow v c N60 P1000\r\n")
                if not line.endswith(b" W"):
                    continue
                grants.append(time.monotonic())
                token = next(word[1:] for word in line.split()[2:] if word.startswith(b"c"))
                time.sleep(5)
                if connection.ask_line(b"ms slow 1 T60 C" + token + b"\r\nx\r\n") == b"HD":
                    filled.set()

    threads = [threading.Thread(target=live) for _ in range(20)]
    start = time.monotonic()
    for thread in threads:
        thread.start()
    filled.wait(60)
    took = time.monotonic() - start
    for thread in threads:
        thread.join()
    told = f"With an origin that takes 5 s, {len(grants)} clients got the lease until the key was filled, after {took:.1f} s."
    return Part([told], {"seconds": took, "let_through": len(grants)}, [])


def winners(server: Server) -> Part:
    closed, hung = [], []
    with server.connect() as loser:
        for turn in range(20):
            winner = server.connect()
            assert ask(winner, b"mg gone%d N30\r\n" % turn).endswith(b" W")
            loser.send(b"mg gone%d v N30 P10000\r\n" % turn)
            time.sleep(0.05)
            start = time.monotonic()
            winner.close()
            assert loser.read_until(b"\r\n\r\n").startswith(b"VA 0 W")
            closed.append(time.monotonic() - start)
        for turn in range(5):
            with server.connect() as winner:
                start = time.monotonic()
                assert ask(winner, b"mg hangs%d N30\r\n" % turn).endswith(b" W")
                assert ask(loser, b"mg hangs%d v N30 P10000\r\n" % turn).endswith(b" W")
                hung.append(time.monotonic() - start)
    told = (
        f"When the lease holder's connection closed, the next client got the lease within {max(closed) * 1e3:.1f} ms"
        f" (20 runs). When the holder hung, the next client got the lease {max(hung):.2f} s after it (5 runs)."
    )
    return Part([told], {"after_close_s": closed, "after_hanging_s": hung}, [])


def arrival(loser: socket.socket) -> int:
    """Returns the time at which the value reached the socket, in nanoseconds: one process can't watch 200 of them."""
    data, facts, _, _ = loser.recvmsg(100, socket.CMSG_SPACE(16))
    assert data == b"VA 5\r\nvalue\r\n"
    (level, kind, moment), = facts
    assert (level, kind) == (socket.SOL_SOCKET, SO_TIMESTAMPNS)
    seconds, nanoseconds = struct.unpack("qq", moment)
    return seconds * 1_000_000_000 + nanoseconds


def waiting(server: Server) -> Part:
    delays = []
    with ExitStack() as stack:
        losers = [stack.enter_context(server.connect()) for _ in range(CLIENTS)]
        winner = stack.enter_context(server.connect())
        for loser in losers:
            loser.socket.setsockopt(socket.SOL_SOCKET, SO_TIMESTAMPNS, 1)
        for turn in range(20):
            assert ask(winner, b"mg wait%d N30\r\n" % turn).endswith(b" W")
            for loser in losers:
                loser.send(b"mg wait%d v N30 P10000\r\n" % turn)
            time.sleep(0.1)
            stored = time.time_ns()
            assert winner.ask_line(b"ms wait%d 5\r\nvalue\r\n" % turn) == b"HD"
            delays += [(arrival(loser.socket) - stored) / 1e6 for loser in losers]
    delays.sort()
    p99 = delays[len(delays) * 99 // 100]
    told = (
        f"{CLIENTS} waiting clients had the value {statistics.median(delays):.1f} ms (median) and {p99:.1f} ms (p99)"
        " after the store was sent, by kernel timestamps (20 stores). That includes the kernel's time for"
        f" writing to {CLIENTS} sockets."
    )
    return Part([told], {"p50_ms": statistics.median(delays), "p99_ms": p99}, [])


def loss(limit: int) -> tuple[int, list[int]]:
    """Most fills under way at one owner, and how many there were in each tenth of a second."""
    with Cluster([1, 1, 1], "--fill-limit", str(limit)) as cluster:
        names = [f"hot{i}" for i in range(LOST_KEYS * 4)]
        lost = [key for key, owner in cluster.owners(names).items() if owner == 2][:LOST_KEYS]
        cluster.nodes[2].kill()

        def taken_over() -> bool:
            for node in cluster.live():
                with node.connect() as client:
                    client.send("".join(f"delete {key}\r\n" for key in lost).encode())
                    if {client.read_line() for _ in lost} != {b"NOT_FOUND"}:
                        return False
            return True

        wait_until(taken_over, "the lost keys have owners")
        owners = cluster.owners(lost)
        under_way: Counter[int] = Counter()
        peak, left, lock = [0], set(lost), threading.Lock()

        def live(node: Node, keys: list[str]) -> None:
            """Fills keys as an application does: each win takes the origin's time, on its own."""
            with node.connect() as reader, node.connect() as writer:
                due: list[tuple[float, str]] = []
                while keys or due:
                    # A few at a time: a client that is busy asking takes longer than its leases last.
                    asked = keys[:32]
                    reader.send("".join(f"mg {key} N30\r\n" for key in asked).encode())
                    answers = [reader.read_line() for _ in asked]
                    now = time.monotonic()
                    with lock:
                        for key, answer in zip(asked, answers, strict=True):
                            if answer.endswith(b" W"):
                                due.append((now + LOSS_ORIGIN_SECONDS, key))
                                under_way[owners[key]] += 1
                        peak[0] = max(peak[0], *under_way.values(), 0)
                    won = {key for _, key in due}
                    keys = [key for key in keys[32:] + asked if key not in won]
                    time.sleep(0.02)
                    for moment, key in [item for item in due if item[0] <= time.monotonic()]:
                        # Done with the origin first, then stored: never counted too few.
                        with lock:
                            under_way[owners[key]] -= 1
                            left.discard(key)
                        answer = writer.ask_line(f"ms {key} 1\r\nx\r\n".encode())
                        assert answer == b"HD", answer
                        due.remove((moment, key))

        parts = [lost[number :: LOSS_CONNECTIONS * 2] for number in range(LOSS_CONNECTIONS * 2)]
        threads = [threading.Thread(target=live, args=(cluster.nodes[n % 2], part)) for n, part in enumerate(parts)]
        curve = []
        for thread in threads:
            thread.start()
        while any(thread.is_alive() for thread in threads):
            time.sleep(0.1)
            with lock:
                curve.append(sum(under_way.values()))
        return peak[0], curve


def losses() -> Part:
    lines = [f"| `--fill-limit` | most concurrent fills of one owner | all {LOST_KEYS:,} keys filled after |", "|---|---:|---:|"]
    figures, verdicts = {}, []
    for limit in (64, 0):
        peak, curve = loss(limit)
        lines.append(f"| {limit} | {peak} | {len(curve) / 10:.1f} s |")
        figures[f"limit_{limit}"] = {"peak": peak, "curve": curve}
        if limit:
            verdicts.append(at_most(f"a node is lost, --fill-limit {limit}: fills at once of one owner", peak, limit))
    method = f"""One of three nodes is killed. After the takeover, clients ask for {LOST_KEYS:,} of its keys at once.
        The origin takes {LOSS_ORIGIN_SECONDS * 1000:.0f} ms. A limit of 0 means no limit."""
    return Part([method, "\n".join(lines)], figures, verdicts)


PARTS = {"crowd": crowd, "origin": origin, "winners": winners, "waiting": waiting, "loss": losses}
TITLES = {
    "crowd": "An expiring key", "origin": "A slow origin", "winners": "Dead and hung fillers",
    "waiting": "Waiting clients", "loss": "Refilling after a node is lost",
}


def main() -> None:
    parser = cluster_arguments(__doc__.splitlines()[0])
    parser.add_argument("--parts", default=",".join(PARTS), help="with commas between them")
    options = parser.parse_args()
    lines: list[str] = []
    figures, verdicts = {}, []
    for name in [name for name in PARTS if name in options.parts.split(",")]:
        if name in ("crowd", "loss"):
            found = PARTS[name]()
        else:
            with Server("kiln", "-m", "64", "-t", "1") as server:
                found = PARTS[name](server)
        lines += [f"## {TITLES[name]}", *found.lines]
        figures[name] = found.figures
        verdicts += found.verdicts
    print("\n\n".join(map(formatted, lines)))
    write_page(options, "Fill leases", lines)
    conclude("fills", options, figures, verdicts)


if __name__ == "__main__":
    main()
