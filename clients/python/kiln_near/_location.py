"""Finds out whether the near node belongs to the cache that a LOCATION or list of servers names."""

import functools
import json
import math
import re
import socket
import time
from typing import NamedTuple

from pymemcache.client.base import ServerSpec, normalize_server_spec

from . import _near
from ._connection import UNAUTHENTICATED
from ._health import file_identity, warn_once
from ._server import Server, UnavailableError

#: How long a comparison is valid, unless the near node changes earlier.
VALID_SECONDS = 30.0
#: The delay before a comparison that gave no result is repeated.
RETRY_SECONDS = 1.0


class _Identity(NamedTuple):
    """What a server says about its cluster."""

    is_standalone: bool = False
    #: The cluster's ID. Only accounts with the `stats` right can read it.
    cluster: bytes | None = None
    #: The reply to `config get cluster`, which all accounts can read.
    members: bytes | None = None
    #: A standalone server's process ID and settings, if the account may read them.
    process: bytes | None = None

    @property
    def entries(self) -> set[bytes]:
        """The members, each as `host|address|port`."""
        return {word for word in (self.members or b"").split() if b"|" in word}

    @property
    def is_cluster(self) -> bool:
        # A standalone node also lists one member.
        return self.cluster is not None or (not self.is_standalone and len(self.entries) > 1)


class Decision(NamedTuple):
    """Which servers a cache uses."""

    uses_near: bool = False
    #: The near node's socket file and boot ID at the time of the decision.
    socket_file: tuple[int, int] | None = None
    boot_id: int = 0
    expiry: float = -math.inf


class Location:
    """The state that all clients of one LOCATION share in a process.

    A near node that the settings name is used unless it is known to belong to another cache. One
    that was only found at the default path is used if it is known to belong to this cache.
    """

    def __init__(self, is_named: bool) -> None:
        self._is_named = is_named
        self._identity: _Identity | None = None
        self.decision = Decision()

    def is_cluster(self, servers: list[Server]) -> bool | None:
        """Returns whether the servers are nodes of a cluster, or None if none has answered yet."""
        identity = self._identity or self._identify(servers)
        return None if identity is None else identity.is_cluster

    def decide(self, near: Server, servers: list[Server], region: _near.Region | None) -> Decision:
        """Returns the current decision, and renews it if it has expired or the node has changed."""
        socket_file = file_identity(near.address)
        boot_id = region.boot_id() if region is not None and region.state() == 0 else 0
        last = self.decision
        is_same_socket = socket_file == last.socket_file
        if is_same_socket and boot_id == last.boot_id and time.monotonic() < last.expiry:
            return last
        uses_near = self._compare(near, servers)
        seconds = RETRY_SECONDS if uses_near is None else VALID_SECONDS
        if uses_near is None:
            is_same_node = is_same_socket and boot_id in (0, last.boot_id)
            uses_near = last.uses_near and is_same_node
        self.decision = Decision(uses_near, socket_file, boot_id, time.monotonic() + seconds)
        return self.decision

    def _compare(self, near: Server, servers: list[Server]) -> bool | None:
        """Returns whether the near node may be used, or None if that is not known yet."""
        ours = _identity_of(near)
        if ours is None:
            return None
        theirs = self._identify(servers)
        if theirs is None:
            return True if self._is_named or _lists_any(near, servers) else None
        if ours.is_standalone or theirs.is_standalone:
            # The socket may be a proxy for the server that LOCATION names.
            is_same = self._is_named and ours.process is not None and ours.process == theirs.process
        elif ours.cluster and theirs.cluster:
            is_same = ours.cluster == theirs.cluster
        else:
            is_same = ours.members == theirs.members
            if not is_same and ours.entries & theirs.entries:
                return None  # The lists of one cluster differ for a moment when a node joins.
        if not is_same:
            names = ", ".join(server_name(server.address) for server in servers)
            warn_once(f"not using the near node at {near.address}: its cache is not at {names}")
        return is_same

    def _identify(self, servers: list[Server]) -> _Identity | None:
        """Asks the first server that answers. Returns the previous answer if none does."""
        for server in servers:
            identity = _identity_of(server)
            if identity is not None:
                self._identity = identity
                break
        return self._identity


@functools.lru_cache(maxsize=256)
def location_of(addresses: tuple[ServerSpec, ...], user: str | None, is_named: bool) -> Location:
    """Returns the shared state for the near node and the servers at these addresses."""
    return Location(is_named)


def server_name(address: ServerSpec) -> str:
    """Returns the name by which pymemcache's HashClient knows a server."""
    return address if isinstance(address, str) else f"{address[0]}:{address[1]}"


def _identity_of(server: Server) -> _Identity | None:
    """Returns None if the server does not answer or has not joined its cluster yet."""
    if server.health.is_avoided():
        return None
    try:
        statistics = server.query(b"stats cluster")
        members = server.query(b"config get cluster")
        is_standalone = b"cluster_enabled 0" in statistics or not members.startswith(b"CONFIG ")
        process = _process_of(server) if is_standalone else None
    except UnavailableError:
        return None
    found = re.search(rb"^STAT cluster_cluster_id (\w+)", statistics, re.MULTILINE)
    # Until a node has joined, its cluster ID is 0 and its member list has version 1.
    is_starting = not found[1].strip(b"0") if found else server.is_near and b"\n1\n" in members
    if is_starting or members.startswith(UNAUTHENTICATED):
        if server.is_near:
            reason = "it is still starting" if is_starting else "it requires a login"
            warn_once(f"cannot use the near node at {server.address}: {reason}")
        return None
    if found:
        return _Identity(cluster=found[1], members=members)
    if is_standalone:
        return _Identity(is_standalone=True, process=process)
    # ElastiCache lists its nodes too, but it shards on the client and has no `stats cluster`.
    return _Identity(is_standalone=statistics.startswith(b"ERROR"), members=members)


def _process_of(server: Server) -> bytes | None:
    """Returns the server's process ID and settings. In containers, the ID alone is not unique."""
    found = re.search(rb"^STAT pid \d+\r\n", server.query(b"stats"), re.MULTILINE)
    return found[0] + server.query(b"stats settings") if found else None


def _lists_any(near: Server, servers: list[Server]) -> bool:
    """Returns true if the near node knows one of these unreachable servers as a member."""
    try:
        reply = near.query(b"kiln members")
    except UnavailableError:
        return False
    if not reply.startswith(b"VALUE "):
        return False
    clients = [member["client"] for member in json.loads(reply.split(b"\r\n")[1])["members"]]
    members = {normalize_server_spec(client) for client in clients if client}
    return any(members & _resolve(server.address) for server in servers)


def _resolve(address: ServerSpec) -> set[ServerSpec]:
    if isinstance(address, str):
        return set()
    try:
        found = socket.getaddrinfo(address[0], address[1], type=socket.SOCK_STREAM)
    except OSError:
        found = []  # The name itself may still be a member's address.
    return {address, *(entry[4][:2] for entry in found)}
