#!/usr/bin/env python3
"""Reads from a node's memory beside other ways to read a cache: how long each takes, and how old what it returns can be.

For the latter, each client reads a key, its connection stands still, another client writes the key
and has its answer: from then on, what is read is old unless it is the new value.
"""

import signal
import socket
import subprocess
import sys
import tempfile
import threading
import time
from contextlib import ExitStack, contextmanager
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1]))
sys.path.insert(1, str(Path(__file__).resolve().parents[2] / "Tests/Support"))
from common.redis import RedisServer
from common.report import arguments, finish, progress, spread, verdict

from blackbox.cluster import Cluster
from blackbox.near import NearNode
from blackbox.servers import REPOSITORY, Server
from blackbox.waiting import wait_until

KEYS = [f"key{number:08d}" for number in range(64)]
VALUE = b"x" * 100
#: A run of a few milliseconds: of so many, some have the processor to themselves.
RUNS = 101
#: How long each client's cache is given to notice a write.
PATIENCE_SECONDS = 5.0
#: What a program's own dictionary is usually allowed.
DICTIONARY_SECONDS = 60.0


# MARK: Servers

@contextmanager
def nodes(folder):
    """A node that owns the keys, and one that shares its copies of them: (owner, process, socket)."""
    path = folder / "near.sock"
    with Cluster([1], disks=False) as cluster, NearNode(cluster.nodes[0].name, path) as near:
        yield cluster.nodes[0], near.process, path


def copied(owner, client, keys):
    """Has keys copied, however slowly they are read, and reads them until all are answered from the node's memory."""
    for key in keys:
        owner.verb(f"hotkeys pin {key} copies=1")
    wait_until(lambda: all([client.get(key) and is_near(client, key) for key in keys]), "the keys are copied", 60)


class Stalling:
    """Passes on what one client and one server say, until it is told to stand still."""

    def __init__(self, port):
        self.stands = threading.Event()
        self._server = ("127.0.0.1", port)
        self._listener = socket.create_server(("127.0.0.1", 0))
        self.port = self._listener.getsockname()[1]
        threading.Thread(target=self._accept, daemon=True).start()

    def _accept(self):
        while True:
            client, _ = self._listener.accept()
            server = socket.create_connection(self._server)
            for source, target in ((client, server), (server, client)):
                threading.Thread(target=self._pump, args=(source, target), daemon=True).start()

    def _pump(self, source, target):
        while data := source.recv(1 << 16):
            while self.stands.is_set():
                time.sleep(0.01)
            target.sendall(data)


def caching_redis(port):
    """redis-py with client-side caching. It refuses Debian's Redis 7.0 for its number; what it needs is there."""
    import redis
    from redis.cache import CacheConfig
    from redis.connection import CacheProxyConnection
    CacheProxyConnection.MIN_ALLOWED_VERSION = "7.0.0"
    return redis.Redis(port=port, protocol=3, cache_config=CacheConfig(max_size=1000))


# MARK: Speed

def measured(read, keys, turns):
    """Microseconds a read: median, lowest and highest of the runs."""
    runs = []
    for _ in range(RUNS):
        start = time.perf_counter()
        for _ in range(turns):
            for key in keys:
                read(key)
        runs.append((time.perf_counter() - start) / turns / len(keys) * 1e6)
    return spread(runs)


def from_c(program, *words):
    """Microseconds a read by its names, as near_reads prints them."""
    done = subprocess.run([program, *map(str, words)], capture_output=True, text=True, check=True)
    found = {}
    for line in done.stdout.splitlines():
        name, best, median, hits = line.split(",")
        if float(hits) < 0.9:
            sys.exit(f"{name}: only {hits} of the keys were there")
        if name not in found or float(best) < found[name]["low"] * 1e3:
            found[name] = {"median": float(median) / 1e3, "low": float(best) / 1e3}
    return found


