"""The rules that decide whether a play harmed an application more than it may."""

from collections.abc import Callable, Collection
from dataclasses import dataclass

from .records import ClientError, Round
from .ways import WAYS

#: The judged plays, each with the time in which a node may still send writes to the victim. A killed process resets
#: its connections at once. A cut shows only after a request has been sent and has waited for 0.4 s.
IN_FLIGHT_SECONDS = {"kill": 0.25, "crash": 0.25, "cut": 1.0}


def describe(played: Round, error: ClientError) -> str:
    outage = played.outages[0]
    server = "the victim" if error.server == outage.victim else "another server"
    return f"{error.command} on {server} at {error.began - outage.began:+.2f} s: {error.reason}"


def is_from_absent_server(played: Round, error: ClientError) -> bool:
    """Returns true if the victim was down, or if the error only reports a connection that the outage broke."""
    outage = played.outages[0]
    if error.server != outage.victim or error.is_reply:
        return False
    return error.began < outage.ended or not error.is_timeout


def was_in_flight(played: Round, error: ClientError) -> bool:
    """Returns true for a write that may have been sent to the victim before its outage was noticed."""
    if error.command == "get":
        return False
    is_early = error.began < played.outages[0].began + IN_FLIGHT_SECONDS[played.play]
    return "outcome unknown" in error.reason or (error.is_timeout and is_early)


def wiki_stays_broken(played: Round, ignore_timeouts: bool) -> list[str]:
    failures = [page.failure for page in played.pages_of("mediawiki") if page.began > played.recovered and page.failure]
    return failures[:1]


def living_servers_given_up(played: Round, ignore_timeouts: bool) -> list[str]:
    return [
        describe(played, error)
        for page in played.pages_of("wordpress")
        for error in page.errors
        if not is_from_absent_server(played, error)
        and error.command != "delete"
        and not was_in_flight(played, error)
        and not (ignore_timeouts and error.is_timeout)
    ]


def pages_failed_by_living_servers(played: Round, ignore_timeouts: bool) -> list[str]:
    return [
        describe(played, error)
        for page in played.pages_of("django")
        for error in page.errors
        if not is_from_absent_server(played, error) and "outcome unknown" not in error.reason
    ]


def address_given_up_over_a_write(played: Round, ignore_timeouts: bool) -> list[str]:
    return [
        f"{page.application}: {error.command} at {error.began - played.outages[0].began:+.2f} s: {error.reason}"
        for page in played.pages
        for error in page.errors
        if error.gave_up and error.command in ("set", "delete") and not (ignore_timeouts and error.is_timeout)
    ]


def restart_is_noticed(played: Round, ignore_timeouts: bool) -> list[str]:
    found = []
    for page in played.pages:
        if ignore_timeouts and any(error.is_timeout for error in page.errors):
            continue
        harms = [page.failure, "logout" * page.is_logout, "stale value" * bool(page.stale_values)]
        harms.append("counter reset" * page.is_counter_reset)
        harms += ["extra origin read" * bool(page.extra_origin_reads), *(error.reason for error in page.errors)]
        found += [f"{page.application}: {harm}" for harm in harms if harm]
    return found


@dataclass(frozen=True)
class Rule:
    """Something that must never happen to an application on Kiln."""

    #: None for all applications.
    application: str | None
    title: str
    find: Callable[[Round, bool], list[str]]
    plays: Collection[str] = tuple(IN_FLIGHT_SECONDS)
    ways: Collection[str] = ("list",)

    def violations(self, rounds: list[Round], servers: str, ignore_timeouts: bool) -> list[str]:
        return [
            f"{played.play} {played.number}: {text}"
            for played in rounds
            if played.servers == servers and played.play in self.plays and played.way in self.ways
            for text in self.find(played, ignore_timeouts)
        ]


RULES = [
    Rule("mediawiki", "MediaWiki stays broken after the outage", wiki_stays_broken, ways=WAYS),
    Rule(
        "wordpress",
        "pecl-memcache gives up a living server, except on a delete or a write in flight",
        living_servers_given_up,
    ),
    Rule(
        "django",
        "a Django page fails on a living server's reply, except `outcome unknown`",
        pages_failed_by_living_servers,
    ),
    Rule(
        None,
        "the play in-place causes an error, a logout, a stale value or an extra origin read",
        restart_is_noticed,
        plays=["in-place"],
        ways=WAYS,
    ),
    Rule(
        None,
        "a client gives up the near node over a `set` or `delete`",
        address_given_up_over_a_write,
        plays=["kill", "crash", "pause", "pause-again"],
        ways=["near"],
    ),
]
