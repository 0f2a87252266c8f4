"""The observations of a run. Times are seconds on the monotonic clock, which all processes of a machine share."""

from dataclasses import dataclass, field

#: A page that takes longer than this has waited for a server.
SLOW_SECONDS = 1.0


@dataclass(frozen=True)
class ClientError:
    """A failed cache request, as the application's client reported it."""

    #: The server's position in the client's list.
    server: int
    command: str
    reason: str
    #: The moment at which the request began. Django, which has no timeouts, reports the moment of the failure.
    began: float

    @property
    def is_reply(self) -> bool:
        """True if the server sent an error, rather than nothing."""
        return "ERROR" in self.reason

    @property
    def is_timeout(self) -> bool:
        return "timeout" in self.reason or "timed out" in self.reason


@dataclass
class Page:
    """One page view."""

    application: str
    began: float
    seconds: float = 0.0
    #: The reason why the page failed; empty if it did not.
    failure: str = ""
    stale_values: int = 0
    is_logout: bool = False
    origin_reads: int = 0
    #: The origin reads of objects that the application had not deleted from the cache.
    extra_origin_reads: int = 0
    errors: list[ClientError] = field(default_factory=list)

    @property
    def is_slow(self) -> bool:
        return self.seconds > SLOW_SECONDS


@dataclass(frozen=True)
class Outage:
    """The time during which one server was unavailable."""

    victim: int
    was_leader: bool
    #: The moment at which the fault was fully in effect.
    began: float
    #: The moment at which the server was running and reachable again.
    ended: float


@dataclass(frozen=True)
class Round:
    """One play on one kind of server."""

    servers: str
    play: str
    number: int
    outages: list[Outage]
    #: The start of the last phase, in which all clients use all servers again.
    recovered: float
    pages: list[Page]
    requests: int
    forwarded: int
    #: The number of warm items that were missing at the end.
    lost_items: int = 0

    def pages_of(self, application: str) -> list[Page]:
        return [page for page in self.pages if page.application == application]
