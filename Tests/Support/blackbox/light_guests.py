"""Many near nodes in one thread, as their owners see them. `fleet.Fleet` runs this module as a program.

Each one opens a real near node's connections, with the same logins, renewals, reports, timeouts and backoff. The
constants name their source in the Swift code. A light near node has no clients, keeps no values, opens no tunnels and
takes no part in an owner's restart in place.
"""

import functools
import gc
import heapq
import hmac
import itertools
import json
import random
import resource
import secrets
import select
import socket
import ssl
import struct
import sys
import time
from collections import Counter, deque
from collections.abc import Callable
from enum import Enum, auto
from pathlib import Path
from typing import Any

from . import guests
from .guests import HEADER, VERSION, Fixed, decode, encode

Address = tuple[str, int]

#: All times are in seconds. `PeerConnection`: the time for a greeting, and for that of an owner that may be busy.
GREETING_TIME, PATIENT_GREETING_TIME = 2.0, (12.0, 18.0)
#: `PeerConnection` and `GuestDialer`: the limits of the backoff after a failure, and after a refused login.
RETRY_PAUSES, REFUSAL_PAUSES = (0.01, 1.0), (0.02, 10.0)
#: `LinkWatch`: the silence after which a link is probed, suggests a lost packet, and is closed.
PROBE_DELAY, LOSS_SILENCE, LINK_TIMEOUT = 0.05, 0.1, 0.4
#: `ClockOffset` and `PeerTraffic`: the silence after which a link asks for the time, and the wait for that answer.
CLOCK_INTERVAL, CLOCK_TIMEOUT = 5.0, 10.0
#: `ReadSessions` and `GuestMembership`: the time between renewals, and for which an answered one counts.
RENEWAL_INTERVAL, LEASE_TIME = 0.167, 1.8
#: `GuestReports`: the time between reports while the load changes, and while it does not.
BUSY_REPORT_INTERVAL, IDLE_REPORT_INTERVAL = 1.0, 10.0
#: `ClusterHeat`: the time between a busy near node's reports on the keys that it reads.
HEAT_INTERVAL = 0.25
#: `IdleRenewals`: the time between a dormant near node's renewals while all owners answer, and otherwise.
HEARTBEAT, IDLE_INTERVAL = 4.0, 0.4
#: `TableSearch`: the limits of the pause after an answer. `GuestState`: the wait for a table that was asked for.
SEARCH_PAUSES, TABLE_TIMEOUT = (0.5, 5.0), 0.1
#: The request numbers of a probe and of a question about the time.
PROBE, CLOCK = 2**64 - 2, 2**64 - 1
#: The fields of `Message` in proto/coherence.proto for a flush of prefixes.
PREFIX_RECALL, PREFIXES_DROPPED = 50, 51
#: The numbers that a link's renewals use in turn. Messages then repeat, and are encoded and decoded only once.
TURNS = 8
#: The time that one turn of this program spends on handshakes.
HANDSHAKE_TIME = 0.03
#: The unread handshakes at which this program opens no further connections, since owners wait only 5 s for each.
BACKLOG_LIMIT = 100


class State(Enum):
    DOWN = auto()
    CONNECTING = auto()
    SECURING = auto()
    GREETING = auto()
    OPEN = auto()


class Failure(Exception):
    """The reason to close a connection."""


