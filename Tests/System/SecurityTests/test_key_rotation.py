"""A cluster gets another key while clients are served."""

import json
import os
import subprocess
import time
from base64 import b64encode
from pathlib import Path

from bench import wait_for_reads
from blackbox.cluster import Cluster, Node
from blackbox.judging import judging_clients
from blackbox.servers import kiln_binary
from blackbox.waiting import wait_until


def write(file: Path, *keys: str) -> None:
    """Replaces the file in one step: a node may be reading it."""
    new = file.with_suffix(".new")
    new.write_text("\n".join(keys))
    new.chmod(0o600)
    new.rename(file)


def test_a_key_is_added_used_and_the_old_one_removed(tmp_path: Path) -> None:
    old, new = (b64encode(os.urandom(32)).decode() for _ in range(2))
    file = tmp_path / "cluster.key"
    write(file, old)
    with Cluster([1, 1, 1], "--cluster-key-file", str(file)) as cluster:
        before = cluster.nodes[0].verb("members")["epoch"]
        servers = ",".join(node.name for node in cluster.nodes)
        words = ["bench", "--server", servers, "--time", "8", "--warmup", "0", "--clients", "6", "--rate", "500"]
        words += ["--quiet", "-o", "json"]
        with subprocess.Popen([kiln_binary(), *words], stdout=subprocess.PIPE, text=True) as load:
            wait_for_reads(cluster.nodes[0], 20)
            for step in ([old, new], [new, old], [new]):
                write(file, *step)
                for node in cluster.nodes:
                    with node.connect() as connection:
                        assert connection.ask_line(b"refresh_certs\r\n") == b"OK"
                    time.sleep(0.5)  # The others still have the keys of the step before.
            output = load.communicate(timeout=60)[0]
        # Exit code 1 with results: the generator itself had too little processor.
        assert load.returncode in (0, 1), output
        assert json.loads(output)["runs"][-1]["errors"] == 0
        after = cluster.nodes[0].verb("members")
        assert after["epoch"] == before, "somebody was taken for dead"
        assert [member["state"] for member in after["members"]] == ["alive"] * 3
        # New connections and a new process know each other by the new key alone.
        cluster.restart(2)
        cluster.await_ring(3)
        for node in cluster.nodes:
            assert "cluster key is different" not in node.log(), node.log()[-2000:]


def test_links_can_be_opened_at_every_step(tmp_path: Path) -> None:
    """Links that are open prove nothing: a node comes with each new file, while the others go by the one before."""
    old, new = (os.urandom(32).hex() for _ in range(2))
    file = tmp_path / "cluster.key"
    write(file, old)
    keys = [b"key-%d" % number for number in range(100)]
    with Cluster([1, 1, 1], "--cluster-key-file", str(file)) as cluster, judging_clients(cluster, 2, 100):
        with cluster.nodes[0].connect() as connection:
            assert {connection.set(key, b"value") for key in keys} == {b"STORED"}

        def answers(node: Node) -> bool:
            with node.connect() as connection:
                return all(connection.get(key) == b"value" for key in keys)

        for number, step in enumerate(([old, new], [new, old], [new])):
            write(file, *step)
            flags = ["-t", "1", "--node-name", f"late{number}", "--weight", "0", "--peer-listen", "127.0.0.1:0"]
            with Node(*flags, *cluster.flags, "--join", cluster.nodes[0].peer) as late:
                # It owns nothing: each answer comes from one of the others.
                wait_until(lambda late=late: answers(late), lambda late=late: f"it is served: {late.log()[-2000:]}")
                reached = [line for line in late.log().splitlines() if " reached" in line and "can't" not in line]
                assert len(reached) >= 3
                assert all("over TLS" in line for line in reached)
            for node in cluster.nodes:
                with node.connect() as connection:
                    assert connection.ask_line(b"refresh_certs\r\n") == b"OK"
        for node in cluster.nodes:
            assert "cluster key is different" not in node.log(), node.log()[-2000:]
