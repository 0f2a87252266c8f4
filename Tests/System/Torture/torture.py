"""Breaks real nodes for a while and judges what their clients saw: `make torture TIME=600 ARGS="--nodes 5"`."""

import argparse
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager

import history
from blackbox.waiting import wait_until
from checker import check
from clients import Client
from crossings import CROSS, HashedTraffic, HashingClient
from debts import Debts
from driver import Driver, parse, parser, set_switches
from faults import FAULTS, GUEST_FAULTS, OUTAGE_FAULTS
from guards import Guard, check_fences, check_locks
from history import Operation
from kept_items import MEMORY_FILE_FAULTS, SAVE_TO_FAULTS, Witnesses
from status_judge import LONG_FAULTS, LONG_SECONDS, StatusJudge
from violations import Kind, Violation
from world import DELIVERY_SECONDS, World

#: Faults in one chapter: its keys are judged together, and forgotten.
CHAPTER_FAULTS = 4


def faults_of(options: argparse.Namespace) -> dict:
    """Returns the faults that apply to nodes with these options."""
    faults = FAULTS | (GUEST_FAULTS if options.near else {})
    if options.longest_outage:
        for name, (fault, least, most) in OUTAGE_FAULTS.items():
            faults[name] = (fault, min(least, options.longest_outage), min(most, options.longest_outage))
        if options.backups:
            del faults["fill-ledger"]  # No flush may stand in for the delete of a backed-up key.
    return faults | (MEMORY_FILE_FAULTS if options.memory_file else {}) | (SAVE_TO_FAULTS if options.save_to else {})


class Torture(Driver):
    """One run."""

    def __init__(self, options: argparse.Namespace):
        super().__init__(options, faults_of(options))
        self.counts = {"operations": 0, "unknown": 0, "misses": 0, "hits": 0, "owed deletes": 0}
        #: The reads that each process of a near node has served from its copies, by its process ID.
        self.near_reads: dict[int, int] = {}
        #: The long faults of guests that have not tested the owners' status.
        self.unjudged: list[str] = []

    def run(self) -> int:
        options = self.options
        self.say(f"seed {options.seed}, {options.nodes} nodes, {options.near} near nodes")
        count = options.nodes + options.near
        with World(
            count,
            near=options.near,
            threads=options.threads,
            has_memory_files=options.memory_file,
            saves=options.save_to,
            backs_up=options.backups,
            has_server_lists=options.follow,
        ) as world:
            witnesses = Witnesses(world)
            clients: list[Client] = []
            guards: list[Guard] = []
            try:
                with self.following(world) as traffic:
                    clients += [self.client(world, traffic, number) for number in range(options.clients)]
                    guards += [Guard(world, f"g{n}", self.draw.getrandbits(60)) for n in range(4)]
                    for client in clients + guards:
                        client.start()
                    with self.judging_status(world, clients):
                        self.torment(world, clients, witnesses)
                    dead = [client.name for client in clients + guards if not client.is_alive()]
                    self.violations += [Violation(Kind.DEATH, name, "it has ended by itself", []) for name in dead]
            finally:
                for client in clients + guards:
                    client.is_over = True
                for client in clients + guards:
                    client.join(timeout=10)
            self.judge(clients)
            self.judge_guards(guards, world)
            self.judge_nodes(world)
        tenures = sum(len(guard.tenures) for guard in guards)
        self.say(
            ", ".join(f"{count} {name}" for name, count in self.counts.items())
            + f", {tenures} locks, {sum(len(guard.fenced) for guard in guards)} fenced writes"
        )
        for fault, count in witnesses.kept.items():
            self.say(f"{count} items were kept across {fault}")
        if self.injected["fill-ledger"]:
            self.say(f"{world.overflows} writes found a ledger full")
        if options.backups:
            self.say(f"{witnesses.protected} protected items were checked")
        near_reads = sum(self.near_reads.values())
        if options.near:
            self.say(f"at least {near_reads} reads from the copies of near nodes")
        has_copied = near_reads > 0 or not options.near
        has_seen = self.counts["hits"] > 0 and tenures > 0 and all(witnesses.kept.values()) and has_copied
        has_overflowed = world.overflows > 0 or not self.injected["fill-ledger"]
        return self.report(has_seen and has_overflowed and not self.unjudged)

    def client(self, world: World, traffic: HashedTraffic | None, number: int) -> Client:
        """Returns a client; with hashed traffic, every third one hashes too."""
        if traffic and number % 3 == 2:
            return HashingClient(traffic, f"c{number}", self.draw.getrandbits(60), self.options.pause)
        return Client(world, f"c{number}", self.draw.getrandbits(60), self.options.pause)

    def count_near_reads(self, world: World) -> None:
        """Records the near nodes' counts, which the next fault may reset."""
        for node in (world.nodes[number] for number in world.near):
            reads = int(node.statistics("cluster")["cluster_copy_reads"])
            self.near_reads[node.process.pid] = max(reads, self.near_reads.get(node.process.pid, 0))

    def torment(self, world: World, clients: list[Client], witnesses: Witnesses) -> None:
        end = time.monotonic() + self.options.time
        deck: list[str] = []
        faults = 0
        debts = Debts(world)
        time.sleep(1)
        # Each fault that was asked for by name happens at least once.
        while (time.monotonic() < end or faults < len(self.options.fault or [])) and not self.violations:
            deck = deck or self.deck()
            fault = deck.pop()
            witnesses.write()
            with debts.writing():
                if not self.break_once(world, fault):
                    return
            self.violations += witnesses.check(fault)
            faults += 1
            time.sleep(DELIVERY_SECONDS + self.draw.uniform(0, 0.4))
            self.judge_history(debts.history())
            self.count_near_reads(world)
            if faults % CHAPTER_FAULTS == 0:
                self.end_chapter(clients)

    # Judging

    @contextmanager
    def judging_status(self, world: World, clients: list[Client]) -> Iterator[None]:
        """With `--long-faults`, watches the status during the other faults, and then injects the long ones."""
        if not self.options.long_faults:
            yield
            return
        # That warning is right, because only some clients hash.
        ignored = {"freshness"} if self.options.follow else set()
        judge = StatusJudge(world, [one for one in clients if not isinstance(one, HashingClient)], ignored)
        names = [name for name in LONG_FAULTS if name in (self.options.fault or self.faults)]
        if not self.options.follow:
            # Outages pause this learning, and the status rightly warns until it is done.
            wait_until(lambda: world.nodes[0].verb("clients")["routing"] == "any-node", "the clients are known", 120)
        with judge.watching():
            yield
            for name in [None, *names[: self.options.long_faults]]:
                if self.violations or judge.violations or (name and not self.break_for_long(world, name, judge)):
                    break
                if (seconds := judge.await_health()) is not None:
                    self.say(f"all nodes say OK after {seconds:.1f} s")
                self.end_chapter(clients)
        self.say(f"{judge.judged} answers of kiln status were judged while requests failed")
        if world.near:
            self.say(f"{judge.judged_for_guests} of them came from owners while only a guest's requests failed")
        for name in self.unjudged:
            self.say(f"no owner's status was judged during {name}")
        self.violations += judge.violations

    def break_for_long(self, world: World, name: str, judge: StatusJudge) -> bool:
        """Injects a long fault, and returns false if the cluster does not heal."""
        if name not in GUEST_FAULTS:
            return self.break_once(world, name, LONG_SECONDS)
        judged = judge.judged_for_guests
        with judge.probing_guests():
            has_healed = self.break_once(world, name, LONG_SECONDS)
        if judge.judged_for_guests == judged:
            self.unjudged.append(name)
        return has_healed

    def end_chapter(self, clients: list[Client]) -> None:
        """Clients go on with other keys, and what they saw of the former is judged."""
        chapter = clients[0].chapter
        for client in clients:
            client.chapter += 1
        while any(client.working_on <= chapter and client.is_alive() for client in clients):
            time.sleep(0.01)
        self.judge(clients, chapter)

    def judge(self, clients: list[Client], chapter: int | None = None) -> None:
        operations: list[Operation] = []
        for client in clients:
            for number in [chapter] if chapter is not None else list(client.logs):
                operations += client.take_history(number)
        self.judge_history(operations)

    def judge_history(self, operations: list[Operation]) -> None:
        self.counts["owed deletes"] += sum(one.verb == "owe" for one in operations)
        self.counts["operations"] += len(operations)
        self.counts["unknown"] += sum(one.answer == history.UNKNOWN for one in operations)
        reads = [one.answer for one in operations if one.verb == "get"]
        self.counts["misses"] += reads.count(history.MISS)
        self.counts["hits"] += len(reads) - reads.count(history.MISS)
        found = check(operations)
        self.violations += found
        if found and self.options.keep:
            self.options.keep.mkdir(parents=True, exist_ok=True)
            for violation in found[:5]:
                own = [one for one in operations if one.key == violation.key]
                history.write(self.options.keep / f"{violation.key}.txt", own, violation.reason)

    def judge_guards(self, guards: list[Guard], world: World) -> None:
        self.violations += [violation for guard in guards for violation in guard.lost]
        self.violations += check_locks([tenure for guard in guards for tenure in guard.tenures])
        self.violations += check_fences([write for guard in guards for write in guard.fenced], world.is_calm)


