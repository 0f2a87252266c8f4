"""A near node with a mistaken setting says what to change."""

import socket
import time
from contextlib import ExitStack

import pytest

from blackbox.certificates import Authority
from blackbox.cluster import Cluster, Node, run_kiln
from blackbox.guests import Guest, SecureCluster
from blackbox.region import Client
from blackbox.servers import Server
from blackbox.waiting import wait_until


@pytest.mark.parametrize(
    ("words", "message"),
    [
        ("near", "kiln near cache1"),
        ("near 127.0.0.1:99999", "separated by commas"),
        ("near --join OWNER", "replace join with servers"),
        ("near OWNER --join OWNER", "replace join with servers"),
        ("near OWNER --cluster-key-file ABSENT", "--cluster-key-file is for members"),
        ("near OWNER --backup session:*", "--backup is for members"),
        ("near OWNER --flash ABSENT:64M", "--flash is for members"),
        ("near OWNER --weight 1", "owns no keys"),
        ("near OWNER --account shop", "both --account and --password-file"),
        ("near OWNER --password-file ABSENT", "both --account and --password-file"),
        ("near OWNER --account shop --password-file ABSENT", "--password-file ABSENT"),
        ("near OWNER --account shop --password-file EMPTY", "no password"),
        ("near OWNER --ca-file ABSENT", "ABSENT"),
        ("serve --account shop", "--account requires --servers"),
        ("serve --servers OWNER", "is for `kiln near`"),
    ],
)
def test_a_setting_that_cannot_work_stops_the_start(owner, tmp_path, words, message):
    (tmp_path / "empty").touch(0o600)
    values = {"OWNER": owner.name, "ABSENT": str(tmp_path / "absent"), "EMPTY": str(tmp_path / "empty")}
    done = run_kiln(*(values.get(word, word) for word in words.split()), "-s", str(tmp_path / "s"))
    assert done.returncode > 0 and message.replace("ABSENT", values["ABSENT"]) in done.stderr, done


def test_a_member_without_keys_says_that_it_shares_no_memory(tmp_path):
    path = tmp_path / "member.sock"
    flags = ("-t", "1", "--weight", "0", "-s", str(path), "--peer-listen", "127.0.0.1:0")
    with Cluster([1]) as cluster, Node(*flags, "--join", cluster.nodes[0].peer) as member, Client(path) as client:
        wait_until(lambda: client.ask(b"set key 0 0 1\r\n1\r\n") == b"STORED\r\n", member.log, 60)
        line, files = client.ask_region()
        assert line.startswith(b"SERVER_ERROR kiln: ") and not files
        assert "shares no memory at its Unix socket" in member.log()


def test_the_log_says_why_a_server_is_of_no_use(owner, reference, tmp_path):
    with ExitStack() as stack:
        secure = stack.enter_context(SecureCluster(tmp_path, 1, {}))
        alone = stack.enter_context(Server("kiln", "-t", "1"))
        closed = stack.enter_context(socket.socket())
        closed.bind(("127.0.0.1", 0))
        trusted = ("--ca-file", secure.authority.certificate)
        cases = [
            ("refused", f"127.0.0.1:{closed.getsockname()[1]}"),
            ("not a Kiln node", reference.name),
            ("--data-dir", alone.name),
            ("client port", owner.peer),
            ("remove --ca-file", owner.name, *trusted),
            ("--ca-file", secure.nodes[0].name),
            ("give --account and --password-file", secure.nodes[0].name, *trusted),
            ("certificate", secure.nodes[0].name, "--ca-file", Authority(tmp_path, "other").certificate),
            ("certificate", f"localhost:{secure.nodes[0].port}", *secure.credentials("root")),
        ]
        guests = [(message, stack.enter_context(Guest(*words, waits=False))) for message, *words in cases]
        for message, guest in guests:
            guest.await_log(message)
            assert "serving on" not in guest.log()
            guest.process.terminate()
            assert guest.process.wait(30) == 0


def test_one_working_address_is_enough_and_an_open_cluster_never_sees_the_password(owner, reference, users):
    with Guest(f"{reference.name},{owner.name}", "--account", "shop", "--password-file", users) as guest:
        guest.hold(guest, "key", b"1")
        assert guest.get("login") is None and reference.statistics()["cmd_set"] == "0"


def test_it_rests_while_it_waits_for_a_cluster(reference):
    with Guest(reference.name, waits=False) as guest:
        guest.await_log("waiting for a cluster")
        before = Server.cpu_seconds(guest)
        time.sleep(2)
        assert Server.cpu_seconds(guest) - before < 0.3
