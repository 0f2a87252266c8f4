"""A sample of what `make clients` runs: clients' own checks, through one node of a cluster."""

import os
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import bmemcached
import pymemcache.test
import pytest

import suites
from blackbox.cluster import Cluster
from blackbox.routes import Cache, Route
from blackbox.servers import LOGIN, REPOSITORY, Server
from suites.targets import OwnOptions

#: Stores 1,000 keys and reads them ten at a time; counts hits that were lost, and those with the value of another key.
#: Cache::Memcached::Fast expects hits in the order of the keys that it asked for.
PERL = r"""
use strict; use warnings; use Cache::Memcached::Fast;
my $cache = Cache::Memcached::Fast->new({servers => [$ARGV[0]], io_timeout => 10});
$cache->set("user:$_", "name$_") or die "not stored: user:$_" for 0 .. 999;
my ($lost, $wrong) = (0, 0);
for my $call (0 .. 99) {
    my @numbers = map { ($call + $_ * 100) % 1000 } 0 .. 9;
    my $hits = $cache->get_multi(map { "user:$_" } @numbers);
    for (@numbers) {
        my $value = $hits->{"user:$_"};
        if (!defined $value) { $lost++ } elsif ($value ne "name$_") { $wrong++ }
    }
}
print "$lost lost, $wrong wrong";
"""

FOLDER = Path(suites.__file__).parent
#: Each checks one client of the binary protocol, and takes a server and perhaps a login.
BINARY_CLIENTS = {
    "Dalli": ("ruby", FOLDER / "dalli.rb"),
    "libmemcached": (sys.executable, "-m", "suites.libmemcached_tools"),
    "php-memcached": ("php", FOLDER / "php_memcached.php"),
    "pylibmc": (sys.executable, "-m", "suites.pylibmc_binary"),
}
#: Where Debian has SASL's mechanisms: pylibmc brings a library that looks elsewhere.
SASL_PATH = ":".join(map(str, Path("/usr/lib").glob("*/sasl2")))

PLAIN_AND_LOGIN = [
    pytest.param(0, id="plain"),
    pytest.param(3, id="login", marks=pytest.mark.direct_only(reason="a near node logs in for its clients")),
]


@pytest.fixture(scope="module")
def cluster(users: Path, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """Of its four nodes the last wants a login."""
    key = tmp_path_factory.mktemp("cluster") / "key"
    key.write_text("0123456789abcdef" * 4 + "\n")
    key.chmod(0o600)
    with OwnOptions([*[((), {})] * 3, (("-Y", str(users)), {"login": LOGIN})], key) as running:
        yield running


@pytest.fixture
def cache(route: Route) -> Cache:
    return route("cluster")


def credentials(node: Server) -> list[str]:
    """The user and the password that a node wants, if any."""
    return node.login.decode().split(" ") if node.login else []


@pytest.mark.parametrize("node", range(3))
def test_perl_finds_each_value_under_its_key(cache: Cache, node: int) -> None:
    done = subprocess.run(
        ["perl", "-e", PERL, cache.nodes[node].name], capture_output=True, text=True, timeout=60, check=False
    )
    assert (done.returncode, done.stdout) == (0, "0 lost, 0 wrong"), done.stderr


def test_integration_tests_of_pymemcache(cluster: Cluster) -> None:
    folder = Path(pymemcache.test.__file__).parent
    where = ("--server=127.0.0.1", f"--port={cluster.nodes[0].port}")
    # One of its three clients, which share what they say.
    options = ("-q", "-p", "no:cacheprovider", "-k", "not PooledClient and not HashClientSingle and not test_tls")
    done = subprocess.run(
        [sys.executable, "-m", "pytest", *options, *where, "test_integration.py"],
        cwd=folder,
        capture_output=True,
        text=True,
        timeout=120,
        check=False,
    )
    assert done.returncode == 0, done.stdout[-3000:]
    assert " passed" in done.stdout


@pytest.mark.parametrize("node", PLAIN_AND_LOGIN)
@pytest.mark.parametrize("client", BINARY_CLIENTS)
def test_clients_of_the_binary_protocol(cache: Cache, client: str, node: int) -> None:
    server = cache.nodes[node]
    with server.connect() as connection:
        assert connection.ask_line(b"flush_all\r\n") == b"OK"
    done = subprocess.run(
        [*BINARY_CLIENTS[client], server.name, *credentials(server)],
        env=os.environ | {"PYTHONPATH": f"{REPOSITORY}/Tests/System/ClientTests", "SASL_PATH": SASL_PATH},
        capture_output=True,
        text=True,
        timeout=120,
        check=False,
    )
    verdicts = done.stdout.splitlines()
    assert done.returncode == 0, done.stderr
    assert [verdict for verdict in verdicts if not verdict.startswith("ok ")] == [f"1..{len(verdicts) - 1}"]


@pytest.mark.parametrize("node", PLAIN_AND_LOGIN)
def test_python_binary_memcached(cache: Cache, node: int) -> None:
    client = bmemcached.Client((cache.nodes[node].name,), *credentials(cache.nodes[node]))
    values = {f"b{number}": number for number in range(1000)}
    assert client.set_multi(values) == []
    assert client.get_multi(list(values)) == values
    value, unique = client.gets("b1")
    assert client.cas("b1", value + 1, unique) and not client.cas("b1", 0, unique)
    assert client.get("b1") == 2 and client.delete("b1") and client.get("b1") is None
    client.disconnect_all()
