"""The steps of year.py on plain processes. ReleaseTests/test_year_under_systemd.py runs them with the package."""

from pathlib import Path

import pytest

from blackbox.timing import LOADED
from year import KINDS, running_year

#: The most important steps that test_routine.py lacks or runs without visitors.
SHORT_KINDS = ("add_node", "remove_node", "reboot_node", "reboot_all", "cut_power", "change_setting", "change_key")


@pytest.mark.alone
def test_a_short_year(tmp_path: Path) -> None:
    with running_year(tmp_path, 1, LOADED) as year:
        assert set(year.live(SHORT_KINDS, len(SHORT_KINDS))) == set(SHORT_KINDS)


@pytest.mark.timed
@pytest.mark.parametrize("seed", [1, 2, 3, 4])
def test_a_year(tmp_path: Path, seed: int) -> None:
    with running_year(tmp_path, seed) as year:
        assert set(year.live(KINDS, 40)) == set(KINDS)


@pytest.mark.timed
def test_a_starved_cluster_recovers_whole(tmp_path: Path) -> None:
    with running_year(tmp_path, 1) as year:
        year.take("starve")
