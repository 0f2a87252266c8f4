"""The limits on what an outage may cost on Kiln, whatever it costs on memcached."""

from collections.abc import Iterator
from dataclasses import dataclass

from .records import Round

#: The applications for which the limits on logouts were set.
LOGOUT_APPLICATIONS = ("mediawiki", "django", "wordpress", "sessions")
#: The logouts that a round with a server list may cost on average.
LOGOUTS_PER_ROUND = {"cut": 2, "pause": 1}
#: The limits are averages, so fewer rounds are shown but not judged.
LEAST_OUTAGES = 6
LEAST_NEAR_KILLS = 5
#: The number of times that `pause-again` pauses one node.
REPEATED_PAUSES = 3
RETURNING_PERCENT = 99
LOGGED_OUT_PERCENT = 5
#: The faults that backups hide from users.
BACKUP_PLAYS = ("kill", "crash", "pause", "cut")
#: The applications whose values are sessions, which the recipes back up.
SESSION_APPLICATIONS = ("sessions", "ruby")


@dataclass(frozen=True)
class Target:
    """A figure and its limit."""

    title: str
    measured: str
    limit: str
    least_rounds: int
    #: None if there were too few rounds to tell.
    is_met: bool | None


def judged(title: str, measured: str, limit: str, is_met: bool, rounds: list[Round], least_rounds: int) -> Target:
    title = f"{rounds[0].play} ({len(rounds)}): {title}"
    return Target(title, measured, limit, least_rounds, is_met if len(rounds) >= least_rounds else None)


def count_logouts(rounds: list[Round]) -> int:
    return sum(page.is_logout for one in rounds for page in one.pages if page.application in LOGOUT_APPLICATIONS)


def logouts(rounds: list[Round]) -> Target:
    found, limit = count_logouts(rounds), LOGOUTS_PER_ROUND[rounds[0].play] * len(rounds)
    return judged("logouts in MediaWiki, Django and PHP", str(found), str(limit), found <= limit, rounds, LEAST_OUTAGES)


def third_pause(rounds: list[Round]) -> Target:
    first, third = (count_logouts([one for one in rounds if one.outage_count == n]) for n in (1, REPEATED_PAUSES))
    title = "logouts in MediaWiki, Django and PHP in a node's third pause"
    return judged(title, str(third), f"{first}, as in its first", third <= first, rounds, LEAST_OUTAGES)


def returning_items(rounds: list[Round]) -> Target:
    away = sum(played.unchanged_items for played in rounds)
    back = max(0, away - sum(played.unchanged_items_lost for played in rounds))
    measured, is_met = f"{back / away * 100:.2f} % of {away:,}", back * 100 >= away * RETURNING_PERCENT
    title = "the victim's unchanged items that return"
    return judged(title, measured, f"at least {RETURNING_PERCENT} %", is_met, rounds, LEAST_OUTAGES)


def ruby_users(rounds: list[Round]) -> Target:
    out, active = map(sum, zip(*(played.users_of("ruby") for played in rounds), strict=True))
    measured, is_met = f"{out / active * 100:.1f} % ({out} of {active})", out * 100 <= active * LOGGED_OUT_PERCENT
    title = "Dalli's active users who are logged out"
    return judged(title, measured, f"{LOGGED_OUT_PERCENT} %", is_met, rounds, LEAST_NEAR_KILLS)


def count_stale(rounds: list[Round], ignored: tuple[str, ...] = ()) -> int:
    """Counts the stale values that pages showed, and those that stayed in the cache."""
    shown = sum(page.stale_values for one in rounds for page in one.pages if page.application not in ignored)
    return shown + sum(count for one in rounds for name, count in one.stale_objects.items() if name not in ignored)


def with_backups(rounds: list[Round]) -> Iterator[Target]:
    counts = {}
    if rounds[0].way == "near":
        counts["logouts with backups"] = sum(page.is_logout for one in rounds for page in one.pages)
        counts["stale values with backups"] = count_stale(rounds)
    elif (rounds[0].way, rounds[0].backups) == ("list", "recipes"):
        counts["stale values of keys without a backup"] = count_stale(rounds, SESSION_APPLICATIONS)
    for title, found in counts.items():
        yield judged(title, str(found), "0", found == 0, rounds, least_rounds=1)


def targets_of(all_rounds: list[Round]) -> Iterator[Target]:
    """Yields the targets that apply to Kiln's rounds."""
    for way, play in dict.fromkeys((played.way, played.play) for played in all_rounds if played.servers == "kiln"):
        rounds = [one for one in all_rounds if (one.servers, one.way, one.play) == ("kiln", way, play)]
        applications = {page.application for played in rounds for page in played.pages}
        if way == "list" and applications.intersection(LOGOUT_APPLICATIONS):
            if play in LOGOUTS_PER_ROUND:
                yield logouts(rounds)
            if play == "pause-again":
                yield third_pause(rounds)
            if play in (*LOGOUTS_PER_ROUND, "pause-again") and any(played.unchanged_items for played in rounds):
                yield returning_items(rounds)
        if play in BACKUP_PLAYS and rounds[0].backups != "none":
            yield from with_backups(rounds)
        if play == "near-kill" and "ruby" in applications:
            yield ruby_users(rounds)
