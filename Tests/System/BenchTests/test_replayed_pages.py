"""Tests how the benchmark of pages records, plans and judges, without a server or a network."""

import itertools
import socket
import sys
from collections import Counter
from pathlib import Path

import pytest

sys.path.append(str(Path(__file__).resolve().parents[3] / "Benchmarks"))

from replay.loads import LOADS
from replay.plan import PlannedPage, first_items, plan
from replay.proxy import Stream, Unsupported, exchange
from replay.recording import Call, Page, read_recording, write_recording
from replay.results import Result
from replay.runs import Run, parse_output
from replay.verdicts import judge, targets


def pages(*texts: str) -> list[Page]:
    """Returns pages on one connection, from calls that are separated by commas."""
    return [[Call.parse(f"0 {call}") for call in text.split(", ")] for text in texts]


def recorded(request: bytes, reply: bytes) -> str:
    (application, client), (memcached, server) = socket.socketpair(), socket.socketpair()
    with application, client, memcached, server:
        application.sendall(request)
        memcached.sendall(reply)
        stream = Stream(client)
        call, passed_on = exchange(stream.line(), stream, Stream(server))
        assert (memcached.recv(1000), passed_on) == (request, reply)
    return str(call)


@pytest.mark.parametrize(
    ("sent", "reply", "line"),
    [
        (b"get a b c\r\n", b"VALUE a 0 5\r\nEND\r\n\r\nVALUE c 1 0\r\n\r\nEND\r\n", "0 get a=5 b=- c=0"),
        (b"gets a=b\r\n", b"VALUE a=b 0 1 77\r\nx\r\nEND\r\n", "0 gets a=b=1"),
        (b"cas a 4 30 2 77\r\n\r\n\r\n", b"STORED\r\n", "0 cas a=2 30"),
        (b"set a 0 9999999999 1\r\nx\r\n", b"STORED\r\n", "0 set a=1 2592000"),
        (b"touch a -60\r\n", b"TOUCHED\r\n", "0 touch a=- -60"),
        (b"incr a 5\r\n", b"12\r\n", "0 incr a=2 5"),
        (b"delete a\r\n", b"NOT_FOUND\r\n", "0 delete a=-"),
    ],
)
def test_the_proxy_records_a_call_and_passes_it_on(sent: bytes, reply: bytes, line: str) -> None:
    assert recorded(sent, reply) == line == str(Call.parse(line))


@pytest.mark.parametrize(
    ("sent", "reply"),
    [(b"delete a noreply\r\n", b""), (b"mg a v\r\n", b"EN\r\n"), (b"get a\r\n", b"SERVER_ERROR busy\r\n")],
)
def test_the_proxy_refuses_what_it_cannot_record(sent: bytes, reply: bytes) -> None:
    with pytest.raises(Unsupported):
        recorded(sent, reply)


def test_a_recording_is_read_as_it_was_written(tmp_path: Path) -> None:
    recording = pages("get a=5 b=-, add b=7 60, close", "delete a=-")
    write_recording(tmp_path / "file", recording)
    assert read_recording(tmp_path / "file") == recording


def test_mediawikis_recording_has_the_stated_length() -> None:
    assert len(read_recording(LOADS["mediawiki"].file)) == LOADS["mediawiki"].recorded_pages


def test_only_items_that_the_recording_found_are_stored_first() -> None:
    assert first_items(pages("get a=5 b=-, set b=7 0, set c=1 0", "get a=6 b=7 c=1")) == {"a": 5}


@pytest.mark.parametrize(
    ("recording", "repeated"),
    [
        ("get a=5, set a=5 0", "get a=5, set a=5 0"),
        ("get new=-, add new=7 0, get new=7", "get new:1=-, add new:1=7 0, get new:1=7"),
        ("get a=5, delete a=-", "get a=-, set a=5 0, delete a=-"),
        ("add lock=1 10, touch lock=- -60", "add lock=1 10, touch lock=- -60"),
        ("get a=5, add a=9 0", "get a=5, add a=9 0"),
    ],
)
def test_a_repeated_page_stays_plausible(recording: str, repeated: str) -> None:
    assert [page.calls for page in itertools.islice(plan(pages(recording), 4), 2)] == pages(recording, repeated)


def test_every_plan_uses_all_machines_in_the_same_order() -> None:
    one, other = ([page.machine for page in itertools.islice(plan(pages("get a=1"), 4), 40)] for _ in range(2))
    assert one == other and set(one) == {0, 1, 2, 3}


def run_of(output: str) -> Run:
    (calls,) = pages("get a=5 b=5, set a=5 0, close")
    return Run(*parse_output([PlannedPage(0, calls)], output), packets=10)


def result_of(round_trip_ms: float = 0.25, hits: int = 2) -> Result:
    ours = run_of(f"300000 100000 1 {hits}\n600000 0 1 0\n100000 0 0 0\n3000000")
    theirs = run_of("3000000 2000000 2 2\n900000 0 1 0\n100000 0 0 0\n1000000")
    counts = [Counter(server_writes=1, copy_reads=2), Counter(server_reads=2, server_writes=1)]
    return Result.of([[ours], [theirs]], counts, [round_trip_ms])


def test_a_pages_time_is_divided_between_connections_reads_and_writes() -> None:
    result = result_of()
    assert (result.median_ms.ratio, result.cpu_ms.ratio) == pytest.approx((0.25, 3))
    assert (result.ours.connections_ms, result.ours.reads_ms, result.ours.writes_ms) == pytest.approx((0.2, 0.2, 0.6))
    assert (result.ours.server_keys, result.theirs.server_keys, result.ours.reads) == (1, 3, 2)


def test_incomplete_output_of_the_replayer_is_an_error() -> None:
    with pytest.raises(ValueError, match="1 of 3 calls"):
        run_of("1 0 1 1\n5")


@pytest.mark.parametrize(
    ("ratios", "missed"),
    [((0.5, 1.2, 0.3), []), ((0.6, 0.7, 0.3), ["a"]), ((0.2, 0.2, 1.3), ["c"]), ((0.6, 0.6, 0.7), ["a", "b"])],
)
def test_two_applications_must_gain_and_the_third_may_lose(ratios: tuple[float, ...], missed: list[str]) -> None:
    assert [one.figure[0] for one in targets(dict(zip("abc", ratios, strict=True))) if not one.is_reached] == missed


@pytest.mark.parametrize(("round_trip_ms", "hits", "misses"), [(0.25, 2, 0), (0.4, 2, 1), (0.1, 2, 1), (0.25, 1, 1)])
def test_a_wrong_round_trip_or_a_lost_item_fails_the_run(round_trip_ms: float, hits: int, misses: int) -> None:
    verdicts = judge({LOADS["sessions"]: {0.25: result_of(round_trip_ms, hits)}})
    assert sum(not one.is_reached for one in verdicts) == misses


def test_too_few_pairs_fail_the_run() -> None:
    verdicts = judge({load: {0.25: result_of()} for load in LOADS.values()})
    assert [one.figure for one in verdicts if not one.is_reached] == ["pairs of runs"]
