"""The small sites in web/, and their users."""

import random
import signal
import sqlite3
import subprocess
import sys
from contextlib import closing

from blackbox.waiting import wait_until

from .catalogue import Catalogue, count_stale
from .fleets import ADDRESSES
from .records import Page
from .traffic import WEB, Application, Browser, WebServer, php_worker


class ObjectSite(Application):
    """A site that caches objects from its origin. Half of its writes set the cached object, and half delete it."""

    objects: int
    objects_per_page: int
    #: The share of pages that write an object.
    write_share: float
    catalogue: Catalogue
    #: The objects that were deleted from the cache in this round.
    deleted: set[int]

    def begin_round(self, number: int) -> None:
        self.deleted = set()
        super().begin_round(number)

    def read(self, browser: Browser, page: Page, chance: random.Random) -> str | None:
        """Requests a page of objects, and returns the user's name on it."""
        with self.catalogue.reading(self.objects_per_page, chance) as expected:
            report = browser.load(page, "/read", objects=",".join(map(str, expected)))
        page.stale_values = count_stale(expected, report["versions"])
        page.extra_origin_reads = max(0, page.origin_reads - len(self.deleted.intersection(expected)))
        return report.get("user")

    def write(self, browser: Browser, page: Page, chance: random.Random) -> None:
        with self.catalogue.writing(chance) as (number, version):
            # The site updates its origin before its cache, so the new version counts even if the page fails.
            self.catalogue.versions[number] = version
            command = chance.choice(["set", "delete"])
            if command == "delete":
                self.deleted.add(number)
            browser.load(page, "/write", object=number, version=version, command=command)


class Django(ObjectSite):
    """Django under gunicorn, with pymemcache, and with sessions in the cache."""

    name = "django"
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
        command = [sys.executable, "-m", "gunicorn", "--bind", "127.0.0.1:8100", "--workers", str(self.visitors)]
        command += ["--preload", "--no-control-socket", "--pythonpath", str(WEB), "django_site:application"]
        self.web_servers = [WebServer(command, 8100, self.directory)]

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

    def count_lost_items(self) -> int:
        return int(self.browsers[0][0].load(self.unrecorded_page(), "/census")["missing"])

    def reset_clients(self) -> None:
        """Replaces gunicorn's workers. This saves waiting for the 60 s during which pymemcache avoids a server."""
        wait_until(lambda: len(self._workers()) == self.visitors, "gunicorn has all its workers")
        previous = self._workers()
        self.web_servers[0].process.send_signal(signal.SIGHUP)
        wait_until(lambda: not self._workers() & previous, "gunicorn's previous workers have exited", 60)

    def _workers(self) -> set[bytes]:
        command = ["pgrep", "--parent", str(self.web_servers[0].process.pid)]
        return set(subprocess.run(command, stdout=subprocess.PIPE, check=False).stdout.split())

    def _log_in(self, browser: Browser, page: Page) -> None:
        browser.load(page, "/login", user=browser.name)
        browser.is_logged_in = True


class WordPressCache(ObjectSite):
    """pecl-memcache, called as WordPress's Memcached Object Cache calls it."""

    name = "wordpress"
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

    def warm(self) -> None:
        self.browsers[0][0].load(self.unrecorded_page(), "/read", objects=",".join(map(str, range(self.objects))))

    def visit(self, browser: Browser, page: Page, chance: random.Random) -> None:
        if chance.random() < self.write_share:
            self.write(browser, page, chance)
        else:
            self.read(browser, page, chance)

    def reset_clients(self) -> None:
        """Restarts the workers, in case the round is shorter than the 15 s during which they avoid a server."""
        for server in self.web_servers:
            server.stop()
            server.start()


class PhpSessions(Application):
    """PHP's sessions in php-memcached. Each page counts itself in the session."""

    name = "sessions"
    title = "PHP sessions"
    pages_per_second = 6
    users_per_visitor = 5

    def install(self) -> None:
        arguments = ["-d", "session.save_handler=memcached", "-d", f"session.save_path={','.join(ADDRESSES)}"]
        arguments.append(str(WEB / "sessions.php"))
        self.web_servers = [php_worker(8300 + number, self.directory, *arguments) for number in range(self.visitors)]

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
        browser.views = report["views"]

    def _log_in(self, browser: Browser, page: Page) -> None:
        browser.views = browser.load(page, "/login", user=browser.name)["views"]
        browser.is_logged_in = True
