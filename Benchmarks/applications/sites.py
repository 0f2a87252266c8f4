"""The small sites in web/, and their users."""

import random
import sqlite3
from contextlib import closing
from typing import Any

from .catalogue import Catalogue, count_stale
from .records import Census, Page
from .traffic import WEB, Application, Browser, Gunicorn, PageFailed, WebServer, php_worker

#: On a busy machine a client can time out during a census.
CENSUS_ATTEMPTS = 3


class ObjectSite(Application):
    """A site that caches objects from its origin. Half of its writes set the cached object, and half delete it."""

    bans_servers = True
    objects: int
    objects_per_page: int
    #: The share of pages that write an object.
    write_share: float
    catalogue: Catalogue
    #: The objects that were deleted from the cache in this round.
    deleted: set[int]
    #: The objects that were read or written in this round.
    touched: set[int]

    def begin_round(self, number: int) -> None:
        self.deleted, self.touched = set(), set()
        super().begin_round(number)

    def warm(self) -> None:
        page = self.unrecorded_page()
        self.browsers[0][0].load(page, "/read", objects=",".join(map(str, range(self.objects))))
        if page.errors:
            raise PageFailed(f"{self.title}: {page.errors[0]}")

    def visit(self, browser: Browser, page: Page, chance: random.Random) -> None:
        if chance.random() < self.write_share:
            self.write(browser, page, chance)
        else:
            self.read(browser, page, chance)

    def take_census(self) -> Census:
        versions = self._cached_versions()
        missing = {number for number, version in enumerate(versions) if version is None}
        stale = {
            number
            for number, (cached, current) in enumerate(zip(versions, self.catalogue.versions, strict=True))
            if cached is not None and cached < current
        }
        return Census(missing, stale, set(range(self.objects)) - self.touched)

    def _cached_versions(self) -> list[int | None]:
        for _ in range(CENSUS_ATTEMPTS):
            page = self.unrecorded_page()
            report = self.browsers[0][0].load(page, "/census", size=self.objects)
            if not page.errors:
                return list(report["versions"])
            self.reset_clients()
        raise PageFailed(f"the census of {self.title} failed: {page.errors[0]}")

    def read(self, browser: Browser, page: Page, chance: random.Random) -> str | None:
        """Requests a page of objects, and returns the user's name on it."""
        with self.catalogue.reading(self.objects_per_page, chance) as expected:
            self.touched.update(expected)
            report = browser.load(page, "/read", objects=",".join(map(str, expected)))
        page.stale_values = count_stale(expected, report["versions"])
        page.extra_origin_reads = max(0, page.origin_reads - len(self.deleted.intersection(expected)))
        return report.get("user")

    def write(self, browser: Browser, page: Page, chance: random.Random) -> None:
        with self.catalogue.writing(chance) as (number, version):
            # The site updates its origin before its cache, so the new version counts even if the page fails.
            self.catalogue.versions[number] = version
            self.touched.add(number)
            command = chance.choice(["set", "delete"])
            if command == "delete":
                self.deleted.add(number)
            browser.load(page, "/write", object=number, version=version, command=command)


class Django(ObjectSite):
    """Django under gunicorn, with pymemcache, and with sessions in the cache."""

    name = "django"
    backed_up = (":1:django.contrib.sessions.cache*",)
    title = "Django"
    pages_per_second = 10
    users_per_visitor = 5
    objects = 5000
    objects_per_page = 4
    write_share = 0.05  # With four objects and a session on a page, 1 % of the requests are writes.

    def install(self) -> None:
        self.catalogue = Catalogue(self.objects)
        with closing(sqlite3.connect(self.directory / "origin.sqlite")) as database, database:
            database.execute("PRAGMA journal_mode = WAL")
            database.execute("CREATE TABLE article (id INTEGER PRIMARY KEY, version INTEGER, text TEXT)")
            database.executemany("INSERT INTO article VALUES (?, 0, ?)", ((n, "x" * 500) for n in range(self.objects)))
        self.web_servers = [Gunicorn("django_site", self.visitors, 8100, self.directory)]

    def warm(self) -> None:
        self.browsers[0][0].load(self.unrecorded_page(), "/warm")
        for browsers in self.browsers:
            for browser in browsers:
                self._log_in(browser, self.unrecorded_page())

    def visit(self, browser: Browser, page: Page, chance: random.Random) -> None:
        if not browser.is_logged_in:
            self._log_in(browser, page)
        elif chance.random() < self.write_share:
            self.write(browser, page, chance)
        else:
            browser.check_login(page, self.read(browser, page, chance))

    @staticmethod
    def key(number: int) -> str:
        """Returns the key of an article."""
        return f":1:article:{number}"

    def _log_in(self, browser: Browser, page: Page) -> None:
        browser.load(page, "/login", user=browser.name)
        browser.is_logged_in = True


