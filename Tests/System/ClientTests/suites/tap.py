"""Checks that a script makes and prints, by the Test Anything Protocol."""

from collections.abc import Callable
from typing import Any


class Checks:
    """Counts checks; a context that ends with their number."""

    def __init__(self) -> None:
        self._count = 0

    def __enter__(self) -> "Checks":
        return self

    def __exit__(self, kind: type | None, *_: object) -> None:
        if kind is None:
            print(f"1..{self._count}")

    def __call__(self, name: str, ask: Callable[[], Any], expected: Any) -> None:
        """Compares what a call returns, or the name of what it raises."""
        self._count += 1
        try:
            found = ask()
        except Exception as error:  # Clients raise errors of many kinds, and each is an answer.
            found = type(error).__name__
        verdict = f"ok {self._count} - {name}"
        print(verdict if found == expected else f"not {verdict}: {found!r}", flush=True)
