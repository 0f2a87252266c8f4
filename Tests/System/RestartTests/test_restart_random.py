"""Restarts a loaded node with random valid and invalid changes of its settings.

`make restarts` runs this with KILN_RESTART_CHANGES=300. KILN_SEED selects other changes.
"""

import json
import os
import random
import socket
import threading
from collections import Counter

from blackbox.cluster import run_kiln
from blackbox.keeping import found, store
from blackbox.restarting import free_port
from blackbox.servers import LOGIN
from blackbox.waiting import wait_until
from blackbox.wire import Connection, ServerClosed

CHANGES = int(os.environ.get("KILN_RESTART_CHANGES", "12"))
SEED = int(os.environ.get("KILN_SEED", "1"))
KEYS = range(2_000)


class Node:
    """The settings that are in force, and the ways to reach a node that has them."""

    def __init__(self, settings, authority):
        self.settings, self.authority = settings, authority

    def connect(self):
        settings = self.settings
        if "unix-socket" in settings:
            client = Connection(settings["unix-socket"])
        else:
            context = self.authority.context() if "tls-cert" in settings else None
            client = Connection(("127.0.0.1", settings["port"]), context=context)
        if "auth-file" in settings:
            assert client.set(b"login", LOGIN) == b"STORED"
        return client

    def options(self):
        settings = self.settings
        words = ["--server", settings.get("unix-socket", f"127.0.0.1:{settings['port']}")]
        words += ["--ca-file", str(self.authority.certificate)] * ("tls-cert" in settings)
        return words + ["--user", "bob"] * ("auth-file" in settings)

    def keeps_connections(self, settings):
        names = ("port", "unix-socket", "auth-file", "tls-cert")
        return "tls-cert" not in settings and all(settings.get(name) == self.settings.get(name) for name in names)


class Writer(threading.Thread):
    """Writes and reads a counter until it is stopped or its connection is closed."""

    def __init__(self, client):
        super().__init__(daemon=True)
        self.client, self.stops = client, threading.Event()
        self.acknowledged, self.error = 0, None
        assert client.set(b"counter", b"0") == b"STORED"
        self.start()

    def run(self):
        try:
            while not self.stops.wait(0.001):
                value = b"%d" % (self.acknowledged + 1)
                assert self.client.set(b"counter", value) == b"STORED"
                self.acknowledged += 1
                assert self.client.get(b"counter") == value
        except (OSError, ServerClosed, AssertionError) as error:
            self.error = error

    def finish(self):
        self.stops.set()
        self.join()
        self.client.close()


def valid_changes(folder, users, identity):
    """The values to choose from, for each setting; None removes it."""
    return {
        "port": [free_port(), free_port()],
        "unix-socket": [None, None, f"{folder}/a.sock", f"{folder}/b.sock"],
        "listen": [None, "localhost", "127.0.0.1,127.0.0.3"],
        "auth-file": [None, users],
        "tls-cert": [None, None, identity[0]],
        "http-listen": ["off", "127.0.0.1:0"],
        "threads": [1, 2, 8],
        "memory-limit": [16, 64, 300],
        "max-item-size": ["1m", "2m"],
        "memory-file": [None, f"{folder}/a.memory", f"{folder}/b.memory"],
        "save-to": [None, f"{folder}/saved"],
        "flash": [None, f"{folder}/a.flash:16m", f"{folder}/a.flash:32m"],
        "pidfile": [None, f"{folder}/a.pid", f"{folder}/b.pid"],
        "hot-keys": ["on", "off"],
    }


def invalid_changes(folder, taken, port):
    """Changes that the check refuses, and changes with which only the heir fails."""
    tcp = {"unix-socket": None}
    return [
        {"memory-limt": 64},
        {"threads": 0},
        {"max-item-size": "1000m"},
        {"auth-file": f"{folder}/absent"},
        {"tls-cert": f"{folder}/kiln.conf"},
        {"pidfile": f"{folder}/absent/pid"},
        {"unix-socket": f"{folder}/absent/socket"},
        tcp | {"port": taken},
        tcp | {"http-listen": f"127.0.0.1:{port}", "port": port, "listen": None},
        tcp | {"listen": f"127.0.0.1:{port},localhost:{port}"},
        {"unix-socket": f"{folder}/kiln.conf"},
        {"ports-file": folder},
        tcp | {"data-dir": f"{folder}/kiln.conf/data", "insecure": "true"},
    ]


def text(settings):
    return "".join(f"{name} = {value}\n" for name, value in settings.items())


def check(node, folder, writer):
    """The node has exactly the settings that the exit codes have promised, and all its items."""
    settings = node.settings
    with node.connect() as client:
        numbers = client.statistics()
        assert numbers["max_connections"] == str(settings["conn-limit"])
        assert (numbers["threads"], numbers["limit_maxbytes"]) == (
            str(settings["threads"]),
            str(settings["memory-limit"] << 20),
        )
        wait_until(lambda: int(client.statistics()["curr_items"]) > len(KEYS), "the items are loaded")
        assert list(found(client, "k", KEYS).values()) == [b"value"] * len(KEYS)
        assert int(client.get(b"counter")) - writer.acknowledged in (0, 1)
    files = {str(file) for file in folder.iterdir() if file.suffix in (".pid", ".sock")}
    assert files == {settings[name] for name in ("pidfile", "unix-socket") if name in settings}


def test_the_exit_code_says_whether_a_change_took_effect(configured, tmp_path, authority, identity, users, monkeypatch):
    monkeypatch.setenv("KILN_PASSWORD", LOGIN.split()[1].decode())
    choose, valid, outcomes = random.Random(SEED), valid_changes(tmp_path, users, identity), Counter()
    first = {"port": valid["port"][0], "threads": 1, "memory-limit": 64, "conn-limit": 100, "http-listen": "off"}
    node = Node(first | {"tls-key": identity[1]}, authority)
    process = configured(text(node.settings))
    with node.connect() as client:
        store(client, "k", "value", KEYS)
    with socket.create_server(("127.0.0.1", 0)) as taken:
        for step in range(1, CHANGES + 1):
            # The connection limit shows which of the files is in force.
            settings = node.settings | {"conn-limit": 100 + step}
            settings |= {name: choose.choice(valid[name]) for name in choose.sample(list(valid), choose.randint(1, 4))}
            is_valid = choose.random() < 0.5
            if not is_valid:
                settings |= choose.choice(invalid_changes(tmp_path, taken.getsockname()[1], free_port()))
            settings = {name: value for name, value in settings.items() if value is not None}
            (tmp_path / "kiln.conf").write_text(text(settings))
            writer = Writer(node.connect())
            done = run_kiln("restart", "-o", "json", *node.options(), timeout=120)
            writer.finish()
            story = f"seed {SEED}, step {step}:\n{text(node.settings)}to\n{text(settings)}{done.stderr}"
            assert process.poll() is None and done.returncode == (0 if is_valid else 1), story
            assert writer.error is None or not node.keeps_connections(settings if is_valid else node.settings), story
            if is_valid:
                node.settings = settings
            print(story)
            check(node, tmp_path, writer)
            outcome = json.loads(done.stdout)["items"] if is_valid else "refused"
            outcomes["fell back" if "in force again" in done.stderr else outcome] += 1
    print(dict(outcomes))
    assert set(outcomes) == {"kept", "reloaded", "refused", "fell back"}
