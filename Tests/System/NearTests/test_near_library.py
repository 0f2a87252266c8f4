"""The C library, on a node whose every answer the test knows."""

import contextlib
import ctypes
import os
import shutil
import socket
import subprocess
import tempfile
from collections.abc import Callable
from pathlib import Path

import pytest

from blackbox.waiting import wait_until
from near_tools import (
    ASK,
    ATTACHED,
    FOR_EVER,
    HIT,
    KNOWN_MISS,
    NO_NODE,
    OTHER_CLOCK,
    REFUSED,
    SMALL,
    Near,
    Region,
    ToyNode,
    in_time_namespace,
    load_near,
)

Attach = Callable[..., Near]


@pytest.fixture
def path(tmp_path: Path) -> Path:
    return tmp_path / "near.sock"


def test_a_copy_is_read_while_it_may_be_served(region: Region, attach: Attach, path: Path) -> None:
    with ToyNode(path, region):
        near = attach(path)
        assert near.state() == ATTACHED and near.get(b"k") == (ASK, b"")
        region.put(b"k", b"one", flags=7, cas=42)
        assert near.get(b"k") == (HIT, b"one")
        assert (near.item.flags, near.item.cas, near.item.size) == (7, 42, 3)
        assert near.get(b"k", room=2) == (SMALL, b"") and near.item.size == 3
        region.put(b"k", b"", cas=43)
        assert near.get(b"k") == (HIT, b"")
        assert region.void(b"k") == 1 and near.get(b"k") == (ASK, b"")
        region.put(b"none", b"", kind=1)
        assert near.get(b"none") == (KNOWN_MISS, b"")


def test_keys_of_every_length_are_told_apart(region: Region, attach: Attach, path: Path) -> None:
    with ToyNode(path, region):
        near = attach(path)
        keys = [b"x" * length for length in (*range(1, 20), 249, 250)]
        for key in keys:
            region.put(key, b"%d" % len(key))
        assert [near.get(key) for key in keys] == [(HIT, b"%d" % len(key)) for key in keys]
        assert near.get(b"x" * 251) == near.get(b"") == near.get(b"y") == (ASK, b"")


def test_time_ends_copies(region: Region, attach: Attach, path: Path) -> None:
    with ToyNode(path, region):
        near = attach(path)
        region.put(b"past", b"1", expiry=region.now())
        region.put(b"k", b"1")
        assert near.get(b"past") == (ASK, b"") and near.get(b"k") == (HIT, b"1")
        region.lease(1, region.now())
        assert near.get(b"k") == (ASK, b"")
        # The same session goes on, another one does not know the copy.
        region.lease(1, FOR_EVER)
        assert near.get(b"k") == (HIT, b"1")
        region.lease(2, FOR_EVER)
        assert near.get(b"k") == (ASK, b"")


def test_reads_are_counted(region: Region, attach: Attach, path: Path) -> None:
    with ToyNode(path, region):
        near = attach(path)
        region.put(b"k", b"1")
        for _ in range(20_000):
            assert near.get(b"k")[0] == HIT
    # One in 64 is sampled, and stands for them all.
    sampled, reads = region.count(0), region.count(8)
    assert reads == 64 * sampled and 10_000 < reads < 40_000


def test_a_node_that_comes_late_goes_and_comes_back_is_found(
    toys: ctypes.CDLL, attach: Attach, path: Path
) -> None:
    near = attach(path, is_answered=False)
    assert near.state() == NO_NODE and near.get(b"k") == (ASK, b"")
    # Each life has a region of its own. Of another size, it gets other addresses.
    for life, log_bytes in enumerate((1 << 20, 1 << 20, 1 << 16, 1 << 20)):
        region = Region(toys, log_bytes=log_bytes)
        region.put(b"k", b"%d" % life)
        with ToyNode(path, region):
            wait_until(lambda: near.get(b"k")[0] == HIT, f"life {life} is found")
            assert near.get(b"k") == (HIT, b"%d" % life)
        # What the dead node had may be served until its leases end.
        assert near.get(b"k") == (HIT, b"%d" % life)
        region.lease(1, region.now())
        assert near.get(b"k") == (ASK, b"")
        wait_until(lambda: near.state() == NO_NODE, "the end is noticed")


def test_a_closed_region_is_left_for_the_next(toys: ctypes.CDLL, attach: Attach, path: Path) -> None:
    first, second = Region(toys), Region(toys)
    first.put(b"k", b"old")
    second.put(b"k", b"new")
    with ToyNode(path, first) as node:
        near = attach(path)
        assert near.get(b"k") == (HIT, b"old")
        node.region = second
        first.lease(1, 0)
        first.close()
        wait_until(lambda: near.get(b"k") == (HIT, b"new"), "the next region is read")


def test_more_kinds_of_regions_than_there_are_places_for_end_in_asking(
    toys: ctypes.CDLL, attach: Attach, path: Path
) -> None:
    near = attach(path, is_answered=False)
    for number in range(17):
        region = Region(toys, log_bytes=4096 * (1 + number))
        region.put(b"k", b"1")
        with ToyNode(path, region) as node:
            wait_until(lambda: near.state() in (ATTACHED, REFUSED), "it has an answer")
            assert near.state() == (ATTACHED if number < 16 else REFUSED), number
        assert node.attached
        wait_until(lambda: near.state() != ATTACHED, "the end is noticed")


