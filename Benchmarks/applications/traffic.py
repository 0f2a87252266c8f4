"""Web servers, browsers, and the visitors that request pages."""

import http.client
import json
import random
import signal
import sys
import threading
import time
from abc import ABC, abstractmethod
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from typing import Any, ClassVar
from urllib.parse import urlencode

from blackbox.waiting import wait_until

from .fleets import ADDRESSES
from .processes import accepts, start_process
from .records import Census, ClientError, Page

WEB = Path(__file__).with_name("web")
#: A page fails after this time. It is longer than gunicorn's limit of 30 s for a request.
PAGE_TIMEOUT_SECONDS = 40.0


class PageFailed(Exception):
    """The application did not deliver the page."""


class WebServer:
    """A process that serves HTTP. Its port is free because the network namespace is private."""

    def __init__(self, command: list[str], port: int, directory: Path, **variables: str) -> None:
        self.port = port
        self._command = command
        self._log = directory / f"web-{port}.log"
        self._variables = {"SITE_DIRECTORY": str(directory), **variables}

    def start(self, addresses: Sequence[str]) -> None:
        self.process = start_process(self._command, self._log, CACHE_SERVERS=",".join(addresses), **self._variables)
        wait_until(lambda: accepts(self.process, self.port, self._log), f"{self._command[0]} accepts connections", 60)

    def stop(self) -> None:
        if hasattr(self, "process"):
            self.process.terminate()
            self.process.wait()

    def replace_workers(self, addresses: Sequence[str]) -> None:
        """Replaces the processes that serve pages, and with them their cache clients."""
        self.stop()
        self.start(addresses)


class Gunicorn(WebServer):
    """Serves the `application` of a module in web/."""

    def __init__(self, module: str, workers: int, port: int, directory: Path) -> None:
        command = [sys.executable, "-m", "gunicorn", "--bind", f"127.0.0.1:{port}", "--workers", str(workers)]
        command += ["--preload", "--no-control-socket", "--pythonpath", str(WEB), f"{module}:application"]
        super().__init__(command, port, directory)
        self._worker_count = workers

    def replace_workers(self, addresses: Sequence[str]) -> None:
        wait_until(lambda: len(self._workers()) == self._worker_count, "gunicorn has all its workers")
        previous = self._workers()
        self.process.send_signal(signal.SIGHUP)
        wait_until(lambda: not self._workers() & previous, "gunicorn's previous workers have exited", 60)

    def _workers(self) -> set[str]:
        return set(Path(f"/proc/{self.process.pid}/task/{self.process.pid}/children").read_text().split())


def php_worker(port: int, directory: Path, *arguments: str, **variables: str) -> WebServer:
    """Returns one PHP process. Like a worker of PHP-FPM, it keeps persistent connections between requests."""
    return WebServer(["php", "-q", "-S", f"127.0.0.1:{port}", *arguments], port, directory, **variables)


class Browser:
    """One user's cookies."""

    def __init__(self, name: str, port: int, round_number: int) -> None:
        self.name = name
        self.is_logged_in = False
        #: The number of pages that the user's session or rate limit must have counted.
        self.views = 0
        self.port = port
        self._round_number = round_number
        self._cookies: dict[str, str] = {}

    def request(self, path: str, method: str = "GET", **fields: object) -> tuple[int, str]:
        """Returns the status and the body."""
        headers = {
            "Cookie": "; ".join(f"{name}={value}" for name, value in self._cookies.items()),
            "Content-Type": "application/x-www-form-urlencoded",
            "X-Round": str(self._round_number),
        }
        connection = http.client.HTTPConnection("127.0.0.1", self.port, timeout=PAGE_TIMEOUT_SECONDS)
        try:
            if method == "GET":
                connection.request(method, f"{path}?{urlencode(fields)}", headers=headers)
            else:
                connection.request(method, path, urlencode(fields), headers)
            response = connection.getresponse()
            body = response.read().decode(errors="replace")
        except (OSError, http.client.HTTPException) as error:
            raise PageFailed(f"no response: {error}") from error
        finally:
            connection.close()
        for cookie in response.headers.get_all("Set-Cookie", []):
            name, _, value = cookie.partition(";")[0].partition("=")
            self._cookies[name] = value
        return response.status, body

    def load(self, page: Page, path: str, **fields: object) -> dict[str, Any]:
        """Requests a page of one of the sites in web/, and records the report that these send as JSON."""
        status, body = self.request(path, "GET", **fields)
        try:
            report: dict[str, Any] = json.loads(body)
        except ValueError:
            raise PageFailed(f"HTTP {status}: {body[:100]!r}") from None
        page.origin_reads += report.get("origin_reads", 0)
        for error in report.get("errors", []):
            server = ADDRESSES.index(error["server"]) if error["server"] in ADDRESSES else None
            page.errors.append(ClientError(server, error["command"], error["reason"], error["began"], error["gave_up"]))
        if status != 200:
            raise PageFailed(report["failure"])
        return report

    def check_login(self, page: Page, shown_name: str | None) -> None:
        """Records a logout if the page did not recognise a user who had logged in."""
        if self.is_logged_in and shown_name != self.name:
            self.is_logged_in = False
            page.is_logout = True


