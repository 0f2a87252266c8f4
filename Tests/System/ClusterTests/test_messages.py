"""What the commands print and advise, in everyday use and after everyday mistakes."""

import base64
import json
import re
import socket
import ssl
import subprocess
import threading
import zlib
from collections.abc import Iterator
from pathlib import Path

import pytest

from blackbox.cluster import Cluster, Node, run_kiln
from blackbox.pausing import pause
from blackbox.servers import Server, kiln_binary
from blackbox.waiting import wait_until
from test_server_lists import read_until


@pytest.fixture(scope="module")
def trio() -> Iterator[Cluster]:
    with Cluster([1, 1, 1]) as cluster:
        yield cluster


def output(node: Server, *words: str) -> str:
    done = run_kiln(*words, "--server", node.name)
    assert done.returncode == 0, done.stderr
    return done.stdout


def complaint(code: int, *words: str) -> str:
    done = run_kiln(*words)
    assert (done.returncode, done.stdout) == (code, ""), done
    return done.stderr


@pytest.mark.parametrize(
    ("words", "advice"),
    [
        (["flush", "*"], "use --all"),
        (["leave", "--server", "127.0.0.1:1,127.0.0.1:2"], "about one node"),
        (["health", "--server", "127.0.0.1:1"], "give their address with --http"),
        (["ping"], "did you mean health?"),
        (["stauts"], "did you mean status or stats?"),
        (["backup", "list"], "`kiln backup` without arguments"),
        (["backup", "status"], "`kiln backup` without arguments"),
        (["backup", "remove", "a*"], "use --remove"),
        (["backup", "a*b*", "--server", "127.0.0.1:1"], "Usage: kiln backup "),
        (["near"], "See 'kiln near --help'"),
        (["hotkeys", "--group", "a*b*", "--server", "127.0.0.1:1"], "See 'kiln hotkeys list --help'"),
        (["keys", "*:session:*", "--server", "127.0.0.1:1"], "* is allowed only at the end"),
        (["stop"], "did you mean leave?"),
        (["members", "--json"], "did you mean -o json?"),
        (["serve", "--memory", "64"], "Did you mean '--memory-limit'?"),
        (["near", "127.0.0.1:1", "--memory", "64"], "Did you mean '--memory-limit'?"),
        (["hotkeys", "--history", "16m"], "from 1s through 15m"),
        (["get", "--encoded", "%00" * 187], "at most 186 bytes"),
    ],
)
def test_a_wrong_command_line_gets_advice(words: list[str], advice: str) -> None:
    assert advice in complaint(64, *words)


@pytest.mark.parametrize(("option", "value"), [("--usage-prefix", "p{}:"), ("--fill-wait", "p{}:=5")])
def test_too_many_prefixes_are_counted(option: str, value: str) -> None:
    words = [f"{option}={value.format(number)}" for number in range(65)]
    assert f"{option} is given 65 times, but the limit is 64" in complaint(78, "serve", "-p", "0", *words)


def test_a_near_node_takes_the_options_of_serve_and_checks_them_first(tmp_path: Path) -> None:
    near = ["near", "127.0.0.1:1", "-s", str(tmp_path / "near.sock"), "--log-format", "text"]
    assert "--near-memory (in MiB) is 99999999" in complaint(78, *near, "--near-memory", "99999999")
    assert "USAGE: kiln near" in run_kiln("near", "--help").stdout


def test_get_shows_the_ttl_and_leaves_a_stale_items_refill_to_clients(trio: Cluster) -> None:
    node = trio.nodes[0]
    with node.connect() as connection:
        assert connection.set(b"lasting", b"x") == connection.set(b"stale", b"x") == b"STORED"
        assert connection.ask_line(b"md stale I T500\r\n") == b"HD"
        lasting, stale = json.loads(output(node, "get", "lasting", "stale", "-o", "json"))["items"]
        assert (lasting["ttl_s"], lasting["expires"], stale["expires"]) == (None, False, True)
        assert 400 < stale["ttl_s"] <= 500
        assert set(connection.ask_line(b"mg stale\r\n").split()) == {b"HD", b"W", b"X"}
    assert output(node, "get", "lasting").split()[5:] == ["lasting", "yes", "0", "1", "x"]
    assert output(node, "get", "lasting", "--wide").split()[6:] == ["lasting", "yes", "0", "1", "never", "x"]


