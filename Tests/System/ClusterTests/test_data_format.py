"""Tests that data directories of earlier releases open completely.

`data/format-1.tar.gz` has the data directories of three nodes as commit 0094b09 left them: n1 to n3 on
127.0.0.1:17111 to 17113, peers 10,000 above, with the key `celebrity` pinned and n3 given weight 50.
`data/format-1-c88f4cf.tar.gz` has the same as commit c88f4cf left it.

`data/format-2.tar.gz` has the same nodes in the format of commit fadf349. Their cluster was created with
`--client-hash oaat-mod-3`, and has crossed to clients that hash by CRC-32 over n1, n2 and n3.

`data/format-3.tar.gz` has the same nodes in the format of commit cdc0656. They back up `session:*` and `rate:*`.
`data/format-4.tar.gz` has the same nodes as commit 540e782 (0.4.0) left them. They back up `session:*`.
`data/format-6.tar.gz` has them in the format of commit 16fdbff, after n1 has stalled and kept its backups.

The other archives are named after the release's commit that wrote them: 882e8dc is 0.2.0, b021df7 is 0.3.0 and 8a689a2
is 0.5.0. They have the same nodes, pin and weight. Those of 0.3.0 and 0.5.0 back up `session:*`.
"""

import zlib
from collections.abc import Iterator
from pathlib import Path

import pytest

from blackbox.archives import unpack
from blackbox.cluster import Node
from blackbox.network import Network, reason_to_skip
from blackbox.servers import kiln_binary
from blackbox.waiting import wait_until
from blackbox.wire import Connection

DATA = Path(__file__).with_name("data")


class StoredNode(Node):
    """A node on the data and the ports of a former one, in a network of its own."""

    def __init__(self, network: Network, directory: Path, number: int):
        self.network = network
        self.number = number
        super().__init__("-t", "1", "-m", "64", "--data-dir", str(directory / f"n{number}"))

    def connect(self, timeout: float = 20.0) -> Connection:
        with self.network.inside():
            return super().connect(timeout)

    def _command(self) -> list[str]:
        client, peer = 17110 + self.number, 27110 + self.number
        return [
            *("ip", "netns", "exec", self.network.hub, str(kiln_binary()), "serve"),
            *("--node-name", f"n{self.number}", "-l", "127.0.0.1", "-p", str(client)),
            *("--peer-listen", f"127.0.0.1:{peer}", "--ports-file", str(self._ports_file), *self.flags),
        ]


@pytest.fixture
def nodes(tmp_path: Path, data_format: str) -> Iterator[list[StoredNode]]:
    reason = reason_to_skip()
    if reason:
        pytest.skip(reason)
    unpack(DATA / f"format-{data_format}.tar.gz", tmp_path)
    network = Network(0)
    started: list[StoredNode] = []
    try:
        started.extend(StoredNode(network, tmp_path, number) for number in (1, 2, 3))
        yield started
    finally:
        for node in started:
            node.kill()
            node.stop()
        network.close()


@pytest.mark.parametrize("data_format", ["1", "1-c88f4cf", "882e8dc", "882e8dc-following", "b021df7", "4", "8a689a2"])
def test_members_pins_and_weights_are_kept(nodes: list[StoredNode]) -> None:
    def members() -> dict[str, dict] | None:
        answer = nodes[0].verb("members")
        found = {member["name"]: member for member in answer["members"]}
        alive = [name for name, member in found.items() if member["state"] == "alive" and member["in_ring"]]
        return found if answer["leader"] and sorted(alive) == ["n1", "n2", "n3"] else None

    found = wait_until(members, lambda: f"three members: {[node.log()[-1500:] for node in nodes]}", 60)
    assert [found[f"n{number}"]["client"] for number in (1, 2, 3)] == [f"127.0.0.1:{17110 + n}" for n in (1, 2, 3)]
    for node in nodes:
        wait_until(lambda n=node: n.why("celebrity")["pinned_copies"], "the pin is known")
        weights = {member["name"]: member["set_weight"] for member in node.verb("members")["members"]}
        assert weights == {"n1": None, "n2": None, "n3": 50}


@pytest.mark.parametrize("data_format", ["2"])
def test_format_2_opens(nodes: list[StoredNode]) -> None:
    keys = [f"key:{number}" for number in range(40)]
    homes = [f"n{zlib.crc32(key.encode()) % 3 + 1}" for key in keys]

    def is_followed(node: StoredNode) -> bool:
        if node.verb("ring").get("function") != "crc32-mod-3":
            return False
        return [item["owner"] for item in node.verb("ring locate " + " ".join(keys))["keys"]] == homes

    wait_until(lambda: all(map(is_followed, nodes)), lambda: f"homes: {[node.log()[-1500:] for node in nodes]}", 60)


@pytest.mark.parametrize("data_format", ["882e8dc-following"])
def test_the_hash_function_of_0_2_0_is_kept(nodes: list[StoredNode]) -> None:
    for node in nodes:
        wait_until(lambda n=node: n.verb("ring").get("function") == "crc32-mod-3", node.log, 60)


@pytest.mark.parametrize(
    ("data_format", "prefixes"),
    [("3", ["session:*", "rate:*"]), *((name, ["session:*"]) for name in ("b021df7", "4", "8a689a2", "6"))],
)
def test_the_formats_with_backups_open(nodes: list[StoredNode], prefixes: list[str]) -> None:
    def is_protected(node: StoredNode) -> bool:
        state = node._ask("backup")[1]
        return state is not None and state["is_protected"] and len(state["owners"]) == 3

    wait_until(lambda: all(map(is_protected, nodes)), lambda: f"backups: {[node.log()[-1500:] for node in nodes]}", 60)
    assert nodes[0].verb("backup")["prefixes"] == prefixes
