"""The faults, and the course of a round."""

import tempfile
import time
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager
from dataclasses import dataclass, replace
from pathlib import Path

from blackbox.pausing import pause, resume
from blackbox.servers import failed_assertions
from blackbox.units import restart_seconds
from common.report import progress

from .fleets import SIZE, Fleet, KilnFleet, MemcachedFleet
from .lessons import teach
from .records import Outage, Page, Round
from .sites import Django, OsloCache, PhpSessions, RateLimiter, RubySessions, WordPressCache
from .traffic import Application, PageFailed, visiting
from .ways import WAYS, Near, Way
from .wiki import MediaWiki

APPLICATIONS: dict[str, type[Application]] = {
    application.name: application
    for application in (MediaWiki, Django, WordPressCache, PhpSessions, RubySessions, OsloCache, RateLimiter)
}
SERVERS = {"kiln": "Kiln", "memcached": "memcached"}
#: Seconds of traffic before the fault, and between two servers of a rolling restart.
LEAD_SECONDS = 2.0
#: Seconds of traffic after all clients have returned to all servers.
FINAL_SECONDS = 4.0
#: On a busy machine a client can time out while it warms the cache.
WARMING_ATTEMPTS = 3
#: Longer than a node waits for an owner before it answers without it (0.4 s), and shorter than most clients' timeouts.
STALL_SECONDS = 0.7


@dataclass(frozen=True)
class Job:
    """Consecutive rounds of one play on one set of servers."""

    servers: str
    way: str
    play: str
    rounds: range
    applications: list[str]
    load: float
    outage_seconds: float
    recovery_seconds: float
    kiln_flags: list[str]
    #: The keys that Kiln backs up: `none`, those of the manual's `recipes`, or `all`.
    backups: str
    #: The number of names under which clients list a single address.
    names: int
    holds_near_socket: bool
    near_flags: list[str]
    logs: Path | None
    failover: str = "fast"


@dataclass
class Stage:
    """What the rounds of a job run on."""

    job: Job
    fleet: Fleet
    way: Way
    #: The number of outages that each server has had.
    outage_counts: Counter[int | None]


Fault = Callable[[Fleet, int], AbstractContextManager[None]]
Play = Callable[[Stage, int], list[Outage]]


@contextmanager
def killed(fleet: Fleet, victim: int) -> Iterator[None]:
    fleet.save_counts(victim)
    fleet.power_off(victim)
    yield
    fleet.restart(victim)


@contextmanager
def crashed(fleet: Fleet, victim: int) -> Iterator[None]:
    """Only the process dies, so a Kiln node returns with its memory file."""
    fleet.save_counts(victim)
    fleet.kill(victim)
    yield
    fleet.restart(victim)


@contextmanager
def paused(fleet: Fleet, victim: int) -> Iterator[None]:
    pause(fleet.servers[victim].process)
    try:
        yield
    finally:
        resume(fleet.servers[victim].process)


@contextmanager
def cut_off(fleet: Fleet, victim: int) -> Iterator[None]:
    fleet.network.isolate(victim)
    try:
        yield
    finally:
        fleet.network.heal()


def take_out(stage: Stage, victim: int, fault: Fault, seconds: float) -> list[Outage]:
    was_leader = stage.fleet.leader() == victim
    with fault(stage.fleet, victim):
        began = time.monotonic()
        time.sleep(seconds)
    return [Outage(victim, was_leader, began, time.monotonic())]


def fail_one(fault: Fault, seconds: float | None = None) -> Play:
    """Returns a play that takes one server out for a while. In a cluster, every second victim is the leader."""

    def play(stage: Stage, number: int) -> list[Outage]:
        leader = stage.fleet.leader()
        victim = number % SIZE if leader is None else (leader + (0, 1, 0, 2)[number % 4]) % SIZE
        return take_out(stage, victim, fault, seconds or stage.job.outage_seconds)

    return play


