"""A year in ten minutes: the manual's procedures and everyday faults in random order, while two applications work.

No session may be lost, and no read may be stale. A planned step may fail no request, except on a web server that is
down and while all nodes are stopped. After each step, every node must say OK. A loaded machine gets more time
for that, and may delay a node until the write of a page gets a soft answer.
"""

import itertools
import os
import random
import re
import signal
import time
from collections.abc import Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from pathlib import Path

from blackbox.timing import IDLE, Timing
from blackbox.waiting import wait_until
from blackbox.wire import Connection
from machines import HOSTS, TIMEOUT, Machine, Machines, MakeMachine, running_machines
from routine import BEGIN, TASKS
from test_production import START, START_NEAR
from visitors import Application, Visitor, connect

#: The memory of a node in MiB, which is small so that it is soon full.
MEMORY = 32
#: The seconds from the end of a step, or of a quarantine, until every node says OK.
RECOVERY_SECONDS = 30
#: The most cache machines and web servers at a time, which all share the CPUs.
NODE_LIMIT, WEB_SERVER_LIMIT = 5, 4
DESCRIPTION = "kiln-cluster/admin/cluster.conf"
#: Settings and their values in turn. They need a restart, a reload, and a restart of the near nodes.
SETTINGS = {
    "max-item-size": ("4m", "2m"),
    "conn-limit": ("2000", "3000"),
    "near nodes: near-memory": ("16", "32"),
}
#: The kinds of step, which are methods of `Year`.
KINDS = (
    *("add_node", "remove_node", "replace_node", "reboot_node", "reboot_in_turn", "reboot_all", "cut_power"),
    *("change_setting", "change_password", "renew_certificates", "change_key", "add_application", "add_prefix"),
    *("add_web_server", "throttle_web_server", "reboot_web_server", "interrupt_network", "fill_cache", "flush_other"),
)


