"""The faults, and the course of a round."""

import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass
from pathlib import Path

from blackbox.pausing import pause, resume
from blackbox.servers import failed_assertions
from common.report import progress

from .fleets import SIZE, Fleet, KilnFleet, MemcachedFleet
from .lessons import teach
from .records import Outage, Page, Round
from .sites import Django, PhpSessions, WordPressCache
from .traffic import Application, PageFailed, visiting
from .wiki import MediaWiki

APPLICATIONS: dict[str, type[Application]] = {
    application.name: application for application in (MediaWiki, Django, WordPressCache, PhpSessions)
}
SERVERS = {"kiln": "Kiln", "memcached": "memcached"}
#: Seconds of traffic before the fault, and between two servers of a rolling restart.
LEAD_SECONDS = 2.0
#: Seconds of traffic after all clients have returned to all servers.
FINAL_SECONDS = 4.0
#: On a busy machine a client can time out while it warms the cache.
WARMING_ATTEMPTS = 3


@dataclass(frozen=True)
class Job:
    """Consecutive rounds of one play on one set of servers."""

    servers: str
    play: str
    rounds: range
    applications: list[str]
    load: float
    outage_seconds: float
    recovery_seconds: float
    kiln_flags: list[str]
    logs: Path | None


@contextmanager
def killed(fleet: Fleet, victim: int) -> Iterator[None]:
    fleet.save_counts(victim)
    fleet.servers[victim].process.kill()
    fleet.servers[victim].process.wait()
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


def fail_one(fleet: Fleet, job: Job, number: int) -> list[Outage]:
    """Takes one server out for a while. In a cluster, every second victim is the leader."""
    leader = fleet.leader()
    victim = number % SIZE if leader is None else (leader + (0, 1, 0, 2)[number % 4]) % SIZE
    with {"kill": killed, "pause": paused, "cut": cut_off}[job.play](fleet, victim):
        began = time.monotonic()
        time.sleep(job.outage_seconds)
    return [Outage(victim, victim == leader, began, time.monotonic())]


def restart_all(fleet: Fleet, job: Job, number: int) -> list[Outage]:
    outages = []
    for victim in range(SIZE):
        was_leader = fleet.leader() == victim
        fleet.save_counts(victim)
        began = time.monotonic()
        fleet.restart(victim)
        outages.append(Outage(victim, was_leader, began, time.monotonic()))
        time.sleep(LEAD_SECONDS)
        fleet.await_health()
    return outages


def restart_in_place(fleet: Fleet, job: Job, number: int) -> list[Outage]:
    """Restarts all servers as gently as they allow; memcached has only its ordinary restart."""
    if not isinstance(fleet, KilnFleet):
        return restart_all(fleet, job, number)
    fleet.restart_in_place()
    return []


def do_nothing(fleet: Fleet, job: Job, number: int) -> list[Outage]:
    time.sleep(job.outage_seconds)
    return []


PLAYS: dict[str, Callable[[Fleet, Job, int], list[Outage]]] = {
    "steady": do_nothing,
    "restart": restart_all,
    "in-place": restart_in_place,
    "kill": fail_one,
    "pause": fail_one,
    "cut": fail_one,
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


def play_round(fleet: Fleet, applications: list[Application], job: Job, number: int) -> Round:
    prepare(fleet, applications, number)
    fleet.take_counts()
    pages: list[Page] = []
    with visiting(applications, job.load, f"{job.play} {number}", pages):
        time.sleep(LEAD_SECONDS)
        outages = PLAYS[job.play](fleet, job, number)
        time.sleep(job.recovery_seconds)
    for application in applications:
        application.reset_clients()
    recovered = time.monotonic()
    with visiting(applications, job.load, f"after {job.play} {number}", pages):
        time.sleep(FINAL_SECONDS)
    counts = fleet.take_counts()
    lost = sum(application.count_lost_items() for application in applications)
    return Round(job.servers, job.play, number, outages, recovered, pages, *counts, lost)


def write_log(folder: Path, fleet: Fleet, played: Round) -> None:
    """Writes the pages that were slow or went wrong, timed from the first fault, and the servers' logs."""
    zero = played.outages[0].began if played.outages else played.recovered
    lines = [f"the fault began at {time.strftime('%X', time.localtime(time.time() - time.monotonic() + zero))}"]
    for outage in played.outages:
        role = " (leader)" * outage.was_leader
        lines.append(f"{outage.began - zero:+7.2f} server {outage.victim}{role} out until {outage.ended - zero:+.2f}")
    for page in sorted(played.pages, key=lambda page: page.began):
        events = [page.failure, f"{page.stale_values} stale" * bool(page.stale_values), "logout" * page.is_logout]
        events += [f"[{e.began - zero:+.2f} {e.command} on server {e.server}: {e.reason}]" for e in page.errors]
        if any(events) or page.is_slow:
            text = " ".join(filter(None, events))
            lines.append(f"{page.began - zero:+7.2f} {page.application} {page.seconds:.2f} s {text}")
    lines += [f"\nserver {number}:\n{server.log()[-20_000:]}" for number, server in enumerate(fleet.servers)]
    (folder / f"{played.servers}-{played.play}-{played.number}.txt").write_text("\n".join(lines))


def run(job: Job) -> list[Round]:
    """Starts servers and applications in a private network, and plays the job's rounds."""
    rounds = []
    with ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="kiln-apps-")))
        flags = [flag.replace("{directory}", str(directory)) for flag in job.kiln_flags]
        fleet = stack.enter_context(closing(KilnFleet(directory, flags) if job.servers == "kiln" else MemcachedFleet()))
        stack.enter_context(fleet.network.inside())
        applications = [APPLICATIONS[name](directory / name) for name in job.applications]
        for application in applications:
            stack.callback(application.stop)
            application.start()
        if isinstance(fleet, KilnFleet):
            teach(fleet, applications)
        for number in job.rounds:
            rounds.append(play_round(fleet, applications, job, number))
            failed = sum(bool(page.failure) for page in rounds[-1].pages)
            progress(f"{SERVERS[job.servers]}, {job.play} {number}: {failed} of {len(rounds[-1].pages)} pages failed")
            if job.logs:
                write_log(job.logs, fleet, rounds[-1])
    if failed_assertions:
        raise RuntimeError(f"a node crashed: {failed_assertions}")
    return rounds
