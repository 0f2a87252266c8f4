"""Fixtures of all black-box suites: the server under test, the reference, and what a protected server needs."""

import socket
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from blackbox import forwarded
from blackbox.certificates import Authority, tls_options
from blackbox.cluster import Cluster
from blackbox.network import isolate_this_process, reason_to_skip
from blackbox.recommended import RecommendedCluster
from blackbox.routes import Cache, NearCaches, Route
from blackbox.servers import LOGIN, Server, failed_assertions, kiln_binary, kind_under_test
from blackbox.timing import IDLE, LOADED, Timing

#: The default flags of a server: small, with one loop.
DEFAULT_FLAGS = ("-m", "64", "-t", "1")
#: The cases of the fixture `route`. A run against memcached, or over a forwarder, has only the direct one.
ROUTES = [pytest.param("direct", id=pytest.HIDDEN_PARAM)]
if kind_under_test() == "kiln" and not forwarded.is_asked_for():
    ROUTES.append(pytest.param("near", marks=pytest.mark.near))


def pytest_configure(config: pytest.Config) -> None:
    if hasattr(config, "workerinput"):
        isolate_this_process()


def _is_omitted(item: pytest.Item) -> bool:
    """Timed tests have no near case, because the shared clusters would keep the machine from being idle."""
    marks = {mark.name for mark in item.iter_markers()}
    return "near" in marks and bool(marks & {"direct_only", "timed"})


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Applies the marks about near cases, and marks the other tests whose file, function or case is a quick test."""
    items[:] = [item for item in items if not _is_omitted(item)]
    quick = set(Path(__file__).with_name("quick-tests.txt").read_text().splitlines())
    for item in items:
        if item.get_closest_marker("near"):
            if fault := item.get_closest_marker("xfail_near"):
                item.add_marker(pytest.mark.xfail(strict=True, **fault.kwargs))
        elif quick & {item.nodeid, item.nodeid.partition("[")[0], item.nodeid.partition("::")[0]}:
            item.add_marker(pytest.mark.quick)


def pytest_sessionstart(session: pytest.Session) -> None:
    if kind_under_test() == "kiln" and not kiln_binary().exists():
        raise pytest.UsageError(
            f"no server at {kiln_binary()}: run `make build`, name one with KILN_BINARY, "
            "or check the suites against memcached with KILN_TEST_SERVER=memcached"
        )


@pytest.hookimpl(wrapper=True)
def pytest_runtest_teardown() -> Iterator[None]:
    """Fails a test if a server died of an assertion, which a test that allows misses or kills nodes would not notice."""
    try:
        yield
    finally:
        found = failed_assertions.copy()
        failed_assertions.clear()
    assert not found, f"a server died: {found}"


def pytest_report_header(config: pytest.Config) -> str:
    return f"server under test: {kind_under_test()}{', over TLS and with a login' * forwarded.is_asked_for()}"


@pytest.fixture(params=[LOADED, pytest.param(IDLE, marks=pytest.mark.timed)], ids=str)
def timing(request: pytest.FixtureRequest) -> Timing:
    """Runs a test twice: for its behaviour on any machine, and for its latencies on an idle one."""
    return request.param


@pytest.fixture(scope="session")
def recommended() -> type[RecommendedCluster]:
    """Starts a cluster from the files of `kiln init`. Use it unless the test is about another setup."""
    if reason := reason_to_skip():
        pytest.skip(reason)
    return RecommendedCluster


@pytest.fixture(scope="session")
def near_caches(recommended: type[RecommendedCluster]) -> Iterator[NearCaches]:
    """The clusters that the near cases share."""
    with closing(NearCaches()) as caches:
        yield caches


@pytest.fixture(params=ROUTES)
def route(request: pytest.FixtureRequest) -> Iterator[Route]:
    """Runs a test twice: directly against its own servers, and through the near nodes of `kiln init`.

    `route(direct, *settings)` returns the test's `Cache`. The direct case uses `direct`: a function that starts a
    server or cluster, or the name of such a fixture. The near case adds `settings` to the description of `kiln init`.
    """
    with ExitStack() as checks:

        def reach(direct: str | Callable[[], Server | Cluster], *settings: str) -> Cache:
            if request.param == "direct":
                return Cache(request.getfixturevalue(direct) if isinstance(direct, str) else direct())
            cache = request.getfixturevalue("near_caches").get(settings)
            checks.callback(cache.check_alive)
            return cache

        yield reach


@pytest.fixture
def cache(route: Route) -> Cache:
    """An empty cache with the default settings, by each route. A module that needs settings overrides it."""
    return route("clean_server")


@pytest.fixture
def endpoint(cache: Cache) -> Server:
    """The node of `cache` for a test that needs only one."""
    return cache.nodes[0]


@pytest.fixture
def closed_address() -> Iterator[str]:
    """An address that refuses connections."""
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        yield f"127.0.0.1:{unused.getsockname()[1]}"


@pytest.fixture(scope="session")
def authority(tmp_path_factory: pytest.TempPathFactory) -> Authority:
    return Authority(tmp_path_factory.mktemp("authority"))


@pytest.fixture(scope="session")
def identity(authority: Authority) -> tuple[Path, Path]:
    """A server's certificate and key."""
    return authority.sign("server")


@pytest.fixture(scope="session")
def users(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A file of accounts that lets ``LOGIN`` in."""
    file = tmp_path_factory.mktemp("accounts") / "users"
    file.write_bytes(LOGIN.replace(b" ", b":", 1) + b"\n")
    file.chmod(0o600)
    return file


@pytest.fixture(scope="session")
def launch(request: pytest.FixtureRequest) -> Callable[..., Server]:
    """Starts the server under test with some flags; suites that want it protected have a fixture of that name."""
    if not forwarded.is_asked_for():
        return partial(Server, kind_under_test())
    authority, identity, users = map(request.getfixturevalue, ("authority", "identity", "users"))
    flags = (*tls_options(identity), "-Y", str(users))
    return partial(forwarded.ForwardedServer, authority.certificate, LOGIN, kind_under_test(), *flags)


@pytest.fixture(scope="module")
def server(launch: Callable[..., Server]) -> Iterator[Server]:
    """The server under test, shared by one test module; a crash fails the module's last test."""
    with launch(*DEFAULT_FLAGS) as running:
        yield running
        assert running.is_running(), f"the server died: {running.log()[-2000:]}"


@pytest.fixture
def clean_server(server: Server) -> Server:
    """The module's server, emptied."""
    with server.connect() as connection:
        assert connection.ask_line(b"flush_all\r\n") == b"OK"
    return server


@pytest.fixture(scope="module")
def reference() -> Iterator[Server]:
    """Debian's memcached."""
    with Server("memcached", *DEFAULT_FLAGS) as running:
        yield running


@pytest.fixture
def start_server(launch: Callable[..., Server]) -> Iterator[Callable[..., Server]]:
    """Starts servers of the kind under test with flags of the test's own; stops them after it."""
    running: list[Server] = []

    def start(*flags: str, **options: Any) -> Server:
        running.append(launch(*flags, **options))
        return running[-1]

    yield start
    for one in running:
        one.stop()
