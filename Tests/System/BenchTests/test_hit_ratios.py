"""`--fill` and `--trace` give the hit ratios that a trace implies, however many clients replay it."""

import random

import pytest

from bench import bench

SHAPES = [
    (),
    ("--clients", "1"),
    ("--clients", "3", "--pipeline", "8", "--protocol", "meta"),
    ("--threads", "3", "--protocol", "binary", "--routing", "ketama"),
    ("--rate", "20000", "--pipeline", "2"),
]


@pytest.fixture(params=["kiln", "memcached"])
def any_server(request, server, reference):
    return server if request.param == "kiln" else reference


def run(server, *arguments):
    with server.connect() as connection:
        assert connection.ask_line(b"flush_all\r\n") == b"OK"
    done = bench("-o", "json", "--quiet", "--server", server.name, *arguments)
    # A busy machine can make the latencies invalid, which is exit code 1.
    assert done.status in (0, 1) and done.run["errors"] == 0, done.complaint
    return done


def stored(server, key):
    """Returns an item's size and remaining TTL, or None."""
    with server.connect() as connection:
        words = connection.ask_line(b"mg %b s t\r\n" % key).split()
    return None if words == [b"EN"] else (int(words[1][1:]), int(words[2][1:]))


@pytest.mark.parametrize("shape", SHAPES, ids=" ".join)
@pytest.mark.parametrize("fills", [False, True])
def test_a_replay_has_the_hits_of_a_model(any_server, tmp_path, shape, fills):
    generator = random.Random(1)
    lines, present = ["key,op,size,op_count,key_size"], set()
    counts = dict.fromkeys(["get", "set", "delete", "hits"], 0)
    for _ in range(600):
        key, repeats = generator.randrange(40), generator.randint(1, 3)
        (operation,) = generator.choices(["get", "set", "delete"], [6, 1, 2])
        lines.append(f"{key},{operation.upper()},50,{repeats},12")
        for _ in range(repeats):
            counts[operation] += 1
            if operation == "delete":
                present.discard(key)
            elif operation == "get" and key in present:
                counts["hits"] += 1
            elif operation == "set" or fills:
                counts["set"] += operation == "get"
                present.add(key)
    trace = tmp_path / "meta.csv"
    trace.write_text("\n".join(lines))
    done = run(any_server, "--trace", str(trace), *shape, *(["--fill"] if fills else []))
    found = {name: done.operation(name)["requests"] for name in ("get", "set", "delete")}
    assert found | {"hits": done.operation("get")["hits"]} == counts
    assert done.run["hit_ratio"] == pytest.approx(counts["hits"] / counts["get"], abs=1e-4)


def test_sizes_and_ttls_come_from_the_trace(any_server, tmp_path):
    trace = tmp_path / "twitter.csv"
    rows = ["set,3,10,1,set,500", "again,5,20,1,add,900", "again,5,0,1,delete,0", "again,5,0,1,get,0"]
    rows += ["sized,5,30,1,get,0", "unknown,7,0,1,get,0", "gone,4,1,1,set,0", "gone,4,0,1,delete,0"]
    trace.write_text("".join(f"0,{row}\r\n" for row in rows))
    run(any_server, "--trace", str(trace), "--fill", "--value-size", "7", "--ttl", "2000")
    for key, size, ttl in [(b"set", 10, 500), (b"again", 20, 900), (b"sized", 30, 2000), (b"unknown", 7, 2000)]:
        assert stored(any_server, key) == (size, pytest.approx(ttl, abs=150)), key
    assert stored(any_server, b"gone") is None


@pytest.mark.parametrize("option", [("--trace", "{}"), ("--keys", "trace:{}")])
def test_each_key_of_a_list_misses_once(any_server, tmp_path, option):
    trace = tmp_path / "keys.txt"
    trace.write_text("".join(f"page:{number % 25}\r\n" for number in range(100)), encoding="utf-8-sig")
    done = run(any_server, option[0], option[1].format(trace), "--fill")
    assert (done.operation("get")["requests"], done.run["hit_ratio"]) == (100, 0.75)


def test_a_watch_log_replays_the_commands_that_it_shows(any_server, tmp_path):
    with any_server.connect() as log, any_server.connect() as client:
        assert log.ask_line(b"watch fetchers mutations\r\n") == b"OK"
        for number in range(20):
            key = b"page/%d" % (number % 5)
            if client.get(key) is None:
                assert client.set(key, b"x" * 30, ttl=500) == b"STORED"
        assert client.ask_line(b"add page/0 0 0 1\r\nx\r\n") == b"NOT_STORED"
        trace = tmp_path / "watch.log"
        trace.write_bytes(b"OK\r\n" + log.read_until(b"status=not_stored") + log.read_until(b"\n"))
    done = run(any_server, "--trace", str(trace))
    assert (done.operation("get")["requests"], done.operation("set")["requests"]) == (20, 5)
    assert done.run["hit_ratio"] == 0.75 and "skipped 1 row" in done.complaint
    assert stored(any_server, b"page/4") == (30, pytest.approx(500, abs=150))


def test_generated_keys_are_filled(any_server):
    load = ("--ratio", "0:1", "--keys", "sequential", "--key-count", "100", "--requests", "1000", "--warmup", "0")
    done = run(any_server, "--fill", "--clients", "1", "--pipeline", "10", "--value-size", "10-500", *load)
    assert (done.operation("get")["hits"], done.operation("set")["requests"]) == (900, 100)
    assert len({stored(any_server, b"key:%d" % number) for number in range(10)}) > 5
