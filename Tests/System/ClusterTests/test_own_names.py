"""Nodes on machines whose names resolve badly."""

import json
import socket
import subprocess
from contextlib import ExitStack, closing

import pytest

from blackbox.guests import write_secret
from blackbox.network import Network, reason_to_skip
from blackbox.servers import kiln_binary
from blackbox.waiting import wait_until

#: The resolver's timeout in these tests, which is the longest that glibc allows.
SILENCE_SECONDS = 30


@pytest.fixture
def machines(tmp_path):
    """Yields two machines' network, and a function that starts `kiln` on one, with its own name at 127.0.1.1."""
    if reason := reason_to_skip():
        pytest.skip(reason)
    with closing(Network(2)) as network, ExitStack() as stack:
        with network.inside():
            silent = stack.enter_context(socket.socket(type=socket.SOCK_DGRAM))
            silent.bind(("10.77.0.254", 53))
        (tmp_path / "resolv.conf").write_text(f"nameserver 10.77.0.254\noptions timeout:{SILENCE_SECONDS} attempts:5\n")
        write_secret(tmp_path / "key", "5a" * 32)

        def start(number, *words):
            hosts = tmp_path / f"hosts{number}"
            hosts.write_text(f"127.0.1.1 cache{number}\n{Network.address(1 - number)} cache{1 - number}\n")
            script = f'mount --bind {hosts} /etc/hosts && mount --bind resolv.conf /etc/resolv.conf && exec "$@"'
            inside = ["ip", "netns", "exec", network.names[number], "sh", "-c", script, "sh"]
            process = stack.enter_context(subprocess.Popen([*inside, kiln_binary(), *words], cwd=tmp_path))
            stack.callback(process.kill)

        yield network, start


def serve(number):
    options = ["-t", "1", "-l", "0.0.0.0", "--insecure", "--cluster-key-file", "key", "--data-dir", f"data{number}"]
    return [number, "serve", *options, "--advertise", f"cache{number}"]


def ask(network, number, *words):
    command = ["ip", "netns", "exec", network.names[number], kiln_binary(), *words]
    return subprocess.run(command, capture_output=True, text=True, timeout=60, check=False).stdout


def test_a_member_whose_own_name_is_loopback_is_listed_with_its_address(machines):
    network, start = machines
    start(*serve(0))
    start(*serve(1), "--join", "cache0")
    expected = [f"cache{number}|{Network.address(number)}|11211" for number in (0, 1)]

    def listing():
        return ask(network, 0, "send", "config get cluster")

    wait_until(lambda: all(one in listing() for one in expected), listing, 90)


def test_a_name_without_an_answer_delays_no_other(machines, tmp_path):
    network, start = machines
    start(*serve(0))
    socket_path = str(tmp_path / "near.sock")
    start(1, "near", "gone1.example,gone2.example,cache0", "-s", socket_path, "--near-memory", "8")

    def is_serving():
        return json.loads(ask(network, 1, "status", "-o", "json", "--server", socket_path) or "{}").get("level")

    wait_until(lambda: is_serving() in ("ok", "warning"), "the near node serves", 2 * SILENCE_SECONDS)