class Loop:
    """The sockets and timers of all machines, and the settings that they share."""

    def __init__(self, settings_file: Path):
        lines = (line.partition("#")[0].partition("=") for line in settings_file.read_text().splitlines())
        settings = {name.strip(): value.strip() for name, _, value in lines}
        self.servers: list[Address] = [(host, 11211) for host in settings["servers"].split(",")]
        self.login = f"{settings['account']} {Path(settings['password-file']).read_text().strip()}".encode()
        self.context = ssl.create_default_context(cafile=settings["ca-file"])
        # This is OpenSSL's default. A system may prefer P-384, with which one thread could not stand for a fleet.
        self.context.set_ecdh_curve("X25519")
        self.interruption_wait = int(settings["interruption-wait"]) / 1e3
        self.now = time.monotonic()
        #: The connections that were closed, by reason.
        self.failures: Counter[str] = Counter()
        self.epoll = select.epoll()
        self.handlers: dict[int, Callable[[], None]] = {}
        #: The sockets that await the owner's half of the TLS handshake, which is costly to check.
        self.securing: set[int] = set()
        #: The connections that are to be opened.
        self.opening: deque[Dialer] = deque()
        self._timers: list[tuple[float, int, Callable[[], None]]] = []
        self._order = itertools.count()

    def after(self, seconds: float, action: Callable[[], None]) -> None:
        heapq.heappush(self._timers, (self.now + seconds, next(self._order), action))

    def turn(self) -> None:
        """Handles input, and then the timers that were due before it, so that a long turn causes no timeout.

        On real machines, the handshakes of some do not delay the renewals of others. So they get a limited time here.
        """
        began = time.monotonic()
        wait = max(0.0, self._timers[0][0] - began) if self._timers else -1
        ready = self.epoll.poll(0 if self.opening else wait, len(self.handlers))
        backlog = sum(descriptor in self.securing for descriptor, _ in ready) if self.securing else 0
        for _ in range(min(len(self.opening), BACKLOG_LIMIT - backlog)):
            self.now = time.monotonic()
            self.opening.popleft().connect()
        end = time.monotonic() + HANDSHAKE_TIME
        if backlog:
            ready.sort(key=lambda event: event[0] not in self.securing)
        for descriptor, _ in ready:
            self.now = time.monotonic()
            if descriptor in self.handlers and (self.now < end or descriptor not in self.securing):
                self.handlers[descriptor]()
        while self._timers and self._timers[0][0] <= began:
            self.now = time.monotonic()
            heapq.heappop(self._timers)[2]()


