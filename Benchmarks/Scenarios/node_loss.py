#!/usr/bin/env python3
"""What clients feel when a node is killed (-9): five real nodes with disks and a cluster key.

    Benchmarks/Scenarios/node_loss.py [--kills 20] [--roles leader,follower,owner] [--markdown FILE]

Each kill has a cluster of its own: a node that dies often is kept out for longer each time. While
it happens `kiln bench verify` checks every value, and clients of all surviving nodes write and read
keys of their own, each of which is lost (the dead node owned it) or kept:

- suspected: until every survivor doubts the dead node (`kiln members`)
- written again: until every lost key was written through every survivor
- coordinator: until a change of the cluster is committed (`kiln ring split`), for a dead leader
- kept keys: writes refused, and reads that missed or gave another value than the one written last
- lost keys: what failed after they had been written again
"""

import json
import os
import statistics
import subprocess
import sys
import tempfile
import threading
import time
from dataclasses import asdict, dataclass, field
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
sys.path[:0] = [str(ROOT / "Benchmarks"), str(ROOT / "Tests/Support")]

from blackbox.cluster import Cluster, Node  # noqa: E402
from blackbox.servers import kiln_binary  # noqa: E402
from blackbox.waiting import wait_until  # noqa: E402
from blackbox.wire import Connection, ServerClosed  # noqa: E402
from common.page import write_page  # noqa: E402
from common.report import cluster_arguments, progress  # noqa: E402
from common.targets import Verdict, at_most, conclude, of_deaths  # noqa: E402

NODES = 5
#: Keys of each client; a fifth of them is lost.
KEYS = 100
#: How long clients go on once all is well again.
QUIET_SECONDS = 1.0
DEADLINE_SECONDS = 15.0


@dataclass
class Kill:
    """The cost of one kill."""

    suspected: float = 0.0
    written: float = 0.0
    coordinator: float = 0.0
    kept_refused: int = 0
    kept_missed: int = 0
    kept_operations: int = 0
    lost_late: int = 0
    violations: int = 0
    answers: dict[bytes, int] = field(default_factory=dict)
    late: list[str] = field(default_factory=list)


class Client(threading.Thread):
    """Writes and reads its keys through one node until it is told to stop."""

    def __init__(self, node: Node, number: int, owners: dict[str, str], victim: str):
        super().__init__(daemon=True)
        self.address = node.address
        mine = [key for key in owners if key.startswith(f"c{number}-")]
        self.kept = [key for key in mine if owners[key] != victim]
        self.lost = [key for key in mine if owners[key] == victim]
        self.values: dict[str, bytes] = {}
        self.stopping = threading.Event()
        self.killed_at = float("inf")
        #: When all lost keys were first written again, and not one of them failed since.
        self.written_at = 0.0
        self.refused = self.missed = self.operations = 0
        self.late: list[str] = []
        self.answers: dict[bytes, int] = {}
        self.error = ""

    def run(self) -> None:
        try:
            with Connection(self.address, timeout=DEADLINE_SECONDS) as connection:
                round_number = 0
                while not self.stopping.is_set():
                    round_number += 1
                    self.turn(connection, b"%d" % round_number)
        except (OSError, ServerClosed, AssertionError) as error:
            self.error = repr(error)

    def turn(self, connection: Connection, value: bytes) -> None:
        """All keys written, and the kept ones read."""
        began = time.monotonic()
        is_dead = began > self.killed_at
        refused = 0
        for key, answer in self.write(connection, self.kept + self.lost, value):
            if answer == b"STORED":
                self.values[key] = value
            elif key not in self.lost_set:
                self.refused += 1
                self.note(f"set {key}", answer)
            else:
                refused += 1
                self.answers[answer] = self.answers.get(answer, 0) + 1
                if self.written_at:
                    self.note(f"set {key}", answer)
        if is_dead and not refused and not self.written_at:
            self.written_at = time.monotonic()
        # One command a key, and one command for many keys.
        for key in self.kept[::4]:
            self.check(key, connection.get(key.encode()))
        found = self.read(connection, self.kept)
        for key in self.kept:
            self.check(key, found.get(key))
        self.operations += 2 * len(self.kept) + len(self.kept[::4])

    @property
    def lost_set(self) -> set[str]:
        """The lost keys, to look them up."""
        return set(self.lost)

    def note(self, what: str, answer: bytes) -> None:
        since = time.monotonic() - self.killed_at
        self.late.append(f"{since:.3f} s after: {what}: {answer.decode()}")

    def check(self, key: str, value: bytes | None) -> None:
        if value != self.values.get(key):
            self.missed += 1
            wanted = self.values.get(key, b"nothing")
            self.note(f"get {key}", b"%s for %s" % (value or b"nothing", wanted))

    @staticmethod
    def write(connection: Connection, keys: list[str], value: bytes) -> list[tuple[str, bytes]]:
        connection.send(
            b"".join(b"set %b 0 0 %d\r\n%b\r\n" % (k.encode(), len(value), value) for k in keys)
        )
        return [(key, connection.read_line()) for key in keys]

    @staticmethod
    def read(connection: Connection, keys: list[str]) -> dict[str, bytes]:
        connection.send(b"get " + " ".join(keys).encode() + b"\r\n")
        found = {}
        while (line := connection.read_line()) != b"END":
            word, key, _, count = line.split(b" ")
            assert word == b"VALUE", line
            found[key.decode()] = connection.read_exactly(int(count))
            connection.read_exactly(2)
        return found


