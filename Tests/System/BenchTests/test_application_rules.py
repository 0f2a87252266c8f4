"""Tests how `make apps` counts pages and judges rounds, without running an application."""

import random
import sys
from dataclasses import replace
from pathlib import Path

import pytest

sys.path.append(str(Path(__file__).resolve().parents[3] / "Benchmarks"))

from applications.__main__ import parse_options, plan
from applications.catalogue import Catalogue, count_stale
from applications.comparisons import compare
from applications.failovers import jobs_of, lines_of
from applications.records import ClientError, Outage, Page, Round
from applications.reports import report_on
from applications.tables import comparison_table, summarise, table
from applications.verdicts import RULES
from applications.ways import haproxy_settings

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
    bad.is_counter_reset = True
    good = Page("django", 0, origin_reads=1)
    ours = replace(round_of("cut", bad, good, forwarded=60), stale_objects={"django": 4, "oslo": 9})
    rounds = [round_of("cut", good, servers="memcached"), ours, ours]
    lines = table(summarise(rounds, ["django"])).splitlines()
    assert lines[0].startswith("Each cell is Kiln / memcached")
    cells = [cell.strip() for cell in lines[-1].strip("|").split("|")]
    assert cells[:2] == ["cut (2)", "Django"]
    assert cells[2:] == ["4 / 1", "2 / 0", "2 / 0", "6 / 0", "8 / 0", "2 / 0", "2 / 0", "1,402 / 1", "60 % / 0 %"]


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
    "harm",
    [{"failure": "500"}, {"is_logout": True}, {"stale_values": 1}, {"extra_origin_reads": 1}, {"is_counter_reset": 1}],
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


def report(rounds):
    return report_on(rounds, sorted({page.application for played in rounds for page in played.pages}), 1.0, False)


def with_logouts(play, count, application="django", servers="kiln", **fields):
    pages = [Page(application, 1.0, is_logout=True)] * count
    return replace(round_of(play, Page("django", 1.0), *pages, servers=servers), **fields)


@pytest.mark.parametrize(
    ("play", "logouts", "rounds", "fields", "is_missed"),
    [
        ("cut", 12, 6, {}, False),
        ("cut", 13, 6, {}, True),
        ("pause", 6, 6, {}, False),
        ("pause", 7, 6, {}, True),
        ("pause", 7, 5, {}, False),
        ("pause", 7, 6, {"application": "ruby"}, False),
        ("pause", 7, 6, {"way": "near"}, False),
        ("pause", 7, 6, {"servers": "memcached"}, False),
        ("kill", 100, 6, {}, False),
    ],
)
def test_cuts_and_pauses_may_cost_few_logouts_with_a_server_list(play, logouts, rounds, fields, is_missed):
    played = [with_logouts(play, count, **fields) for count in [logouts] + [0] * (rounds - 1)]
    assert len(report(played).missed) == is_missed


@pytest.mark.parametrize(("logouts", "is_missed"), [((1, 5, 1), False), ((1, 0, 2), True)])
def test_the_third_pause_may_cost_no_more_than_the_first(logouts, is_missed):
    rounds = [with_logouts("pause-again", count, outage_count=n) for n, count in enumerate(logouts, 1)]
    assert len(report(rounds * 2).missed) == is_missed


@pytest.mark.parametrize(("play", "lost", "is_missed"), [("cut", 15, False), ("cut", 16, True), ("kill", 1500, False)])
def test_nearly_all_unchanged_items_must_return(play, lost, is_missed):
    played = with_logouts(play, 0, unchanged_items=1500, unchanged_items_lost=lost)
    assert len(report([played] * 6).missed) == is_missed


@pytest.mark.parametrize(("kiln", "memcached", "is_missed"), [(0, 0, False), (2, 2, False), (1, 0, True)])
def test_a_stall_may_cost_no_more_sessions_than_on_memcached(kiln, memcached, is_missed):
    rounds = [with_logouts("stall", kiln, "ruby"), with_logouts("stall", memcached, "ruby", "memcached")]
    assert len(report(rounds * 2).missed) == is_missed


@pytest.mark.parametrize(
    ("way", "play", "command", "gave_up", "cause", "is_missed"),
    [
        ("near", "kill", "delete", True, "delete", True),
        ("near", "pause", "set", True, "set", True),
        ("near", "pause", "add", True, "other", False),
        ("near", "kill", "set", False, None, False),
        ("near", "near-kill", "set", True, "set", False),
        ("haproxy", "kill", "delete", True, "delete", False),
    ],
)
def test_no_client_may_give_up_the_near_node_over_a_write(way, play, command, gave_up, cause, is_missed):
    page = Page("wordpress", 2.0, errors=[ClientError(None, command, TIMEOUT, 2.0, gave_up)])
    result = report([replace(round_of(play, page), way=way)])
    assert len(result.missed) == is_missed
    assert result.rows[0].given_up == {name: name == cause for name in ("set", "delete", "other")}
    assert ("No client gave up" not in result.tables) == gave_up


