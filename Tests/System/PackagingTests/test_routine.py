"""The commands of "Routine tasks" run as written, on the cluster of "Going to production"."""

import json
import os
import re
import ssl
from collections.abc import Iterator
from pathlib import Path

import pytest

from blackbox.servers import REPOSITORY, kiln_binary
from blackbox.waiting import wait_until
from machines import ADDRESSES, TIMEOUT, Machines, running_machines
from routine import BEGIN, TASKS
from test_production import APPLICATION, CHECK, START, START_NEAR

INIT = "kiln init cache1 cache2 cache3 --memory 64 --backup 'session:*'\n"
NODES = ("cache1", "cache2", "cache3")
SESSIONS = "for n in $(seq 12); do"


def run(machines: Machines, task: str) -> str:
    """Runs a task, in which a node that fails also fails the loop."""
    return machines.run(BEGIN + TASKS[task].replace("|| break", "|| exit"))


def run_printed(machines: Machines, command: str) -> str:
    return "".join(machines.run(step) for step in re.findall(r"(?m)^  (scp .*)$", machines.run(command)))


def store_sessions(machines: Machines) -> None:
    machines.wait_for("OK: All 3 nodes are serving, with 1 near node.", CHECK)
    machines.wait_for('"remaining_share":0,', f"{BEGIN}kiln rebalance -o json")
    machines.run(f"{SESSIONS} {APPLICATION} set session:$n logged-in; done", on="web1")
    machines.run(f"{BEGIN}kiln backup --wait")


def assert_whole(machines: Machines, nodes: int = 3) -> None:
    machines.wait_for(f"OK: All {nodes} nodes are serving, with", CHECK)
    assert machines.run(f"{SESSIONS} {APPLICATION} get session:$n; done", on="web1").count("logged-in") == 12


def restarts(machines: Machines, machine: str) -> list[str]:
    return machines.run("touch /run/restarts; cat /run/restarts", on=machine).split()


@pytest.fixture
def production(tmp_path: Path) -> Iterator[Machines]:
    with running_machines(tmp_path) as machines:
        machines.run(INIT + START + START_NEAR)
        store_sessions(machines)
        yield machines


def test_each_task_has_at_most_four_commands() -> None:
    assert len(TASKS) == 11 and all(commands.count("\n") <= 4 for commands in TASKS.values())


def test_adding_and_removing_a_node(production: Machines) -> None:
    run(production, "Add a node")
    assert_whole(production, 4)
    run(production, "Remove a node")
    production.wait_for("stopped", "systemctl is-active kiln || echo stopped", on="cache4")
    assert_whole(production)
    assert production.attempt("systemctl is-enabled kiln", on="cache4").returncode == 1
    assert "10.0.0.4" not in production.run("cat /etc/kiln/near.conf", on="web1")


def test_replacing_a_dead_node(production: Machines) -> None:
    production.run("kill -KILL $(cat /run/kiln.pid)", on="cache3")
    production.wait_for("dead", f"{BEGIN}kiln members | grep 'cache3.*dead  *no'")
    run(production, "Replace a node")
    assert_whole(production)
    assert "servers = cache1,cache2,10.0.0.4\n" in production.run("cat /etc/kiln/near.conf", on="web1")


def test_a_setting_takes_a_restart_only_if_a_reload_is_not_enough(production: Machines) -> None:
    production.run("echo 'cache2: conn-limit = 500' >>kiln-cluster/admin/cluster.conf")
    assert "Replacing /etc/kiln/kiln.conf.\nkiln is reloading" in run_printed(production, "kiln init --apply")
    production.wait_for("500", "kiln config running | grep ^conn-limit", on="cache2")
    assert restarts(production, "cache2") == []

    run(production, "Change a setting")
    for node in NODES:
        assert restarts(production, node) == ["kiln"]
        assert "4194304" in production.run("kiln stats settings | grep item_size_max", on=node)
    assert_whole(production)


def test_two_applications_share_a_machine(production: Machines) -> None:
    run(production, "Add an application")
    shop = APPLICATION.replace("near.sock", "near-shop.sock")
    assert "full" in production.run(f"{shop} set shop:cart full; {shop} get shop:cart", on="web1")
    assert production.attempt(f"{shop} delete session:1", on="web1").returncode != 0
    assert production.run("stat -c %G /run/kiln/near-shop.sock", on="web1") == "kiln-near-shop\n"
    production.wait_for("with 2 near nodes", CHECK)
    assert_whole(production)
    assert restarts(production, "cache1") == restarts(production, "web1") == []