def owners_of(node: Node, keys: list[str]) -> dict[str, str]:
    """Returns the owner of each key, according to the node's own table."""
    owners = {}
    for start in range(0, len(keys), 100):
        answer = node.verb("ring locate " + " ".join(keys[start : start + 100]))
        owners |= {item["key"]: item["owner"] for item in answer["keys"]}
    return owners


def in_background(work, results: list[float]) -> threading.Thread:
    thread = threading.Thread(target=lambda: results.append(work()), daemon=True)
    thread.start()
    return thread


def until_suspected(node: Node, victim: str) -> float:
    """Returns the time at which a node first suspects the victim."""
    with node.connect() as connection:

        def is_doubted() -> bool:
            head = connection.ask_line(b"kiln members\r\n")
            text = connection.read_exactly(int(head.split(b" ")[-1]))
            connection.read_exactly(len(b"\r\nEND\r\n"))
            members = json.loads(text)["members"]
            return all(m["state"] != "alive" for m in members if m["name"] == victim)

        wait_until(is_doubted, f"{victim} is doubted", DEADLINE_SECONDS)
        return time.monotonic()


def until_committed(node: Node) -> float:
    """Returns the time at which a change of the cluster is first committed.

    One is asked for every 50 ms, on a connection of its own: one that the old leader took with it
    is answered only when its time is up.
    """
    done: list[float] = []

    def ask(number: int) -> None:
        with node.connect() as connection:
            answer = connection.ask_line(f"kiln ring split committed-{number}\r\n".encode())
            if answer.startswith(b"VALUE"):
                done.append(time.monotonic())

    number = 0

    def is_committed() -> bool:
        nonlocal number
        if not done:
            threading.Thread(target=ask, args=(number,), daemon=True).start()
            number += 1
        return bool(done)

    wait_until(is_committed, "a change is committed", DEADLINE_SECONDS)
    return min(done)


def choose(cluster: Cluster, role: str) -> int:
    """Chooses the node to kill: the leader, another voter, or an owner without a vote."""
    leader = cluster.leader()
    if role == "leader":
        return leader
    members = cluster.nodes[leader].verb("members")["members"]
    is_voter = role == "follower"
    return next(
        int(m["name"][1:])
        for m in members
        if m["voter"] == is_voter and m["name"] != f"n{leader}"
    )


def bench(*words: str) -> subprocess.Popen[str]:
    return subprocess.Popen(
        [str(kiln_binary()), "bench", *words, "--quiet", "-o", "json"],
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
    )


def kill_once(role: str, key_file: Path) -> Kill:
    with Cluster([1] * NODES, "--cluster-key-file", str(key_file)) as cluster:
        # Voters settle after the ring does.
        wait_until(
            lambda: len(cluster.nodes[cluster.leader()].verb("raft")["voters"]) == 3, "three voters"
        )
        number = choose(cluster, role)
        victim = f"n{number}"
        survivors = [node for n, node in enumerate(cluster.nodes) if n != number]
        keys = [f"c{client}-{key}" for client in range(len(survivors)) for key in range(KEYS)]
        owners = owners_of(survivors[0], keys)
        clients = [Client(node, n, owners, victim) for n, node in enumerate(survivors)]
        servers = ",".join(node.name for node in survivors)
        seconds = str(6 if role == "owner" else 5)
        runs = [bench("verify", "--server", servers, "--clients", "8", "--time", seconds)]
        if role == "owner":
            load = ("--clients", "32", "--rate", "8000", "--on-error", "continue")
            runs.append(bench("load", "--server", servers, *load, "--time", seconds))
        for client in clients:
            client.start()
        wait_until(lambda: all(c.operations > 0 for c in clients), "all clients are at work")
        time.sleep(0.5)  # The load goes on for a while before the death.
        kill = strike(cluster, number, survivors, clients, role)
        for run in runs:
            output, errors = run.communicate(timeout=60)
            if run is runs[0]:
                assert run.returncode in (0, 1), errors
                # Without results it could not check anything.
                assert output, errors
                kill.violations = int(run.returncode != 0)
                if kill.violations:
                    kill.late.append(f"bench verify: {output[-2000:]} {errors[-500:]}")
        return kill