def build_reader(folder):
    """Compiles near_reads with the C library in it."""
    includes = ["Sources/Clients/CNear/include", "Sources/Clients/CNearClient/include",
                "Tests/Support/ToyRegion/include"]
    sources = ["Benchmarks/Peers/near_reads.c", "Sources/Clients/CNearClient/kiln_near.c",
               "Tests/Support/ToyRegion/toy_region.c"]
    subprocess.run(["cc", "-O2", *(f"-I{folder}" for folder in includes), *sources, "-lmemcached",
                    "-lm", "-pthread", "-o", folder / "near_reads"], cwd=REPOSITORY, check=True)
    return folder / "near_reads"


def dictionary():
    """A dictionary whose entries end after a time, as programs write it."""
    items = {key: (VALUE, time.monotonic() + DICTIONARY_SECONDS) for key in KEYS}

    def read(key, now=time.monotonic):
        found = items.get(key)
        return found[0] if found is not None and now() < found[1] else None
    return read


def speeds(folder):
    """Microseconds a read, by language and client."""
    import pylibmc
    from kiln_near import Client
    from kiln_near.django import NearCache
    from pymemcache.client.base import Client as PlainClient

    program = build_reader(folder)
    found = {"C": {}, "Python": {}}
    with ExitStack() as stack:
        progress("memcached over a unix socket")
        path = folder / "memcached.sock"
        stack.enter_context(Server("memcached", "-t", "1", unix_socket=path))
        plain = PlainClient(str(path), default_noreply=False)
        for key in KEYS:
            plain.set(key, VALUE)
        found["C"]["libmemcached, memcached"] = from_c(program, "memcached", path, len(KEYS))["memcached"]
        found["Python"]["pylibmc, memcached"] = measured(pylibmc.Client([str(path)]).get, KEYS, 1)
        found["Python"]["pymemcache, memcached"] = measured(plain.get, KEYS, 1)

        progress("redis-py with client-side caching")
        server = stack.enter_context(RedisServer(64))
        cached = caching_redis(server.port)
        for key in KEYS:
            cached.set(key, VALUE)
        found["Python"]["redis-py with its client-side cache"] = measured(cached.get, KEYS, 1)

    progress("a node's memory")
    with nodes(folder) as (owner, _, path):
        client = Client(str(path), timeout=10)
        cache = NearCache("", {"OPTIONS": {"path": str(path), "timeout": 10}})
        for key in KEYS:
            wait_until(lambda key=key: stored(client, key, VALUE), "the cluster serves")
            cache.set(key, "x" * 100, None)
        copied(owner, client, [*KEYS, *(cache.make_key(key) for key in KEYS)])
        found["C"]["libkilnnear"] = from_c(program, "near", path, len(KEYS))["near"]
        found["Python"]["kiln_near"] = measured(client.get, KEYS, 10)
        found["Python"]["Django, kiln_near"] = measured(cache.get, KEYS, 10)
    found["Python"]["a dictionary with a time to live"] = measured(dictionary(), KEYS, 10)
    progress("a region of 50,000 keys")
    found["C"] |= {f"libkilnnear, {name}": one for name, one in from_c(program, "region").items()}
    return found


def stored(client, key, value):
    """Stores a value; false while the cluster does not serve yet."""
    try:
        return client.set(key, value)
    except Exception:
        return False


def is_near(client, key):
    """True where the key is read from the node's memory."""
    from kiln_near._near import ASK
    return client.read_near(key) is not ASK


# MARK: Age

def age(read, write):
    """Seconds for which `read` returned the old value after `write` had its answer, and reads without an answer."""
    if write(b"new") not in (True, b"STORED"):
        sys.exit("the write that makes the former value old has failed")
    answered = time.monotonic()
    last, unanswered = None, 0
    while time.monotonic() - answered < PATIENCE_SECONDS:
        try:
            value = read()
        except Exception:
            unanswered += 1
            continue
        if value not in (b"new", None):
            last = time.monotonic() - answered
        time.sleep(0.001)
    return {"old_for": last or 0.0, "unanswered": unanswered}


