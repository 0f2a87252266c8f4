"""Talks to a program in drivers/, which calls one client library.

The program prints the library's version. It then reads lines of `ADDRESS VERB KEY TIMEOUT`, and keeps one client object
for each address. VERB is `set`, `add`, `delete`, `incr` or `get`. TIMEOUT is in seconds, or 0 for none, and applies
only to libraries that have no timeout by default. Each line is answered with one of:

    yes            stored or deleted
    no             not stored or not found
    value VALUE    the result of `get` or `incr`
    failed ...     an error
    unclear        a result that the library uses for both `no` and `failed`
"""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

from .programs import Program

#: Six times the longest timeout of a library, which is 5 s.
CALL_SECONDS = 30.0


class HungError(Exception):
    """A library's call did not return."""


class Driver:
    def __init__(self, process: asyncio.subprocess.Process, log: Path):
        self._process = process
        self._log = log
        self.version = ""
        #: The program makes one call at a time, so cases take turns.
        self.turn = asyncio.Lock()

    async def call(self, address: str, verb: str, key: str, timeout: float) -> str:
        self._process.stdin.write(f"{address} {verb} {key} {timeout}\n".encode())
        try:
            return await asyncio.wait_for(self.read_line(), CALL_SECONDS)
        except TimeoutError:
            raise HungError(f"{verb} {key} did not return in {CALL_SECONDS:.0f} s") from None

    async def read_line(self) -> str:
        line = await self._process.stdout.readline()
        if not line:
            raise RuntimeError(f"the driver exited with {await self._process.wait()}; see {self._log}")
        return line.decode(errors="replace").strip()


@asynccontextmanager
async def running(program: Program, log: Path) -> AsyncIterator[Driver]:
    pipe = asyncio.subprocess.PIPE
    with log.open("wb") as errors:
        process = await asyncio.create_subprocess_exec(
            *program.words, env=program.environment, stdin=pipe, stdout=pipe, stderr=errors
        )
    try:
        driver = Driver(process, log)
        driver.version = await driver.read_line()
        yield driver
    finally:
        if process.returncode is None:
            process.kill()
        await process.wait()
