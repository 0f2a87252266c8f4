"""The JSON interface, against its written schema and against the client port."""

import json
from itertools import pairwise
from urllib.parse import quote

import jsonschema
import pytest

from blackbox.cluster import Cluster
from blackbox.servers import REPOSITORY, Server
from blackbox.waiting import wait_until
from pages import api, get

SCHEMA = json.loads((REPOSITORY / "docs/reference/http-api.schema.json").read_text())
PATHS = ["cluster", "members", "ring", "hotkeys", "why?key=some", "usage?prefix=some", "events", "locks", "history", "rebalance",
         "status"]


def judge(name: str, answer: dict) -> None:
    jsonschema.validate(answer, {"$ref": f"#/$defs/{name}", "$defs": SCHEMA["$defs"]})


def test_every_definition_is_one_of_an_answer() -> None:
    jsonschema.Draft202012Validator.check_schema(SCHEMA)
    assert sorted(SCHEMA["$defs"]) == sorted([path.split("?")[0] for path in PATHS] + ["error"])


@pytest.mark.parametrize("path", PATHS)
def test_answers_fit_the_schema(path: str, server: Server, trio: Cluster) -> None:
    name = path.split("?")[0]
    for node in [server, *trio.nodes]:
        with node.connect() as connection:
            for _ in range(50):
                connection.send(b"get some\r\n")
                connection.read_until(b"END\r\n")
            if node is server and name in ("locks", "rebalance"):
                continue  # They are the cluster's.
            if name == "locks":
                assert connection.ask_line(b"ml some%d T5\r\n" % node.port).startswith(b"HD")
        answer = api(node, path)
        judge(name, answer)
        with pytest.raises(jsonschema.ValidationError):
            judge(name, answer | {"unknown": 1})


def test_the_node_keeps_what_it_did_in_each_second(server: Server) -> None:
    after = wait_until(lambda: api(server, "history")["seconds"], "a second is over")[-1]["time_unix_ms"]
    with server.connect() as connection:
        for _ in range(100):
            connection.send(b"get nothing\r\n")
            connection.read_until(b"END\r\n")
        connection.ask_line(b"mg nothing N30 v\r\n")

    def counted() -> bool:
        seconds = api(server, f"history?after={after}")["seconds"]
        assert all(second["time_unix_ms"] > after for second in seconds)
        # A busy node ends its seconds late.
        ends = pairwise([after, *(second["time_unix_ms"] for second in seconds)])
        keys = sum(s["keys_per_s"] * (end - begin) / 1000 for s, (begin, end) in zip(seconds, ends, strict=True))
        leases = sum(second["fill_leases_per_s"] for second in seconds)
        return keys >= 90 and leases > 0 and any(second["latency_ns"]["p99"] for second in seconds)

    wait_until(counted, "a second is over")


@pytest.mark.parametrize("verb", ["members", "ring", "rebalance"])
def test_the_client_port_says_the_same(verb: str, trio: Cluster) -> None:
    for node in trio.nodes:
        assert api(node, verb) == node.verb(verb)


def test_members_name_each_others_pages(trio: Cluster) -> None:
    pages = {member["name"]: member["http"] for member in api(trio.nodes[0], "members")["members"]}
    assert pages == {f"n{number}": f"127.0.0.1:{node.http_port}" for number, node in enumerate(trio.nodes)}


@pytest.mark.parametrize("key", [b"plain", b"a/b?c&d=e+f#g", b"50%25", b"\x01\x7f\xff\x00", b'"<script>\\', b"k" * 250])
def test_any_key_can_be_asked_for(key: bytes, trio: Cluster) -> None:
    shown = "".join(chr(byte) if 0x20 < byte < 0x7F and byte != 0x25 else f"%{byte:02X}" for byte in key)
    for node in trio.nodes:
        assert api(node, f"why?key={quote(key, safe='')}")["key"] == shown


@pytest.mark.parametrize(
    ("path", "status"),
    [
        ("why", 400), ("why?key=", 400), ("why?key=" + "k" * 251, 400), ("why?key=%zz", 400),
        ("history?after=soon", 400), ("hotkeys?n=0", 400), ("hotkeys?n=100000000000000000000", 400), ("hotkeys?colour=red", 400),
        ("", 404), ("nothing", 404), ("members/n1", 404), ("raft%00", 404),
    ],
)  # fmt: skip
def test_errors_are_json_and_say_what_is_wrong(path: str, status: int, server: Server, trio: Cluster) -> None:
    for node in [server, trio.nodes[0]]:
        found, headers, body = get(node, f"/api/v1/{path}")
        assert (found, headers["content-type"]) == (status, "application/json"), body
        judge("error", json.loads(body))
