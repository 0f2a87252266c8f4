"""A service that uses python-memcached as oslo.cache does. Its origin is a file with a 32-bit version per object."""

import os
import time
from typing import Any

import memcache
from json_pages import Report, serve

#: The defaults of oslo.cache's `socket_timeout` and `memcache_dead_retry`.
TIMEOUT_SECONDS = 1.0
BAN_SECONDS = 300

ADDRESSES = os.environ["CACHE_SERVERS"].split(",")
client = memcache.Client(
    [f"unix:{address}" if address.startswith("/") else address for address in ADDRESSES],
    dead_retry=BAN_SECONDS,
    socket_timeout=TIMEOUT_SECONDS,
)
origin = os.open(f"{os.environ['SITE_DIRECTORY']}/origin", os.O_RDWR)
#: The servers that the client gave up during this page.
errors: list[Report] = []


def call(command: str, *arguments: object) -> Any:
    """Runs a command, and records the servers that it made the client give up."""
    began, bans = time.monotonic(), [server.deaduntil for server in client.servers]
    result = getattr(client, command)(*arguments)
    for address, server, ban in zip(ADDRESSES, client.servers, bans, strict=True):
        if server.deaduntil > ban:
            # The client keeps the reason to itself.
            reason = "timeout" if time.monotonic() - began >= TIMEOUT_SECONDS else "connection failed"
            errors.append({"server": address, "command": command, "reason": reason, "began": began, "gave_up": True})
    return result


def key(number: object) -> str:
    return f"oslo:{number}"


def store(number: int) -> int:
    """Copies an object from the origin to the cache, and returns its version."""
    version = int.from_bytes(os.pread(origin, 4, 4 * number))
    call("set", key(number), {"version": version, "text": "x" * 500})
    return version


def read(query: dict[str, str]) -> Report:
    versions, origin_reads = [], 0
    for number in map(int, query["objects"].split(",")):
        cached = call("get", key(number))
        origin_reads += cached is None
        versions.append(store(number) if cached is None else cached["version"])
    return {"versions": versions, "origin_reads": origin_reads}


def write(query: dict[str, str]) -> Report:
    number = int(query["object"])
    os.pwrite(origin, int(query["version"]).to_bytes(4), 4 * number)
    if query["command"] == "set":
        store(number)
    else:
        call("delete", key(number))
    return {}


def lesson(query: dict[str, str]) -> Report:
    first, count = int(query["first"]), int(query["count"])
    call("get_multi", [key(f"lesson{number}") for number in range(first, first + count)])
    return {}


def census(query: dict[str, str]) -> Report:
    keys = [key(number) for number in range(int(query["size"]))]
    found = call("get_multi", keys)
    return {"versions": [found[name]["version"] if name in found else None for name in keys]}


application = serve(read, write, lesson, census, errors=errors)
