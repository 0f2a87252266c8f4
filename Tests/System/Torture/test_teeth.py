"""Tests which violations count as proof that torture has found a broken promise."""

import re
from pathlib import Path

import pytest

from teeth import SWITCHES, shows
from violations import Kind, Violation, kinds_in, kinds_line

SOURCES = Path(__file__).resolve().parents[3] / "Sources/Node/NodeTransport/UnsafeSwitches.swift"
#: Switches that break no promise.
HARMLESS = {"forgive-at-once", "former-protocol", "few-versions", "follow-quickly", "force-flash", "small-ledger"}


def found(*kinds: Kind) -> str:
    """Returns the output of a run that has found such violations."""
    violations = [Violation(kind, "key", "for some reason", []) for kind in kinds]
    return "\n".join(["key: for some reason", kinds_line(violations), f"{len(kinds)} violations; seed 7"])


def test_each_switch_of_a_node_has_a_row() -> None:
    assert set(re.findall(r'\("([a-z-]+)", \.', SOURCES.read_text())) == set(SWITCHES) | HARMLESS


def test_a_run_tells_the_kinds_of_its_violations() -> None:
    assert kinds_in(found(Kind.DEATH, Kind.STALE_READ, Kind.DEATH)) == {Kind.DEATH, Kind.STALE_READ}
    assert kinds_in("every answer is explained") == set()


@pytest.mark.parametrize("switch", SWITCHES)
def test_only_what_comes_of_a_switch_counts(switch: str) -> None:
    for kind in Kind:
        assert shows(switch, found(kind)) == (kind in SWITCHES[switch].kinds)
    assert shows(switch, found(Kind.DEATH, *SWITCHES[switch].kinds))
    assert not shows(switch, found(Kind.DEATH, Kind.NOT_HEALED)), "nodes that fall over prove nothing"