def test_a_child_attaches_for_itself(region: Region, attach: Attach, path: Path) -> None:
    region.put(b"k", b"1")
    with ToyNode(path, region) as node:
        near = attach(path)
        assert near.get(b"k") == (HIT, b"1") and node.attached == 1
        child = os.fork()
        if child == 0:
            # The first read finds nothing, as nothing is inherited.
            try:
                was_lost = near.get(b"k")[0] == ASK
                wait_until(lambda: near.get(b"k") == (HIT, b"1"), "the child attaches")
                os._exit(0 if was_lost else 1)
            finally:
                os._exit(2)
        assert os.waitpid(child, 0)[1] == 0
        assert node.attached == 2
        # The child has taken nothing from its parent.
        assert near.get(b"k") == (HIT, b"1") and near.state() == ATTACHED


def sockets() -> set[int]:
    """The numbers of this process's sockets."""
    found = set()
    for number in os.listdir("/proc/self/fd"):
        # One of them is the folder's own, which is closed by now.
        with contextlib.suppress(FileNotFoundError):
            if os.readlink(f"/proc/self/fd/{number}").startswith("socket:"):
                found.add(int(number))
    return found


def test_a_descriptor_that_the_program_closed_is_nobodys_loss(region: Region, attach: Attach, path: Path) -> None:
    region.put(b"k", b"1")
    with ToyNode(path, region) as node, open(os.devnull) as null:
        before = sockets()
        near = attach(path)
        assert near.get(b"k") == (HIT, b"1")
        (ours,) = sockets() - before - {one.fileno() for one in node.connections}
        # A daemon closes all that it has inherited, and the number becomes another file's.
        os.dup2(null.fileno(), ours)
        wait_until(lambda: near.state() == ATTACHED and node.attached == 2, "it attaches anew")
        assert near.get(b"k") == (HIT, b"1") and os.readlink(f"/proc/self/fd/{ours}") == os.devnull
        os.close(ours)


def test_another_socket_of_that_number_is_left_alone(region: Region, attach: Attach, path: Path) -> None:
    region.put(b"k", b"1")
    mine, other = socket.socketpair()
    with mine, other, ToyNode(path, region) as node:
        before = sockets()
        near = attach(path)
        (ours,) = sockets() - before - {one.fileno() for one in node.connections}
        # Nothing comes on it, as on the library's own while all is well.
        os.dup2(mine.fileno(), ours)
        wait_until(lambda: near.state() == ATTACHED and node.attached == 2, "it attaches anew")
        os.close(ours)
    # A node that takes its time: what comes meanwhile is the program's.
    mine, other = socket.socketpair()
    with mine, other, ToyNode(path, None, answer=lambda _: None) as node:
        before = sockets()
        near = attach(path, is_answered=False)
        (ours,) = sockets() - before - {one.fileno() for one in node.connections}
        os.dup2(mine.fileno(), ours)
        other.sendall(b"SERVER_ERROR for the program\r\n")
        near.state()
        assert mine.recv(100, socket.MSG_DONTWAIT) == b"SERVER_ERROR for the program\r\n"
        os.close(ours)


def test_a_login_is_told_to_who_asks_for_it(region: Region, attach: Attach, path: Path) -> None:
    with ToyNode(path, region, login=b"ann secret"):
        assert attach(path, b"ann", b"secret").state() == ATTACHED
        assert attach(path, b"ann", b"wrong").state() == REFUSED
        assert attach(path).state() == REFUSED
    with ToyNode(path, region):
        # A server without accounts would store it.
        assert attach(path, b"ann", b"secret").state() == ATTACHED


def refuses(connection: socket.socket) -> None:
    connection.sendall(b"SERVER_ERROR no memory is shared\r\n")


def sends_no_files(connection: socket.socket) -> None:
    connection.sendall(b"REGION 1 4096 4096\r\n")


def never_ends(connection: socket.socket) -> None:
    connection.sendall(b"x" * 1000)


def hangs_up(connection: socket.socket) -> None:
    connection.shutdown(socket.SHUT_RDWR)


def sends_files_that_can_shrink(connection: socket.socket) -> None:
    files = [os.memfd_create("soft"), os.memfd_create("soft")]
    for file in files:
        os.ftruncate(file, 1 << 20)
    socket.send_fds(connection, [b"REGION 1 1048576 1048576\r\n"], files)
    for file in files:
        os.close(file)


@pytest.mark.parametrize(
    ("answer", "state"),
    [
        (refuses, REFUSED),
        (sends_no_files, REFUSED),
        (never_ends, REFUSED),
        (sends_files_that_can_shrink, REFUSED),
        (hangs_up, NO_NODE),
    ],
)
def test_other_answers_leave_the_socket(attach: Attach, path: Path, answer: Callable, state: int) -> None:
    files = len(os.listdir("/proc/self/fd"))
    with ToyNode(path, None, answer=answer):
        near = attach(path, is_answered=False)
        wait_until(lambda: near.state() == state, f"state {state}")
        assert near.get(b"k") == (ASK, b"")
    wait_until(lambda: len(os.listdir("/proc/self/fd")) <= files + 1, "no file is kept")