def ages(folder):
    """How long each client returned the old value while its connection stood still."""
    import redis
    from kiln_near import Client

    found = {}
    progress("how old: redis-py")
    with RedisServer(64) as server:
        other, link = redis.Redis(port=server.port), Stalling(server.port)
        cached = caching_redis(link.port)
        other.set("k", b"old")
        assert cached.get("k") == cached.get("k") == b"old"
        link.stands.set()
        found["redis-py with its client-side cache"] = age(
            lambda: cached.get("k"), lambda value: other.set("k", value))
        link.stands.clear()

    progress("how old: a node's memory")
    with nodes(folder) as (owner, node, path), owner.connect() as other:
        near = Client(str(path), timeout=0.2)
        wait_until(lambda: stored(near, KEYS[0], b"old"), "the cluster serves")
        copied(owner, near, KEYS[:1])
        node.send_signal(signal.SIGSTOP)
        assert near.get(KEYS[0]) == b"old"
        start = time.monotonic()
        found["kiln_near"] = age(
            lambda: near.get(KEYS[0]), lambda value: other.set(KEYS[0].encode(), value))
        found["kiln_near"]["write_took"] = time.monotonic() - start - PATIENCE_SECONDS
    return found


# MARK: Report

def targets(found, old):
    """What has to hold, with the figures that say so."""
    c, python = found["C"], found["Python"]
    low = {name: one["low"] for name, one in (c | python).items()}
    return [
        ("C, 64 keys", low["libkilnnear"], 0.120, "us"),
        ("C, Zipf 0.99 over 50,000 keys", low["libkilnnear, zipf"], 0.350, "us"),
        ("C, beside 100,000 writes/s, as a multiple",
         low["libkilnnear, hot beside a writer"] / low["libkilnnear, hot"], 1.3, ""),
        ("Python", low["kiln_near"], 0.4, "us"),
        ("Django, a string", low["Django, kiln_near"], 1.0, "us"),
        ("C, as a part of memcached's", low["libkilnnear"] / low["libmemcached, memcached"], 0.02, ""),
        ("Python, as a part of memcached's", low["kiln_near"] / low["pylibmc, memcached"], 0.02, ""),
        ("Python, as a multiple of a dictionary's",
         low["kiln_near"] / low["a dictionary with a time to live"], 2.0, ""),
        ("old values after a write", old["kiln_near"]["old_for"], 0.0, "s"),
    ]


def markdown(found, old):
    """The table of speed and age."""
    ttl = f"{DICTIONARY_SECONDS:g} s, its time to live"
    longest = f"{PATIENCE_SECONDS:g} s and more"
    # Who asks a server each time is told what is there.
    told = {"a dictionary with a time to live": ttl} | {
        name: "never" for clients in found.values() for name in clients if "memcached" in name}
    for name, one in old.items():
        told[name] = "never" if one["old_for"] == 0 else (
            longest if one["old_for"] > PATIENCE_SECONDS - 1 else f"{one['old_for']:.2f} s")
    lines = ["| reads from | client | us per read, best | median | stale after a write |",
             "|---|---|---:|---:|---|"]
    for language, clients in found.items():
        for name, one in clients.items():
            # All of Kiln's read the same memory in the same way.
            kind = told["kiln_near"] if "kiln" in name else told[name]
            lines.append(f"| {language} | {name} | {one['low']:.3g} | {one['median']:.3g} | {kind} |")
    return "\n".join(lines) + "\n"


def main():
    options = arguments(__doc__.splitlines()[0]).parse_args()
    with tempfile.TemporaryDirectory() as folder:
        found, old = speeds(Path(folder)), ages(Path(folder))
    text = markdown(found, old)
    rows = targets(found, old)
    about = (f"Clients read 64 keys with 100-byte values (`zipf`: 50,000 keys), in {RUNS} runs of a few milliseconds each.\n"
             "Servers are on unix sockets, and Redis is on loopback. The last column is how long a client with a stalled\n"
             "connection kept returning the old value after another client's write was acknowledged, observed for"
             f" {PATIENCE_SECONDS:g} s.\n")
    print(f"{text}\n{about}")
    for name, value, limit, unit in rows:
        print(f"{verdict(value <= limit):7}{name}: {value:.3g} {unit} (at most {limit:g})")
    if options.markdown:
        options.markdown.write_text(f"# How fast is a read from shared memory?\n\n{text}\n{about}")
    finish("near", options, {"speeds": found, "ages": old}, all(value <= limit for _, value, limit, _ in rows))


if __name__ == "__main__":
    main()
