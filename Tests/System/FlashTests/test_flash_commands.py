"""Every command answers for a value on flash as it does for one in memory, through any node."""

import re
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest

from blackbox import binary, flash
from blackbox.cluster import Cluster, Node
from blackbox.servers import Server
from blackbox.waiting import wait_until
from blackbox.wire import Connection

#: Requests in the text and meta protocols. KEY and CAS stand for the item's key and CAS number.
TEXT = [
    *("get KEY", "gets KEY", "gat 900 KEY", "gats 900 KEY", "gat -1 KEY", "get KEY none KEY"),
    *("touch KEY 900", "touch KEY -1", "delete KEY", "incr KEY 1", "decr KEY 1"),
    *(f"{verb} KEY 1 0 3\r\nnew" for verb in ("set", "add", "replace", "append", "prepend")),
    *("cas KEY 1 0 3 CAS\r\nnew", "cas KEY 1 0 3 999999\r\nnew"),
    "append KEY 0 0 1\r\na\r\nprepend KEY 0 0 1\r\nb\r\nappend KEY 0 0 1\r\nc\r\nget KEY",
    "get KEY\r\nset KEY 1 0 3\r\nnew\r\nget KEY",
    "get KEY\r\ndelete KEY\r\nget KEY",
    *("mg KEY v", "mg KEY s f t k", "mg KEY v s f c k Oabc q", "mg KEY v T900", "mg KEY v u h", "mg KEY v N30"),
    *(f"ms KEY 3 M{mode}\r\nnew" for mode in "SERAP"),
    *("ms KEY 3 CCAS\r\nnew", "ms KEY 3 MA C999999\r\nnew", "md KEY", "md KEY CCAS", "md KEY x", "ma KEY"),
    "md KEY I\r\nmg KEY v\r\nmg KEY v",
]
BINARY: dict[str, Callable[[bytes, int], bytes]] = {
    **{
        name: lambda key, _, name=name: binary.request(getattr(binary, name), key, opaque=5)
        for name in ("GET", "GETQ", "GETK", "GETKQ", "DELETE", "DELETEQ")
    },
    **{
        name: lambda key, _, name=name: binary.touch(getattr(binary, name), key, 900)
        for name in ("TOUCH", "GAT", "GATQ", "GATK", "GATKQ")
    },
    **{
        name: lambda key, _, name=name: binary.store(getattr(binary, name), key, b"new")
        for name in ("SET", "ADD", "REPLACE", "APPEND", "PREPEND", "APPENDQ")
    },
    "SET with CAS": lambda key, cas: binary.store(binary.SET, key, b"new", cas=cas),
    "INCREMENT": lambda key, _: binary.count(binary.INCREMENT, key),
    "DECREMENT": lambda key, _: binary.count(binary.DECREMENT, key),
}
COMMAND_KEYS = dict(zip([*TEXT, *BINARY], flash.names("command:", len(TEXT) + len(BINARY)), strict=True))
MANY = {protocol: flash.names(f"{protocol}:", 300) for protocol in ("multi", "pipelined", "meta", "binary")}
SIZES = [512, 4095, 4096, 4097, 70_000, 1_000_000]


@dataclass
class Site:
    """The node that clients use, and the one whose flash file has the values."""

    entry: Server
    owner: Server


class OwnerAndEntry(Cluster):
    def launch(self, number: int, flags: list[str]) -> Node:
        return Node(*flags, *flash.options(self.directory)) if number == 0 else Node(*flags)


def prepared(entry: Server, owner: Server) -> Site:
    flash.store(entry, [*COMMAND_KEYS.values(), *(key for keys in MANY.values() for key in keys)])
    flash.store(entry, flash.names("flushed:", 20))
    flash.evict(owner)
    return Site(entry, owner)


@pytest.fixture(scope="module", params=["standalone", "through another node"])
def site(request: pytest.FixtureRequest) -> Iterator[Site]:
    if request.param == "standalone":
        with TemporaryDirectory() as folder, Server("kiln", "-t", "2", *flash.options(Path(folder))) as node:
            yield prepared(node, node)
    else:
        with OwnerAndEntry([1, 0], threads=2) as cluster:
            yield prepared(cluster.nodes[1], cluster.nodes[0])


def cas_of(connection: Connection, key: bytes) -> int:
    return int(connection.ask_line(b"mg %b c u\r\n" % key).removeprefix(b"HD c"))


def assert_same_as_in_memory(site: Site, key: bytes, run: Callable[[Connection, int], object]) -> None:
    """Runs a command on a value on flash and on the same value in memory, and compares replies and effects."""
    outcomes = []
    with site.entry.connect() as connection:
        for _ in ("on flash", "in memory"):
            reply = run(connection, cas_of(connection, key))
            state = connection.ask(b"mg %b s f v\r\nmn\r\n" % key, b"\r\nMN\r\n")
            expires = connection.ask_line(b"mg %b t\r\n" % key).split()[1:2] not in ([], [b"t-1"])
            outcomes.append((reply, state, expires))
            flash.store(site.entry, [key])
    assert outcomes[0] == outcomes[1]


@pytest.mark.parametrize("command", TEXT)
def test_text_and_meta_commands(site: Site, command: str) -> None:
    key = COMMAND_KEYS[command]

    def run(connection: Connection, cas: int) -> bytes:
        text = command.replace("KEY", key.decode()).replace("CAS", str(cas))
        reply = connection.ask(f"{text}\r\nmn\r\n".encode(), b"\nMN\r\n")
        return re.sub(rb"( 3000 | c)%d\b" % cas, rb"\1CAS", reply)

    reads = flash.number(site.owner, "extstore_objects_read")
    assert_same_as_in_memory(site, key, run)
    if command.startswith(("get", "gat", "mg", "append", "prepend")):
        assert flash.number(site.owner, "extstore_objects_read") > reads


