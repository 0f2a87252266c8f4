"""Tests how the scripts in Benchmarks judge their figures: which targets are met, and what follows from a miss."""

import argparse
import json
import subprocess
import sys
from pathlib import Path

import pytest

BENCHMARKS = Path(__file__).resolve().parents[3] / "Benchmarks"
sys.path.append(str(BENCHMARKS))

from common.builds import compare_builds  # noqa: E402
from common.targets import Verdict, at_least, at_most, conclude, holds, shown  # noqa: E402


def missed(verdicts: list[Verdict]) -> list[str]:
    """The figures that make a run fail."""
    return [one.figure for one in verdicts if not one.is_reached]


@pytest.mark.parametrize("script", sorted(BENCHMARKS.glob("[PS]*/*.py")), ids=lambda script: script.stem)
def test_every_script_takes_the_common_options(script: Path) -> None:
    done = subprocess.run([sys.executable, str(script), "--help"], capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    assert "--json FILE" in done.stdout and "--ours" in done.stdout


@pytest.mark.parametrize(("value", "status"), [(0.6, 0), (0.59, 1), (None, 1)])
def test_a_missed_target_fails_the_run(
    value: float | None, status: int, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    verdict = at_least("ratio", value, 0.6)
    file = tmp_path / "figures.json"
    with pytest.raises(SystemExit) as end:
        conclude("some", argparse.Namespace(json=file), {"ratio": value}, [verdict])
    assert end.value.code == status
    output = capsys.readouterr().out
    assert ("MISSED" in output) == (status == 1)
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


@pytest.mark.parametrize(("former", "misses"), [("old", ["set, ours / former"]), (None, [])])
def test_a_cost_may_grow_by_one_percent_over_the_former_build(former: str | None, misses: list[str]) -> None:
    costs = {"old": {"hit": 1000.0, "set": 1000.0}, "new": {"hit": 1009.0, "set": 1011.0}}
    figures, verdicts = compare_builds("cost", argparse.Namespace(ours="new", former=former), costs.__getitem__)
    assert figures["ours"] == costs["new"] and missed(verdicts) == misses