class Dialer:
    """A connection to one node, from its TLS handshake to the frames that follow the welcome."""

    def __init__(self, machine: "Machine", address: Address, purpose: str):
        self.machine, self.loop, self.address, self.purpose = machine, machine.loop, address, purpose
        self.state = State.DOWN
        #: The deadline of the greeting, or else the time of the next attempt.
        self.due = 0.0
        self._socket: ssl.SSLSocket | None = None
        self._input = b""
        self._replies: list[bytes] = []
        self._failures, self._refusal_pause, self._has_timed_out = 0, 0.0, False

    def open(self) -> None:
        self.state = State.CONNECTING
        self.loop.opening.append(self)

    def connect(self) -> None:
        if self.state is not State.CONNECTING:
            return  # Its owner has left the table meanwhile.
        plain = socket.socket()
        plain.setblocking(False)
        self._socket = self.loop.context.wrap_socket(
            plain, server_hostname=self.address[0], do_handshake_on_connect=False
        )
        self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self._socket.bind((self.machine.host, 0))
        self._socket.connect_ex(self.address)
        self.loop.epoll.register(self._socket, select.EPOLLOUT)
        self.loop.handlers[self._socket.fileno()] = self._handle
        self._input, self._replies = b"", []
        self._allow(GREETING_TIME)

    def hang_up(self) -> None:
        if self._socket:
            del self.loop.handlers[self._socket.fileno()]
            self.loop.securing.discard(self._socket.fileno())
            self._socket.close()
        self._socket, self.state = None, State.DOWN

    def fail(self, reason: str) -> None:
        """Closes the connection, and sets the time of the next attempt."""
        self.loop.failures[f"{self.purpose}, {self.state.name.lower()}: {reason}"] += 1
        self._has_timed_out = self.state in (State.SECURING, State.GREETING) and self.loop.now >= self.due
        self.hang_up()
        pause = min(RETRY_PAUSES[0] * 2 ** min(self._failures, 7), RETRY_PAUSES[1])
        if self._is_refused():
            self._refusal_pause = min(max(2 * self._refusal_pause, REFUSAL_PAUSES[0]), REFUSAL_PAUSES[1])
            pause = max(pause, self._refusal_pause)
        self._failures += 1
        self.due = self.loop.now + random.uniform(pause / 2, pause)

    def send(self, kind: int, payload: bytes = b"", number: int = 0, note: bytes = b"") -> None:
        """Sends a frame, or drops it if the connection is not open."""
        if self.state is State.OPEN and self._socket:
            sizes = (len(note + payload), kind, bool(note), len(note) or 4)
            try:
                self._socket.write(HEADER.pack(*sizes, number, self.machine.epoch, 2**63 - 1) + note + payload)
            except OSError as error:
                self.fail(type(error).__name__)

    def opened(self) -> None:
        raise NotImplementedError

    def receive(self, kind: int, epoch: int, note: bytes, payload: bytes) -> None:
        raise NotImplementedError

    def _allow(self, seconds: float) -> None:
        due = self.due = self.loop.now + seconds

        def expire() -> None:
            if self.due == due and self.state is State.SECURING:
                # The answer may be waiting for this program.
                self._handle()
            if self.due == due and self.state not in (State.DOWN, State.OPEN):
                self.fail("no answer in time")

        self.loop.after(seconds, expire)

    def _handle(self) -> None:
        assert self._socket
        try:
            if self.state is State.CONNECTING:
                self._begin(self._socket)
            if self.state is State.SECURING:
                self._secure()
            elif data := self._socket.read(1 << 14):
                self._input += data
                self._parse()
            else:
                raise Failure("closed by the owner")
        except ssl.SSLWantReadError:
            return
        except (OSError, Failure) as error:
            self.fail(str(error) if isinstance(error, Failure) else type(error).__name__)

    def _begin(self, connected: ssl.SSLSocket) -> None:
        if code := connected.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR):
            raise OSError(code, "connect")
        self._allow(random.uniform(*PATIENT_GREETING_TIME) if self._has_timed_out else GREETING_TIME)
        self.loop.securing.add(connected.fileno())
        self.loop.epoll.modify(connected, select.EPOLLIN)
        self.state = State.SECURING

    def _secure(self) -> None:
        assert self._socket
        self._socket.do_handshake()
        self.loop.securing.discard(self._socket.fileno())
        self.state = State.GREETING
        self._allow(random.uniform(*PATIENT_GREETING_TIME))
        self._socket.sendall(b"version login\r\n")

    def _is_refused(self) -> bool:
        return len(self._replies) > 1 and self._replies[1].startswith(b"CLIENT_ERROR")

    def _answer(self, reply: bytes) -> None:
        """Continues the login. After a refused one the machine still greets, so that the owner can name it."""
        assert self._socket
        self._replies.append(reply)
        if self._replies == [b"CLIENT_ERROR unauthenticated"]:
            self._socket.sendall(b"set login 0 0 %d\r\n%b\r\n" % (len(self.loop.login), self.loop.login))
        elif len(self._replies) == 2 and (reply == b"STORED" or self._is_refused()):
            machine = self.machine
            self._socket.sendall(f"kiln guest {VERSION} {self.purpose} {machine.secret} {machine.name}\r\n".encode())
        elif self._replies[1:] != [b"STORED", b"OK"]:
            raise Failure(reply.decode())

    def _parse(self) -> None:
        while self.state is State.GREETING and len(self._replies) < 3:
            reply, end, rest = self._input.partition(b"\r\n")
            if not end:
                return
            self._input = rest
            self._answer(reply)
        while self.state is not State.DOWN and len(self._input) >= HEADER.size:
            size, kind, has_note, split, _, epoch, _ = HEADER.unpack_from(self._input)
            text, end = HEADER.size + split * has_note, HEADER.size + size
            if len(self._input) < end:
                return
            data, self._input = self._input, self._input[end:]
            if self.state is State.OPEN:
                self.receive(kind, epoch, data[HEADER.size : text], data[text:end])
            elif kind == guests.WELCOME:
                self.state, self._failures, self._refusal_pause = State.OPEN, 0, 0.0
                self.opened()
            else:
                raise Failure("no welcome")


class Search(Dialer):
    """Asks one of the listed servers for the table, while the machine has no lease."""

    def __init__(self, machine: "Machine", address: Address):
        super().__init__(machine, address, "requests")
        self.has_answered = False
        self._asked_at = self._pause_end = 0.0

    def tend(self) -> None:
        if self.state is State.DOWN and self.loop.now >= max(self.due, self._pause_end):
            self._asked_at = self.loop.now
            self.open()
        elif self.state is State.OPEN and self.loop.now >= self.due:
            self.fail("no table in time")

    def opened(self) -> None:
        now = self.loop.now
        self.has_answered = True
        self._pause_end = now + min(max(4 * (now - self._asked_at), SEARCH_PAUSES[0]), SEARCH_PAUSES[1])
        self.machine.first_answer = min(self.machine.first_answer, now)
        if self.machine.has_lease():
            self._finish()
        else:
            self.send(guests.TABLE)

    def receive(self, kind: int, epoch: int, note: bytes, payload: bytes) -> None:
        if kind != guests.TABLE or not payload:
            raise Failure("not serving")
        self._finish()
        self.machine.review(payload)

    def _finish(self) -> None:
        self.hang_up()
        self.due = 0.0


