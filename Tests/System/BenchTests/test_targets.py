"""Tests how the scripts in Benchmarks judge their figures: which targets are met, and what follows from a miss."""

import argparse
import json
import subprocess
import sys
from pathlib import Path

import pytest

BENCHMARKS = Path(__file__).resolve().parents[3] / "Benchmarks"
sys.path += [str(BENCHMARKS), str(BENCHMARKS / "Scenarios")]

import crowd  # noqa: E402
import hot_verify  # noqa: E402
import hotspot  # noqa: E402
import overload  # noqa: E402
from common.targets import KnownMiss, Verdict, at_least, at_most, conclude, holds, shown  # noqa: E402


def missed(verdicts: list[Verdict]) -> list[str]:
    """The figures that make a run fail."""
    return [one.figure for one in verdicts if not one.passes]


@pytest.mark.parametrize("script", sorted(BENCHMARKS.glob("[PS]*/*.py")), ids=lambda script: script.stem)
def test_every_script_takes_what_make_bench_gives_it(script: Path) -> None:
    done = subprocess.run([sys.executable, str(script), "--help"], capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    assert "--json FILE" in done.stdout and "--ours" in done.stdout


@pytest.mark.parametrize(("value", "status"), [(0.6, 0), (0.49, 0), (0.44, 1), (None, 1)])
def test_a_known_miss_fails_a_run_only_where_it_got_worse(
    value: float | None, status: int, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    verdict = at_least("ratio", value, 0.6, KnownMiss("forwarding costs", floor=0.45))
    file = tmp_path / "figures.json"
    with pytest.raises(SystemExit) as end:
        conclude("some", argparse.Namespace(json=file), {"ratio": value}, [verdict])
    assert end.value.code == status
    output = capsys.readouterr().out
    assert ("forwarding costs" in output) == (value == 0.49), "a miss is shown with its reason"
    document = json.loads(output.splitlines()[-1])
    assert document == json.loads(file.read_text())
    assert document["passed"] == (status == 0)
    assert document["results"]["figures"] == {"ratio": value}


def test_bounds_belong_to_what_they_allow() -> None:
    assert missed([at_least("a", 4.0, 4), at_most("b", 4.0, 4), holds("c", True)]) == []
    assert missed([at_least("a", 3.9, 4), at_most("b", 4.1, 4), holds("c", False)]) == ["a", "b", "c"]
    assert missed([at_least("a", None, 4), at_most("b", None, 4)]) == ["a", "b"], "what is not known is not met"


def test_figures_are_shown_without_needless_digits() -> None:
    expected = {"1,096.4": 1096.4, "100": 100, "0": 0, "0.49": 0.4897, "unknown": None, "yes": True}
    assert [shown(value) for value in expected.values()] == list(expected)


def crowd_rows() -> list[tuple[str, int, dict[str, float]]]:
    """Rates that meet every target."""
    best = {"memcached, hashed": 100.0, "memcached, sticky": 400.0, "memcached, any": 300.0}
    best |= {"Kiln, sticky": 900.0, "Kiln, any": 300.0, "Kiln, owner": 100.0}
    return [(name, depth, dict(best)) for name, _, _, depths in crowd.LOADS for depth in depths]


@pytest.mark.parametrize(
    ("row", "way", "rate", "figure"),
    [
        (0, "memcached, hashed", 226, "one key, depth 1: sticky / hashed"),
        (0, "memcached, sticky", 901, "one key, depth 1: sticky / sticky"),
        (0, "memcached, any", 334, "one key, depth 1: any / any"),
        (1, "memcached, hashed", 226, "one key, depth 16: sticky / hashed"),
        (2, "memcached, hashed", 751, "Zipf 1.3 over 20,000 keys, depth 1: sticky / hashed"),
    ],
)
def test_each_target_of_a_crowd_is_judged(row: int, way: str, rate: float, figure: str) -> None:
    rows = crowd_rows()
    assert missed(crowd.judge(rows)) == []
    rows[row][2][way] = rate
    assert missed(crowd.judge(rows)) == [figure]


def test_private_copies_are_shown_as_they_are_asked() -> None:
    lines = crowd.table(crowd_rows()).splitlines()
    assert lines[0].endswith("| sticky / hashed | any / hashed | sticky / sticky | any / sticky | any / any |")
    assert lines[2].endswith("| 9.00 | 3.00 | 2.25 | 0.75 | 1.00 |")


def test_a_crowd_has_to_be_balanced_in_each_round() -> None:
    answers = [("balanced", 0.3), ("balanced", 1.1), ("unbalanced", None), ("unknown", None), ("balanced", 1.0)]
    rounds = [{"balance": {"verdict": verdict, "seconds_to_balance": seconds}} for verdict, seconds in answers]
    assert [one.passes for one in hotspot.judge(rounds)] == [True, False, False, False, True]


def test_writes_are_judged_where_the_clients_node_was_spared() -> None:
    def parts(longest: float = 560.5, violations: int = 0, suspended: int = 1) -> dict[str, hot_verify.Part]:
        took = [[3.0, 10.9, 222.6, 12.0], [2.0, 9.0, 200.0, longest]]
        return {
            "spared": hot_verify.Part(writes_took=took, suspended=suspended),
            "anywhere": hot_verify.Part(writes_took=[[2.9, 27.2, 490.5, 4995.5]], violations=violations),
        }

    assert missed(hot_verify.judge(parts())) == []
    assert missed(hot_verify.judge(parts(longest=601))) == ["longest write of clients whose node was spared, in ms"]
    assert missed(hot_verify.judge(parts(violations=1))) == ["reads older than the last acknowledged write"]
    assert missed(hot_verify.judge(parts(suspended=0))) == ["rounds that met a silent holder"]
    assert "only those of `spared` have a target" in hot_verify.table(parts())


def test_only_answers_in_time_are_goodput() -> None:
    histogram = [[50_000_000, 10], [104_000_000, 5], [106_000_000, 85]]
    run = {
        "requests": 100,
        "errors": 3,
        "seconds": 2.0,
        "generator": {"lag_p99_ns": 5_000_000},
        "operations": [{"latency_from_send_ns": {"histogram": histogram}}],
    }
    found = overload.goodput(run, limit_ms=100)
    assert found == {"answered": 50, "in_time": 7.5, "errors": 3, "generator_late_ms": 5}
    assert missed(overload.judge({"in_time": 9.0}, found, [])) == []
    expected = ["answered in time, as a part of the peak", "suspicions, deaths and new coordinators"]
    assert missed(overload.judge({"in_time": 10.0}, found, ["n1 is suspected"])) == expected
