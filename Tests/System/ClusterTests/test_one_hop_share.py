"""A node counts its clients' keys and those that it forwards, and shows the share that takes one hop."""

import urllib.request

from blackbox import binary
from blackbox.cluster import Cluster
from blackbox.waiting import wait_until


def counts(node):
    numbers = node.statistics("cluster")
    return int(numbers["cluster_client_keys"]), int(numbers["cluster_forwarded_keys"])


def test_each_key_of_each_protocol_counts_once_at_the_node_that_the_client_asked():
    with Cluster([1, 1], "--hot-keys", "observe") as cluster:
        home, other = cluster.nodes
        owners = cluster.owners([f"key-{number}" for number in range(50)])
        own, far = (next(key.encode() for key, owner in owners.items() if owner == number) for number in (0, 1))
        with home.connect() as text, home.connect() as packed:
            for key in (own, far):
                assert text.set(key, b"x" * 300_000) == b"STORED"
                assert text.set(key, b"x") == b"STORED"
                assert text.ask_line(b"mg %b\r\n" % key) == b"HD"
                assert binary.ask(packed, binary.request(binary.GET, key)).value == b"x"
            assert text.ask(b"get %b %b %b\r\n" % (own, far, own), b"END\r\n").count(b"VALUE") == 3
            assert (counts(home), counts(other)) == ((11, 5), (0, 0))
            with urllib.request.urlopen(f"http://127.0.0.1:{home.http_port}/metrics", timeout=10) as answer:
                lines = answer.read().decode().splitlines()
            assert {"kiln_client_keys_total 11", "kiln_forwarded_keys_total 5"} <= set(lines)

            def shows_three_quarters():
                text.ask(b"get %b %b %b %b\r\n" % (own, far, own, own) * 20 + b"mn\r\n", b"MN\r\n")
                ratios = {node["name"]: node["one_hop_ratio"] for node in other.verb("top")["nodes"]}
                percent = int(home.statistics("cluster")["cluster_one_hop_percent"])
                is_in_top = ratios[other.name] is None and abs((ratios[home.name] or 0) - 0.75) < 0.02
                return is_in_top and abs(percent - 75) <= 2

            wait_until(shows_three_quarters, "kiln top and the statistics show the share of the last second")


def test_a_read_from_a_copy_takes_one_hop():
    with Cluster([1, 1]) as cluster:
        home = cluster.nodes[1 - cluster.owner("pinned")]
        with home.connect() as connection:
            assert connection.set(b"pinned", b"x") == b"STORED"
            home.verb("hotkeys pin pinned copies=2")

            def is_read_here():
                keys, forwarded = counts(home)
                assert connection.get(b"pinned") == b"x"
                assert counts(home) in ((keys + 1, forwarded), (keys + 1, forwarded + 1))
                return counts(home)[1] == forwarded

            wait_until(is_read_here, "the key is read from a copy")
