"""The names that programs and scripts rely on: verbs, options, statistics, metrics and members of JSON.

    KILN_BINARY=PROGRAM PYTHONPATH=Tests/Support Tests/System/AdminTests/names.py > Tests/System/AdminTests/former_names.txt

records those of a release, one a line. Kept are the lines that several runs have: `moved` is there only by chance.
"""

import json
import re
from collections.abc import Iterator

from blackbox.cluster import Cluster, run_kiln
from blackbox.servers import Server
from blackbox.waiting import wait_until
from pages import get

STATISTICS = ["", "settings", "items", "slabs", "cluster"]
COMMANDS = ["stats", "get key", "hotkeys", "why key", "members", "ring", "raft", "events", "locks", "rebalance"]
PAGES = ["cluster", "members", "ring", "hotkeys", "why?key=key", "events", "history", "rebalance", "locks"]
ROUNDS = 5


def of_command_line(command: dict, path: str = "") -> Iterator[str]:
    """Verbs and options, by the parser's own description."""
    path = f"{path} {command['commandName']}".strip()
    yield f"verb {path}"
    for argument in command.get("arguments", []):
        for name in argument.get("names", []):
            yield f"option {path} {'--' if name['kind'] == 'long' else '-'}{name['name']}"
    for inner in command.get("subcommands", []):
        yield from of_command_line(inner, path)


def members(value: object, path: str) -> Iterator[str]:
    """The paths of all members; lists are looked into."""
    if isinstance(value, list):
        for element in value:
            yield from members(element, path)
    elif isinstance(value, dict):
        for name, inner in value.items():
            yield f"{path}.{name}"
            yield from members(inner, f"{path}.{name}")


def of_node(node: Server) -> Iterator[str]:
    """Yields the names that a node reports of itself."""
    for group in STATISTICS:
        for name in node.statistics(group):
            # Sizes of items have other numbers in other releases.
            yield f"statistic {group or 'general'} {re.sub(r'[0-9]+:', 'N:', name)}"
    for name in re.findall(r"^# TYPE (\S+ \S+)$", get(node, "/metrics")[2].decode(), re.MULTILINE):
        yield f"metric {name}"
    for command in COMMANDS:
        done = run_kiln(*command.split(), "--server", node.name, "-o", "json")
        assert done.returncode == 0, (command, done.stderr)
        yield from members(json.loads(done.stdout), f"json {command.split()[0]} ")
    for page in PAGES:
        yield from members(json.loads(get(node, f"/api/v1/{page}")[2]), f"api {page.split('?')[0]} ")


def all_names(wanted: frozenset[str] = frozenset()) -> set[str]:
    """Those of the executable under test, on a cluster with an item, a hot key and a lock.

    Some members are there only while a key is hot: nodes are asked again while names that are wanted are missing.
    """
    names = set(of_command_line(json.loads(run_kiln("--experimental-dump-help").stdout)["command"]))
    with Cluster([1, 1, 1], "--http-listen", "127.0.0.1:0") as cluster:
        node = cluster.nodes[cluster.owner("key")]
        with node.connect() as connection:
            wait_until(lambda: connection.ask_line(b"set key 0 0 1\r\nx\r\n") == b"STORED", "the key is stored")
            assert connection.ask_line(b"ml door T600\r\n").startswith(b"HD")
            node.verb("hotkeys pin key copies=3")

            def is_hot() -> bool:
                connection.send(b"mg key\r\n" * 500 + b"mn\r\n")
                connection.read_until(b"MN\r\n")
                return any(key["copies"] for key in node.verb("hotkeys")["hot_keys"])

            wait_until(is_hot, "the key has copies")
            wait_until(lambda: json.loads(get(node, "/api/v1/history")[2])["seconds"], "a second has passed")
            for _ in range(ROUNDS):
                for each in cluster.nodes:
                    is_hot()
                    names.update(of_node(each))
                if wanted <= names:
                    break
    return names


if __name__ == "__main__":
    print("\n".join(sorted(all_names())))