@pytest.mark.parametrize("command", BINARY)
def test_binary_commands(site: Site, command: str) -> None:
    key = COMMAND_KEYS[command]

    def run(_: Connection, cas: int) -> list[binary.Response]:
        # A connection speaks only one protocol.
        with site.entry.connect() as connection:
            return [one._replace(cas=one.cas == cas) for one in binary.drain(connection, BINARY[command](key, cas))]

    assert_same_as_in_memory(site, key, run)


def read_multi(connection: Connection, keys: list[bytes]) -> list[tuple[bytes, bytes]]:
    connection.send(b"get %b\r\n" % b" ".join(keys))
    return flash.read_values(connection)


def read_pipelined(connection: Connection, keys: list[bytes]) -> list[tuple[bytes, bytes]]:
    connection.send(b"".join(b"get %b\r\n" % key for key in keys))
    return [found for _ in keys for found in flash.read_values(connection)]


def read_meta(connection: Connection, keys: list[bytes]) -> list[tuple[bytes, bytes]]:
    connection.send(b"".join(b"mg %b v k q\r\n" % key for key in keys) + b"mn\r\n")
    found = []
    while (line := connection.read_line()) != b"MN":
        _, size, key = line.split()
        found.append((key[1:], connection.read_exactly(int(size) + 2)[:-2]))
    return found


def read_binary(connection: Connection, keys: list[bytes]) -> list[tuple[bytes, bytes]]:
    return [(one.key, one.value) for one in binary.drain(connection, *(binary.request(binary.GETKQ, k) for k in keys))]


READERS = {"multi": read_multi, "pipelined": read_pipelined, "meta": read_meta, "binary": read_binary}


@pytest.mark.parametrize("protocol", READERS)
def test_values_from_flash_keep_their_place_among_hits_and_misses(site: Site, protocol: str) -> None:
    keys = MANY[protocol]
    in_memory, deleted = keys[::3], keys[1::7]
    flash.store(site.entry, in_memory)
    with site.entry.connect() as connection:
        assert {connection.ask_line(b"delete %b\r\n" % key) for key in deleted} == {b"DELETED"}
    reads = flash.number(site.owner, "extstore_objects_read")
    with site.entry.connect() as connection:
        assert READERS[protocol](connection, keys) == [(key, flash.value_of(key)) for key in keys if key not in deleted]
    assert flash.number(site.owner, "extstore_objects_read") - reads == len(set(keys) - {*in_memory, *deleted})


def test_a_prefix_flush_removes_values_on_flash(site: Site) -> None:
    keys = flash.names("flushed:", 20)
    assert flash.missing(site.entry, keys[:10]) == []
    with site.entry.connect() as connection:
        assert connection.ask(b"kiln flush flushed:*\r\n", b"END\r\n").startswith(b"VALUE ")
    assert flash.missing(site.entry, keys) == keys


def test_values_of_512_bytes_or_more_go_to_flash(tmp_path: Path) -> None:
    keys = {size: flash.names(f"{size}:", min(200, 3_000_000 // size)) for size in (511, *SIZES)}
    with Server("kiln", "-t", "1", *flash.options(tmp_path)) as node:
        for size in keys:
            flash.store(node, keys[size], size)
        flash.evict(node)
        for size in keys:
            reads = flash.number(node, "extstore_objects_read")
            lost = flash.missing(node, keys[size], size)
            was_on_flash = flash.number(node, "extstore_objects_read") > reads
            assert (was_on_flash, lost == []) == (size in SIZES, size in SIZES), size


def test_forced_flash_reads_even_the_smallest_value_from_it(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("UNSAFE_FOR_TESTS_ONLY_KILN", "force-flash")
    with Server("kiln", *flash.options(tmp_path, "16m")) as node:
        flash.store(node, [b"key"], 5)
        # On a busy disk, the first write to a new file can take longer than a read waits.
        wait_until(lambda: flash.missing(node, [b"key"], 5) == [], "the value is read")
        before = flash.number(node, "extstore_objects_read")
        assert flash.missing(node, [b"key"], 5) == []
        assert flash.number(node, "extstore_objects_read") == before + 1


def test_large_values_are_read_only_as_fast_as_clients_take_them(tmp_path: Path) -> None:
    keys, size = flash.names("large:", 100), 900_000
    with Server("kiln", "-t", "1", *flash.options(tmp_path, "256m")) as node, ExitStack() as stack:
        for key in keys:
            flash.store(node, [key], size)
            flash.await_writes(node)
        # Otherwise the reads would evict the last values, possibly faster than the device takes them.
        flash.evict(node)
        node.reset_peak()
        before = node.resident_bytes()
        expected = [(key, flash.value_of(key, size)) for key in keys]
        # Each client holds about two values. More than 16 MiB unread would close those that stall.
        connections = [stack.enter_context(node.connect()) for _ in range(4)]
        for connection in connections:
            connection.send(b"get %b\r\n" % b" ".join(keys))
        with ThreadPoolExecutor(len(connections)) as pool:
            are_whole = list(pool.map(lambda connection: flash.read_values(connection) == expected, connections))
        assert flash.number(node, "evictions") == 0
        assert all(are_whole), node.log()
        # The replies have 360 MB in all.
        assert node.peak_resident_bytes() < before + (150 << 20)
