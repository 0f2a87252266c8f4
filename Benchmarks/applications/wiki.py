"""Debian's MediaWiki on SQLite, with an anonymous reader and an editor."""

import html
import json
import os
import random
import re
import subprocess
from pathlib import Path
from typing import Any

from .catalogue import Catalogue, count_stale
from .records import Page
from .traffic import WEB, Application, Browser, PageFailed, php_worker

INSTALLATION = Path("/usr/share/mediawiki")
ARTICLES = 6
EDITOR = "Editor"
PASSWORD = "only for this private network"
#: The share of the editor's pages that are edits.
EDIT_SHARE = 0.1


class MediaWiki(Application):
    """MediaWiki with its own client, and with its main, message, parser and session caches on the servers."""

    name = "mediawiki"
    backed_up = ("wiki-{round}:MWSession:*",)
    title = "MediaWiki"
    pages_per_second = 2
    visitors = 2
    lesson = "/index.php"

    def install(self) -> None:
        self._catalogue = Catalogue(ARTICLES)
        self._has_articles = False
        command = ["php", str(INSTALLATION / "maintenance/install.php"), "--dbtype=sqlite", "--dbname=wiki"]
        command += [f"--dbpath={self.directory}", f"--confpath={self.directory}", "--skins=Vector", "--scriptpath=/"]
        command += ["--server=http://127.0.0.1", f"--pass={PASSWORD}", "Wiki", EDITOR]
        # The variable keeps the installer away from a wiki that this machine may have in /etc.
        environment = {**os.environ, "MW_CONFIG_FILE": str(self.directory / "LocalSettings.php")}
        done = subprocess.run(command, env=environment, capture_output=True, text=True, check=False)
        if done.returncode != 0:
            raise RuntimeError(f"MediaWiki's installer failed:\n{done.stdout}{done.stderr}")
        settings = str(WEB / "wiki_settings.php")
        self.web_servers = [
            php_worker(8400 + number, self.directory, "-t", str(INSTALLATION), MW_CONFIG_FILE=settings)
            for number in range(self.visitors)
        ]

    def warm(self) -> None:
        (reader,), (editor,) = self.browsers
        editor.name = EDITOR
        self._log_in(editor)
        for number in range(ARTICLES):
            if not self._has_articles:
                self._edit(editor, number, 0)
            self._view(reader, number)
        self._has_articles = True
        for browser in (reader, editor):
            self._take_query_count(browser)

    def visit(self, browser: Browser, page: Page, chance: random.Random) -> None:
        try:
            if browser.name == EDITOR and not browser.is_logged_in:
                self._log_in(browser)
            elif browser.name == EDITOR and chance.random() < EDIT_SHARE:
                with self._catalogue.writing(chance) as (number, version):
                    self._edit(browser, number, version)
                    self._catalogue.versions[number] = version
            else:
                with self._catalogue.reading(1, chance) as expected:
                    shown, user = self._view(browser, *expected)
                page.stale_values = count_stale(expected, [shown])
                browser.check_login(page, user)
        finally:
            page.origin_reads = self._take_query_count(browser)

    def _view(self, browser: Browser, number: int) -> tuple[int, str | None]:
        """Returns the article's version and the user's name."""
        body = self._fetch(browser, "/index.php", "GET", title=f"Article{number}")
        version = re.search(r"This is version (\d+)\.", body)
        if version is None:
            raise PageFailed("the page lacks its article")
        user = re.search(r'"wgUserName":"(\w+)"', body)
        return int(version[1]), user[1] if user else None

    def _log_in(self, browser: Browser) -> None:
        token = self._api(browser, "GET", "query", meta="tokens", type="login")["tokens"]["logintoken"]
        fields = {"username": EDITOR, "password": PASSWORD, "logintoken": token, "loginreturnurl": "http://127.0.0.1/"}
        result = self._api(browser, "POST", "clientlogin", **fields)
        if result["status"] != "PASS":
            raise PageFailed(f"login refused: {result.get('messagecode')}")
        browser.is_logged_in = True

    def _edit(self, browser: Browser, number: int, version: int) -> None:
        token = self._api(browser, "GET", "query", meta="tokens")["tokens"]["csrftoken"]
        text = f"This is version {version}. See [[Article{(number + 1) % ARTICLES}]]."
        result = self._api(browser, "POST", "edit", title=f"Article{number}", text=text, token=token)
        if result["result"] != "Success":
            raise PageFailed(f"edit refused: {result}")

    def _api(self, browser: Browser, method: str, action: str, **fields: object) -> dict[str, Any]:
        body = self._fetch(browser, "/api.php", method, action=action, format="json", **fields)
        try:
            reply: dict[str, dict[str, Any]] = json.loads(body)
        except ValueError:
            raise PageFailed(f"{action}: {body[:100]!r}") from None
        if "error" in reply:
            raise PageFailed(f"{action}: {reply['error']['code']}")
        return reply[action]

    def _fetch(self, browser: Browser, path: str, method: str, **fields: object) -> str:
        status, body = browser.request(path, method, **fields)
        if status != 200:
            exception = re.search(r"\w+(?:Exception|Error): [^<\n]{0,100}", html.unescape(body))
            raise PageFailed(f"HTTP {status}: {exception[0] if exception else 'no exception shown'}")
        return body

    def _take_query_count(self, browser: Browser) -> int:
        """Counts the SELECT statements that the browser's worker has logged since the previous call."""
        with (self.directory / f"queries-{browser.port}.log").open("a+b") as log:
            log.seek(0)
            count = log.read().count(b": SELECT ")
            log.truncate(0)
        return count
