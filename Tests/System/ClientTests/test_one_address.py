"""The manual's settings for one address work with their libraries.

Each client runs in its own process, and answers a line `get KEY` or `delete KEY` with one line.
"""

import re
import subprocess
import sys
import threading
import time
from contextlib import contextmanager

import pytest

from blackbox.pausing import pause, resume
from blackbox.servers import REPOSITORY, Server
from blackbox.waiting import wait_until
from blackbox.wire import Connection

#: Longer than every default timeout that the manual raises, and shorter than its own 4 s.
STALL_SECONDS = 3.2

PYTHON_LOOP = """
for line in sys.stdin:
    verb, key = line.split()
    try:
        value = getattr(client, verb)(key)
    except Exception as error:
        value = type(error).__name__
    print(value.decode() if isinstance(value, bytes) else value, flush=True)
"""
PHP_LOOP = 'while (fscanf(STDIN, "%s %s", $verb, $key) == 2) echo @$client->$verb($key), "\\n";'


def python(setup):
    return [sys.executable, "-c", f"import sys\n{setup}\n{PYTHON_LOOP}"]


def django(address, settings):
    backend = "from django.core.cache.backends.memcached import PyMemcacheCache"
    return python(f"{backend}\nclient = PyMemcacheCache({address}, {{{settings[0]}}})._cache")


def oslo(address, settings):
    lines = ["[cache]", "enabled = true", "backend = oslo_cache.memcache_pool", f"memcache_servers = {address}"]
    text = "\n".join(lines + [one for one in settings if "=" in one])
    return python(f"""
from oslo_cache import core
from oslo_config import cfg
open("service.conf", "w").write({text!r})
options = cfg.ConfigOpts()
core.configure(options)
options(["--config-file", "service.conf"])
client = core.configure_cache_region(options, core.create_region()).backend.client
""")


def dalli(address, settings):
    setup = f"$stdout.sync = true; client = Dalli::Client.new({address}, raw: true, {settings[0]})"
    loop = "STDIN.each { |line| puts((client.send(*line.split) rescue 0)) }"
    return ["ruby", "-rdalli", "-e", f"{setup}; Dalli.logger.level = 5; {loop}"]


def perl(address, settings):
    setup = f"$| = 1; $client = Cache::Memcached::Fast->new({{servers => [{address}], {settings[0]}}})"
    loop = 'while (<STDIN>) { ($verb, $key) = split; print scalar($client->$verb($key)), "\\n" }'
    return ["perl", "-MCache::Memcached::Fast", "-e", f"{setup}; {loop}"]


#: The command of each row's client, from the row's address and settings.
CLIENTS = {
    "Django": django,
    "python-memcached": lambda address, settings: python(
        f"import memcache\nclient = memcache.Client([{address}], {settings[0]})"
    ),
    "oslo.cache": oslo,
    "Dalli": dalli,
    "pecl-memcache": lambda address, settings: [
        *("php", "-r", f"$address = {address}; $client = new Memcache(); $client->{settings[0]}; {PHP_LOOP}")
    ],
    "php-memcached": lambda address, settings: [
        *("php", "-r", f"$client = new Memcached(); $client->{address}; $client->{settings[0]}; {PHP_LOOP}")
    ],
    "pylibmc": lambda address, settings: python(f"import pylibmc\nclient = pylibmc.Client([{address}], {settings[0]})"),
    "Perl": perl,
}


@contextmanager
def client_of(name, path):
    """Starts a row's client, and yields a function that gives it a command."""
    table = (REPOSITORY / "docs/using/connecting.md").read_text().replace("/run/kiln/near.sock", str(path))
    (row,) = re.findall(rf"(?m)^\| {re.escape(name)}\b.*", table)
    _, _, (address,), _, settings, _ = (re.findall(r"`(.*?)`", cell) for cell in row.split("|"))
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    with subprocess.Popen(CLIENTS[name](address, settings), **pipes, text=True, cwd=path.parent) as process:

        def ask(command):
            print(command, file=process.stdin, flush=True)
            return process.stdout.readline().strip()

        try:
            yield ask
        finally:
            process.kill()


@pytest.mark.parametrize("name", CLIENTS)
def test_a_client_waits_out_a_stall_and_bans_no_server(name, tmp_path):
    path, away = tmp_path / "near.sock", tmp_path / "away.sock"
    with Server("kiln", "-t", "1", unix_socket=path) as node, Connection(str(path), 20) as own:
        assert own.set(b"key", b"old") == b"STORED"
        with client_of(name, path) as ask:
            assert ask("get key") == "old"
            pause(node.process)
            threading.Timer(STALL_SECONDS, resume, [node.process]).start()
            assert ask("get key") == "old"
        with client_of(name, path) as ask:
            path.rename(away)
            assert ask("get key") != "old"
            away.rename(path)
            # pylibmc's shortest ban lasts until the end of the next second.
            time.sleep(2.1 if name == "pylibmc" else 0)
            ask("delete key")
            wait_until(lambda: own.get(b"key") is None, "the delete has arrived", 5)