class Year:
    """A cluster from `kiln init`, its applications, and the steps. The seed decides all that the steps choose."""

    def __init__(self, machines: Machines, seed: int, timing: Timing) -> None:
        self.machines = machines
        self.timing = timing
        self.draw = random.Random(seed)
        self.nodes = ["cache1", "cache2", "cache3"]
        #: The accounts whose near nodes run on each web server.
        self.accounts: dict[str, list[str]] = {}
        self.applications = [Application("app", ""), Application("shop", "shop:")]
        self.visitors: list[Visitor] = []
        self._numbers = itertools.count(4)
        self._settings = itertools.cycle((name, values[turn]) for turn in (0, 1) for name, values in SETTINGS.items())

    def begin(self) -> None:
        """Follows "Going to production", and adds the second application and web server."""
        backups = "--backup 'session:*' --backup 'shop:session:*'"
        self.machines.run(f"kiln init cache1 cache2 cache3 --memory {MEMORY} {backups}")
        self.machines.run(START + START_NEAR)
        self.accounts["web1"] = ["app"]
        self._add_application("shop", "web1")
        self._await_recovery()
        self.run("kiln backup --wait")
        for application in self.applications:
            with self._connect("web1", application.account) as connection:
                for item in application.sessions + application.idle_sessions:
                    item.write(connection)
        self._start_visitors("web1")
        self.take("add_web_server")

    def live(self, kinds: Iterable[str], count: int) -> list[str]:
        """Takes steps from shuffled decks, so that every kind soon occurs. Returns the kinds that it took."""
        kinds, deck, taken = list(kinds), [], []
        while len(taken) < count:
            if not any(map(self._is_possible, deck)):
                deck += self.draw.sample(kinds, len(kinds))
            taken.append(next(filter(self._is_possible, deck)))
            deck.remove(taken[-1])
            self.take(taken[-1])
        return taken

    def check_owners(self) -> None:
        """Reads all sessions with `gat`, which goes to the owner even if a near node has a copy."""
        for application in self.applications:
            with self._connect("web1", application.account) as connection:
                for item in application.sessions + application.idle_sessions:
                    item.read(connection, b"gat 0")

    def take(self, kind: str) -> None:
        """Takes one step, and checks its effects."""
        print(time.strftime("%T", time.gmtime()), kind, "with", *self.nodes, *self.accounts, flush=True)
        getattr(self, kind)()
        self._await_recovery()
        self._await_visits()
        violations = sorted(text for visitor in self.visitors for text in visitor.violations)
        assert not violations, "\n".join([f"{len(violations)} in {kind}:", *violations[:20], self.machines.logs()])
        for application in self.applications:
            with self._connect("web1", application.account) as connection:
                assert all(item.read(connection) for item in application.idle_sessions)

    def end(self) -> None:
        for visitor in self.visitors:
            visitor.end()
        failures = sum(visitor.excused_failures for visitor in self.visitors)
        print(sum(visitor.visits for visitor in self.visitors), "visits succeeded, and", failures, "had an excuse")

    def _is_possible(self, kind: str) -> bool:
        return {
            "add_node": len(self.nodes) < NODE_LIMIT,
            "remove_node": len(self.nodes) > 3,
            "add_web_server": len(self.accounts) < WEB_SERVER_LIMIT,
            "flush_other": bool(self._other_applications()),
        }.get(kind, True)

    # Cache machines

    def add_node(self) -> None:
        new = self._new_node()
        self._task("Add a node", {"cache4": new, "10.0.0.4": HOSTS[new]})

    def remove_node(self) -> None:
        old = self._old_node()
        self._task("Remove a node", {"cache4": old})
        self.machines.wait_for("stopped", "pgrep -x kiln || echo stopped", on=old)
        self._reboot([old])
        assert self.machines.attempt("pgrep -x kiln", on=old).returncode == 1, "a removed node has started again"
        self.machines[old].cut_power()

    def replace_node(self) -> None:
        old, new = self._old_node(), self._new_node()
        with self._fault(self.visitors):
            self.machines[old].cut_power()
            self.machines.wait_for("dead", f"{BEGIN}kiln members | grep '^{old} .*dead'")
            self._task("Replace a node", {"cache3": old, "cache4": new, "10.0.0.4": HOSTS[new]})

    def reboot_node(self) -> None:
        self._reboot_by_the_page(self.draw.choice(self.nodes))

    def reboot_in_turn(self) -> None:
        for node in self.draw.sample(self.nodes, len(self.nodes)):
            self._reboot_by_the_page(node)

    def reboot_all(self) -> None:
        with self._fault(self.visitors):
            self._reboot(self.draw.sample(self.nodes, len(self.nodes)))

    def cut_power(self) -> None:
        machine = self.machines[self.draw.choice(self.nodes)]
        with self._fault(self.visitors):
            machine.cut_power()
            time.sleep(self.draw.uniform(0, 8))  # The machine returns before or after it is declared dead.
            machine.boot()

    def starve(self) -> None:
        """Lets each cache node run for only 20 to 100 ms at a time, with pauses of up to 1 s, for a minute."""
        end = time.monotonic() + 60

        def starve_one(node: str, draw: random.Random) -> None:
            (pid,) = self.machines[node].kiln_pids()
            while time.monotonic() < end:
                os.kill(pid, signal.SIGSTOP)
                time.sleep(draw.uniform(0.1, 1))
                os.kill(pid, signal.SIGCONT)
                time.sleep(draw.uniform(0.02, 0.1))

        with self._fault(self.visitors), ThreadPoolExecutor(len(self.nodes)) as pool:
            list(pool.map(starve_one, self.nodes, [random.Random(self.draw.random()) for _ in self.nodes]))
        assert any(visitor.excused_failures for visitor in self.visitors), "the cluster was not overloaded"

    # The description

    def change_setting(self) -> None:
        name, value = next(self._settings)
        self.run(f"sed -i '/^{name} =/d' {DESCRIPTION}")
        self._task("Change a setting", {"max-item-size = 4m": f"{name} = {value}"})
        if name.startswith("near nodes"):
            self.run("put app web1")
            return
        for node in self.nodes:
            shown = str(int(value[:-1]) << 20) if value.endswith("m") else value
            self.machines.wait_for(shown, "kiln stats settings | grep -E 'item_size_max|maxconns'", on=node)

    def change_password(self) -> None:
        account = self.draw.choice(["app", "shop"])
        self._task("Change a password", {"app": account}, accounts=[account])
        listing, *rest = TASKS["End the old password"].splitlines()

        def is_unused() -> bool:
            return all(int(age) > 1 for age in re.findall(r"old_password:\S+ +(\d+)", self.run(listing)))

        wait_until(is_unused, lambda: self.run(listing), TIMEOUT)
        self.run("\n".join(rest), {"app": account})

    def renew_certificates(self) -> None:
        self._task("Renew the certificates")

    def change_key(self) -> None:
        file = self.machines.folder / "kiln-cluster/admin/cluster.key"
        old = file.read_text()
        self._task("Change the cluster key")
        assert old not in file.read_text()
        assert {self.machines.run("cat /etc/kiln/cluster.key", on=node) for node in self.nodes} == {file.read_text()}

    def add_application(self) -> None:
        self._add_application(f"blog{next(self._numbers)}", self._web_server())

    def add_prefix(self) -> None:
        application, prefix = self.draw.choice(self.applications), f"cart{next(self._numbers)}:"
        pattern = f"{application.prefix}{prefix}*"
        output = self._task("Change a setting", {"max-item-size = 4m": f"backup = {pattern}"})
        (command,) = re.findall(r"(?m)^ +(.*kiln backup .*)$", output)
        self.run(f"{command}\nkiln backup --wait")
        application.add_sessions(prefix)

    # Web servers

    def add_web_server(self) -> None:
        name = f"web{len(self.accounts) + 1}"
        self.machines.add(name)
        self.machines.run(START_NEAR.replace("web1", name))
        self.run(TASKS["Add an application"].splitlines()[-1], {"web1": name})
        self.accounts[name] = ["app", "shop"]
        self._start_visitors(name)

    def throttle_web_server(self) -> None:
        """Lets the near nodes run for a tenth of each 100 ms, like a CPU quota, for five seconds."""
        name = self._web_server()
        pids = self.machines[name].kiln_pids()
        with self._fault(self._visitors_on(name)):
            for number, seconds in [(signal.SIGSTOP, 0.09), (signal.SIGCONT, 0.01)] * 50:
                for pid in pids:
                    os.kill(pid, number)
                time.sleep(seconds)

    def reboot_web_server(self) -> None:
        name = self._web_server()
        with self._fault(self._visitors_on(name)):
            self._reboot([name])

    def interrupt_network(self) -> None:
        name, milliseconds = self._web_server(), self.draw.randint(100, 2000)
        with self._fault(self._visitors_on(name)):
            self.machines.network.interrupt(self.machines[name].number, milliseconds)
            time.sleep(milliseconds / 1000)

    def fill_cache(self) -> None:
        """Writes half as much again as all nodes hold."""
        value, batch = b"x" * (16 << 10), next(self._numbers)
        with self._connect(self._web_server(), "app") as connection:
            for number in range(len(self.nodes) * (MEMORY << 20) * 3 // 2 // len(value)):
                assert connection.set(b"filler:%d:%d" % (batch, number), value) == b"STORED"

    def flush_other(self) -> None:
        name, account = self.draw.choice(self._other_applications())
        key = f"{account}:page".encode()
        with self._connect(name, account) as connection:
            assert connection.set(key, b"old") == b"STORED"
            assert connection.ask_line(b"flush_all\r\n") == b"OK"
            assert connection.get(key) is None

    # The page's commands

    def _task(self, heading: str, names: dict[str, str] | None = None, accounts: list[str] | None = None) -> str:
        return self.run(TASKS[heading], names, accounts)

    def run(self, commands: str, names: dict[str, str] | None = None, accounts: list[str] | None = None) -> str:
        """Runs commands of the page with this cluster's names. A node that fails also fails the loop."""
        folders = [(account, web) for web, all_there in self.accounts.items() for account in all_there]
        puts = [f"put {account} {web}" for account, web in folders if accounts is None or account in accounts]
        words = {"cache1 cache2 cache3": " ".join(self.nodes), "put app web1": "; ".join(puts), "break": "exit"}
        words |= names or {}
        pattern = r"\b(?:" + "|".join(map(re.escape, words)) + r")\b"
        return self.machines.run(BEGIN + re.sub(pattern, lambda match: words[match[0]], commands))

    def _add_application(self, account: str, web_server: str) -> None:
        self._task("Add an application", {"shop": account, "web1": web_server})
        self.accounts[web_server].append(account)

    def _reboot(self, names: list[str]) -> None:
        for name in names:
            done = self.machines.attempt(TASKS["Reboot machines"].splitlines()[0].replace("cache1", name))
            # The shutdown can end the session before the command returns.
            assert done.returncode == 0 or not done.stdout, done.stdout
        for name in names:
            self.machines[name].await_halt()
        for name in names:
            self.machines[name].boot()

    def _reboot_by_the_page(self, node: str) -> None:
        self._reboot([node])
        command = TASKS["Reboot machines"].splitlines()[1].replace("cache1", node)
        self.machines.wait_for("succeeded", f"{BEGIN}{command}\necho succeeded")

    # Choices

    def _new_node(self) -> str:
        self.nodes.append(f"cache{next(self._numbers)}")
        self.machines.add(self.nodes[-1])
        return self.nodes[-1]

    def _old_node(self) -> str:
        return self.nodes.pop(self.draw.randrange(len(self.nodes)))

    def _web_server(self) -> str:
        return self.draw.choice(list(self.accounts))

    def _other_applications(self) -> list[tuple[str, str]]:
        return [(web, account) for web, accounts in self.accounts.items() for account in accounts[2:]]

    # Checks

    def _connect(self, web_server: str, account: str) -> Connection:
        return connect(self.machines[web_server], account, self.timing)

    def _start_visitors(self, web_server: str) -> None:
        for application in self.applications:
            self.visitors.append(Visitor(application, self.machines[web_server], self.timing))
            self.visitors[-1].start()

    def _visitors_on(self, web_server: str) -> list[Visitor]:
        return [visitor for visitor in self.visitors if visitor.machine is self.machines[web_server]]

    @contextmanager
    def _fault(self, affected: list[Visitor]) -> Iterator[None]:
        """Allows requests to fail until the cluster has recovered."""
        with ExitStack() as stack:
            for visitor in affected:
                stack.enter_context(visitor.excusing_failures())
            yield
            self._await_recovery()
            self._await_visits()

    def _await_visits(self) -> None:
        goals = [(visitor, visitor.visits + 10) for visitor in self.visitors]
        wait_until(lambda: all(visitor.visits >= goal for visitor, goal in goals), self.machines.logs, TIMEOUT)

    def _await_recovery(self) -> None:
        """Waits until all cache nodes and near nodes say OK, and count each other."""
        near_nodes = sum(map(len, self.accounts.values()))
        verdict = f"OK: All {len(self.nodes)} nodes are serving, with {near_nodes} near nodes."
        script = "".join(f"kiln status --server {node}\n" for node in self.nodes)
        for web in self.accounts:
            script += f"ssh {web} 'for socket in /run/kiln/*.sock; do sudo kiln status --server $socket; done'\n"
        limit = self.timing.pick(idle=RECOVERY_SECONDS, loaded=TIMEOUT)
        start = since = time.monotonic()
        while True:
            asked = time.monotonic()
            done = self.machines.attempt(BEGIN + script)
            said = re.findall(r"(?m)^OK: .*", done.stdout)
            if said[: len(self.nodes)] == [verdict] * len(self.nodes) and len(said) == len(self.nodes) + near_nodes:
                return
            if "quarantine" in done.stdout and asked - start < TIMEOUT:
                since = time.monotonic()
            assert asked - since < limit, f"not {verdict}\n{done.stdout}\n{self.machines.logs()}"
            time.sleep(0.5)


@contextmanager
def running_year(
    folder: Path, seed: int, timing: Timing = IDLE, make: MakeMachine = Machine, kind: type[Year] = Year
) -> Iterator[Year]:
    with running_machines(folder, ["cache1", "cache2", "cache3", "web1"], make) as machines:
        year = kind(machines, seed, timing)
        try:
            year.begin()
            yield year
            year.check_owners()
        finally:
            year.end()
