"""The counts in which Kiln must do no worse than memcached in the same play."""

import math
from collections.abc import Iterator
from dataclasses import dataclass

from .plays import APPLICATIONS
from .records import Round
from .ways import Way

#: A single round is a sample, and its victim is always the leader.
LEAST_ROUNDS = 2
#: A crash may cost this many times the items that it costs memcached.
LOSS_FACTOR = 1.1
#: After a kill, Django's workers give up the victim at different moments, and read stale values from any kind of server
#: in some rounds. Over 20 rounds the difference between the two kinds had a standard deviation of 10 a round. This is
#: three times that.
DJANGO_KILL_NOISE = 30
#: Kiln may fail this many standard deviations more pages than memcached, and so none where memcached fails none.
FAILED_PAGE_DEVIATIONS = 3


@dataclass(frozen=True)
class Comparison:
    """One count on both kinds of server, summed over the rounds of a play."""

    title: str
    kiln: int
    memcached: int
    #: The highest count that Kiln may have.
    limit: int

    @property
    def is_missed(self) -> bool:
        return self.kiln > self.limit

    @property
    def figures(self) -> str:
        return f"{self.kiln:,} on Kiln and {self.memcached:,} on memcached; the limit is {self.limit:,}"


def stale_values(kiln: list[Round], memcached: list[Round], application: str, load: float) -> Comparison:
    ours, theirs = (
        sum(page.stale_values for played in rounds for page in played.pages_of(application))
        for rounds in (kiln, memcached)
    )
    play = kiln[0].play
    noise = DJANGO_KILL_NOISE * load * math.sqrt(len(kiln)) if (play, application) == ("kill", "django") else 0
    return Comparison(f"{play}: stale values in {APPLICATIONS[application].title}", ours, theirs, theirs + int(noise))


def lost_items(kiln: list[Round], memcached: list[Round]) -> Comparison:
    ours, theirs = (sum(played.lost_items for played in rounds) for rounds in (kiln, memcached))
    return Comparison("kill: Django's articles lost", ours, theirs, int(theirs * LOSS_FACTOR))


def stall_logouts(kiln: list[Round], memcached: list[Round]) -> Comparison:
    ours, theirs = (sum(page.is_logout for played in rounds for page in played.pages) for rounds in (kiln, memcached))
    return Comparison("stall: logouts", ours, theirs, theirs)


def failed_pages(kiln: list[Round], memcached: list[Round], application: str) -> Comparison:
    ours, theirs = (
        sum(bool(page.failure) for played in rounds for page in played.pages_of(application))
        for rounds in (kiln, memcached)
    )
    # Two counts of independent events with the mean n differ with a standard deviation of the root of 2n.
    limit = theirs + int(FAILED_PAGE_DEVIATIONS * math.sqrt(2 * theirs))
    return Comparison(f"{kiln[0].play}: failed pages of {APPLICATIONS[application].title}", ours, theirs, limit)


def sides(rounds: list[Round]) -> Iterator[tuple[list[Round], list[Round]]]:
    """Yields Kiln's and memcached's rounds of each play that Kiln has played."""
    for play in dict.fromkeys(played.play for played in rounds if played.servers == "kiln"):
        chosen = [played for played in rounds if played.play == play]
        yield [one for one in chosen if one.servers == "kiln"], [one for one in chosen if one.servers == "memcached"]


def can_compare(kiln: list[Round], memcached: list[Round]) -> bool:
    return len(kiln) == len(memcached) >= LEAST_ROUNDS


def compare(rounds: list[Round], applications: list[str], load: float) -> list[Comparison]:
    """Compares Kiln's rounds, which have one way to connect, with those of memcached, which has a server list."""
    comparisons = []
    for kiln, memcached in sides(rounds):
        if not can_compare(kiln, memcached):
            continue
        play = kiln[0].play
        comparisons += [failed_pages(kiln, memcached, application) for application in applications]
        if kiln[0].way != Way.name:
            continue
        comparisons += [stale_values(kiln, memcached, application, load) for application in applications]
        if play == "kill" and "django" in applications:
            comparisons.append(lost_items(kiln, memcached))
        if play == "stall":
            comparisons.append(stall_logouts(kiln, memcached))
    return comparisons
