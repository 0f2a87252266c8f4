"""The commands of "Going to production" run as written, on machines that have only the package.

ReleaseTests/test_systemd.py runs the install scripts under a real systemd.
"""

import re
from collections.abc import Iterator
from pathlib import Path

import pytest
from pymemcache.client.hash import HashClient

from blackbox.servers import REPOSITORY
from blackbox.waiting import wait_until
from machines import TIMEOUT, Machines, running_machines

PAGE = (REPOSITORY / "docs/getting-started/production.md").read_text()
INIT, INIT_TRUSTED, START, START_NEAR, CHECK = re.findall(r"```sh\n(.*?)```", PAGE, re.DOTALL)
ADMIN = ". kiln-cluster/admin/env; kiln"
APPLICATION = "KILN_SERVER=/run/kiln/near.sock setpriv --reuid www-data --regid www-data --init-groups kiln"


@pytest.fixture
def machines(tmp_path: Path) -> Iterator[Machines]:
    with running_machines(tmp_path) as running:
        yield running


def test_a_session_survives_a_killed_node_in_the_default_setup(machines: Machines) -> None:
    (verdict,) = re.findall(r"`(OK: .*?)`", PAGE)
    output = machines.run(INIT + START + START_NEAR)
    assert output.count("waiting for the other founding nodes") >= 2 and "--initgroups" in output
    machines.wait_for(verdict, CHECK)
    assert machines.run("ls -A", on="cache1") == machines.run("ls -A", on="web1") == ""
    machines.wait_for(verdict, "ssh -t cache2 sudo kiln status")
    assert "use sudo" in machines.run("! setpriv --reuid www-data kiln members", on="cache2")
    machines.run("systemctl is-enabled kiln", on="cache1")
    machines.run("systemctl is-enabled kiln-near", on="web1")
    machines.run("test ! -e /etc/kiln/cluster.key", on="web1")
    machines.wait_for("near-cluster", "ls /var/lib/kiln", on="web1")
    machines.wait_for("it requires a login", "kiln get a --ca-file /etc/kiln/ca.pem", on="cache1")
    assert machines.run("cd /etc/kiln; stat -c %U:%a cluster.key users node.pem", on="cache1") == "kiln:600\n" * 3
    assert machines.run("stat -c %U:%a /etc/kiln/admin.password", on="cache1") == "root:600\n"

    machines.wait_for('"remaining_share":0,', f"{ADMIN} rebalance -o json")
    machines.wait_for("succeeded", f"{APPLICATION} set memc.sess.key.1 logged-in && echo succeeded", on="web1")
    machines.run(f"{ADMIN} backup --wait --timeout {TIMEOUT}")
    owner = re.findall(r"cache\d", machines.run(f"{ADMIN} ring locate memc.sess.key.1"))[0]
    survivor = "cache2" if owner == "cache1" else "cache1"
    machines.run("kill -KILL $(cat /run/kiln.pid)", on=owner)
    machines.wait_for("dead", f"{ADMIN} members --server {survivor} | grep {owner}")
    machines.wait_for("logged-in", f"{APPLICATION} get memc.sess.key.1", on="web1")

    machines.run("systemctl start kiln", on=owner)
    machines.wait_for(verdict, CHECK)


def test_a_server_list_on_a_trusted_network(machines: Machines) -> None:
    (servers,) = re.findall(r"in the same order: `(.*?)`", PAGE)
    assert servers in machines.run(INIT_TRUSTED + START)

    machines.wait_for("OK: All 3 nodes are serving.", CHECK)
    assert "without a login" in machines.run(CHECK)
    items = {f"key{number}": b"value" for number in range(30)}
    with machines.network.inside():
        client = HashClient(servers.split(","), default_noreply=False, timeout=TIMEOUT)
        wait_until(lambda: not client.set_many(items) and client.get_many(items) == items, "all are stored", TIMEOUT)
        client.close()
    assert "0.0.0.0:11211" not in machines.run("ss -ltn", on="cache1")
    machines.run(machines.run("kiln init --add cache4=10.0.0.4 | grep scp"))
    machines.wait_for("OK: All 4 nodes are serving.", CHECK)