class Application(ABC):
    """A site and the behaviour of its users."""

    name: ClassVar[str]
    title: ClassVar[str]
    pages_per_second: ClassVar[float]
    #: The number of pages that can be in progress at once.
    visitors: ClassVar[int] = 4
    users_per_visitor: ClassVar[int] = 1
    #: The page that reads the keys with the numbers `first` to `first + count`.
    lesson: ClassVar[str] = "/lesson"
    #: True if the client avoids a failed server on later pages, too.
    bans_servers: ClassVar[bool] = False
    #: The keys that the manual's recipes back up; `{round}` stands for the round's number.
    backed_up: ClassVar[tuple[str, ...]] = ()

    def __init__(self, directory: Path, addresses: Sequence[str] = ADDRESSES) -> None:
        self.directory = directory
        #: The client's servers, each as `host:port` or as the path of a Unix socket.
        self.addresses = addresses
        self.web_servers: list[WebServer] = []
        self.browsers: list[list[Browser]] = []

    @abstractmethod
    def install(self) -> None:
        """Creates the site's data, and fills `web_servers`."""

    @abstractmethod
    def warm(self) -> None:
        """Fills an empty cache and logs the users in."""

    @abstractmethod
    def visit(self, browser: Browser, page: Page, chance: random.Random) -> None:
        """Requests one page, and records what it showed."""

    def read_new_keys(self, first: int, count: int) -> None:
        """Reads keys that look like the application's own and do not exist, through its cache client."""
        Browser("Teacher", self.web_servers[0].port, 0).load(
            self.unrecorded_page(), self.lesson, first=first, count=count
        )

    def take_census(self) -> Census | None:
        """Compares the cached objects with the origin, if the application can list them."""
        return None

    def reset_clients(self) -> None:
        """Makes cache clients use all servers again, without waiting for the end of their bans."""
        if self.bans_servers:
            for server in self.web_servers:
                server.replace_workers(self.addresses)

    def start(self) -> None:
        self.directory.mkdir()
        self.install()
        for server in self.web_servers:
            server.start(self.addresses)

    def stop(self) -> None:
        for server in self.web_servers:
            server.stop()

    def begin_round(self, number: int) -> None:
        ports = [self.web_servers[visitor % len(self.web_servers)].port for visitor in range(self.visitors)]
        self.browsers = [
            [Browser(f"User{visitor}x{user}", port, number) for user in range(self.users_per_visitor)]
            for visitor, port in enumerate(ports)
        ]
        self.warm()

    def unrecorded_page(self) -> Page:
        return Page(self.name, time.monotonic())


@contextmanager
def visiting(applications: Sequence[Application], load: float, seed: str, pages: list[Page]) -> Iterator[None]:
    """Requests pages of all applications during the block, and waits for the last ones after it."""
    stop = threading.Event()

    def keep_visiting(application: Application, visitor: int) -> None:
        chance = random.Random(f"{seed} {application.name} {visitor}")
        interval = application.visitors / (application.pages_per_second * load)
        pause = chance.uniform(0, interval)
        while not stop.wait(pause):
            browser = chance.choice(application.browsers[visitor])
            page = Page(application.name, time.monotonic(), user=browser.name)
            try:
                application.visit(browser, page, chance)
            except PageFailed as failure:
                page.failure = str(failure)
            page.seconds = time.monotonic() - page.began
            pages.append(page)
            pause = max(0.0, chance.uniform(0.5, 1.5) * interval - page.seconds)

    visitors = [(application, visitor) for application in applications for visitor in range(application.visitors)]
    with ThreadPoolExecutor(len(visitors)) as threads:
        running = [threads.submit(keep_visiting, *visitor) for visitor in visitors]
        try:
            yield
        finally:
            stop.set()
    for visitor in running:
        visitor.result()
