"""Sessions stay in a full cache, and the default setup finds and backs up those of common frameworks."""

import json
import re
import signal
import subprocess
import sys

import pytest

from blackbox.cluster import Cluster
from blackbox.slow_disks import adjustable_disks, delay_syncs
from blackbox.status import await_finding, findings
from blackbox.waiting import wait_until
from test_backups import backup, fill, protect
from test_hiccups import paused
from test_status import await_health, run_advice

MEMORY_MIB = 8

#: Each program takes a socket and a prefix. It creates sessions and prints their IDs, or counts a visit in the given
#: ones and prints the counts.
DJANGO = """
import sys
from django.conf import settings
backend = {"BACKEND": "django.core.cache.backends.memcached.PyMemcacheCache", "LOCATION": f"unix:{sys.argv[1]}"}
settings.configure(SECRET_KEY="test", CACHES={"default": {**backend, "KEY_PREFIX": sys.argv[2]}})
from django.contrib.sessions.backends.cache import SessionStore
for key in sys.argv[3:] or [None] * 30:
    session = SessionStore(key)
    session["visits"] = session.get("visits", 0) + 1
    session.save()
    print(session["visits"] if key else session.session_key)
"""
PHP = """
ini_set('session.save_handler', 'memcached');
ini_set('session.save_path', $argv[1]);
$lines = [];
foreach (array_slice($argv, 3) ?: array_fill(0, 30, null) as $id) {
    session_id($id ?? bin2hex(random_bytes(13)));
    session_start();
    $_SESSION['visits'] = ($_SESSION['visits'] ?? 0) + 1;
    $lines[] = $id ? $_SESSION['visits'] : session_id();
    session_write_close();
}
echo implode("\\n", $lines);
"""
FLASK = """
import sys, flask, flask_session, pymemcache
app = flask.Flask("site")
app.config.update(SESSION_TYPE="memcached", SESSION_MEMCACHED=pymemcache.Client(f"unix:{sys.argv[1]}"))
flask_session.Session(app)
@app.route("/")
def visit():
    flask.session["visits"] = flask.session.get("visits", 0) + 1
    return str(flask.session["visits"])
for key in sys.argv[3:] or [None] * 30:
    browser = app.test_client()
    if key:
        browser.set_cookie("session", key)
    visits = browser.get("/").text
    print(visits if key else browser.get_cookie("session").value)
"""
RACK = """
require 'rack'
require 'rack/session/dalli'
socket, namespace, *ids = ARGV
page = ->(env) { [200, {}, [(env['rack.session']['visits'] = env['rack.session']['visits'].to_i + 1).to_s]] }
site = Rack::MockRequest.new(Rack::Session::Dalli.new(page, memcache_server: socket, namespace: namespace))
(ids.empty? ? [nil] * 30 : ids).each do |id|
  answer = site.get('/', id ? { 'HTTP_COOKIE' => "rack.session=#{id}" } : {})
  puts(id ? answer.body : answer['Set-Cookie'][/=(\\h+)/, 1])
end
"""


def store(node, keys, value):
    """Stores the keys in batches, and checks that no write is refused."""
    with node.connect() as client:
        for start in range(0, len(keys), 50):
            batch = keys[start : start + 50]
            client.send(b"".join(b"set %b 0 0 %d\r\n%b\r\n" % (key, len(value), value) for key in batch))
            assert {client.read_line() for _ in batch} == {b"STORED"}


def reserves(node):
    return json.loads(backup(node, "-o", "json").stdout)["reserves"]