def strike(
    cluster: Cluster, number: int, survivors: list[Node], clients: list[Client], role: str
) -> Kill:
    """Kills the node and waits until all is well again."""
    kill = Kill()
    doubts: list[float] = []
    commits: list[float] = []
    cluster.nodes[number].kill()
    start = time.monotonic()
    for client in clients:
        client.killed_at = start
    threads = [
        in_background(lambda node=node: until_suspected(node, f"n{number}"), doubts)
        for node in survivors
    ]
    if role == "leader":
        threads.append(in_background(lambda: until_committed(survivors[0]), commits))
    wait_until(
        lambda: all(c.written_at or c.error for c in clients), "lost keys are written again",
        DEADLINE_SECONDS,
    )
    time.sleep(QUIET_SECONDS)  # Nothing may fail any more.
    for client in clients:
        client.stopping.set()
    for thread in [*threads, *clients]:
        thread.join(DEADLINE_SECONDS)
    assert not any(c.error for c in clients), [c.error for c in clients]
    assert len(doubts) == len(survivors), "somebody never doubted the dead node"
    kill.suspected = max(doubts) - start
    kill.written = max(c.written_at for c in clients) - start
    kill.coordinator = commits[0] - start if commits else 0.0
    for client in clients:
        kill.kept_refused += client.refused
        kill.kept_missed += client.missed
        kill.kept_operations += client.operations
        kill.late += client.late
        kill.lost_late += sum(f"set {k}:" in line for line in client.late for k in client.lost_set)
        for answer, count in client.answers.items():
            kill.answers[answer] = kill.answers.get(answer, 0) + count
    return kill


def row(role: str, kills: list[Kill]) -> str:
    def times(name: str) -> str:
        values = [getattr(kill, name) for kill in kills]
        if not any(values):
            return "-"
        return f"{statistics.median(values):.2f} / {max(values):.2f} s"

    operations = sum(k.kept_operations for k in kills)
    return (
        f"| {role} | {len(kills)} | {times('suspected')} | {times('written')}"
        f" | {times('coordinator')} | {sum(k.kept_refused for k in kills)}"
        f" | {sum(k.kept_missed for k in kills)} | {operations:,}"
        f" | {sum(k.lost_late for k in kills)} | {sum(k.violations for k in kills)} |"
    )


def judge(role: str, kills: list[Kill]) -> list[Verdict]:
    """Keys whose owner lives are not touched, the others are back in time, and nothing is stale."""
    return [
        *of_deaths(role, [kill.suspected for kill in kills], [kill.written for kill in kills]),
        at_most(f"{role} killed: operations on kept keys that were refused, missed or wrong",
                sum(kill.kept_refused + kill.kept_missed for kill in kills), 0),
        at_most(f"{role} killed: lost keys that failed after they were written again",
                sum(kill.lost_late for kill in kills), 0),
        at_most(f"{role} killed: checks that found something stale", sum(kill.violations for kill in kills), 0),
    ]


def figures(kill: Kill) -> dict:
    """One kill for the JSON."""
    answers = {answer.decode(): count for answer, count in kill.answers.items()}
    return {**asdict(kill), "answers": answers, "late": kill.late[:8]}


def main() -> None:
    parser = cluster_arguments(__doc__.splitlines()[0])
    parser.add_argument("--kills", type=int, default=20, help="of each role")
    parser.add_argument("--roles", default="leader,follower,owner", help="with commas between them")
    options = parser.parse_args()
    killed: dict[str, list[Kill]] = {}
    answers: dict[bytes, int] = {}
    with tempfile.TemporaryDirectory() as directory:
        key_file = Path(directory) / "cluster.key"
        key_file.write_text(os.urandom(32).hex())
        key_file.chmod(0o600)
        for role in options.roles.split(","):
            kills = killed[role] = []
            for turn in range(options.kills):
                kill = kill_once(role, key_file)
                kills.append(kill)
                for answer, count in kill.answers.items():
                    answers[answer] = answers.get(answer, 0) + count
                progress("\n  ".join([f"{role} {turn + 1}: {row(role, [kill])}", *kill.late[:8]]))
    told = ", ".join(sorted(f"`{answer.decode()}` {count:,} times" for answer, count in answers.items()))
    text = "\n".join(
        [
            "| killed | times | suspected by all | lost keys written again | coordinator writes"
            " | kept keys: refused | missed or other value | of operations"
            " | lost keys: failed after that | stale (`bench verify`) |",
            "|---|---:|---:|---:|---:|---:|---:|---:|---:|---:|",
            *(row(role, kills) for role, kills in killed.items()),
        ]
    )
    verdicts = [verdict for role, kills in killed.items() for verdict in judge(role, kills)]
    print(text)
    write_page(options, "How long does a crash affect clients?", [
        """Each `kill -9` is in a new cluster of five nodes with data directories and a cluster key. `follower` is a
        voter, and `owner` is a node without a vote. A client on each survivor writes and reads its own keys, while
        `kiln bench verify` checks for stale values. The `owner` runs have another 8,000 operations a second.""",
        """Times are median / worst. "Lost keys" belonged to the killed node, and "kept keys" to the others.
        "Coordinator writes" is the time until a change to the cluster commits.""",
        text,
        f"""Until the takeover, writes to lost keys [waited or were refused](../../docs/using/outages.md).
        Refusals: {told or 'none'}.""",
    ])
    found = {role: [figures(kill) for kill in kills] for role, kills in killed.items()}
    conclude("node_loss", options, found, verdicts)


if __name__ == "__main__":
    main()
