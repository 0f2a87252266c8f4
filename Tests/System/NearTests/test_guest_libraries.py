"""The client library reads small and large values from the shared memory of a near node."""

import os
import subprocess
import sys

from blackbox.guests import Guest
from blackbox.servers import REPOSITORY

PROGRAM = """
import sys
from blackbox.waiting import wait_until
from blackbox.wire import Connection
import kiln_near

path, port, site, name = sys.argv[1:]
assert kiln_near.__file__.startswith(site)
client = kiln_near.Client(path, timeout=30)
small, large, value = name + ":small", name + ":large", b"x" * 900_000
wait_until(lambda: client.get(small) == client.read_near(small) == b"old", "a read from shared memory", 90)
wait_until(lambda: client.get(large) == value, "the large value", 90)
wait_until(lambda: client.get(large) == client.read_near(large) == value, "its copy in shared memory", 90)
owner = Connection(("127.0.0.1", int(port)))
wait_until(lambda: owner.set(small.encode(), b"new") == b"STORED", "a write", 90)
assert client.get(small) != b"old"
"""


def test_this_library_reads_large_values_from_shared_memory(owner, site_packages):
    with Guest(owner.name) as guest:
        guest.hold(owner, f"{guest.name}:small", b"old")
        guest.hold(owner, f"{guest.name}:large", b"x" * 900_000)
        words = [sys.executable, "-c", PROGRAM, guest.path, str(owner.port), site_packages, guest.name]
        environment = {**os.environ, "PYTHONPATH": f"{site_packages}:{REPOSITORY / 'Tests/Support'}"}
        subprocess.run(words, env=environment, check=True, timeout=400)