class Link(Dialer):
    """A link to an owner, for requests or for the read lease. It is reopened until the owner leaves the table."""

    def __init__(self, machine: "Machine", address: Address, purpose: str):
        super().__init__(machine, address, purpose)
        self.is_retired = False
        #: The session of the fetch that is in flight.
        self.fetching: int | None = None
        #: The time since which an answer is awaited and nothing has arrived.
        self.silent_since: float | None = None
        #: The times until which the machine counts as serving, and may use its copies.
        self.lease_end = self.copies_end = 0.0
        self.session = 0
        #: The hashes of the keys that are held in that session.
        self.copies: set[int] = set()
        self._heard_at = self._asked_at = 0.0
        self._turn, self._renewed_at = 0, [0.0] * TURNS
        self.open()

    def fail(self, reason: str) -> None:
        super().fail(reason)
        self.silent_since, self.lease_end, self.fetching = None, 0.0, None
        self.loop.after(self.due - self.loop.now, lambda: None if self.is_retired else self.open())

    def opened(self) -> None:
        self._heard_at = self._asked_at = self.loop.now

    def tell(self, body: bytes) -> None:
        self.send(guests.COHERENCE, self.machine.sender + body)

    def renew(self) -> None:
        self._turn = (self._turn + 1) % TURNS
        self._asked_at = self._renewed_at[self._turn] = self.loop.now
        self.tell(renewal(self.machine.boot_id, self.session, self._turn))
        self.doubt()

    def compare_clocks(self) -> None:
        if self.state is State.OPEN and self.loop.now - self._heard_at > CLOCK_INTERVAL + CLOCK_TIMEOUT:
            self.fail("it has stopped answering")
        elif self.loop.now - max(self._heard_at, self._asked_at) > CLOCK_INTERVAL:
            self._asked_at = self.loop.now
            self.send(guests.REQUEST, number=CLOCK)

    def doubt(self, delay: float = PROBE_DELAY) -> None:
        """Awaits an answer, probes the owner after `delay`, and closes the link if it stays silent."""
        if self.state is State.OPEN and self.silent_since is None:
            since = self.silent_since = self.loop.now
            self.loop.after(delay, lambda: self._probe(since))

    def _probe(self, since: float) -> None:
        if self.silent_since == since:
            self.send(guests.REQUEST, number=PROBE)
            for link in self.machine.request_links.values():
                link.doubt(0)
            self.loop.after(LINK_TIMEOUT - PROBE_DELAY, lambda: self._give_up(since, may_wait=True))

    def _give_up(self, since: float, may_wait: bool) -> None:
        if self.silent_since != since:
            return
        if may_wait and self.machine.is_interrupted():
            self.loop.after(self.loop.interruption_wait - LINK_TIMEOUT, lambda: self._give_up(since, may_wait=False))
        else:
            self.fail("a request was not answered in time")

    def receive(self, kind: int, epoch: int, note: bytes, payload: bytes) -> None:
        self._heard_at, self.silent_since = self.loop.now, None
        if kind == guests.COHERENCE:
            self._take_message(payload)
        elif kind == guests.TABLE and payload:
            self.machine.review(payload)
        elif payload:
            self._take_grants(note)
        if epoch > self.machine.epoch:
            self.machine.ask_for_table(epoch, self)

    def _take_grants(self, note: bytes) -> None:
        lender, session, self.fetching = self.machine.lease_links[self.address], self.fetching, None
        # The session may have ended meanwhile, because its leases use the other link.
        if session == lender.session:
            grants = (dict(decode(grant)) for _, grant in decode(note))
            lender.copies |= {grant[2] for grant in grants if grant.get(3)}

    def _take_message(self, payload: bytes) -> None:
        field, body = read_message(payload)
        if field == guests.LEASE:
            session, seconds, turn = body
            if session != self.session or self.loop.now >= self.copies_end:
                self.copies.clear()
            asked_at = self._renewed_at[turn]
            self.session, self.copies_end = session, asked_at + seconds
            self.lease_end = asked_at + self.machine.lease_time
        elif field == guests.INVALIDATION:
            self.tell(encode({guests.ACKNOWLEDGED: body + READ_TWICE}))
            self.copies.discard(Fixed.from_bytes(body[-8:], "little"))
        elif field == guests.RECALL:
            self.tell(encode({guests.FORGOTTEN: body}))
            self.copies.clear()
        elif field == PREFIX_RECALL:
            self.tell(encode({PREFIXES_DROPPED: dict(decode(body))[1]}))
            self.copies.clear()


#: The part of an acknowledgement that shows the owner that the copy has paid.
READ_TWICE = encode({47: 2})


