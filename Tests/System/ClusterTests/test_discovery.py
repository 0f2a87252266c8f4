"""The list of nodes that clients with automatic discovery connect to, and the number by which they take it."""

import re

import pytest

from blackbox.cluster import Cluster
from blackbox.servers import Server
from blackbox.waiting import wait_until
from blackbox.wire import Connection

Listing = tuple[int, list[tuple[str, str, int]]]


def read_listing(connection: Connection) -> Listing:
    """The number of the list, and host, address and port of each node, as clients of ElastiCache read them."""
    head = connection.ask_line(b"config get cluster\r\n")
    assert re.fullmatch(rb"CONFIG cluster 0 \d+", head), head
    body = connection.read_exactly(int(head.split(b" ")[3])).decode()
    assert connection.read_until(b"END\r\n") == b"\r\nEND\r\n"
    match = re.fullmatch(r"(\d+)\n(\S+\|\S+\|\d+(?: \S+\|\S+\|\d+)*)\n", body)
    assert match, body
    nodes = [entry.split("|") for entry in match[2].split(" ")]
    return int(match[1]), [(host, address, int(port)) for host, address, port in nodes]


def listing(node: Server) -> Listing:
    with node.connect() as connection:
        return read_listing(connection)


def agreed(cluster: Cluster, expected: set[tuple[str, str, int]]) -> Listing | None:
    """Returns the answer of all nodes, once it is the same everywhere and as expected."""
    lists = [listing(node) for node in cluster.live()]
    return lists[0] if all(one == lists[0] for one in lists) and set(lists[0][1]) == expected else None


def test_names_come_with_addresses_and_the_number_only_rises() -> None:
    number = 0
    # The second cluster knows nothing of the first, and has fewer epochs.
    for weights in ([1, 1, 1], [1, 1]):
        with Cluster(weights, "--advertise", "localhost", disks=False) as cluster:
            nodes = {("localhost", "127.0.0.1", node.port) for node in cluster.nodes}
            first = wait_until(lambda nodes=nodes: agreed(cluster, nodes), "all nodes tell the same")
            assert number < first[0] < 2**31
            last = cluster.nodes.pop()
            last.stop()
            nodes.remove(("localhost", "127.0.0.1", last.port))
            number = wait_until(lambda nodes=nodes: agreed(cluster, nodes), "the last node is in no list")[0]
            assert number > first[0]


def test_an_address_needs_no_name(five: Cluster) -> None:
    expected = {("127.0.0.1", "127.0.0.1", node.port) for node in five.nodes}
    wait_until(lambda: agreed(five, expected), "all nodes tell the same")


@pytest.mark.parametrize(
    ("listen", "address", "host"),
    [
        ("localhost:0", "127.0.0.1", "localhost"),
        # Clients can do nothing with 0.0.0.0: each is told the address that it came by.
        ("0.0.0.0:0", "127.0.0.1", "127.0.0.1"),
        ("0.0.0.0:0", "127.0.0.5", "127.0.0.5"),
    ],
)
def test_a_lone_node_is_where_its_client_has_found_it(listen: str, address: str, host: str) -> None:
    with Server("kiln", "-l", listen, "--insecure") as alone:
        port = alone.client_ports[1]
        with Connection((address, port)) as connection:
            number, nodes = read_listing(connection)
        assert nodes == [(host, address, port)]
        assert 0 < number < 2**31