def test_the_printed_commands_set_up_nodes_for_a_balancer(machines: Machines) -> None:
    output = machines.run("""kiln init 10.0.0.1 cache2 cache3=10.0.0.3 --balancer cache --directory "Ann's cache" """)
    *installs, check = re.findall(r"(?m)^  (.* && .*)$", output)
    machines.run("\n".join(installs))
    machines.wait_for("OK: All 3 nodes are serving.", check)
    for node in ("cache1", "cache2", "cache3"):
        machines.wait_for("healthy and serving", f"kiln health --ready --http {node}:31211")
    login = "--server cache2 --user app --password-file app.password --ca-file ca.pem"
    machines.wait_for("hello", f"cd Ann*/app; kiln set a hello {login}; kiln get a {login}")
    assert "admin" in machines.run(f"cd Ann*/app; ! kiln rebalance pause {login}")


def test_install_replaces_files_only_if_asked(machines: Machines) -> None:
    machines.run("kiln init cache1; scp -r kiln-cluster/cache1 root@cache1:; scp -r kiln-cluster/app root@cache1:")

    def refusal(script: str) -> str:
        files = "ls -A /etc/kiln; md5sum /etc/kiln/*"
        before = machines.run(files, on="cache1")
        done = machines.attempt(script, on="cache1")
        assert done.returncode == 1 and machines.run(files, on="cache1") == before, done.stdout
        return done.stdout

    assert "usage" in refusal("cache1/install --force")
    assert "no user nginx" in refusal("app/install nginx")
    assert "another ca.pem" in refusal("cache1/install --certificate")
    assert "node.pem is missing" in refusal("cp -r cache1 part; rm part/node-1.pem; part/install")
    assert "does not work on cache1" in refusal("kiln init cache2=10.0.0.2; kiln-cluster/cache2/install")
    assert "as root" in refusal("cp -r cache1 /run/c; chown -R www-data /run/c; setpriv --reuid 33 /run/c/install")
    assert "original folder" in refusal("kiln init cache1 --directory own; own/cache1/install --delete-folder")
    machines.run("echo 'conn-limit = 500' >>/etc/kiln/kiln.conf", on="cache1")
    assert "--replace" in refusal("cache1/install")

    machines.run("cache1/install --replace; grep 'conn-limit = 500' /etc/kiln/kiln.conf.~1~", on="cache1")
    assert machines.run("cache1/install", on="cache1").startswith("kiln is running")
    assert "/etc/kiln/cluster.key /etc/kiln/ca.pem." in refusal("own/cache1/install")

    machines.run("KILN_PASSWORD=secret kiln auth hash shop >>/etc/kiln/users", on="cache1")
    message = refusal("echo 'threads = 3' >>cache1/kiln.conf; cache1/install")
    assert "another setup: /etc/kiln/users." in message and "and /etc/kiln/kiln.conf." in message
    output = machines.run("touch cache1/notes; cache1/install --replace --delete-folder; ls cache1", on="cache1")
    assert re.findall(r"Replacing /etc/kiln/(\S+)\.", output) == ["kiln.conf", "users"]
    assert output.endswith("kiln has restarted on cache1, and starts at boot. It has stored a key.\nnotes\n")


def test_install_fails_if_the_near_node_cannot_store_a_key(machines: Machines) -> None:
    machines.run("kiln init cache1; scp -r kiln-cluster/app root@web1:")
    done = machines.attempt("sed -i s/attempts=30/attempts=2/ app/install; app/install", on="web1")
    assert done.returncode == 1 and "cannot store a key" in done.stdout and "is running" not in done.stdout, done.stdout
