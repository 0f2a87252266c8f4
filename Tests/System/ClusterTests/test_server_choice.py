"""The server that a command asks: one of a list, or the near node of an application's machine."""

import subprocess
from contextlib import ExitStack

import pytest

from blackbox.cluster import Cluster, run_kiln
from blackbox.guests import write_secret
from blackbox.network import reason_to_skip
from blackbox.occupying import occupy
from blackbox.pausing import pause
from blackbox.servers import REPOSITORY, Server, kiln_binary


def test_a_command_passes_over_nodes_that_are_down_or_hang(closed_address, monkeypatch):
    with Server("kiln") as hung, Server("kiln") as first, Server("kiln") as second, ExitStack() as stack:
        pause(hung.process)
        stack.callback(hung.process.kill)
        monkeypatch.setenv("KILN_SERVER", f"{closed_address}, {hung.name},{first.name},{second.name}")
        done = run_kiln("set", "key", "value")
        assert done.returncode == 0 and f"asking {first.name} instead of {closed_address} (" in done.stderr
        assert f"{hung.name} (no answer" in done.stderr
        assert [node.statistics()["cmd_set"] for node in (first, second)] == ["1", "0"]
        quiet = run_kiln("get", "--raw", "key", "--server", f"{first.name},{closed_address}")
        assert (quiet.stdout, quiet.stderr) == ("value", "")
        none = run_kiln("status", "-o", "nagios", "--server", f"{closed_address},{hung.name}")
        assert none.returncode == 2 and closed_address in none.stdout and hung.name in none.stdout
        assert run_kiln("get", "key", "--server", f"{closed_address},{closed_address}").returncode == 69


@pytest.mark.parametrize("text", [",", "{0},11211", "{0},host:0"])
def test_a_malformed_list_is_refused_whole(text):
    with Server("kiln") as node:
        assert run_kiln("set", "key", "value", "--server", text.format(node.name)).returncode == 64


def test_a_command_that_was_sent_goes_to_no_second_node():
    with Server("kiln", "-F") as refusing, Server("kiln") as other:
        assert run_kiln("flush", "--all", "--server", f"{refusing.name},{other.name}").returncode == 1
        assert other.statistics()["cmd_flush"] == "0"


def test_a_wrong_password_is_tried_once(tmp_path, monkeypatch):
    flags = ("kiln", "-Y", str(write_secret(tmp_path / "users", "user:secret\n")))
    with Server(*flags, login=b"user secret") as first, Server(*flags, login=b"user secret") as second:
        servers = ("--server", f"{first.name},{second.name}")
        assert "requires a login" in run_kiln("get", "key", *servers).stderr
        monkeypatch.setenv("KILN_PASSWORD", "wrong")
        assert "refused the login" in run_kiln("get", "key", "--user", "user", *servers).stderr
        assert second.statistics()["auth_errors"] == "0"


def test_a_command_about_one_node_does_not_choose_it():
    with Cluster([1, 1]) as cluster:
        servers = ",".join(node.name for node in cluster.nodes)
        for words in ("leave", "leave --dry-run", "restart", "stats reset"):
            done = run_kiln(*words.split(), "--server", servers)
            assert done.returncode == 64 and "about one node" in done.stderr


def test_a_full_node_is_critical_and_counts_as_no_answer(recommended):
    with recommended(1, "-c", "20", init=["--trusted-network"]) as cluster, ExitStack() as stack:
        (node,) = cluster.nodes
        stack.enter_context(occupy(20, node.connect))
        remote = ["ip", "netns", "exec", cluster.network.hub, kiln_binary(), "status", "-o", "nagios", "--server"]

        def check(servers):
            return subprocess.run([*remote, servers], capture_output=True, text=True, timeout=60, check=False)

        done = check(node.name)
        assert done.returncode == 2 and done.stdout.startswith("KILN CRITICAL") and "Too many" in done.stdout
        assert "none of the servers answers" in check(f"{node.name},{node.name}").stdout


#: Runs on a machine with the package's settings file, whose near node is a standalone node at that socket.
APPLICATION_MACHINE = """
ip link set lo up
mount -t tmpfs none /run && mount -t tmpfs none /etc
mkdir -p /run/kiln /etc/kiln /etc/systemd/system/multi-user.target.wants
cp "$1" /etc/kiln/kiln.conf
kiln=$0 socket=/run/kiln/near.sock
fails() { local code=0; said=$("$kiln" "${@:2}" 2>&1) || code=$?; ((code == $1)); }
"$kiln" serve -t 1 -s $socket &
until "$kiln" set key near --server $socket; do sleep 0.1; done

for words in status stats 'get key' keys usage hotkeys 'top --answers 1'; do
    fails 0 $words
    [[ $said == *"note: asking this machine's near node at $socket"* ]]
done
for words in 'flush --all' 'flush k*' 'set key other' 'delete key' restart leave \\
    'send flush_all' 'lock a -- true' 'backup k*'; do
    fails 69 $words
    [[ $said == *"give --server $socket" ]]
done
[[ $("$kiln" get --raw key) == near ]]

# A cache node that is down must not look well.
touch /etc/systemd/system/multi-user.target.wants/kiln.service
fails 69 status
rm /etc/systemd/system/multi-user.target.wants/kiln.service
echo 'data-dir = /var/lib/kiln' >>/etc/kiln/kiln.conf
fails 69 status
rm /etc/kiln/kiln.conf
fails 0 status

"$kiln" serve -t 1 &
until "$kiln" set key usual; do sleep 0.1; done
[[ $("$kiln" get --raw key 2>&1) == usual ]]
"""


def test_on_an_applications_machine_only_reading_commands_use_the_near_node():
    if reason := reason_to_skip():
        pytest.skip(reason)
    machine = ["unshare", "--net", "--mount", "--pid", "--fork", "--mount-proc", "--kill-child"]
    script = ["bash", "-fexc", APPLICATION_MACHINE, kiln_binary(), REPOSITORY / "packaging/kiln.conf"]
    done = subprocess.run([*machine, *script], capture_output=True, text=True, timeout=120, check=False)
    assert done.returncode == 0, done.stderr[-2000:]