def pause_again(stage: Stage, number: int) -> list[Outage]:
    """Pauses the same server in every round of a job. It is not the leader, so that the rounds are comparable."""
    victim = next(iter(stage.outage_counts), None)
    if victim is None:
        victim = ((stage.fleet.leader() or 0) + 1) % SIZE
    return take_out(stage, victim, paused, stage.job.outage_seconds)


def kill_near_node(stage: Stage, number: int) -> list[Outage]:
    assert isinstance(stage.way, Near)
    stage.way.kill()
    began = time.monotonic()
    stage.way.start_again()
    stage.way.await_serving()
    return [Outage(None, False, began, time.monotonic())]


def restart_all(stage: Stage, number: int) -> list[Outage]:
    fleet, outages = stage.fleet, []
    for victim in range(SIZE):
        was_leader = fleet.leader() == victim
        fleet.save_counts(victim)
        began = time.monotonic()
        fleet.restart(victim)
        outages.append(Outage(victim, was_leader, began, time.monotonic()))
        time.sleep(LEAD_SECONDS)
        fleet.await_health()
    return outages


def restart_in_place(stage: Stage, number: int) -> list[Outage]:
    """Restarts all servers as gently as they allow; memcached has only its ordinary restart."""
    if not isinstance(stage.fleet, KilnFleet):
        return restart_all(stage, number)
    stage.fleet.restart_in_place()
    return []


def do_nothing(stage: Stage, number: int) -> list[Outage]:
    time.sleep(stage.job.outage_seconds)
    return []


PLAYS: dict[str, Play] = {
    "steady": do_nothing,
    "restart": restart_all,
    "in-place": restart_in_place,
    "kill": fail_one(killed),
    "crash": fail_one(crashed, restart_seconds("kiln")),
    "pause": fail_one(paused),
    "pause-again": pause_again,
    "stall": fail_one(paused, STALL_SECONDS),
    "cut": fail_one(cut_off),
    "near-kill": kill_near_node,
}


def prepare(fleet: Fleet, applications: list[Application], number: int) -> None:
    """Empties and warms the cache of a healthy fleet, so that no round inherits another's damage."""
    for attempt in range(1, WARMING_ATTEMPTS + 1):
        fleet.await_health()
        fleet.flush()
        try:
            for application in applications:
                application.begin_round(number)
            return
        except PageFailed as failure:
            if attempt == WARMING_ATTEMPTS:
                raise
            progress(f"warming the cache again, because a page failed: {failure}")
            for application in applications:
                application.reset_clients()


def article_owners(fleet: Fleet, applications: list[Application]) -> list[int]:
    """Returns the Kiln node that owns each of Django's articles."""
    if not isinstance(fleet, KilnFleet) or not any(isinstance(one, Django) for one in applications):
        return []
    return fleet.owners([Django.key(number) for number in range(Django.objects)])


def with_censuses(played: Round, applications: list[Application], owners: list[int]) -> Round:
    """Adds to a round what it has left in the cache."""
    censuses = {one.name: census for one in applications if (census := one.take_census())}
    played = replace(played, stale_objects={name: len(census.stale) for name, census in censuses.items()})
    if (articles := censuses.get(Django.name)) is None:
        return played
    victims = {outage.victim for outage in played.outages}
    return replace(
        played,
        lost_items=len(articles.missing),
        unchanged_items=sum(owner in victims and number in articles.untouched for number, owner in enumerate(owners)),
        unchanged_items_lost=len(articles.missing & articles.untouched),
    )


