"""Systems that refuse some of what a node asks for its memory: holes in files, huge pages, and long files."""

import random
import resource
import subprocess
from pathlib import Path

import pytest

from blackbox.restarting import restart
from blackbox.servers import REPOSITORY, Server
from blackbox.waiting import wait_until

MIB = 1 << 20


@pytest.fixture(scope="module")
def library(tmp_path_factory):
    path = tmp_path_factory.mktemp("refusals") / "refusals.so"
    subprocess.run(["gcc", "-shared", "-fPIC", "-o", path, REPOSITORY / "Tests/Support/refusals.c"], check=True)
    return path


@pytest.fixture
def refusing(library, monkeypatch):
    """Starts a node on a system that refuses something; see refusals.c."""

    def start(what, *flags):
        with monkeypatch.context() as patch:
            patch.setenv("LD_PRELOAD", str(library))
            patch.setenv("REFUSE", what)
            return Server("kiln", "-t", "1", *flags)

    return start


def store_mixed_sizes(client):
    """Replaces values of 256 bytes to 1 MB, which makes a full node move its pages."""
    draw = random.Random(1)
    for _ in range(3_000):
        assert client.set(b"page:%d" % draw.randrange(800), bytes(int(2 ** draw.uniform(8, 19.9)))) == b"STORED"


def fill(node):
    with node.connect() as client:
        for number in range(600):
            assert client.set(b"item:%d" % number, bytes(100_000)) == b"STORED"


def test_without_holes_a_node_keeps_its_memory_limit_and_still_restarts(refusing):
    with refusing("holes", "-m", "32") as node, node.connect() as client:
        assert "`kiln restart` will copy the items" in node.log()
        store_mixed_sizes(client)
        assert node.resident_bytes() < 48 * MIB
        assert client.set(b"last", b"value") == b"STORED"
        assert restart(node)["items"] == "reloaded"
        wait_until(lambda: client.get(b"last") == b"value", "the item is loaded")


def test_a_memory_file_without_holes_is_reported_once(refusing, tmp_path):
    with refusing("holes", "-m", "32", "--memory-file", str(tmp_path / "items")) as node, node.connect() as client:
        store_mixed_sizes(client)
        assert node.log().count("cannot free parts of") == 1


def test_huge_pages_that_were_refused_are_asked_for_again(refusing, monkeypatch, tmp_path):
    calls = tmp_path / "calls"
    monkeypatch.setenv("REFUSE_LOG", str(calls))

    def missing():
        results = {address: result for result, address in map(str.split, calls.read_text().splitlines())}
        return [address for address, result in results.items() if result == "refused"]

    with refusing("busy", "-m", "64") as node:
        fill(node)
        assert calls.read_text().startswith("refused")
        wait_until(lambda: not missing(), lambda: f"huge pages at {missing()}", 60)
        assert node.log().count("the node keeps asking for them") == 1


def test_an_old_kernel_is_reported_with_its_setting(refusing):
    setting = Path("/sys/kernel/mm/transparent_hugepage/shmem_enabled")
    needs_advice = not setting.exists() or any(word in setting.read_text() for word in ("[never]", "[deny]"))
    with refusing("old", "-m", "64") as node:
        fill(node)
        wait_until(lambda: (f"write `advise` to {setting}" in node.log()) == needs_advice, node.log)


class Limited(Server):
    """A node under `ulimit -f` of 32 MiB."""

    def _prepare_child(self):
        super()._prepare_child()
        resource.setrlimit(resource.RLIMIT_FSIZE, (32 * MIB, 32 * MIB))


def test_a_memory_file_beyond_the_file_size_limit_is_given_up_with_a_warning(tmp_path):
    with Limited("kiln", "-m", "16", "--memory-file", str(tmp_path / "items")) as node, node.connect() as client:
        assert "exceeds ulimit -f" in node.log()
        assert client.set(b"k", b"v") == b"STORED"


def test_an_existing_flash_file_beyond_the_file_size_limit_is_refused(tmp_path):
    flags = ("--flash", f"{tmp_path / 'flash'}:64m")
    Server("kiln", *flags).stop()
    with pytest.raises(AssertionError, match="exceeds ulimit -f"):
        Limited("kiln", *flags)


def test_saving_stops_at_the_file_size_limit_and_keeps_what_fits(tmp_path):
    flags = ("-m", "64", "--save-to", str(tmp_path / "saved"))
    with Limited("kiln", *flags) as node:
        fill(node)
        node.process.terminate()
        assert node.process.wait(60) == 0 and "has reached ulimit -f" in node.log()
    with Server("kiln", *flags) as node:
        wait_until(lambda: int(node.statistics()["curr_items"]) > 200, node.log)