def main(arguments: list[str]) -> int:
    words = parser(__doc__, FAULTS | GUEST_FAULTS | OUTAGE_FAULTS | MEMORY_FILE_FAULTS | SAVE_TO_FAULTS)
    words.add_argument("--nodes", type=int, default=5)
    words.add_argument("--near", type=int, default=0, help="near nodes in addition, which clients ask like any node")
    words.add_argument("-t", "--threads", type=int, default=2, help="event loops of each node")
    words.add_argument("--clients", type=int, default=16)
    words.add_argument("--pause", type=float, default=0.004, help="a client's mean pause between requests, in seconds")
    words.add_argument("--memory-file", action="store_true", help="memory files are in a directory, not in systemd's store")
    words.add_argument("--save-to", action="store_true", help="nodes save their items when they stop")
    words.add_argument("--backups", action="store_true", help="all keys are backed up, and must survive one machine's faults")
    words.add_argument("--long-faults", type=int, default=0, help="judge kiln status, and end with this many long faults")
    words.add_argument("--longest-outage", type=float, default=0, help="add the long outages, of up to this many seconds")
    options = parse(words, arguments)
    for fault in set(options.fault or []) - {*faults_of(options), CROSS}:
        if fault in OUTAGE_FAULTS:
            words.error(f"--fault {fault} needs --longest-outage{', without --backups' * (fault == 'fill-ledger')}")
        if fault in GUEST_FAULTS:
            words.error(f"--fault {fault} needs --near")
        words.error(f"--fault {fault} needs {'--save-to' if fault in SAVE_TO_FAULTS else '--memory-file'}")
    set_switches(options)
    return Torture(options).run()


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
