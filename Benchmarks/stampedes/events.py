"""What happens to a running application's key. Each function returns one figure."""

import asyncio
import statistics
from collections.abc import Awaitable, Callable

from .application import Application, Link

Event = Callable[[Application, Link], Awaitable[float]]

#: Kiln learns from the first fills of a pattern, so the first rounds are not counted.
WARM_UP_ROUNDS = 2
EXPIRIES = 4
ROUNDS = 5
#: The rounds of two edits, with fast and with slow queries.
EDITS, SLOW_EDITS = 20, 6
EDIT_GAP_SECONDS = 0.05
SLOW_READ_SECONDS = 0.1


async def delete(application: Application, editor: Link) -> None:
    await editor.ask(f"delete {application.cache_key}".encode())


def bursts(starts: list[float], gap: float) -> list[int]:
    """Returns the sizes of the groups of times that are less than `gap` apart."""
    sizes: list[int] = []
    for previous, start in zip([float("-inf"), *starts], starts, strict=False):
        if start - previous >= gap:
            sizes.append(0)
        sizes[-1] += 1
    return sizes


async def expiries(application: Application, _: Link) -> float:
    """Returns the mean number of queries for an expiry."""
    wanted = WARM_UP_ROUNDS + EXPIRIES
    async with asyncio.timeout(2 * wanted * (application.ttl + application.query_seconds)):
        # A burst is complete once the next one has started.
        while len(sizes := bursts(application.query_starts, application.ttl / 3)) <= wanted:
            await asyncio.sleep(0.1)
    return statistics.mean(sizes[WARM_UP_ROUNDS:wanted])


async def queries_after(application: Application, cause: Callable[[int], Awaitable[None]]) -> float:
    counts = []
    await asyncio.sleep(1 + application.query_seconds)
    for number in range(WARM_UP_ROUNDS + ROUNDS):
        application.query_starts.clear()
        await cause(number)
        await asyncio.sleep(1 + 2 * application.query_seconds)
        counts.append(len(application.query_starts))
    return statistics.mean(counts[WARM_UP_ROUNDS:])


async def deletes(application: Application, editor: Link) -> float:
    """Returns the mean number of queries for a delete."""
    return await queries_after(application, lambda _: delete(application, editor))


async def new_keys(application: Application, _: Link) -> float:
    """Returns the mean number of queries when all clients turn to a key that has never been read."""
    name = application.key

    async def publish(number: int) -> None:
        application.key = f"{name}:{1000 + number}"

    return await queries_after(application, publish)


async def edits(application: Application, editor: Link) -> float:
    """Changes the row twice and deletes its key each time. Returns the percentage of rounds that end stale."""
    stale = []
    await asyncio.sleep(1 + application.query_seconds)
    for _ in range(WARM_UP_ROUNDS + (EDITS if application.query_seconds < 0.5 else SLOW_EDITS)):
        for pause in (EDIT_GAP_SECONDS, 0.2 + 3 * application.query_seconds):
            application.version += 1
            await delete(application, editor)
            await asyncio.sleep(pause)
        stale.append(await editor.version_of(application.cache_key) not in (None, application.version))
    return 100 * statistics.mean(stale[WARM_UP_ROUNDS:])


async def slow_reads(application: Application) -> float:
    await asyncio.sleep(3)
    application.read_seconds.clear()
    await asyncio.sleep(5)
    return 100 * statistics.mean(seconds > SLOW_READ_SECONDS for seconds in application.read_seconds)


async def absence(application: Application, _: Link) -> float:
    """Turns from a page that is stored to one of the same pattern that never is. Returns the slow reads in percent."""
    await asyncio.sleep(1)
    application.key, application.verb = f"{application.key}404", ""
    return await slow_reads(application)


async def churn(application: Application, editor: Link) -> float:
    """Deletes the key faster than it can be filled. Returns the slow reads in percent."""
    await asyncio.sleep(1)
    share = asyncio.create_task(slow_reads(application))
    while not share.done():
        await delete(application, editor)
        await asyncio.sleep(EDIT_GAP_SECONDS)
    return share.result()
