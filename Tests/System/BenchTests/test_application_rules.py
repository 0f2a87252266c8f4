"""Tests how `make apps` counts pages and judges rounds, without running an application."""

import random
import sys
from dataclasses import replace
from pathlib import Path

import pytest

sys.path.append(str(Path(__file__).resolve().parents[3] / "Benchmarks"))

from applications.catalogue import Catalogue, count_stale
from applications.comparisons import compare
from applications.records import ClientError, Outage, Page, Round
from applications.tables import comparison_table, summarise, table
from applications.verdicts import RULES

VICTIM, OTHER = 0, 1
UNREACHABLE = "SERVER_ERROR owner unreachable"
UNKNOWN = "SERVER_ERROR outcome unknown"
TIMEOUT = "Network timeout"


def round_of(play, *pages, servers="kiln", forwarded=0):
    """Returns a round whose victim is out from 0 s to 5 s, and whose last phase begins at 21 s."""
    return Round(servers, play, 0, [Outage(VICTIM, True, 0.0, 5.0)], 21.0, list(pages), 100, forwarded)


def violations(played, ignore_timeouts=False):
    return [text for rule in RULES for text in rule.violations([played], "kiln", ignore_timeouts)]


@pytest.mark.parametrize(
    ("application", "play", "error", "is_violation"),
    [
        ("wordpress", "kill", ClientError(VICTIM, "get", "Connection refused", 1), False),
        ("wordpress", "cut", ClientError(VICTIM, "get", TIMEOUT, 4.9), False),
        ("wordpress", "cut", ClientError(VICTIM, "set", TIMEOUT, 5.1), True),
        ("wordpress", "cut", ClientError(VICTIM, "set", UNREACHABLE, 4.9), True),
        ("wordpress", "kill", ClientError(OTHER, "set", UNREACHABLE, 0.1), True),
        ("wordpress", "kill", ClientError(OTHER, "delete", TIMEOUT, 1), False),
        ("wordpress", "kill", ClientError(OTHER, "add", UNKNOWN, 1), False),
        ("wordpress", "kill", ClientError(OTHER, "set", TIMEOUT, 0.1), False),
        ("wordpress", "kill", ClientError(OTHER, "set", TIMEOUT, 0.5), True),
        ("wordpress", "cut", ClientError(OTHER, "set", TIMEOUT, 0.5), False),
        ("wordpress", "cut", ClientError(OTHER, "set", TIMEOUT, 1.5), True),
        ("wordpress", "cut", ClientError(OTHER, "get", TIMEOUT, 0.1), True),
        ("wordpress", "pause", ClientError(OTHER, "set", UNREACHABLE, 1), False),
        ("django", "kill", ClientError(VICTIM, "get", "ConnectionRefusedError", 1), False),
        ("django", "kill", ClientError(OTHER, "get", "connection closed", 1), True),
        ("django", "kill", ClientError(OTHER, "set", UNREACHABLE, 1), True),
        ("django", "kill", ClientError(OTHER, "delete", UNREACHABLE, 1), True),
        ("django", "kill", ClientError(OTHER, "set", UNKNOWN, 1), False),
        ("django", "cut", ClientError(VICTIM, "set", "SERVER_ERROR no serve lease", 6), True),
    ],
)
def test_only_errors_of_living_servers_are_violations(application, play, error, is_violation):
    page = Page(application, error.began, errors=[error])
    assert len(violations(round_of(play, page))) == is_violation
    assert violations(round_of(play, page, servers="memcached")) == []


@pytest.mark.parametrize(("reason", "is_violation"), [(TIMEOUT, False), (UNREACHABLE, True)])
def test_a_busy_machine_excuses_timeouts_but_no_replies(reason, is_violation):
    page = Page("wordpress", 2, errors=[ClientError(OTHER, "set", reason, 2)])
    assert len(violations(round_of("kill", page), ignore_timeouts=True)) == is_violation


@pytest.mark.parametrize(("began", "failure", "is_broken"), [(2, "500", False), (22, "", False), (22, "500", True)])
def test_the_wiki_is_broken_if_it_fails_in_the_last_phase(began, failure, is_broken):
    assert len(violations(round_of("kill", Page("mediawiki", began, failure=failure)))) == is_broken


def test_the_table_puts_the_servers_next_to_each_other():
    bad = Page("django", 0, seconds=2, failure="500", stale_values=3, is_logout=True, origin_reads=700)
    good = Page("django", 0, origin_reads=1)
    rounds = [round_of("cut", good, servers="memcached"), *[round_of("cut", bad, good, forwarded=60)] * 2]
    lines = table(summarise(rounds, ["django"])).splitlines()
    assert lines[0].startswith("Each cell is Kiln / memcached")
    cells = [cell.strip() for cell in lines[-1].strip("|").split("|")]
    assert cells == ["cut (2)", "Django", "4 / 1", "2 / 0", "2 / 0", "6 / 0", "2 / 0", "1,402 / 1", "60 % / 0 %"]


def test_only_older_versions_are_stale():
    assert count_stale({7: 2, 3: 2, 5: 2}, [1, 2, 3]) == 1


def test_no_object_is_read_while_it_is_written():
    catalogue, chance = Catalogue(4), random.Random(1)
    for _ in range(100):
        with catalogue.reading(2, chance) as before, catalogue.writing(chance) as (written, _):
            assert written not in before
            with catalogue.reading(3, chance) as during:
                assert written not in during


@pytest.mark.parametrize(
    "harm", [{"failure": "HTTP 500"}, {"is_logout": True}, {"stale_values": 1}, {"extra_origin_reads": 1}]
)
def test_a_restart_in_place_must_go_unnoticed(harm):
    assert violations(round_of("in-place", Page("django", 1.0, origin_reads=1))) == []
    assert len(violations(round_of("in-place", Page("django", 1.0, **harm)))) == 1
    assert violations(round_of("restart", Page("django", 1.0, **harm))) == []


def missed(play, application, kiln, memcached, rounds=2):
    """Returns the missed comparisons; ``kiln`` and ``memcached`` are the stale values and lost items of each round."""
    played = [
        replace(round_of(play, Page(application, 1.0, stale_values=stale), servers=servers), lost_items=lost)
        for servers, (stale, lost) in {"kiln": kiln, "memcached": memcached}.items()
    ]
    comparisons = compare(played * rounds, [application], 1.0)
    titles = [one.title for one in comparisons if one.is_missed]
    assert all(title in comparison_table(comparisons) for title in titles)
    return titles


@pytest.mark.parametrize(
    ("play", "application", "kiln", "memcached", "is_missed"),
    [
        ("restart", "wordpress", 40, 40, False),
        ("restart", "wordpress", 41, 40, True),
        ("kill", "wordpress", 1, 0, True),
        ("cut", "django", 1, 0, True),
        ("kill", "django", 26, 5, False),
        ("kill", "django", 27, 5, True),
    ],
)
def test_kiln_may_give_no_more_stale_values_than_memcached(play, application, kiln, memcached, is_missed):
    assert len(missed(play, application, (kiln, 0), (memcached, 0))) == is_missed


def test_a_crash_may_cost_a_tenth_more_items():
    assert missed("kill", "django", (0, 1650), (0, 1500)) == []
    assert missed("kill", "django", (0, 1651), (0, 1500)) == ["kill: Django's articles lost"]
    assert missed("cut", "django", (0, 1651), (0, 1500)) == []


def test_a_single_round_is_not_compared():
    assert missed("kill", "django", (100, 5000), (0, 1500), rounds=1) == []
    assert "not compared" in comparison_table([])