@pytest.mark.parametrize("has_flash", [False, True])
def test_sessions_survive_other_keys_and_a_lost_machine_within_their_reserve(recommended, tmp_path, has_flash):
    flags = ["--flash", f"{tmp_path}/{{node}}:{4 * MEMORY_MIB}m"] if has_flash else []
    options = {"backups": ["session:*"], "init": ["--trusted-network"], "threads": 1, "memory": MEMORY_MIB}
    with recommended(3, *flags, **options) as cluster:
        entry, memory, value = cluster.nodes[0], 3 * MEMORY_MIB << 20, b"s" * 2000
        # With their backups, they take a tenth of the memory.
        sessions = [b"session:%d" % number for number in range(memory // 20 // len(value))]
        store(entry, sessions, value)

        def lost(keys):
            with entry.connect() as client:
                return [key for key in keys if client.get(key) != value]

        for turnover in range(20):
            size = 4000 if turnover % 10 == 0 else 100_000
            store(entry, [b"page:%d:%d" % (turnover, number) for number in range(memory // size)], b"p" * size)
            assert lost(sessions[: len(sessions) // 2] if turnover % 5 == 0 else []) == []
        evicted = "extstore_objects_written" if has_flash else "evictions"
        assert all(int(node.statistics()[evicted]) > 0 for node in cluster.nodes)
        found = wait_until(lambda: rows if len(rows := reserves(entry)) == 3 else None, "all nodes report")
        assert {(row["limit_bytes"], row["evictions"]) for row in found} == {((MEMORY_MIB << 20) // 2, 0)}
        assert 1 < sum(row["bytes"] for row in found) / (2 * len(sessions) * len(value)) < 1.1
        assert re.search(r"reserve +n0 uses \d\d % of 4", backup(entry).stdout)
        assert not any("Backed-up items were evicted" in text for text in findings(entry))

        assert protect(entry)["protected_share"] == 1
        cluster.power_off(1)
        cluster.await_ring(2)
        assert lost(sessions) == []
        if has_flash:
            return  # Sessions beyond the reserve go to flash.

        protect(entry)
        store(entry, [b"session:large:%d" % number for number in range(2 * memory // 100_000)], b"s" * 100_000)
        await_finding(entry, "warning capacity: Backed-up items were evicted on n0, n2")
        assert int(entry.statistics("cluster")["cluster_backup_evictions"]) > 0
        assert "has evicted" in backup(entry).stdout
        waited = wait_until(lambda: (done := backup(entry, "--wait")).returncode and done, "the wait fails")
        assert "of the keys are protected" in waited.stderr

        with cluster.machines["n0"].settings.open("a") as settings:
            settings.write("backup-reserve = 25\n")
        entry.process.send_signal(signal.SIGHUP)
        wait_until(lambda: reserves(entry)[0]["limit_bytes"] == (MEMORY_MIB << 20) // 4, "the setting is reloaded")


def test_sessions_of_any_prefix_get_a_backup_and_survive_a_pause_and_a_kill(recommended):
    with recommended(backups=None, threads=1) as cluster:
        near, entry = cluster.add_near_node(), cluster.nodes[0]
        sessions = {}

        def run(site, *ids):
            done = subprocess.run([*site[0], near.name, site[1], *ids], capture_output=True, text=True, timeout=120)
            assert (done.returncode, done.stderr) == (0, "")
            return done.stdout.split()

        def add(site, prefix):
            sessions[site] = run(site)
            wait_until(lambda: prefix in entry.verb("backup")["prefixes"], f"{prefix} is backed up", 60)

        def visit():
            return [count for site, ids in sessions.items() for count in run(site, *ids)]

        add(((sys.executable, "-c", DJANGO), ""), ":1:django.contrib.sessions.cache*")
        add((("php", "-d", "display_errors=stderr", "-r", PHP), "-"), "memc.sess.key.*")
        add(((sys.executable, "-c", DJANGO), "shop"), "shop:1:django.contrib.sessions.cache*")
        add(((sys.executable, "-c", FLASK), ""), "session:*")
        protect(entry)
        shown = backup(entry).stdout
        assert "30 of memc.sess.key.*" in shown and "none match" not in shown and "advice" not in shown
        await_health(entry)
        with paused(cluster.nodes[1]):
            assert visit() == ["2"] * 120
        cluster.await_ring(3)

        add((("ruby", "-e", RACK), "blog"), "blog:*")
        protect(entry)
        cluster.power_off(2)
        assert visit() == ["3"] * 120 + ["2"] * 30


def test_a_server_list_gets_advice_and_a_removed_prefix_stays_removed():
    pattern = "shop:1:django.contrib.sessions.cache*"
    keys = [pattern[:-1].encode() + b"%032d" % number for number in range(60)]
    with Cluster([1, 1, 1]) as cluster:
        entry = cluster.nodes[0]
        for node in cluster.nodes:
            fill(node, [b"page"])
        for number, node in enumerate(cluster.nodes):
            fill(node, keys[number * 6 : number * 6 + 6])
        for node in cluster.nodes:
            await_finding(node, "warning resilience: Keys that look like Django's sessions have no backup.")
        assert f"$ kiln backup '{pattern}'" in backup(entry).stdout
        run_advice(entry, "backup")
        wait_until(lambda: not entry.verb("status")["unprotected_sessions"], "the advice ends")

        assert backup(entry, "--remove", pattern).returncode == 0
        fill(entry, keys)
        assert not entry.verb("status")["unprotected_sessions"] and entry.verb("backup")["prefixes"] == []


def test_slow_disks_are_named_and_do_not_stop_the_cluster(recommended):
    with adjustable_disks(), recommended(backups=["session:*"], threads=1) as cluster:
        near, entry = cluster.add_near_node(), cluster.nodes[0]
        for node in cluster.nodes:
            delay_syncs(node.machine, 2)
        with near.connect(timeout=60) as client:
            client.ask_line(b"flush_all\r\n")
            await_finding(entry, "warning resilience: The data directory's disk is slow on n0, n1, n2")
            wait_until(lambda: client.set(b"session:1", b"x") == b"STORED", "it serves", 60)
            assert client.get(b"session:1") == b"x"
        for node in cluster.nodes:
            delay_syncs(node.machine, 0)
        await_health(entry)