@pytest.mark.parametrize("reply", [b"ERROR\r\n", b""], ids=["refuses", "disconnects"])
def test_get_works_with_a_server_that_has_no_meta_commands(reply: bytes) -> None:
    def serve() -> None:
        with listener.accept()[0] as client, client.makefile("rb") as commands:
            for answer in (b"VALUE a 0 1 7\r\nx\r\nEND\r\n", reply):
                commands.readline()
                client.sendall(answer)

    with socket.create_server(("127.0.0.1", 0)) as listener:
        listener.settimeout(30)
        server = threading.Thread(target=serve)
        server.start()
        done = run_kiln("get", "a", "--wide", "--server", f"127.0.0.1:{listener.getsockname()[1]}")
        server.join()
    assert (done.returncode, done.stdout.split()[-2:]) == (0, ["unknown", "x"])
    assert "the TTL is unknown" in done.stderr


def test_binary_keys_are_read_and_deleted(trio: Cluster) -> None:
    node = trio.nodes[0]
    with node.connect() as connection:
        assert connection.ask_line(b"ms %b 2 b F7 T500\r\nhi\r\n" % base64.b64encode(b"a \xff")) == b"HD"
    (item,) = json.loads(output(node, "get", "--encoded", "a%20%FF", "-o", "json"))["items"]
    assert (item["key"], item["value"], item["flags"], item["expires"]) == ("a%20%FF", "hi", 7, True)
    assert output(node, "delete", "--encoded", "a%20%FF").split()[-1] == "deleted"
    for command in ("get", "delete"):
        assert run_kiln(command, "--encoded", "a%20%FF", "--server", node.name).returncode == 1


def test_send_fails_if_any_reply_is_an_error(trio: Cluster) -> None:
    node = trio.nodes[0]
    assert output(node, "send", "set e 0 0 5", "ERROR", "get e").split()[-2:] == ["ERROR", "END"]
    assert run_kiln("send", "get e", "nonsense", "mn", "--server", node.name).returncode == 1


def test_set_reads_no_more_than_the_node_would_store() -> None:
    with Server("kiln", "-I", "2m") as node, open("/dev/zero", "rb") as zeros:
        words = [str(kiln_binary()), "set", "a", "--server", node.name]
        done = subprocess.run(words, stdin=zeros, capture_output=True, text=True, timeout=30, check=False)
        assert done.returncode == 1 and "at most 2097152 bytes" in done.stderr
        subprocess.run(words, input=b"x" * 1_500_000, capture_output=True, timeout=30, check=True)
        assert output(node, "get", "--raw", "a") == "x" * 1_500_000


def test_keys_that_fill_many_lines_are_located(trio: Cluster) -> None:
    # The keys are long rather than many, because the argument parser's time is quadratic in their number.
    keys = [f"key:{number}".ljust(length, "x") for number, length in enumerate([*range(251), *[0] * 200])]
    located = json.loads(output(trio.nodes[0], "ring", "locate", *keys, "-o", "json"))["keys"]
    assert [(item["key"], int(item["owner"][1:])) for item in located] == [(key, trio.owner(key)) for key in keys]


def test_tables_name_nodes_and_json_keeps_their_addresses(trio: Cluster) -> None:
    node, owner = trio.nodes[0], trio.owner("pinned")
    assert re.search(rf"(?m)^owner +n{owner}$", output(node, "why", "pinned"))
    assert json.loads(output(node, "why", "pinned", "-o", "json"))["owner"] == trio.nodes[owner].name
    output(node, "set", "pinned", "x")
    output(node, "hotkeys", "pin", "pinned", "--copies", "1")
    wait_until(lambda: re.search(rf"pinned .* n{owner} ", output(node, "hotkeys")), "the key is listed")
    version = run_kiln("version").stdout.split()[1]
    assert output(node, "members", "--wide").split()[-1] == version
    assert output(node, "members").split()[-1] in ("yes", "no")


def test_refusals_say_what_to_do(trio: Cluster) -> None:
    server = ("--server", trio.nodes[0].name)
    assert complaint(1, "drain", "nosuch", *server).endswith(
        " refused: there is no member of that name; the members are n0, n1, n2\n"
    )
    assert "run `kiln leave` on its machine" in complaint(1, "forget", "n1", *server)
    assert "its client port if this is its peer port" in complaint(75, "get", "a", "--server", trio.nodes[0].peer)


def test_an_idle_cluster_says_so(trio: Cluster) -> None:
    node = trio.nodes[0]
    wait_until(lambda: "(nothing to move)" in output(node, "rebalance"), "the keys are in place")
    assert "FROM" not in output(node, "rebalance")
    assert output(node, "leave", "--dry-run") == "when n0 stops, it hands its items to the other nodes\n"
    assert run_kiln("health", "--ready", "--http", f"127.0.0.1:{node.http_port}").stdout == "healthy and serving\n"
    completed = [event for event in node.verb("events")["events"] if event["text"].endswith("is complete")]
    assert completed and ": moving " in node.log() and not re.search("is complete|switched owners", node.log())


