"""Runs all cases for all libraries in parallel, and compares the verdicts with the expected ones."""

import asyncio
import resource
import tempfile
import traceback
from pathlib import Path
from typing import NamedTuple

from blackbox.servers import Server
from blackbox.wire import Connection

from ..packages import Packages
from .case import Case
from .cuts import all_cuts
from .driver import running
from .libraries import LIBRARIES, SAFE, UNSAFE, Library
from .programs import Program, Programs
from .relay import Relay

NAME = "partial-replies"
#: Each of about 600 cases keeps one or two connections to the node.
NODE_CONNECTIONS = 4096


class Report(NamedTuple):
    library: Library
    transport: str
    version: str
    verdict: str
    details: list[str]


class Suite:
    def __init__(self, node: Server, seeder: Connection, sockets: Path, log: Path):
        self._node = node
        self._seeder = seeder
        self._sockets = sockets
        self._log = log
        self._relay_count = 0

    async def run(self, programs: dict[Library, Program]) -> list[Report]:
        tests = (self._test(library, way, programs[library]) for library in programs for way in library.transports)
        return await asyncio.gather(*tests)

    async def _test(self, library: Library, transport: str, program: Program) -> Report:
        log = self._log / f"{library.name}-{transport}.txt".replace(" ", "-")
        try:
            async with running(program, log) as driver, asyncio.TaskGroup() as tasks:
                relays = {cut: self._relay(transport) for cut in all_cuts(library.first_piece_bytes)}
                serving = [tasks.create_task(relay.serve()) for relay in relays.values()]
                cases = (Case(cut, driver, relay, self._seeder) for cut, relay in relays.items())
                findings = await asyncio.gather(*(tasks.create_task(case.finding()) for case in cases))
                for task in serving:
                    task.cancel()
        except Exception as error:  # One broken library must not hide the other verdicts.
            return Report(library, transport, "", "not tested", "".join(traceback.format_exception(error)).splitlines())
        details = [f"{cut}: {finding}" for cut, finding in zip(relays, findings, strict=True) if finding]
        return Report(library, transport, driver.version, UNSAFE if details else SAFE, details)

    def _relay(self, transport: str) -> Relay:
        self._relay_count += 1
        path = self._sockets / f"{self._relay_count}.sock" if transport == "unix" else None
        return Relay(self._node.address, path, f"case{self._relay_count}-")


def run(packages: Packages, log: Path) -> tuple[int, int]:
    """Prints the verdicts. Returns how many are as expected, and how many are not."""
    log.mkdir(parents=True, exist_ok=True)
    most_files = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (most_files, most_files))
    builder = Programs(packages)
    programs = {library: library.program(builder) for library in LIBRARIES}
    with (
        tempfile.TemporaryDirectory() as sockets,
        Server("kiln", "-t", "1", "-c", str(NODE_CONNECTIONS)) as node,
        node.connect() as seeder,
    ):
        reports = asyncio.run(Suite(node, seeder, Path(sockets), log).run(programs))
    print(NAME)
    failed = 0
    for library, transport, version, verdict, details in reports:
        failed += verdict != library.expected
        remark = "" if verdict == library.expected else f"  FAILED: expected {library.expected}"
        print(f"  {library.name:34} {transport:4} {verdict:6} {version}{remark}")
        for line in details:
            print(f"      {line}")
    return len(reports) - failed, failed
