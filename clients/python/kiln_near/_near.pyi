"""The types of the C extension, _near.c."""

from collections.abc import Callable
from typing import Any

ASK: object

class Region:
    def __init__(self, path: str, user: str | None = None, password: str | None = None) -> None: ...
    def boot_id(self) -> int: ...
    def state(self) -> int: ...

class Reader:
    def _read_from(
        self,
        region: Region | None,
        prefix: bytes,
        allows_unicode: bool,
        deserialize: Callable[..., Any] | None,
        is_pickled: bool,
        ignores_errors: bool,
        /,
    ) -> None: ...
    def _restrict_to(self, boot_id: int, /) -> None: ...
    def read_near(self, key: str | bytes, default: Any = None, /) -> Any: ...
    def get(self, key: str | bytes, default: Any = None) -> Any: ...

def has_input(descriptor: int, is_tls: bool, /) -> bool: ...