def play_round(stage: Stage, applications: list[Application], number: int) -> Round:
    fleet, job = stage.fleet, stage.job
    prepare(fleet, applications, number)
    recipes = [pattern.format(round=number) for one in applications for pattern in one.backed_up]
    patterns = {"none": [], "recipes": recipes, "all": ["*"]}[job.backups]
    if isinstance(fleet, KilnFleet) and patterns:
        fleet.back_up(patterns)
    owners = article_owners(fleet, applications) if job.way == Way.name else []
    fleet.take_counts()
    pages: list[Page] = []
    with visiting(applications, job.load, f"{job.play} {number}", pages):
        time.sleep(LEAD_SECONDS)
        outages = PLAYS[job.play](stage, number)
        time.sleep(job.recovery_seconds)
    for application in applications:
        application.reset_clients()
    recovered = time.monotonic()
    with visiting(applications, job.load, f"after {job.play} {number}", pages):
        time.sleep(FINAL_SECONDS)
    stage.outage_counts.update(outage.victim for outage in outages)
    count = max((stage.outage_counts[outage.victim] for outage in outages), default=0)
    played = Round(job.servers, job.play, number, outages, recovered, pages, *fleet.take_counts())
    played = replace(played, way=job.way, backups=job.backups, failover=job.failover, outage_count=count)
    return with_censuses(played, applications, owners)


def write_log(folder: Path, stage: Stage, played: Round) -> None:
    """Writes the pages that were slow or went wrong, timed from the first fault, and the servers' logs."""
    zero = played.outages[0].began if played.outages else played.recovered
    lines = [f"the fault began at {time.strftime('%X', time.localtime(time.time() - time.monotonic() + zero))}"]
    for outage in played.outages:
        lines.append(f"{outage.began - zero:+7.2f} {outage.victim_name} out until {outage.ended - zero:+.2f}")
    for page in sorted(played.pages, key=lambda page: page.began):
        events = [page.failure, f"{page.stale_values} stale" * bool(page.stale_values), "logout" * page.is_logout]
        events.append("counter reset" * page.is_counter_reset)
        for error in page.errors:
            server = "the address" if error.server is None else f"server {error.server}"
            events.append(f"[{error.began - zero:+.2f} {error.command} on {server}: {error.reason}]")
        if any(events) or page.is_slow:
            text = " ".join(filter(None, events))
            lines.append(f"{page.began - zero:+7.2f} {page.application} {page.seconds:.2f} s {text}")
    lines += [f"\nserver {number}:\n{server.log()[-20_000:]}" for number, server in enumerate(stage.fleet.servers)]
    if log := stage.way.log():
        lines.append(f"\n{stage.way.title}:\n{log[-20_000:]}")
    name = f"{played.servers}-{played.way}-{played.failover}-{played.play}-{played.number}.txt"
    folder.mkdir(parents=True, exist_ok=True)
    (folder / name).write_text("\n".join(lines))


def run(job: Job) -> list[Round]:
    """Starts servers and applications in a private network, and plays the job's rounds."""
    rounds = []
    with ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="kiln-apps-")))
        way = Near(job.holds_near_socket, *job.near_flags) if job.way == Near.name else WAYS[job.way]()
        flags = [flag.replace("{directory}", str(directory)) for flag in job.kiln_flags]
        if job.failover != "fast":
            flags += ["--failover", job.failover]
        fleet = KilnFleet(way.init_options, flags) if job.servers == "kiln" else MemcachedFleet()
        stack.callback(fleet.close)
        stack.enter_context(fleet.network.inside())
        way.start(fleet, directory, stack)
        applications = [APPLICATIONS[name](directory / name, way.addresses(job.names)) for name in job.applications]
        for application in applications:
            stack.callback(application.stop)
            application.start()
        if isinstance(fleet, KilnFleet) and job.way == Way.name:
            teach(fleet, applications)
        stage = Stage(job, fleet, way, Counter())
        for number in job.rounds:
            rounds.append(play_round(stage, applications, number))
            failed = sum(bool(page.failure) for page in rounds[-1].pages)
            name = f"{SERVERS[job.servers]}, {way.title}, {job.play} {number}"
            progress(f"{name}: {failed} of {len(rounds[-1].pages)} pages failed")
            if job.logs:
                write_log(job.logs, stage, rounds[-1])
    if failed_assertions:
        raise RuntimeError(f"a node crashed: {failed_assertions}")
    return rounds
