"""An application machine loses its packets for a while, or cannot reach one owner. Its keys have no backup."""

import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import pytest

from blackbox.waiting import wait_until
from test_backups import keys_of

KEYS = [b"page:%d" % number for number in range(120)]


class Visitors:
    """Clients that each save, count and read their own keys, and record every reply that is not the exact one."""

    def __init__(self, entry, keys, readers=()):
        self.entry, self.keys, self.readers = entry, keys, readers
        #: The start, the wait and the error of each call; the error is None for an exact reply.
        self.calls = []
        self.stale = []

    @contextmanager
    def browsing(self, clients=6):
        done = threading.Event()
        with ThreadPoolExecutor(clients) as pool:
            users = [pool.submit(self._browse, self.keys[first::clients], done) for first in range(clients)]
            try:
                yield self
            finally:
                done.set()
        for user in users:
            user.result()

    def errors(self, since=0.0):
        return [error for began, _, error in self.calls if error and began >= since]

    def await_calls(self, count=60):
        wanted = len(self.calls) + count
        wait_until(lambda: len(self.calls) >= wanted, "the clients go on")

    def _browse(self, keys, done):
        counts = {}
        readers = [node.connect() for node in self.readers]
        with self.entry.connect() as client:
            while not done.is_set():
                for key in keys:
                    self._visit(client, key, counts, readers)
                    if done.wait(0.02):
                        break
        for reader in readers:
            reader.close()

    def _visit(self, client, key, counts, readers):
        """`counts` has each key's last value, as a negative number if a later write has failed."""
        last = counts.get(key, 0)
        value = b"%d" % (abs(last) + 1)
        if last > 0 and last % 3:
            is_done = self._call(client, b"incr %b 1\r\n" % key, value)
        else:
            is_done = self._call(client, b"set %b 0 0 %d\r\n%b\r\n" % (key, len(value), value), b"STORED")
        counts[key] = int(value) if is_done else -int(value)
        if not is_done:
            return
        for reader in [client, client, *readers]:
            began = time.monotonic()
            found = reader.get(key)
            if reader is client:
                self.calls.append((began, time.monotonic() - began, None if found else f"{key} misses"))
            if found not in (None, value):
                self.stale.append((key, value, found))

    def _call(self, client, command, expected):
        began = time.monotonic()
        client.send(command)
        reply = client.read_line()
        self.calls.append((began, time.monotonic() - began, None if reply == expected else f"{command}: {reply}"))
        return reply == expected


def interrupt_repeatedly(cluster, entry, keys, lengths):
    with Visitors(entry, keys).browsing() as visitors:
        for milliseconds in lengths:
            visitors.await_calls()
            cluster.network.interrupt(entry.number, milliseconds)
            end = time.monotonic() + milliseconds / 1000
            wait_until(lambda end=end: visitors.calls[-1][0] > end, "the clients go on")
            # TCP backs off further for a connection that has not recovered yet.
            visitors.await_calls(300)
    assert (visitors.errors(), visitors.stale) == ([], [])
    assert max(wait for _, wait, _ in visitors.calls) > max(lengths) / 2000
    assert entry.statistics("cluster")["cluster_owed_deletes"] == "0"


def test_interruptions_of_up_to_two_seconds_lose_nothing_with_the_longest_wait(recommended, timing):
    lengths = timing.pick(idle=[300, 700, 1000, 1300, 1600, 2000] * 5, loaded=[300, 1100])
    with recommended() as cluster:
        interrupt_repeatedly(cluster, cluster.add_near_node("--interruption-wait", "3500"), KEYS, lengths)


@pytest.mark.timed
def test_interruptions_of_up_to_half_a_second_lose_nothing(recommended):
    with recommended() as cluster:
        interrupt_repeatedly(cluster, cluster.add_near_node(), KEYS, [210, 300, 400, 450, 500] * 6)


@pytest.mark.timed
def test_a_member_behind_a_balancer_waits_for_its_own_network_too(recommended):
    with recommended(init=["--balancer", "cache.test"]) as cluster:
        others = [key for key in KEYS if key not in keys_of(cluster, 0, KEYS)]
        interrupt_repeatedly(cluster, cluster.nodes[0], others, [210, 300, 400, 450, 500] * 2)


@pytest.mark.timed
@pytest.mark.parametrize("flags", [(), ("--interruption-wait", "3500")])
def test_calls_are_answered_at_once_from_the_fifth_second_of_a_long_interruption(recommended, flags):
    with recommended() as cluster:
        near = cluster.add_near_node(*flags)
        with Visitors(near, KEYS).browsing() as visitors:
            visitors.await_calls()
        cluster.network.interrupt(near.number, 30_000)
        began, waits = time.monotonic(), []
        with near.connect() as client:
            client.get(b"first")
            time.sleep(max(0, began + 4.9 - time.monotonic()))
            while (start := time.monotonic()) < began + 29:
                key = KEYS[len(waits) % len(KEYS)]
                commands = [b"get %b\r\n", b"set %b 0 0 1\r\nx\r\n", b"delete %b\r\n", b"incr %b 1\r\n"]
                client.send(commands[len(waits) % 4] % key)
                client.read_line()
                waits.append(time.monotonic() - start)
                time.sleep(0.05)
        assert max(waits) < 0.1
        wait_until(lambda: near.run("set", "again", "1").returncode == 0, "the near node recovers")


