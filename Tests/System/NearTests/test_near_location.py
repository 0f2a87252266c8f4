"""Django's backend uses the near node only if it belongs to the cache that LOCATION names."""

import secrets
import subprocess

import pytest
from django.core.cache.backends.memcached import PyMemcacheCache

from blackbox.cluster import Cluster, Node
from blackbox.near import NearNode
from blackbox.servers import kiln_binary
from blackbox.waiting import wait_until
from near_tools import ServingNearNode, is_serving


@pytest.fixture
def make(package, near, monkeypatch):
    from kiln_near.django import NearCache

    monkeypatch.setenv("KILN_NEAR", str(near.path))
    return lambda location, **options: NearCache(location, {"OPTIONS": {"timeout": 20, **options}})


@pytest.fixture(scope="module")
def other_owner():
    with Cluster([1]) as cluster:
        yield cluster.nodes[0]


def plain(location):
    return PyMemcacheCache(location, {"OPTIONS": {"timeout": 20}})


def pin(cache, owner, key, value):
    """Stores a value, and waits until the cache reads it from shared memory."""
    cache.set(key, value)
    owner.verb(f"hotkeys pin :1:{key} copies=1")
    wait_until(lambda: cache.get(key) == value == cache._cache.read_near(f":1:{key}"), "a copy is shared", 30)


@pytest.mark.parametrize("is_named", [False, True])
@pytest.mark.parametrize("kind", ["other_owner", "server", "reference"])
def test_another_cache_is_neither_read_nor_written_through_the_near_node(
    make, near, owner, request, caplog, kind, is_named
):
    key, location = f"{kind}-{is_named}", request.getfixturevalue(kind).name
    ours, theirs = make(owner.name), make(location, **({"path": str(near.path)} if is_named else {}))
    pin(ours, owner, key, "ours")
    assert theirs.get(key) is None and theirs.get_many([key]) == {} and not theirs._cache.is_near
    theirs.set(key, "theirs")
    assert plain(location).get(key) == theirs.get(key) == "theirs"
    theirs.clear()
    assert plain(location).get(key) is None and ours.get(key) == "ours"
    assert is_named or caplog.text.count(f"is not at {location}") == 1


def test_the_plain_client_ignores_another_clusters_near_node(make, near, owner, other_owner) -> None:
    from kiln_near import Client

    pin(make(owner.name), owner, "plain", "ours")
    ours, theirs = (Client(near.path, [node.name], timeout=20) for node in (owner, other_owner))
    assert ours.get(":1:plain") and ours.is_near
    assert theirs.get(":1:plain") is None and not theirs.is_near


def test_a_near_node_that_moves_to_another_cluster_is_dropped(make, owner, other_owner, tmp_path, monkeypatch):
    path = tmp_path / "near.sock"
    monkeypatch.setenv("KILN_NEAR", str(path))
    cache = make(owner.name)
    with ServingNearNode(owner, path):
        pin(cache, owner, "moved", "ours")
    with ServingNearNode(other_owner, path):
        pin(make(f"unix:{path}"), other_owner, "moved", "theirs")
        assert cache.get("moved") == "ours"
        cache.set("moved", "ours again")
        assert plain(owner.name).get("moved") == "ours again"


def test_a_location_that_is_down_is_recognized_as_a_member(make, near, owner):
    with Node(
        "-t", "1", "--node-name", "down", "--weight", "0", "--peer-listen", "127.0.0.1:0", "--join", owner.peer
    ) as down:
        through_near = make(f"unix:{near.path}")._cache
        wait_until(lambda: down.name.encode() in through_near.raw_command("kiln members", "END\r\n"), "it joins")
        down.kill()
        make(down.name).set("while-down", 1)
    assert plain(owner.name).get("while-down") == 1


def test_an_unknown_location_that_is_down_is_an_error(make, start_server):
    stopped = start_server("-t", "1")
    stopped.stop()
    with pytest.raises(ConnectionRefusedError):
        make(stopped.name).set("k", 1)


def test_independent_servers_share_the_keys_as_with_pymemcache(make, clean_server, reference):
    location = f"{clean_server.name};{reference.name}"
    cache, values = make(location), {f"key{number}": number for number in range(60)}
    assert cache.set_many(values) == []
    assert plain(location).get_many(values) == cache.get_many(values) == values
    assert 0 < len(plain(reference.name).get_many(values)) < 60
    assert [cache.incr(key) for key in values] == list(range(1, 61))
    cache.delete_many(list(values)[:30])
    assert len(plain(location).get_many(values)) == 30
    cache.clear()
    assert plain(location).get_many(values) == {}


def test_an_account_without_the_stats_right_uses_the_near_node(make, tmp_path, monkeypatch):
    (tmp_path / "password").write_text("secret\n")
    (tmp_path / "password").chmod(0o600)
    users, key, path = tmp_path / "users", tmp_path / "key", tmp_path / "near.sock"
    words = [kiln_binary(), "auth", "hash", "shop", "--prefix", ":", "--password-file", tmp_path / "password"]
    users.write_bytes(subprocess.run(words, capture_output=True, check=True, timeout=60).stdout)
    users.chmod(0o600)
    key.write_text(secrets.token_hex(32))
    key.chmod(0o600)
    monkeypatch.setenv("KILN_NEAR", str(path))
    monkeypatch.setenv("KILN_AUTH_FILE", str(users))
    flags, login = ("-t", "1", "--peer-listen", "127.0.0.1:0", "--cluster-key-file", str(key)), b"shop secret"
    with (
        Node(*flags, "--data-dir", str(tmp_path / "ours"), login=login) as ours,
        Node(*flags, "--data-dir", str(tmp_path / "theirs"), login=login) as theirs,
        NearNode(ours.name, path, "--account", "shop", "--password-file", tmp_path / "password"),
    ):
        wait_until(lambda: is_serving(path, login), "the near node serves", 30)
        cache = make(ours.name, user="shop", password="secret")
        wait_until(lambda: cache._cache.is_near, "the near node is used", 60)
        assert not make(theirs.name, user="shop", password="secret")._cache.is_near


def test_pool_options_need_use_pooling_as_with_pymemcache(make, owner):
    assert make(owner.name, max_pool_size=-1).get("absent") is None
    with pytest.raises(ValueError, match="max_pool_size"):
        make(owner.name, max_pool_size=-1, use_pooling=True).get("absent")


def test_a_standalone_server_at_the_named_path_is_another_cache(make, start_server, clean_server, tmp_path):
    path = tmp_path / "other.sock"
    start_server("-t", "1", unix_socket=path)
    make(clean_server.name, path=str(path)).set("k", 1)
    assert plain(clean_server.name).get("k") == 1
    assert plain(f"unix:{path}").get("k") is None


def test_threads_that_warn_together_log_once(package, monkeypatch):
    from kiln_near import _health

    logged = []

    def log(_, message):
        logged.append(message)
        if len(logged) == 1:
            # Another thread runs while the first one writes to the log.
            _health.warn_once(message)

    monkeypatch.setattr(_health._logger, "warning", log)
    _health.warn_once("one reason")
    assert logged == ["one reason"]
    for number in range(2 * _health.WARNING_LIMIT):
        _health.warn_once(f"reason {number}")
    assert len(_health._warned) <= _health.WARNING_LIMIT
