"""Lists the names and order of `stats` and `stats cluster`, and the metrics with their types and help texts.

Run as a program with KILN_BINARY and PYTHONPATH=Tests/Support, it prints former_statistics.txt for that release.
"""

from collections.abc import Iterator

from blackbox.cluster import Cluster
from blackbox.servers import Server
from blackbox.waiting import wait_until
from pages import get

#: Histograms get a series for each kind of command that has been timed.
HISTOGRAM_SERIES = ("_bucket{", "_sum{", "_count{")
#: The labels of this metric change with every release.
BUILD_INFO = "kiln_build_info{"


def metric_lines(node: Server) -> list[str]:
    """Returns the lines of `/metrics` without their values."""
    lines = get(node, "/metrics")[2].decode().splitlines()
    return [
        line if line.startswith("#") else line.rsplit(" ", 1)[0]
        for line in lines
        if not any(part in line for part in (*HISTOGRAM_SERIES, BUILD_INFO))
    ]


def layout_of(node: Server) -> Iterator[str]:
    """Yields the names that a node shows, in their order."""
    yield from (f"stats {name}" for name in node.statistics())
    yield from (f"stats cluster {name}" for name in node.statistics("cluster"))
    yield from metric_lines(node)


def layouts() -> tuple[list[str], list[str]]:
    """Returns the layout of a cluster of one node after a few commands, and again after `stats reset`."""
    with Cluster([1], "--http-listen", "127.0.0.1:0", "-o", "idle_timeout=600") as cluster:
        node = cluster.nodes[0]
        with node.connect() as connection:
            wait_until(lambda: connection.set(b"key", b"x") == b"STORED", "the key is stored")
            wait_until(lambda: "# TYPE kiln_loop_busy_ratio gauge" in metric_lines(node), "the loop has been measured")
            before = list(layout_of(node))
            connection.ask_line(b"stats reset\r\n")
            return before, list(layout_of(node))


if __name__ == "__main__":
    print("\n".join(layouts()[0]))
