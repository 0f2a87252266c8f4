"""The observations of a run. Times are seconds on the monotonic clock, which all processes of a machine share."""

from dataclasses import dataclass, field

#: A page that takes longer than this has waited for a server.
SLOW_SECONDS = 1.0


@dataclass(frozen=True)
class ClientError:
    """A failed cache request, as the application's client reported it."""

    #: The server's position in the client's list; None for HAProxy or a near node.
    server: int | None
    command: str
    reason: str
    #: The moment at which the request began. Django, which has no timeouts, reports the moment of the failure.
    began: float
    #: True if the client then avoided the server for a while.
    gave_up: bool = False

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
    user: str = ""
    #: The reason why the page failed; empty if it did not.
    failure: str = ""
    stale_values: int = 0
    is_logout: bool = False
    #: True if the user's rate limit counted no more pages than on the previous page.
    is_counter_reset: bool = False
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

    #: None for the near node.
    victim: int | None
    was_leader: bool
    #: The moment at which the fault was fully in effect.
    began: float
    #: The moment at which the server was running and reachable again.
    ended: float

    @property
    def victim_name(self) -> str:
        return "near node" if self.victim is None else f"server {self.victim}{' (leader)' * self.was_leader}"


@dataclass(frozen=True)
class Census:
    """The state of an application's cached objects at the end of a round. All were cached when it began."""

    missing: set[int]
    #: The objects that are cached in an older version than the origin has.
    stale: set[int]
    #: The objects that no page of the round asked for, so that the application neither changed nor stored them again.
    untouched: set[int]


@dataclass(frozen=True)
class Round:
    """One play on one kind of server, with one way to connect."""

    servers: str
    play: str
    number: int
    outages: list[Outage]
    #: The start of the last phase, in which all clients use all servers again.
    recovered: float
    pages: list[Page]
    requests: int
    forwarded: int
    #: The number of Django's articles that were missing at the end.
    lost_items: int = 0
    way: str = "list"
    #: The number of objects that were cached in an old version at the end, by application.
    stale_objects: dict[str, int] = field(default_factory=dict)
    #: The number of Django's untouched articles that the victim owned. It is counted only for Kiln's server list.
    unchanged_items: int = 0
    #: The number of Django's untouched articles, of any owner, that were missing at the end.
    unchanged_items_lost: int = 0
    #: 1 in the victim's first outage on this set of servers, 2 in its second, and so on.
    outage_count: int = 1
    #: The value of `--backups`.
    backups: str = "none"
    #: The cluster's setting `failover`.
    failover: str = "fast"

    def pages_of(self, application: str) -> list[Page]:
        return [page for page in self.pages if page.application == application]

    def users_of(self, application: str) -> tuple[int, int]:
        """Returns the numbers of the users who were logged out at least once, and of all who requested a page."""
        pages = self.pages_of(application)
        return len({page.user for page in pages if page.is_logout}), len({page.user for page in pages})