@pytest.mark.parametrize(("users", "is_missed"), [(["0", "0", "0"], False), (["0", "1"], True)])
def test_a_kill_of_the_near_node_may_log_out_one_in_twenty_users(users, is_missed):
    pages = [Page("ruby", 1.0, user=str(number)) for number in range(20)] * 2
    pages += [Page("ruby", 2.0, user=user, is_logout=True) for user in users]
    result = report([replace(round_of("near-kill", *pages), way="near")] * 5)
    assert len(result.missed) == is_missed
    assert f" {len(set(users))} of 20 " in result.tables


def test_each_play_runs_only_where_it_applies(monkeypatch):
    monkeypatch.setattr(sys, "argv", ["apps", "--plays=cut:6,pause-again:4,near-kill:1"])
    monkeypatch.setattr("signal.signal", lambda *_: None)
    rounds = {}
    for job in plan(parse_options()):
        rounds.setdefault((job.play, job.way, job.servers), []).append(list(job.rounds))
    setups = [("list", "kiln"), ("list", "memcached"), ("haproxy", "kiln"), ("near", "kiln")]
    expected = {(play, *setup): [[0, 1, 2], [3, 4, 5]] for play in ("cut", "pause-again") for setup in setups}
    assert rounds == expected | {("near-kill", "near", "kiln"): [[0]]}


def test_only_repeated_pauses_share_servers_with_the_fast_failover(monkeypatch):
    monkeypatch.setattr("signal.signal", lambda *_: None)

    def rounds(failover):
        return [(job.failover, job.play, list(job.rounds)) for job in jobs_of(failover, [])]

    plays = ("kill", "pause", "cut")
    single = [("fast", play, [number]) for play in plays for number in (0, 1)]
    assert rounds("fast") == [*single, ("fast", "pause-again", [0, 1, 2])]
    assert rounds("patient") == [("patient", play, [0, 1]) for play in plays]


def test_the_failover_table_names_the_harmed_applications():
    banned = Page("oslo", 0, stale_values=3, errors=[ClientError(None, "delete", "timeout", 0, gave_up=True)])
    rows = summarise([round_of("cut", banned, Page("django", 0))], ["django", "oslo"])
    assert lines_of("cut", rows) == [["cut", 2, 1, 3, 0, 0, 0, 0], ["- python-memcached", 1, 1, 3, 0, 0, 0, 0]]


def test_haproxy_gets_the_manuals_settings():
    settings = haproxy_settings()
    assert "option httpchk GET /readyz" in settings and settings.endswith(" 10.77.0.3:11211\n")


@pytest.mark.parametrize(
    ("way", "backups", "page", "is_missed"),
    [
        ("near", "recipes", Page("ruby", 1), False),
        ("near", "recipes", Page("ruby", 1, is_logout=True), True),
        ("near", "all", Page("ruby", 1, stale_values=1), True),
        ("near", "none", Page("ruby", 1, is_logout=True), False),
        ("list", "recipes", Page("oslo", 1, stale_values=1), True),
        ("list", "recipes", Page("ruby", 1, stale_values=1, is_logout=True), False),
        ("list", "all", Page("oslo", 1, stale_values=1), False),
    ],
)
def test_backups_allow_no_logout_and_no_stale_value(way, backups, page, is_missed):
    played = replace(round_of("pause", page), way=way, backups=backups)
    assert bool(report_on([played], [page.application], 1, False).missed) == is_missed


def with_failures(count, servers="kiln", way="list"):
    return replace(round_of("pause", *[Page("sessions", 1.0, failure="500")] * count, servers=servers), way=way)


@pytest.mark.parametrize("way", ["list", "haproxy", "near"])
@pytest.mark.parametrize(
    ("kiln", "memcached", "is_missed"), [(0, 0, False), (1, 0, True), (18, 9, False), (19, 9, True)]
)
def test_kiln_may_fail_no_more_pages_than_memcached_beyond_chance(way, kiln, memcached, is_missed):
    control = [with_failures(memcached, "memcached")] * 2
    result = report_on([with_failures(kiln, way=way)] * 2, ["sessions"], 1, False, control)
    assert [title.partition(": ")[2] for title in result.missed] == ["pause: failed pages of PHP sessions"] * is_missed


def test_each_limit_that_was_not_judged_is_named():
    def not_judged(rounds, control_rounds, ignore_timeouts=False, **fields):
        played, control = replace(with_logouts("pause", 0), **fields), with_logouts("pause", 0, servers="memcached")
        result = report_on([played] * rounds, ["django"], 1, ignore_timeouts, [control] * control_rounds)
        return [text.rpartition(": ")[2] for text in result.not_judged]

    assert not_judged(6, 6) == not_judged(2, 2, way="near", backups="recipes") == []
    assert not_judged(2, 2) == ["needs 6 rounds"]
    assert not_judged(6, 0) == ["need 2 rounds on both kinds of server"]
    assert not_judged(2, 2, way="near") == ["needs --backups recipes"]
    assert not_judged(6, 6, ignore_timeouts=True) == ["--ignore-timeouts is given"]
