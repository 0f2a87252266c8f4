"""No account learns or changes a key that it may not read or write, by any command or admin page."""

import base64
import http.client
import re
from collections.abc import Iterator

import pytest

from blackbox import binary
from blackbox.cluster import Node
from blackbox.guests import PASSWORD, SecureCluster, ask, store
from blackbox.waiting import wait_until
from blackbox.wire import Connection, ServerClosed

#: A session of the account `shop`. A reply must not have its ID, unless the request had it.
ID = b"q7w1e9r3"
KEY, VALUE = b"shop:" + ID + b":data", b"the cart"
RIGHTS = ["read", "write", "delete", "flush", "stats", "near"]
ACCOUNTS = {
    "shop": "prefix=shop:",
    "plain": "",
    "app": ",".join(RIGHTS),
    "blog": ",".join(RIGHTS) + " prefix=blog:",
    "trusted": "read,stats prefix=",
    **{right: right for right in RIGHTS},
    # These may use all keys, so only the right decides.
    **{f"all-{right}": f"{right} prefix=" for right in ("stats", "near")},
}
STRANGERS = [name for name in ACCOUNTS if name not in ("shop", "trusted")]

KEYED = [
    *("get KEY", "gets KEY", "get other KEY", "gat 1 KEY", "gats 1 KEY", "touch KEY -1", "delete KEY"),
    *(f"{verb} KEY 0 0 1\r\nx" for verb in ("set", "add", "replace", "append", "prepend")),
    *("cas KEY 0 0 1 1\r\nx", "incr KEY 1", "decr KEY 1", "mg KEY v", "mg KEY T-1", "me KEY", "ms KEY 1\r\nx"),
    *("md KEY", "ma KEY", "ml KEY", "mu KEY C1", "kiln why KEY", f"mg {base64.b64encode(KEY).decode()} b v"),
    *("flush_all", "flush_all 1", "delete shop:*", "delete s*", "kiln flush shop:*", "kiln flush sh*"),
]
STATISTICS = ["", "settings", "items", "slabs", "latency", "hotkeys", "security", "cluster", "sizes", "conns"]
LISTING = [
    *(f"stats {group}" for group in [*STATISTICS, "detail dump", "cachedump 1 0", "extstore"]),
    *("lru_crawler metadump all", "lru_crawler mgdump hash", "config get cluster", "version"),
    *("kiln usage shop:", "kiln hotkeys filter=shop", "kiln hotkeys history=60"),
]
PAGES = ["/", "/metrics", "/readyz", "/api/v1/usage?prefix=shop:", "/api/v1/hotkeys?history=60"]


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[SecureCluster]:
    flags = ("--wildcard-delete", "-D", ":")
    with SecureCluster(tmp_path_factory.mktemp("rights"), 1, ACCOUNTS, *flags) as cluster:
        node = cluster.nodes[0]
        store(node, KEY.decode(), VALUE)
        node.verb(f"hotkeys pin {KEY.decode()} copies=1")
        assert ask(node, b"ml %b T600" % KEY).startswith(b"HD")
        yield cluster


def heat(node: Node) -> None:
    def is_listed() -> bool:
        with node.connect() as connection:
            assert VALUE in connection.ask(b"get %b\r\n" % KEY * 500 + b"mn\r\n", b"MN\r\n")
        return ID.decode() in str(node.verb("hotkeys"))

    wait_until(is_listed, "the key is listed")


def reply(connection: Connection, command: str) -> bytes:
    try:
        return connection.ask(command.encode().replace(b"KEY", KEY) + b"\r\nmn\r\n", b"MN\r\n")
    except ServerClosed as closed:
        return closed.received


def page(node: Node, account: str, path: str) -> bytes:
    connection = http.client.HTTPConnection("127.0.0.1", node.http_port, timeout=20)
    login = base64.b64encode(f"{account}:{PASSWORD}".encode()).decode()
    connection.request("GET", path, headers={"Authorization": f"Basic {login}"})
    try:
        return connection.getresponse().read()
    finally:
        connection.close()


def leaks(cluster: SecureCluster, account: str) -> set[str]:
    """Returns the commands and pages that show the session's ID; the node lists its own verbs and pages."""
    node = cluster.nodes[0]
    known = ask(node, b"kiln unknown").decode().partition("; ")[2].removesuffix(" are known")
    verbs = ["kiln " + re.sub(r" [A-Z\[].*", "", usage) for usage in known.split(", ")]
    names = re.split(", | or ", page(node, "root", "/unknown").decode().partition("followed by ")[2].rstrip('"}\n'))
    assert "kiln top" in verbs and "history" in names
    found = set()
    heat(node)
    for path in PAGES + [f"/api/v1/{name}" for name in names]:
        if ID in page(node, account, path):
            found.add(path)
    # An account without a list of rights is an administrator on the node's own machine.
    queries = [verb for verb in verbs if account != "plain" or re.fullmatch(r"kiln (?!leave|restart)\w+", verb)]
    heat(node)
    with cluster.log_in(account) as connection:
        found |= {command for command in LISTING + queries if ID in reply(connection, command)}
        if connection.ask_line(b"watch fetchers\r\n") == b"OK":
            found.add("watch")
    return found


def test_an_account_that_may_read_the_key_sees_its_name(cluster: SecureCluster) -> None:
    expected = {"watch", "lru_crawler metadump all", "kiln hotkeys", "kiln locks", "kiln events", "/api/v1/locks"}
    assert leaks(cluster, "trusted") >= expected


@pytest.mark.parametrize("account", STRANGERS)
def test_other_accounts_neither_learn_nor_change_the_key(cluster: SecureCluster, account: str) -> None:
    assert leaks(cluster, account) == set()
    with cluster.log_in(account) as connection:
        for command in KEYED:
            # An account with a prefix flushes its own keys.
            expected = b"OK" if (account, command) == ("blog", "flush_all") else b"CLIENT_ERROR"
            assert reply(connection, command).startswith(expected), command
    assert ask(cluster.nodes[0], b"mg %b s t" % KEY) == b"HD s%d t-1" % len(VALUE)


def test_a_near_node_keeps_out_of_an_account_that_is_added(cluster: SecureCluster) -> None:
    with cluster.guest("app") as guest:
        guest.hold(guest, "wiki:1", b"1")
        assert ask(guest, b"get " + KEY).startswith(b"CLIENT_ERROR")
        assert ask(guest, b"flush_all").startswith(b"CLIENT_ERROR")
        with guest.connect() as connection:
            assert binary.ask(connection, binary.request(binary.DELETE, KEY)).status == 0x20
        cluster.set_accounts({**ACCOUNTS, "wiki": "prefix=wiki:"})
        wait_until(lambda: ask(guest, b"get wiki:1").startswith(b"CLIENT_ERROR"), "the key is refused")
        wait_until(lambda: guest.copy("wiki:1") is None, "its copy ends")
        guest.hold(guest, "own", b"1")
        assert ask(guest, b"kiln flush own*").startswith(b"VALUE")
