"""Near nodes crash, vanish together and outlive their cluster; the rules for owners must not hit them."""

import shutil
import time
from contextlib import ExitStack

from blackbox.cluster import Cluster, Node, run_kiln
from blackbox.near import NearMember
from blackbox.waiting import wait_until
from test_http_listen import free_client_port


def start_near(stack, peer, folder, name):
    flags = ["-t", "1", "-m", "8", "--weight", "0", "--near-memory", "4", "-s", str(folder / f"{name}.sock")]
    node = Node(*flags, "--node-name", name, "--peer-listen", "127.0.0.1:0", "--join", peer)
    stack.callback(node.stop)
    stack.callback(node.kill)
    return node


def stores(node, key=b"probe"):
    with node.connect() as connection:
        return connection.set(key, b"1").startswith(b"STORED")


def members(node):
    return {member["name"]: member for member in node.verb("members")["members"]}


def test_a_near_node_can_have_a_tcp_port(tmp_path):
    port = free_client_port(0)
    with Cluster([1]) as cluster, NearMember(cluster.nodes[0].peer, tmp_path / "near.sock", "-p", str(port)):
        assert run_kiln("set", "key", "value", "--server", f"127.0.0.1:{port}").returncode == 0


def test_a_near_node_is_never_in_quarantine(tmp_path):
    with Cluster([1]) as cluster, ExitStack() as stack:
        owner = cluster.nodes[0]
        for crashes in range(4):
            near = start_near(stack, owner.peer, tmp_path, "web")
            wait_until(lambda: members(owner).get("web", {}).get("state") == "alive", owner.log)
            assert members(owner)["web"]["trial_s"] == 0
            wait_until(lambda node=near: stores(node), near.log)
            if crashes < 3:
                near.kill()
                wait_until(lambda: members(owner)["web"]["state"] == "dead", owner.log)


def seconds_without_an_owner(near_count, folder):
    """Kills all near nodes and then a follower. Returns the time until that owner's keys can be written again."""
    with Cluster([1, 1, 1]) as cluster, ExitStack() as stack:
        fleet = [start_near(stack, cluster.nodes[0].peer, folder, f"app{number}") for number in range(near_count)]
        for near in fleet:
            wait_until(lambda node=near: stores(node), near.log, 60)
        cluster.await_ring(3 + near_count)
        wait_until(lambda: sum(member["voter"] for member in members(cluster.nodes[0]).values()) == 3, "three voters")
        number = cluster.leader()
        leader, victim = cluster.nodes[number], (number + 1) % 3
        owners = cluster.owners([f"key{each}" for each in range(100)])
        key = next(key for key, owner in owners.items() if owner == victim).encode()
        for near in fleet:
            near.process.kill()
        cluster.nodes[victim].process.kill()
        start = time.monotonic()
        wait_until(lambda: stores(leader, key), leader.log, 60)
        seconds = time.monotonic() - start

        def are_all_dead():
            return sum(member["state"] == "dead" for member in members(leader).values()) == near_count + 1

        wait_until(are_all_dead, leader.log, 40)
        table = run_kiln("members", "--server", f"127.0.0.1:{leader.port}").stdout
        assert table.count("kiln forget") == 1, "only the owner needs an operator"
        return seconds


def test_dead_near_nodes_do_not_delay_the_replacement_of_an_owner(tmp_path, timing):
    with_near = seconds_without_an_owner(timing.pick(idle=50, loaded=4), tmp_path)
    if timing.is_idle:
        without = seconds_without_an_owner(0, tmp_path)
        print(f"with 50 near nodes: {with_near:.2f} s; without: {without:.2f} s")
        # The owner's last lease ends anywhere within one interval between lease requests.
        assert with_near < without + 0.6


def test_a_near_node_follows_a_cluster_that_is_founded_again(tmp_path):
    flags = ["-t", "1", "--node-name", "owner", "--data-dir", str(tmp_path / "data")]
    with ExitStack() as stack:
        old = Node(*flags, "--peer-listen", "127.0.0.1:0")
        stack.callback(old.stop)
        near = start_near(stack, old.peer, tmp_path, "web")
        wait_until(lambda: stores(near), near.log)
        client = stack.enter_context(near.connect())
        # The new cluster's epochs are lower than those that the near node has seen.
        for _ in range(5):
            assert client.ask_line(b"flush_all\r\n") == b"OK"
        assert client.set(b"copied", b"old").startswith(b"STORED")
        assert [client.get(b"copied") for _ in range(3)] == [b"old"] * 3
        old.kill()
        shutil.rmtree(tmp_path / "data")
        new = Node(*flags, "--peer-listen", old.peer)
        stack.callback(new.stop)
        wait_until(lambda: stores(new, b"dropped"), new.log)
        reply = client.set(b"dropped", b"2")
        wait_until(lambda: client.set(b"probe", b"1").startswith(b"STORED"), near.log, 60)
        assert near.verb("members")["cluster"] == new.verb("members")["cluster"]
        assert client.get(b"copied") is None
        if reply.startswith(b"NOT_STORED"):
            with new.connect() as direct:
                wait_until(lambda: direct.get(b"dropped") is None, "the owed delete arrives")