class WordPressCache(ObjectSite):
    """pecl-memcache, called as WordPress's Memcached Object Cache calls it."""

    name = "wordpress"
    backed_up = ("wp:{round}:flush_number*",)
    title = "pecl-memcache"
    pages_per_second = 4
    objects = 500
    objects_per_page = 30
    write_share = 0.25

    def install(self) -> None:
        self.catalogue = Catalogue(self.objects)
        (self.directory / "origin").write_bytes(bytes(4 * self.objects))
        script = str(WEB / "object_cache.php")
        self.web_servers = [php_worker(8200 + number, self.directory, script) for number in range(self.visitors)]


class OsloCache(ObjectSite):
    """python-memcached with the settings of oslo.cache: a timeout of 1 s, and a ban of five minutes."""

    name = "oslo"
    title = "python-memcached"
    pages_per_second = 8
    objects = 300
    objects_per_page = 4
    write_share = 0.25

    def install(self) -> None:
        self.catalogue = Catalogue(self.objects)
        (self.directory / "origin").write_bytes(bytes(4 * self.objects))
        self.web_servers = [Gunicorn("oslo_site", self.visitors, 8500, self.directory)]


class SessionSite(Application):
    """A site that counts each page in its user's session."""

    def warm(self) -> None:
        for browsers in self.browsers:
            for browser in browsers:
                self._log_in(browser, self.unrecorded_page())

    def visit(self, browser: Browser, page: Page, chance: random.Random) -> None:
        if not browser.is_logged_in:
            self._log_in(browser, page)
            return
        report = browser.load(page, "/view")
        browser.check_login(page, report["user"])
        page.stale_values = int(browser.is_logged_in and report["views"] <= browser.views)
        self._record_views(browser, report)

    def _log_in(self, browser: Browser, page: Page) -> None:
        self._record_views(browser, browser.load(page, "/login", user=browser.name))
        browser.is_logged_in = True

    def _record_views(self, browser: Browser, report: dict[str, Any]) -> None:
        if not report.get("is_saved", True):
            raise PageFailed("the session was not saved")
        browser.views = report["views"]


class PhpSessions(SessionSite):
    """PHP's sessions in php-memcached."""

    name = "sessions"
    backed_up = ("memc.sess.key.*",)
    title = "PHP sessions"
    pages_per_second = 6
    users_per_visitor = 5

    def install(self) -> None:
        arguments = ["-d", "session.save_handler=memcached", "-d", f"session.save_path={','.join(self.addresses)}"]
        arguments.append(str(WEB / "sessions.php"))
        self.web_servers = [php_worker(8300 + number, self.directory, *arguments) for number in range(self.visitors)]


class RubySessions(SessionSite):
    """Rack's sessions in Dalli."""

    name = "ruby"
    backed_up = ("rack:session:*",)
    title = "Dalli sessions"
    pages_per_second = 8
    users_per_visitor = 8
    bans_servers = True

    def install(self) -> None:
        ports = range(8600, 8600 + self.visitors)
        self.web_servers = [
            WebServer(["ruby", str(WEB / "rack_site.rb"), str(port)], port, self.directory) for port in ports
        ]

    def reset_clients(self) -> None:
        """Replaces only the clients, because Ruby starts slowly."""
        for server in self.web_servers:
            Browser("Operator", server.port, 0).load(self.unrecorded_page(), "/reset")


class RateLimiter(Application):
    """A counter for each user, in pymemcache."""

    name = "limiter"
    backed_up = ("LIMITER/*",)
    title = "rate limiter"
    pages_per_second = 5
    users_per_visitor = 5

    def install(self) -> None:
        self.web_servers = [Gunicorn("limiter_site", self.visitors, 8700, self.directory)]

    def warm(self) -> None:
        for browsers in self.browsers:
            for browser in browsers:
                browser.views = self._count(browser, self.unrecorded_page())

    def visit(self, browser: Browser, page: Page, chance: random.Random) -> None:
        views = self._count(browser, page)
        page.is_counter_reset = views <= browser.views
        browser.views = views

    def reset_clients(self) -> None:
        """Replaces the workers. The client avoids a failed server if it has several."""
        self.web_servers[0].replace_workers(self.addresses)

    def _count(self, browser: Browser, page: Page) -> int:
        return int(browser.load(page, "/view", user=browser.name)["views"])
