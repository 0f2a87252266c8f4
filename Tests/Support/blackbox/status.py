"""Reads the findings of `kiln status`."""

from collections.abc import Callable
from typing import Any

from .cluster import Node
from .waiting import wait_until


def text_of(check: dict[str, Any]) -> str:
    return f"{check['level']} {check['topic']}: {check['finding']} {check['advice']} {check['command'] or ''}"


def findings(node: Node) -> list[str]:
    """Returns each finding as `LEVEL TOPIC: FINDING ADVICE COMMAND`."""
    return [text_of(check) for check in node.verb("status")["checks"]]


def await_finding(node: Node, *phrases: str, meanwhile: Callable[[], object] = lambda: None) -> str:
    """Waits for a finding that has all the phrases, and returns it."""

    def found() -> str:
        meanwhile()
        return next((text for text in findings(node) if all(phrase in text for phrase in phrases)), "")

    return wait_until(found, lambda: f"{phrases} in {findings(node)}", 90)
