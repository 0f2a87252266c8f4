"""Every command reads a key or prefix the same way: literally, or percent-encoded with --encoded."""

import json
import urllib.error
import urllib.request
from collections.abc import Iterator
from urllib.parse import quote

import pytest

from blackbox.cluster import Cluster, Node, run_kiln
from blackbox.waiting import wait_until

#: A key made from a URL, the key that it would be if it were decoded, and the first key as nodes list it.
KEY, DECODED, LISTED = "page:a%2Fb:1", "page:a/b:1", "page:a%252Fb:1"

FORMS = pytest.mark.parametrize(("key", "flags"), [(KEY, ()), (LISTED, ("--encoded",))])


@pytest.fixture(scope="module")
def node() -> Iterator[Node]:
    with Cluster([1]) as cluster:
        wait_until(lambda: kiln(cluster.nodes[0], "flush", "first*", code=None), "the node accepts flushes")
        yield cluster.nodes[0]


def kiln(node: Node, *words: str, code: int | None = 0) -> str:
    """Runs a command and returns its standard output."""
    done = run_kiln(*words, "--server", node.name)
    assert code is None or done.returncode == code, done.stderr
    return done.stdout


def listed(answer: str) -> list[str]:
    return [row["key"] for row in json.loads(answer)["hot_keys"]]


def page(node: Node, path: str) -> str:
    with urllib.request.urlopen(f"http://127.0.0.1:{node.http_port}/api/v1/{path}", timeout=20) as reply:
        return reply.read().decode()


@FORMS
def test_flush_deletes_the_keys_that_set_stored(node: Node, key: str, flags: tuple[str, ...]) -> None:
    kiln(node, "set", DECODED, "other")
    for removal in (("flush", key[:-1] + "*"), ("delete", key)):
        kiln(node, "set", key, "meant", *flags)
        assert kiln(node, "get", "--raw", KEY) == kiln(node, "get", "--raw", key, *flags) == "meant"
        kiln(node, *removal, *flags)
        assert kiln(node, "get", "--raw", KEY, DECODED, code=1) == "other"


@FORMS
def test_commands_that_inspect_a_key_name_the_same_key(node: Node, key: str, flags: tuple[str, ...]) -> None:
    for command in (("why",), ("usage",), ("ring", "locate")):
        assert f'"{LISTED}"' in kiln(node, *command, key, *flags, "-o", "json"), command


@FORMS
def test_pins_filters_and_groups_name_the_same_key(node: Node, key: str, flags: tuple[str, ...]) -> None:
    kiln(node, "set", KEY, "v")
    kiln(node, "hotkeys", "pin", key, "--copies", "1", *flags)
    matching = ("hotkeys", "list", *flags, "-o", "json", "--filter", key[5:])
    wait_until(lambda: listed(kiln(node, *matching)) == [LISTED], "the pinned key is listed")
    group = [LISTED[:-1] + "*"]
    wait_until(lambda: listed(kiln(node, *matching, "--group", key[:-1] + "*")) == group, "it is in its group")
    wait_until(lambda: listed(page(node, f"hotkeys?filter={quote(KEY, safe='')}")) == [LISTED], "HTTP finds it")
    kiln(node, "hotkeys", "unpin", key, *flags)
    wait_until(lambda: not any(row["pinned"] for row in node.verb("hotkeys")["hot_keys"]), "the key is unpinned")


@FORMS
def test_a_lock_is_broken_by_the_name_it_was_taken_with(node: Node, key: str, flags: tuple[str, ...]) -> None:
    with node.connect() as connection:
        assert connection.ask_line(f"ml {KEY} T600\r\n".encode()).startswith(b"HD")
    lock = ("lock", key, *flags, "--server", node.name, "--", "true")
    assert run_kiln(*lock).returncode == 75
    kiln(node, "locks", "break", key, *flags)
    assert run_kiln(*lock).returncode == 0


@FORMS
def test_an_accounts_prefix_is_the_same_prefix(key: str, flags: tuple[str, ...], monkeypatch) -> None:
    monkeypatch.setenv("KILN_PASSWORD", "correct-horse")
    assert run_kiln("auth", "hash", "shop", "--prefix", key, *flags).stdout.endswith(f" prefix={LISTED}\n")


@pytest.mark.parametrize("pattern", ["user:*:cart*", "*:cart*", "user:**"])
def test_a_pattern_that_is_not_a_prefix_is_refused(node: Node, pattern: str) -> None:
    for command in (("flush",), ("usage",), ("hotkeys", "list", "--group")):
        assert kiln(node, *command, pattern, code=64) == ""
    with node.connect() as connection:
        for verb in ("flush ", "usage ", "hotkeys group="):
            assert connection.ask_line(f"kiln {verb}{pattern}\r\n".encode()).startswith(b"CLIENT_ERROR kiln: ")
    with pytest.raises(urllib.error.HTTPError, match="400"):
        page(node, f"usage?prefix={pattern}")


def test_a_literal_star_can_be_encoded(node: Node) -> None:
    for key in ("a*b", "axb"):
        kiln(node, "set", key, key)
    kiln(node, "flush", "--encoded", "a%2A*")
    assert kiln(node, "get", "--raw", "a*b", "axb", code=1) == "axb"


def test_invalid_utf8_is_refused_instead_of_naming_another_key(node: Node) -> None:
    latin1 = b"caf\xe9".decode(errors="surrogateescape")
    for command in (("get",), ("delete",), ("flush",), ("why",), ("usage",), ("ring", "split")):
        assert kiln(node, *command, latin1 + "*", code=64) == ""
    with node.connect() as connection:
        for verb in (b"why", b"usage", b"ring locate", b"hotkeys unpin", b"locks break"):
            assert connection.ask_line(b"kiln %s caf\xe9\r\n" % verb).endswith(b"no UTF-8 as %XX")
        assert connection.set(b"caf\xe9", b"v") == b"STORED"
        kiln(node, "flush", "--encoded", "caf%E9*")
        assert connection.get(b"caf\xe9") is None


@pytest.mark.parametrize(
    ("pattern", "note"), [("a%20b*", "add --encoded"), ("page?id=*", "the only wildcard"), ("a%2Fb*", "")]
)
def test_an_argument_that_may_be_misread_gets_a_note(node: Node, pattern: str, note: str) -> None:
    done = run_kiln("flush", pattern, "--server", node.name)
    assert done.returncode == 0 and note in done.stderr and bool(note) == bool(done.stderr)


@pytest.mark.parametrize("prefix", ["g:[0-9]", "g:[^a]", "g:?:", "g:??"])
def test_a_glob_is_refused_unless_it_is_declared_literal(node: Node, prefix: str) -> None:
    kiln(node, "set", prefix + "x", "literal")
    assert kiln(node, "flush", prefix + "*", code=64) == ""
    assert kiln(node, "get", "--raw", prefix + "x") == "literal"
    kiln(node, "flush", "--encoded", prefix + "*")
    assert kiln(node, "get", "--raw", prefix + "x", code=1) == ""