@pytest.mark.parametrize("place", [0, 8, 24, 40, 48, 56, 64, 72, 80])
def test_a_header_that_makes_no_sense_is_refused(region: Region, attach: Attach, path: Path, place: int) -> None:
    region.write(place, 2**63 + 1)
    with ToyNode(path, region):
        assert attach(path).state() in (REFUSED, OTHER_CLOCK)


def read_by_another(library: Path, path: Path, *words: str, prelude: str = "") -> tuple[int, int]:
    """The state and the answer of a program of its own, which `words` start; it has no library that needs rights."""
    program = f"""
import ctypes, time
{prelude}
near = ctypes.CDLL({str(library)!r})
near.kiln_near_open.restype = ctypes.c_void_p
handle = ctypes.c_void_p(near.kiln_near_open({str(path).encode()!r}, None, None))
room = ctypes.create_string_buffer(100)
# A node on a busy machine may need longer than the library waits.
end = time.monotonic() + 2
while near.kiln_near_state(handle) == {NO_NODE} and time.monotonic() < end:
    time.sleep(0.01)
print(near.kiln_near_state(handle), near.kiln_near_get(handle, b"k", 1, room, 100, ctypes.create_string_buffer(16)))
"""
    said = subprocess.run([*words, "/usr/bin/python3", "-c", program], capture_output=True, text=True, timeout=20, check=True)
    state, answer = map(int, said.stdout.split())
    return state, answer


def test_another_time_namespace_is_noticed(region: Region, built: Path, path: Path) -> None:
    apart = ["unshare", "--time", "--boottime", "1000", "--fork"]
    if subprocess.run([*apart, "true"], capture_output=True, check=False).returncode != 0:
        pytest.skip("no time namespaces here")
    region.put(b"k", b"1")
    with ToyNode(path, region):
        assert read_by_another(built / "libkilnnear.so.0", path) == (ATTACHED, HIT)
        assert read_by_another(built / "libkilnnear.so.0", path, *apart) == (OTHER_CLOCK, ASK)


@pytest.mark.parametrize(
    ("node_offset", "offset", "expected"),
    [(0, 0, ATTACHED), (1000, 1000, ATTACHED), (0, 1, OTHER_CLOCK), (1000, 0, OTHER_CLOCK), (None, 0, OTHER_CLOCK)],
)
def test_time_namespaces_are_compared_by_their_offsets(
    region: Region, built: Path, path: Path, node_offset: int | None, offset: int, expected: int
) -> None:
    # The header names a namespace that is neither the reader's nor the initial one.
    region.write(40, 2 << 32 | 1)
    region.write(88, node_offset is not None)
    region.write(96, (node_offset or 0) * 10**9)
    with ToyNode(path, region):
        assert read_by_another(built / "libkilnnear.so.0", path, *in_time_namespace(offset))[0] == expected


def test_the_offset_of_a_readers_future_children_is_not_its_own(region: Region, built: Path, path: Path) -> None:
    region.write(40, 2 << 32 | 0xEFFFFFFA)
    region.write(88, 1)
    prelude = "ctypes.CDLL(None).unshare(0x80); open('/proc/self/timens_offsets', 'wb', 0).write(b'boottime 0 0')"
    with ToyNode(path, region):
        state, _ = read_by_another(built / "libkilnnear.so.0", path, *in_time_namespace(1000), prelude=prelude)
        assert state == OTHER_CLOCK


def test_who_may_not_open_the_socket_has_nothing(region: Region, built: Path) -> None:
    if os.geteuid() != 0:
        pytest.skip("only root can be another user")
    region.put(b"k", b"1")
    # Everybody may come as far as the socket.
    with tempfile.TemporaryDirectory(dir="/tmp") as folder:
        os.chmod(folder, 0o755)
        library, path = shutil.copy(built / "libkilnnear.so.0", folder), Path(folder) / "near.sock"
        nobody = ("setpriv", "--reuid=65534", "--regid=65534", "--clear-groups")
        with ToyNode(path, region):
            path.chmod(0o770)
            assert read_by_another(library, path, *nobody) == (NO_NODE, ASK)
            path.chmod(0o777)
            assert read_by_another(library, path, *nobody) == (ATTACHED, HIT)


def test_the_socket_is_named_by_the_variable_or_by_custom(built: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    library = load_near(built / "libkilnnear.so.0")
    for variable, expected in (("", b"/run/kiln/near.sock"), ("/tmp/absent.sock", b"/tmp/absent.sock")):
        monkeypatch.setenv("KILN_NEAR", variable)
        near = library.kiln_near_open(None, None, None)
        assert library.kiln_near_path(near) == expected
        library.kiln_near_close(near)
    assert library.kiln_near_open(b"/" + b"a" * 200, None, None) is None