def test_tls_and_rights_are_explained(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    certificate, key, users = tmp_path / "node.pem", tmp_path / "node.key", tmp_path / "users"
    subprocess.run(
        ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-nodes", "-subj",
         "/CN=cache", "-addext", "subjectAltName=IP:127.0.0.1", "-keyout", key, "-out", certificate],
        capture_output=True, check=True, timeout=30,
    )  # fmt: skip
    monkeypatch.setenv("KILN_PASSWORD", "correct-horse")
    users.write_text(run_kiln("auth", "hash", "shop", "--prefix", "shop:").stdout)
    users.chmod(0o600)
    flags = ("--tls-cert", str(certificate), "--tls-key", str(key), "--auth-file", str(users))
    context = ssl.create_default_context(cafile=certificate)
    with Server("kiln", *flags, context=context, login=b"shop correct-horse") as node:
        server = ("--server", node.name)
        assert "give --tls or --ca-file" in complaint(75, "members", *server)
        assert "give --ca-file with the certificate" in complaint(69, "members", "--tls", *server)
        login = ("--ca-file", str(certificate), "--user", "shop", *server)
        assert "needs the right stats, and an account without a prefix" in complaint(1, "why", "shop:a", *login)
        assert "needs the right read, and keys within" in complaint(1, "get", "other", *login)
        with Server("kiln") as source:
            done = run_kiln("migrate", "--from", source.name, "--dry-run", *login)
        assert "needs the rights read, write, delete and stats" in done.stderr, done.stderr


def test_commands_say_that_the_majority_is_lost() -> None:
    with Cluster([1, 1, 1]) as cluster:
        node = cluster.nodes[2]
        wait_until(lambda: len(node.verb("raft")["voters"]) == 3, "all nodes vote")
        for other in cluster.nodes[:2]:
            pause(other.process)
        pages = ("--http", f"127.0.0.1:{node.http_port}")
        wait_until(lambda: run_kiln("health", "--ready", *pages).returncode == 1, "the node stops serving")
        wait_until(lambda: not node.verb("members")["has_majority"], "the node misses the others")
        health = run_kiln("health", *pages)
        assert health.returncode == 0 and health.stdout.startswith("healthy, but not serving: ")
        assert "the cluster has lost its majority" in complaint(1, "set", "a", "b", "--server", node.name)
        restart = run_kiln("restart", "--server", node.name, timeout=120)
        assert restart.stderr.startswith("kiln: warning: a restart may lose the node's items"), restart


def test_events_survive_a_restart_and_ignored_settings_are_reported(tmp_path: Path) -> None:
    def texts() -> list[str]:
        return [event["text"] for event in node.verb("events")["events"]]

    settings = tmp_path / "kiln.conf"
    settings.write_text("")
    with Cluster([1], "--config", str(settings)) as cluster:
        node = cluster.nodes[0]
        output(node, "flush", "secret:*")
        output(node, "after-outage", "keep")
        before = texts()
        settings.write_text("follow = off\nwithout-quorum = serve-stale\noutage-answers = soft\n")
        output(node, "restart")
        wait_until(lambda: "--without-quorum serve-stale applies only" in node.log(), "the options are reported")
        assert "and this one has on: change it with `kiln follow off`" in node.log()
        assert "ignoring these options: --outage-answers soft" in node.log()
        after = texts()
        assert set(before) <= set(after) and any("secret:" in text for text in before)
        assert [sum(word in text for text in after) for word in ("secret:", "after-outage is now")] == [1, 1]
        settings.write_text("redact-keys = true\n")
        output(node, "restart")
        assert not any("secret:" in text for text in texts())


def test_an_idle_cluster_shows_the_homes_and_an_unlisted_node_says_why_it_is_empty(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setenv("UNSAFE_FOR_TESTS_ONLY_KILN", "follow-quickly")
    with Cluster([1, 1, 1]) as cluster:
        node = cluster.nodes[0]
        read_until(cluster, lambda key: zlib.crc32(key.encode()) % 3, state="following")
        with Node("-t", "1", "--node-name", "new", "--peer-listen", "127.0.0.1:0", "--join", node.peer):
            note = r"(?m)^new .* gets keys once clients list it$"
            wait_until(lambda: re.search(note, output(node, "members")), "the new node is explained")
            assert output(node, "members").count("gets keys") == 1
            # The next leader has no samples.
            output(cluster.nodes[cluster.leader()], "restart")
            answer = wait_until(lambda: (now := node.verb("clients"))["sampled_keys"] == 0 and now, "no samples")
            shares = {member["name"]: round(member["home_share"], 2) for member in answer["members"]}
            assert shares.pop("new") == 0 and set(shares.values()) == {0.33}
