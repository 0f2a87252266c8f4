"""What `kiln config running`, `kiln usage` and `kiln hotkeys` say about running nodes."""

import json
from pathlib import Path
from typing import Any

from blackbox import flash
from blackbox.cluster import Cluster
from blackbox.servers import Server
from blackbox.terminal import on_terminal
from blackbox.waiting import wait_until
from test_messages import output


def report(node: Server, *words: str) -> Any:
    return json.loads(output(node, *words, "-o", "json"))


def running(node: Server) -> dict[str, tuple[str | None, str]]:
    return {row["name"]: (row["value"], row["source"]) for row in report(node, "config", "running")["settings"]}


def test_a_node_shows_values_and_not_their_descriptions() -> None:
    with Server("kiln", "-m", "64m", "-o", "idle_timeout=900") as node:
        rows = running(node)
        assert not [value for value, source in rows.values() if source == "default" and " " in (value or "")]
        assert rows["threads"][0] == node.statistics()["threads"]
        assert rows["http-listen"][0] == f"127.0.0.1:{node.http_port}"
        assert [rows[name][0] for name in ("idle-timeout", "log-format", "tls-ciphers")] == ["900", "json", None]
        assert rows["memory-limit"] == ("64m", "command line")
        output(node, "send", "cache_memlimit 32")
        wait_until(lambda: running(node)["memory-limit"] == ("32", "node"), "the new limit is shown")


def test_a_member_shows_the_settings_of_its_cluster() -> None:
    changes = {"backup": "session:*", "after-outage": "keep", "follow": "off"}
    with Cluster([1, 1]) as cluster:
        for name, value in changes.items():
            output(cluster.nodes[0], name, value)
        wanted = {(name, (value, "cluster")) for name, value in changes.items()}
        wait_until(lambda: wanted <= running(cluster.nodes[1]).items(), "the other node shows the changes")
        assert running(cluster.nodes[1])["advertise"] == ("127.0.0.1", "default")


def test_the_rows_of_usage_add_up_to_the_total() -> None:
    with Server("kiln") as node, node.connect() as client:
        sessions = [b"memc.sess.key.%026d" % number for number in range(2)]
        keys = [b"row:1.5", *sessions, b"LIMITER/10.0.0.1", b"d41d8cd9", b"0cc1-75b9"]
        assert {client.set(key, b"v" * 100) for key in keys} == {b"STORED"}
        usage = wait_until(lambda: found if (found := report(node, "usage"))["items"] == 6 else None, "all are sampled")
        counts = {part["prefix"]: part["items"] for part in usage["parts"]}
        assert counts == {"row:": 1, "memc.sess.key.": 2, "LIMITER/": 1}
        assert usage["other"]["bytes"] + sum(part["bytes"] for part in usage["parts"]) == usage["bytes"]
        assert output(node, "usage").splitlines()[-1].split()[:2] == ["other", "2"]
        assert report(node, "usage", "memc.sess.key.")["other"]["items"] == 2


def test_usage_counts_backups_but_no_copies_of_hot_keys() -> None:
    with Cluster([1, 1], "--backup", "session:*") as cluster:
        holder = cluster.nodes[1 - cluster.owner("hot:1")]
        output(holder, "backup", "--wait")
        output(holder, "hotkeys", "pin", "hot:1", "--copies", "1")
        with holder.connect() as client:
            wait_until(lambda: client.set(b"hot:1", b"v") == b"STORED", "the key is stored")
            wait_until(lambda: client.get(b"hot:1") and holder.statistics()["curr_items"] == "1", "it is copied")
            # These keys cover every shard, so their count shows that the copy's shard was sampled too.
            sessions = flash.names("session:", 100)
            wait_until(lambda: all(client.set(key, b"v") == b"STORED" for key in sessions), "they are stored")

            def counts() -> dict[str, int]:
                client.get(b"hot:1")
                return {part["prefix"]: part["items"] for part in report(holder, "usage")["parts"]}

            wait_until(lambda: counts() == {"hot:": 1, "session:": 200}, lambda: str(counts()), 60)


def test_usage_shows_the_bytes_on_flash(tmp_path: Path) -> None:
    with Server("kiln", "-t", "1", *flash.options(tmp_path)) as node:
        assert "flash" not in output(node, "usage").lower()
        flash.store(node, flash.names("page:", 500))
        flash.evict(node)

        def is_mostly_on_flash() -> bool:
            usage = report(node, "usage", "page:")
            return bool(usage["bytes"] < usage["flash_bytes"] <= 3000 * (usage["items"] + 1))

        wait_until(is_mostly_on_flash, lambda: output(node, "usage"), 60)
        wait_until(lambda: "ON FLASH" in output(node, "usage"), "the table has the column")


def test_a_long_key_is_shortened_only_on_a_terminal() -> None:
    key = "begin" + "x" * 240 + "end:"
    with Cluster([1, 1]) as cluster:
        node = cluster.nodes[0]
        output(node, "set", key, "v")
        output(node, "hotkeys", "pin", key, "--copies", "1")

        def check(command: str) -> None:
            wait_until(lambda: key in output(node, command), "a pipe gets the whole key", 60)
            shown = wait_until(lambda: "end:" in (text := on_terminal(command, "--server", node.name)) and text, key)
            assert "beginx" in str(shown) and max(map(len, str(shown).splitlines())) <= 100

        check("hotkeys")
        check("usage")
