"""Tests that what worked with the first release still has its name."""

from pathlib import Path

from names import all_names


def test_every_verb_option_statistic_metric_and_member_is_still_there() -> None:
    former = frozenset(Path(__file__).with_name("former_names.txt").read_text().splitlines())
    kinds = {name.split()[0] for name in former}
    assert kinds == {"verb", "option", "statistic", "metric", "json", "api"}
    assert sorted(former - all_names(former)) == []
