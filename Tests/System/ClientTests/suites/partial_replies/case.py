"""Cuts one reply to one client object, and checks what the library reports then and afterwards."""

import asyncio
import time

from blackbox.wire import Connection

from .cuts import Cut, Ending
from .driver import Driver
from .relay import Relay, Trial

#: The timeout for libraries that have none by default, if the reply is delayed.
TIMEOUT_SECONDS = 1.0
#: Outlasts the longest ban, which is 60 s in pymemcache's HashClient.
RECOVERY_SECONDS = 75.0
#: The pause between attempts to use a client whose server is banned. It exceeds libmemcached's ban of 2 to 3 s,
#: which each attempt renews in pylibmc's binary protocol.
PAUSE_SECONDS = 4.0
#: A busy machine can make a client time out on a reply that is completed at once, or before the reply begins.
ATTEMPTS = 5
#: The counters' values. They are far apart, because a library that repeats an `incr` skips a number.
COUNTERS = {"visits": 1000, "orders": 2000}
MOST_REPETITIONS = 5


class UnsafeError(Exception):
    """Says what a library did wrong."""


class Case:
    def __init__(self, cut: Cut, driver: Driver, relay: Relay, node: Connection):
        self.cut = cut
        self._driver = driver
        self._relay = relay
        self._node = node
        self._rounds = 0

    async def finding(self) -> str | None:
        """Returns what the library did wrong, or None."""
        if failures := await self._wait_until_usable():
            raise RuntimeError(f"the client does not work even before a reply is cut: {failures}")
        try:
            for _ in range(ATTEMPTS):
                was_cut, result = await self._try()
                if was_cut and (self.cut.ending is not Ending.COMPLETED or self._is_success(result)):
                    return None
        except UnsafeError as error:
            return str(error)
        if not was_cut:
            raise RuntimeError(f"the relay did not see the marked command, which returned: {result}")
        return f"does not accept the completed reply: {result}"

    def _is_success(self, result: str) -> bool:
        return result == "yes" if self.cut.verb == "set" else not result.startswith("failed")

    async def _try(self) -> tuple[bool, str]:
        """Returns whether the marked command's reply was cut, and the command's result."""
        async with self._driver.turn:
            trial, key = self._relay.mark(self.cut)
            result = await self._call(self.cut.verb, key)
            trial.returned.set()
            was_cut = trial.has_begun
            self._check_result(trial, result)
            failures = await self._probe()
        if failures and trial.is_connection_reused:
            raise UnsafeError(f"keeps the connection, and later commands fail: {failures}")
        if failures and (failures := await self._wait_until_usable()):
            raise UnsafeError(f"still fails after {RECOVERY_SECONDS:.0f} s: {failures}")
        return was_cut, result

    def _check_result(self, trial: Trial, result: str) -> None:
        if result in ("yes", "no") and not trial.is_answered:
            meaning = "success" if result == "yes" else "not found" if self.cut.verb == "delete" else "not stored"
            raise UnsafeError(f"reports {meaning} without a complete reply")

    async def _wait_until_usable(self) -> list[str]:
        """Returns the commands that still fail after any ban has passed."""
        deadline = None
        while True:
            async with self._driver.turn:
                deadline = deadline or time.monotonic() + RECOVERY_SECONDS
                is_last = time.monotonic() > deadline
                failures = await self._probe()
            if not failures or is_last:
                return failures
            await asyncio.sleep(PAUSE_SECONDS)

    async def _probe(self) -> list[str]:
        """Runs commands whose replies are known, on new keys. Returns those that failed; a wrong result is raised."""
        self._rounds += 1
        prefix = f"{self._relay.key_prefix}{self._rounds}-"
        for name, value in {"lock": "held", "text": prefix, **COUNTERS}.items():
            assert self._node.set(f"{prefix}{name}".encode(), str(value).encode()) == b"STORED"
        counts = {name: [f"value {at + 1 + n}" for n in range(MOST_REPETITIONS)] for name, at in COUNTERS.items()}
        # If replies are shifted by one, the second `add` gets the reply to `set`.
        commands = [
            ("add", "lock", ["no", "unclear"]),
            ("set", "page", ["yes"]),
            ("add", "lock", ["no", "unclear"]),
            *(("incr", name, expected) for name, expected in counts.items()),
            ("get", "text", [f"value {prefix}"]),
        ]
        failures = []
        for verb, name, expected in commands:
            result = await self._call(verb, prefix + name)
            if result in expected:
                continue
            if result.startswith("value") or (verb, result) == ("add", "yes"):
                raise UnsafeError(f"a later `{verb} {name}` returns `{result}` instead of `{expected[0]}`")
            failures.append(f"{verb}: {result}")
        return failures

    async def _call(self, verb: str, key: str) -> str:
        return await self._driver.call(self._relay.address, verb, key, TIMEOUT_SECONDS if self.cut.needs_timeout else 0)
