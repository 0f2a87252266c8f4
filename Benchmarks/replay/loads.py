"""The applications whose pages are recorded and replayed."""

from dataclasses import dataclass
from pathlib import Path

from applications.sites import Django, PhpSessions, WordPressCache
from applications.traffic import Application
from applications.wiki import MediaWiki

from .recording import RECORDINGS


@dataclass(frozen=True)
class Load:
    """An application of `make apps`, and how much of it is recorded and replayed."""

    application: type[Application]
    title: str
    #: The length of the recording. Django's is not repeated in a default run, because that would make its rarely read
    #: objects popular. The other applications read all their objects within a few hundred pages.
    recorded_pages: int
    #: The pages that are replayed before the measurement.
    warm_up_pages: int
    #: The pages of all application machines together.
    pages_per_second: int
    #: The time for which pages are requested before the recording starts.
    settling_seconds: float = 1.0
    #: True if the client keeps its connections from one page to the next.
    is_persistent: bool = False
    #: False for the load that was chosen because it suits Kiln badly.
    has_target: bool = True

    @property
    def file(self) -> Path:
        return RECORDINGS / f"{self.application.name}.txt.xz"

    @property
    def backed_up(self) -> list[str]:
        """The keys that the manual's recipes back up."""
        return [pattern.format(round=0) for pattern in self.application.backed_up]


LOADS = {
    load.application.name: load
    for load in (
        # For 11 s after its installation, MediaWiki distrusts what it has cached, and writes it again on every page.
        Load(MediaWiki, "MediaWiki", 400, warm_up_pages=800, pages_per_second=40, settling_seconds=20),
        Load(Django, "Django", 15_000, warm_up_pages=12_000, pages_per_second=100),
        Load(WordPressCache, "WordPress", 2400, warm_up_pages=1200, pages_per_second=40, is_persistent=True),
        Load(PhpSessions, "PHP sessions", 1000, warm_up_pages=500, pages_per_second=100, has_target=False),
    )
}
