"""Earlier libraries stay installed with applications; KILN_FORMER_WHEELS names a folder with their wheels."""

import os
import subprocess
import sys
import zipfile
from pathlib import Path

import pytest

from blackbox.guests import Guest
from blackbox.servers import REPOSITORY

PROGRAM = """
import sys
from blackbox.waiting import wait_until
from blackbox.wire import Connection
import kiln_near

path, port, site, name, takes_large = sys.argv[1:]
assert kiln_near.__file__.startswith(site)
client = kiln_near.Client(path, timeout=30)
small, large, value = name + ":small", name + ":large", b"x" * 900_000
wait_until(lambda: client.get(small) == client.read_near(small) == b"old", "a read from shared memory", 90)
wait_until(lambda: client.get(large) == value, "the large value", 90)
wait_until(lambda: (client.get(large) == client.read_near(large) == value) == bool(takes_large), "its source", 90)
owner = Connection(("127.0.0.1", int(port)))
wait_until(lambda: owner.set(small.encode(), b"new") == b"STORED", "a write", 90)
assert client.get(small) != b"old"
"""


def run_program(owner, site, takes_large):
    with Guest(owner.name) as guest:
        guest.hold(owner, f"{guest.name}:small", b"old")
        guest.hold(owner, f"{guest.name}:large", b"x" * 900_000)
        words = [sys.executable, "-c", PROGRAM, guest.path, str(owner.port), site, guest.name, "yes" * takes_large]
        environment = {**os.environ, "PYTHONPATH": f"{site}:{REPOSITORY / 'Tests/Support'}"}
        subprocess.run(words, env=environment, check=True, timeout=400)


@pytest.mark.skipif("KILN_FORMER_WHEELS" not in os.environ, reason="needs the wheels of earlier releases")
@pytest.mark.parametrize("release", ["0.1.0", "0.2.0", "0.3.0", "0.4.0"])
def test_an_earlier_library_reads_shared_memory_and_gets_large_values(owner, tmp_path, release):
    (path,) = Path(os.environ["KILN_FORMER_WHEELS"]).glob(f"kiln_near-{release}-*.whl")
    with zipfile.ZipFile(path) as wheel:
        wheel.extractall(tmp_path)
    run_program(owner, tmp_path, takes_large=release >= "0.4.0")


def test_this_library_reads_large_values_from_shared_memory(owner, site_packages):
    run_program(owner, site_packages, takes_large=True)
