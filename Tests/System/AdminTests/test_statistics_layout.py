"""Tests that statistics and metrics keep the names, order, types and help texts of 0.3.0."""

from pathlib import Path

from statistics_layout import layouts


def test_later_releases_only_add_lines():
    former = Path(__file__).with_name("former_statistics.txt").read_text().splitlines()
    for layout in layouts():
        assert [line for line in layout if line in former] == former