@functools.lru_cache(1 << 16)
def renewal(boot_id: int, session: int, turn: int) -> bytes:
    """Encodes a renewal. The owner only echoes the clock, so a number stands for it. A `sint64` is doubled."""
    return encode({guests.RENEWAL: {1: boot_id, 2: session, 3: 2 * turn, 47: 1, 48: 1}})


@functools.lru_cache(1 << 16)
def read_message(payload: bytes) -> tuple[int, Any]:
    """Returns the kind and the body of a message; that of a lease is its session, its seconds and its echo."""
    field, body = decode(payload)[-1]
    if field != guests.LEASE:
        return field, body
    lease = dict(decode(body))
    return field, (lease.get(1, 0), lease.get(2, 0) / 2e9, lease.get(3, 0) // 2)


@functools.cache
def read_table(table: bytes) -> tuple[int, frozenset[Address]]:
    """Returns the epoch of an encoded table, and its members' client addresses."""
    fields = decode(table)
    clients = (dict(decode(dict(decode(member))[6])) for number, member in fields if number == 3)
    epoch = next(value for number, value in fields if number in (1, 42))
    return epoch, frozenset((client[1].decode(), client[2]) for client in clients)


def double(number: float) -> Fixed:
    return Fixed.from_bytes(struct.pack("<d", number), "little")


class Machine:
    """One near node."""

    def __init__(self, loop: Loop, name: str, host: str):
        self.loop, self.name, self.host = loop, name, host
        self.secret, self.boot_id = secrets.token_hex(16), time.time_ns() // 10**6
        #: The field with its ID, with which each message begins.
        self.sender = encode({1: Fixed.from_bytes(hmac.digest(b"", self.secret.encode(), "sha256")[:8], "big")})
        self.epoch = 0
        self.first_answer = float("inf")
        self.request_links: dict[Address, Link] = {}
        self.lease_links: dict[Address, Link] = {}
        #: True if it behaves as if its programs had read nothing for a long time.
        self.is_dormant = False
        self.reports_keys = True
        self._searches = [Search(self, address) for address in loop.servers]
        self._asked_epoch, self._next_table_request, self._next_report = 0, 0.0, 0.0
        self._next_tick = self._renewed_at = self._next_heat = 0.0
        self._numbers = itertools.count(1)
        for search in self._searches:
            search.tend()
        # Real machines do not tick in step, even if they start in the same second.
        loop.after(random.uniform(0, RENEWAL_INTERVAL), self._tick)

    @property
    def lease_time(self) -> float:
        return LEASE_TIME + HEARTBEAT * self.is_dormant

    def has_lease(self) -> bool:
        return any(self.loop.now < link.lease_end for link in self.lease_links.values())

    def has_copy(self) -> bool:
        return any(link.copies and self.loop.now < link.copies_end for link in self.lease_links.values())

    def serves(self) -> bool:
        """Returns true if it has both links to every listed server, and a lease from each."""
        return all(
            address in self.lease_links
            and self.loop.now < self.lease_links[address].lease_end
            and self.request_links[address].state is State.OPEN
            for address in self.loop.servers
        )

    def is_interrupted(self) -> bool:
        """Returns true if all owners are silent, which suggests a fault of this machine's network."""
        links = (link for link in self.request_links.values() if link.state is State.OPEN)
        return all(link.silent_since and self.loop.now - link.silent_since >= LOSS_SILENCE for link in links)

    def ask_for_table(self, epoch: int, link: Link) -> None:
        if epoch > self._asked_epoch or self.loop.now >= self._next_table_request:
            self._asked_epoch, self._next_table_request = epoch, self.loop.now + TABLE_TIMEOUT
            link.send(guests.TABLE)

    def review(self, table: bytes) -> None:
        """Installs a newer table. The first one needs the answers of most servers, or a pause."""
        has_majority = 2 * sum(search.has_answered for search in self._searches) > len(self._searches)
        epoch, owners = read_table(table)
        if epoch <= self.epoch or not (has_majority or self.loop.now >= self.first_answer + SEARCH_PAUSES[0]):
            return
        self.epoch = epoch
        for links, purpose in ((self.request_links, "requests"), (self.lease_links, "leases")):
            for address in links.keys() - owners:
                links[address].is_retired = True
                links.pop(address).hang_up()
            for address in owners - links.keys():
                links[address] = Link(self, address, purpose)

    def fetch(self, key: bytes, owner: Address) -> None:
        """Reads a key from its owner, and asks for a copy."""
        link = self.request_links.get(owner)
        if link and link.state is State.OPEN and link.fetching is None:
            link.fetching = self.lease_links[owner].session
            number = next(self._numbers)
            note = encode({1: {1: number, 2: link.fetching, 3: key}})
            link.send(guests.UNORDERED_READ, b"get %b\r\n" % key, number, note)

    def _tick(self) -> None:
        # A late tick does not delay the next one, so that the rate holds while this program is busy.
        interval = IDLE_INTERVAL if self.is_dormant else RENEWAL_INTERVAL
        self._next_tick = max(self._next_tick, self.loop.now - interval / 2) + interval
        self.loop.after(self._next_tick - self.loop.now, self._tick)
        if not self.has_lease():
            for search in self._searches:
                search.tend()
        if not self._may_skip_renewal():
            self._renewed_at = self.loop.now
            for link in self.lease_links.values():
                link.renew()
        for link in self.request_links.values():
            link.compare_clocks()
        if self.loop.now >= self._next_report:
            self._report()
        if self.loop.now >= self._next_heat and self.reports_keys and not self.is_dormant:
            self._next_heat = max(self._next_heat, self.loop.now - RENEWAL_INTERVAL) + HEAT_INTERVAL
            for link in self.request_links.values():
                link.tell(HEAT_REPORT)

    def _may_skip_renewal(self) -> bool:
        if not self.is_dormant or self.loop.now >= self._renewed_at + HEARTBEAT - IDLE_INTERVAL / 2:
            return False
        return all(link.lease_end >= self._renewed_at + self.lease_time for link in self.lease_links.values())

    def set_dormant(self, is_dormant: bool) -> None:
        """Changes the pace. Real machines fall dormant at different times, so their heartbeats are spread."""
        self.is_dormant = is_dormant
        self._renewed_at = self.loop.now - random.uniform(0, HEARTBEAT)
        self._next_report = self.loop.now + random.uniform(0, IDLE_REPORT_INTERVAL if is_dormant else 1)
        for link in self.lease_links.values():
            link.lease_end += HEARTBEAT * is_dormant

    def _report(self) -> None:
        interval = IDLE_REPORT_INTERVAL if self.is_dormant else BUSY_REPORT_INTERVAL
        self._next_report = max(self._next_report, self.loop.now - interval / 2) + interval
        for link in self.request_links.values():
            link.tell(IDLE_REPORT if self.is_dormant else BUSY_REPORT)


IDLE_REPORT = encode({guests.ACCOUNT: {3: {33: {}, 80: {}}}})
#: The reports of a machine that reads ten keys of each owner, eight times a second.
BUSY_REPORT = encode({guests.ACCOUNT: {3: {2: double(80), 4: double(80), 33: {1: 800}, 80: {1: double(80), 5: 10}}}})
HEAT_REPORT = encode({guests.HEAT: {1: 20, 2: 2_000, 4: [{1: b"page%d" % n, 2: 2, 3: 2, 4: 200} for n in range(10)]}})


def obey(loop: Loop, machines: list[Machine], order: dict[str, Any]) -> dict[str, Any]:
    """Carries out an order of `fleet.Fleet`, and returns the state of the machines."""
    for host in order.get("start", ()):
        loop.now = time.monotonic()
        machines.append(Machine(loop, f"light{len(machines)}", host))
    for machine in machines if order else ():
        machine.reports_keys = order.get("reports_keys", machine.reports_keys)
        if "dormant" in order:
            machine.set_dormant(order["dormant"])
        if "fetch" in order and not machine.has_copy():
            machine.fetch(order["fetch"].encode(), tuple(order["owner"]))
    return {
        "serving": sum(machine.serves() for machine in machines),
        "holding": sum(machine.has_copy() for machine in machines),
        "failures": loop.failures,
    }


def main() -> None:
    """Reads orders as lines of JSON, and answers each with one."""
    most = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))
    # A collection would stall all machines at once, and little garbage has cycles.
    gc.disable()
    loop = Loop(Path(sys.argv[1]))
    machines: list[Machine] = []

    def read_order() -> None:
        if not (line := sys.stdin.readline()):
            sys.exit()
        print(json.dumps(obey(loop, machines, json.loads(line))), flush=True)

    loop.epoll.register(sys.stdin, select.EPOLLIN)
    loop.handlers[sys.stdin.fileno()] = read_order
    while True:
        loop.turn()


if __name__ == "__main__":
    main()
