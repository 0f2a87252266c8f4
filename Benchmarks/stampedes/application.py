"""An application that reads one key, queries its database on a miss, and stores the result."""

import asyncio
import os
import random
import re
import socket
import tempfile
import time
from collections.abc import AsyncIterator, Sequence
from contextlib import AsyncExitStack, asynccontextmanager, closing
from dataclasses import dataclass, field
from pathlib import Path

from blackbox.network import Network

DRIVERS = Path(__file__).with_name("drivers")
#: The shortest and longest pause between a client's pages. The drivers have the same.
PAUSE_SECONDS = (0.02, 0.06)
VALUE_BYTES = 100


@dataclass(frozen=True)
class Machine:
    """An application machine, and its cache's address: a socket's path or `host:port`."""

    network: Network
    number: int
    server: str


@dataclass(frozen=True)
class Library:
    """A real client. Its driver forks workers, and ends when its input is closed."""

    command: tuple[str, ...]
    #: What the library puts before each key.
    key_prefix: str = ""


@dataclass
class Application:
    """The settings of one run, and what its clients and its database have seen."""

    key: str
    query_seconds: float
    clients: int
    ttl: int = 0
    #: Without a library, the benchmark's own clients speak the text protocol. The next three settings are theirs.
    library: Library | None = None
    other_keys: str = ""
    #: The command that stores the result, if any does.
    verb: str = "set"
    edits_in_same_process: bool = False

    version: int = 1
    query_starts: list[float] = field(default_factory=list)
    read_seconds: list[float] = field(default_factory=list)
    #: The library's name and version, as its driver reports them.
    library_version: str = ""

    @property
    def cache_key(self) -> str:
        return (self.library.key_prefix if self.library else "") + self.key

    async def query(self) -> bytes:
        """Returns the row as it was when the query started."""
        row = b"%0*d" % (VALUE_BYTES, self.version)
        self.query_starts.append(time.monotonic())
        await asyncio.sleep(self.query_seconds * random.uniform(0.8, 1.2))
        return row


class Link:
    """A connection that speaks the text protocol."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter):
        self._reader, self._writer = reader, writer

    @classmethod
    async def open(cls, machine: Machine, from_other_process: bool = False) -> "Link":
        host, _, port = machine.server.rpartition(":")
        with machine.network.inside(machine.number):
            link = socket.socket(socket.AF_INET if host else socket.AF_UNIX)
        address = (host, int(port)) if host else machine.server
        if not from_other_process:
            link.connect(address)
        elif child := os.fork():
            os.waitpid(child, 0)
        else:
            # A near node sees the process that connected the socket, whichever uses it later.
            os._exit(link.connect_ex(address))
        return cls(*await asyncio.open_connection(sock=link))

    async def ask(self, request: bytes) -> bytes:
        self._writer.write(request + b"\r\n")
        return await self._line()

    async def version_of(self, key: str, other_keys: str = "") -> int | None:
        """Returns the version of the cached row, however a library has serialised it."""
        line, version = await self.ask(f"get {key}{other_keys}".encode()), None
        while line != b"END":
            value = await self._reader.readexactly(int(line.split()[3]) + 2)
            version = int(re.findall(rb"0\d{%d}" % (VALUE_BYTES - 1), value)[0])
            line = await self._line()
        return version

    def close(self) -> None:
        self._writer.close()

    async def _line(self) -> bytes:
        line = (await self._reader.readuntil(b"\r\n"))[:-2]
        if b"ERROR" in line:
            raise RuntimeError(f"the cache answered {line!r}")
        return line


async def browse(application: Application, machine: Machine, stop: asyncio.Event) -> None:
    with closing(await Link.open(machine)) as link:
        while not stop.is_set():
            await asyncio.sleep(random.uniform(*PAUSE_SECONDS))
            start, key = time.monotonic(), application.key
            version = await link.version_of(key, application.other_keys)
            application.read_seconds.append(time.monotonic() - start)
            if version is None:
                row = await application.query()
                if application.verb:
                    await link.ask(f"{application.verb} {key} 0 {application.ttl} {len(row)}\r\n".encode() + row)


@asynccontextmanager
async def own_clients(application: Application, machines: Sequence[Machine]) -> AsyncIterator[None]:
    stop = asyncio.Event()
    async with asyncio.TaskGroup() as clients:
        for number in range(application.clients):
            clients.create_task(browse(application, machines[number % len(machines)], stop))
        yield
        stop.set()


@asynccontextmanager
async def driver(application: Application, machine: Machine, words: Sequence[object]) -> AsyncIterator[None]:
    process = await asyncio.create_subprocess_exec(
        *("ip", "netns", "exec", machine.network.names[machine.number], *map(str, words)),
        stdin=asyncio.subprocess.PIPE,
        stdout=asyncio.subprocess.PIPE,
    )
    assert process.stdin and process.stdout
    try:
        application.library_version = (await process.stdout.readline()).decode().strip()
        if not application.library_version:
            raise RuntimeError(f"{words[1]} did not start")
        yield
    finally:
        process.stdin.close()
        status = await process.wait()
    if status != 0:
        raise RuntimeError(f"a worker of {words[1]} has failed")


@asynccontextmanager
async def library_clients(
    application: Application, library: Library, machines: Sequence[Machine]
) -> AsyncIterator[None]:
    """Runs a library's workers. Their database is a Unix socket that answers each connection with the row."""

    async def answer(_: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with closing(writer):
            writer.write(await application.query())

    async with AsyncExitStack() as stack:
        database = Path(stack.enter_context(tempfile.TemporaryDirectory())) / "database"
        await stack.enter_async_context(await asyncio.start_unix_server(answer, database))
        workers = application.clients // len(machines)
        for machine in machines:
            words = (*library.command, machine.server, database, application.key, application.ttl, workers)
            await stack.enter_async_context(driver(application, machine, words))
        yield


@asynccontextmanager
async def running(application: Application, machines: Sequence[Machine]) -> AsyncIterator[Link]:
    """Runs the clients, and yields the connection of an editor on the first machine."""
    library = application.library
    with closing(await Link.open(machines[0], not application.edits_in_same_process)) as editor:
        async with library_clients(application, library, machines) if library else own_clients(application, machines):
            yield editor