def test_changing_a_password(production: Machines) -> None:
    production.run("cp kiln-cluster/app/app.password old.password")
    old = "kiln get session:1 --server cache1 --ca-file kiln-cluster/app/ca.pem --user app --password-file old.password"

    def age() -> int:
        statistics = production.run("kiln stats security", on="cache1")
        listed = re.findall(r"old_password:app@10\.0\.0\.101 +(\d+)", statistics)
        return int(listed[0]) if listed else -1

    *nodes, near = TASKS["Change a password"].splitlines()
    production.run(BEGIN + "\n".join(nodes))
    wait_until(lambda: age() in (0, 1), "the near node is listed", TIMEOUT)
    assert_whole(production)
    production.run(BEGIN + near)
    wait_until(lambda: age() > 3, "the near node has stopped using the old password", TIMEOUT)
    assert "logged-in" in production.run(old)

    run(production, "End the old password")
    wait_until(lambda: production.attempt(old).returncode != 0, "the old password is refused", TIMEOUT)
    assert_whole(production)

    run_printed(production, "kiln init --new-password admin")
    run_printed(production, "kiln init --drop-old-password admin")
    production.wait_for("OK: All 3", "kiln status", on="cache2")
    assert restarts(production, "cache1") == []


def test_renewing_the_certificates_keeps_a_local_edit(production: Machines) -> None:
    production.run("echo 'conn-limit = 500' >>/etc/kiln/kiln.conf", on="cache1")
    state = "cat /run/kiln.pid /etc/kiln/kiln.conf"
    before = production.run(state, on="cache1")
    run(production, "Renew the certificates")
    for node in NODES:
        expected, address = (production.folder / "kiln-cluster" / node / "node-2.pem").read_text(), ADDRESSES[node]
        with production.network.inside():
            wait_until(lambda a=address, e=expected: ssl.get_server_certificate((a, 11211)) in e, node, TIMEOUT)
    assert_whole(production)
    assert production.run(state, on="cache1") == before


@pytest.mark.skipif("KILN_FORMER_BINARY" not in os.environ, reason="needs an executable of the previous release")
def test_a_cluster_of_the_previous_release_is_upgraded_and_grows(tmp_path: Path, monkeypatch) -> None:
    ours = kiln_binary().resolve()
    monkeypatch.setenv("KILN_BINARY", os.environ["KILN_FORMER_BINARY"])
    with running_machines(tmp_path) as machines:
        edits = """printf 'max-item-size = 4m\\naccount = shop prefix=shop:\\n' >>kiln-cluster/admin/cluster.conf
            kiln init --apply\n"""
        machines.run(INIT + edits + START + START_NEAR)
        store_sessions(machines)

        (tmp_path / "kiln").unlink()
        (tmp_path / "kiln").symlink_to(ours)
        for machine in ADDRESSES:
            machines.run(f"mount --bind {ours} /usr/local/bin/kiln", on=machine)
        for node in NODES:
            machines.run(f"{BEGIN}kiln restart --server {node}; kiln backup --wait --server {node}")
        machines.run("systemctl restart kiln-near", on="web1")
        run_printed(machines, "kiln init --apply")
        assert restarts(machines, "cache1") == []

        run(machines, "Add a node")
        assert_whole(machines, 4)
        assert "4194304" in machines.run("kiln stats settings | grep item_size_max", on="cache4")
        login = "--user shop --password-file kiln-cluster/admin/shop.password --ca-file kiln-cluster/admin/ca.pem"
        machines.run(f"kiln set shop:a b --server cache4 {login}")


@pytest.mark.parametrize("options", ["cache1 cache2=10.0.0.2 10.0.0.3", "--trusted-network 10.0.0.1 10.0.0.2 10.0.0.3"])
def test_prometheus_scrapes_every_machine_with_the_written_configuration(tmp_path: Path, options: str) -> None:
    with running_machines(tmp_path) as machines:
        run_printed(machines, f"kiln init {options} --memory 64 --no-backup --monitoring")
        machines.run("echo 'web-server = web1' >>kiln-cluster/admin/cluster.conf; kiln init --apply")
        machines.wait_for("OK: All 3 nodes are serving, with 1 near node.", CHECK)

        folder = tmp_path / "kiln-cluster/prometheus"
        settings = (folder / "prometheus.yml").read_text()
        rules = f"{REPOSITORY}/docker/prometheus"
        settings = settings.replace("/usr/share/kiln/prometheus", rules)
        (folder / "here.yml").write_text(settings.replace("15s", "2s\n  evaluation_interval: 2s"))
        assert "rules found" in machines.run(f"promtool check config {folder}/here.yml")
        # The machine cache4 is unused, and its processes end with it.
        prometheus = f"prometheus --config.file={folder}/here.yml --web.listen-address=10.0.0.4:9090"
        prometheus += " --storage.tsdb.path=/var/lib/prometheus"
        machines.run(f"{prometheus} >/var/log/kiln-prometheus 2>&1 &", on="cache4")

        def query(expression: str) -> list[dict]:
            command = f"promtool query instant -o json http://10.0.0.4:9090 '{expression}'"
            done = machines.attempt(command)
            return json.loads(done.stdout) if done.returncode == 0 else []

        wait_until(lambda: len(query('kiln_ready{job="kiln"} == 1')) == 4, machines.logs, TIMEOUT)
        evaluated = "count_over_time(kiln_ready[1m]) > 3 unless on () ALERTS"
        wait_until(lambda: len(query(evaluated)) == 4, lambda: f"no alert is pending: {query('ALERTS')}", TIMEOUT)