@pytest.mark.timed
def test_clients_wait_no_longer_for_an_owner_that_has_died(recommended):
    with recommended() as cluster:
        # The fast failover would end the wait by itself, and a write would wait for the next owner.
        assert cluster.nodes[0].run("failover", "patient").returncode == 0
        near = cluster.add_near_node("--interruption-wait", "3500")
        key = keys_of(cluster, 2, KEYS)[0]
        with near.connect() as client:
            cluster.network.isolate(2)
            began = time.monotonic()
            assert client.get(key) is None
            assert client.set(key, b"x") == b"NOT_STORED"
            assert time.monotonic() - began < 0.55


def test_a_near_node_goes_around_an_owner_that_only_it_cannot_reach(recommended, timing):
    seconds = timing.pick(idle=60, loaded=0)
    with recommended() as cluster:
        near, other = cluster.add_near_node(), cluster.add_near_node()
        keys, here, owner = keys_of(cluster, 0, KEYS), [near.number], [0]

        def finding():
            return near.run("status").stdout

        for cut in timing.pick(idle=[(here, owner), (owner, here), None], loaded=[(here, owner)]):
            with Visitors(near, keys, readers=[other]).browsing() as visitors:
                visitors.await_calls()
                if cut:
                    cluster.network.deafen(*cut)
                else:
                    cluster.network.cut(here, owner)
                began = time.monotonic()
                wait_until(lambda: "reaches n0 through" in finding(), finding, 60)
                wait_until(lambda: "web1 cannot reach n0" in cluster.nodes[0].run("status").stdout, "n0 warns")
                settled = timing.pick(idle=began + 2, loaded=time.monotonic())
                time.sleep(max(0, began + seconds - time.monotonic()))
                visitors.await_calls()
                healed = time.monotonic()
                cluster.network.heal()
                wait_until(lambda: "OK" in finding(), finding, 120)
                visitors.await_calls()
            assert visitors.stale == []
            assert not all(error for start, _, error in visitors.calls if settled < start < healed)
            assert timing.pick(idle=visitors.errors(since=settled), loaded=[]) == []


def test_a_tunnel_carries_large_values_and_keeps_the_guests_address_and_rights(recommended):
    with recommended(init=["--trusted-network"]) as cluster:
        machine = cluster.add_near_machine("web1")
        cluster.network.cut([machine.number], [0])
        near = cluster.start_near_node(machine)
        near.await_serving()
        wait_until(lambda: "reaches n0 through" in near.run("status").stdout, near.log, 60)
        values = {key: key * 100_000 for key in keys_of(cluster, 0, KEYS)[:8]}
        with near.connect() as client:
            for key, value in values.items():
                wait_until(lambda key=key, value=value: client.set(key, value) == b"STORED", "the value is stored")
            wait_until(lambda: {key: client.get(key) for key in values} == values, "the values are read")
        (guest,) = cluster.nodes[0].verb("members")["near_nodes"]
        assert guest["address"] == cluster.network.address(near.number)


DALLI = """
require "dalli"
require "logger"
Dalli.logger = Logger.new(nil)
client, downs, finish = Dalli::Client.new(ARGV[0]), 0, Time.now + ARGV[1].to_f
was_down = false
(0..).each do |n|
  break if Time.now > finish
  begin
    key = "ruby#{$$}:#{n % 50}"
    [-> { client.get(key) }, -> { client.set(key, "x") }, -> { client.delete(key) }][n % 3].call
    was_down = false
  rescue Dalli::RingError, Dalli::NetworkError
    downs += 1 unless was_down
    was_down = true
  rescue Dalli::DalliError
  end
  sleep 0.02
end
puts downs
"""
PECL = """
$downs = 0;
$client = new Memcache;
$client->addServer("unix://$argv[1]", 0);
for ($n = 0, $end = microtime(true) + $argv[2]; microtime(true) < $end; $n++) {
    $key = "php" . getmypid() . ":" . $n % 50;
    $n % 3 == 0 ? @$client->get($key) : ($n % 3 == 1 ? @$client->set($key, "x") : @$client->delete($key));
    if (!$client->getServerStatus("unix://$argv[1]", 0)) {
        $downs++;
        break;
    }
    usleep(20000);
}
echo $downs;
"""


@pytest.mark.timed
@pytest.mark.parametrize("milliseconds", [300, 1000, 3000])
def test_the_longer_wait_makes_dalli_and_pecl_memcache_give_up_their_address_no_more_often(recommended, milliseconds):
    def count(near):
        commands = {"Dalli": ["ruby", "-e", DALLI], "pecl-memcache": ["php", "-r", PECL]}
        arguments = [near.name, str(milliseconds / 1000 + 3)]
        clients = [
            (name, subprocess.Popen([*command, *arguments], stdout=subprocess.PIPE))
            for name, command in commands.items()
            for _ in range(3)
        ]
        time.sleep(1.5)
        cluster.network.interrupt(near.number, milliseconds)
        for name, process in clients:
            downs[near, name] = downs.get((near, name), 0) + int(process.communicate()[0])
        wait_until(lambda: near.statistics("cluster")["cluster_owed_deletes"] == "0", "no delete is owed")

    with recommended() as cluster:
        machine, downs = cluster.add_near_machine("default"), {}
        lines = machine.settings.read_text().splitlines(keepends=True)
        machine.settings.write_text("".join(line for line in lines if not line.startswith("interruption-wait")))
        before, now = cluster.start_near_node(machine), cluster.add_near_node()
        before.await_serving()
        for _ in range(5):
            count(before)
            count(now)
        counts = {name: (downs[before, name], downs[now, name]) for name in ("Dalli", "pecl-memcache")}
        print(counts)
        assert all(new <= old for old, new in counts.values()), counts
