"""The files that `kiln init` writes, and the input that it refuses. test_production.py runs the clusters."""

import re
import shlex
import subprocess
import sys
from pathlib import Path

import pytest

from blackbox.servers import REPOSITORY, kiln_binary


def init(folder: Path, arguments: str, code: int = 0) -> str:
    done = subprocess.run(
        [kiln_binary().resolve(), "init", *shlex.split(arguments)],
        cwd=folder, umask=0, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=60,
    )  # fmt: skip
    assert done.returncode == code, done.stderr
    return done.stderr if code else done.stdout


def contents(folder: Path) -> dict[str, str]:
    return {str(path.relative_to(folder)): path.read_text() if path.is_file() else "" for path in folder.rglob("*")}


@pytest.fixture
def cluster(tmp_path: Path) -> Path:
    init(tmp_path, "cache1 cache2=10.0.0.2 10.0.0.3 --memory 512")
    return tmp_path / "kiln-cluster"


def test_files_are_private_and_machines_get_only_their_secrets(cluster: Path) -> None:
    for path in [cluster, *cluster.rglob("*")]:
        assert path.stat().st_mode & 0o777 == (0o700 if path.is_dir() or path.name == "install" else 0o600), path
    files = contents(cluster)
    for secret in ("admin/ca.key", "cache1/node-1.pem"):
        assert [name for name, text in files.items() if files[secret].strip() in text] == [secret]
    for secret in ("admin/admin.password", "admin/cluster.key"):
        assert not any(files[secret].strip() in text for text in contents(cluster / "app").values())


def test_the_default_backups_are_announced_and_are_those_of_the_manual(tmp_path: Path) -> None:
    output = init(tmp_path, "a b")
    prefixes = re.findall(r"(?m)^backup = (.*)$", (tmp_path / "kiln-cluster/a/kiln.conf").read_text())
    assert 0 < len(prefixes) <= 8 and re.findall(r"(?m)^  (\S+\*)  \(", output) == prefixes
    assert all(words in output for words in ("--no-backup", "cached_db", "wait instead of missing"))
    recipes = re.findall(r"(?m)^\|.*\|(.*)\|$", (REPOSITORY / "docs/operating/backups.md").read_text())
    assert sorted(re.findall(r"`(\S+\*)`", " ".join(recipes))) == sorted(prefixes)


def test_each_cluster_has_its_own_secrets(cluster: Path) -> None:
    init(cluster.parent, "cache1 --directory other")
    assert not contents(cluster / "admin").items() & contents(cluster.parent / "other/admin").items()


def test_a_new_cluster_saves_its_items_and_says_what_that_takes(tmp_path: Path) -> None:
    assert "free disk space of its memory size in /var/lib/kiln" in init(tmp_path, "a b")
    settings = (tmp_path / "kiln-cluster/b/kiln.conf").read_text()
    assert "data-dir = /var/lib/kiln\nsave-to = /var/lib/kiln/items\nkeep-vote = true\n" in settings


def test_the_install_scripts_pass_shellcheck(cluster: Path) -> None:
    shellcheck = Path(sys.executable).with_name("shellcheck")
    subprocess.run([shellcheck, cluster / "cache1/install", cluster / "app/install"], check=True)


@pytest.mark.parametrize(
    ("arguments", "present", "absent"),
    [
        ("a b c", ["memory-limit = 1024", "bootstrap-expect = 3", "tls-cert"], ["insecure", "after-outage"]),
        ("a --server-list -m 2", ["memory-limit = 2\n", "auth-file"], ["http-listen", "after-outage"]),
        ("a --balancer b", ["listen = *", "http-listen = *:31211", "after-outage = keep"], []),
        ("a=10.0.0.1 --trusted-network --balancer b", ["insecure", "cluster-key-file"], ["= *", "tls-", "auth-"]),
        ("a=fd00::1 b=fd00:0::2", ["listen = [fd00::1],127.0.0.1", "join = [fd00::1],[fd00::2]"], []),
        ("""a --backup ':1:s*' --backup '"#5% é*'""", ["backup = :1:s*", "backup = %22%235%25%20%C3%A9*"], []),
        ("a --encoded --backup 'a%2A*'", ["backup = a%2A*"], []),
        ("a b", ["backup = :1:django.contrib.sessions.cache*", "backup = memc.sess.key.*"], []),
        ("a b --backup 's*'", ["backup = s*"], ["memc.sess"]),
        ("a b --no-backup", ["auto-backup = off"], ["\nbackup"]),
        ("a b --server-list", [], ["backup"]),
        ("a b --balancer c", [], ["backup"]),
        ("a", [], ["backup"]),
    ],
)
def test_the_settings_are_valid(tmp_path: Path, arguments: str, present: list[str], absent: list[str]) -> None:
    init(tmp_path, arguments)
    folder = tmp_path / "kiln-cluster/a"
    settings = (folder / "kiln.conf").read_text()
    assert [text for text in present + absent if text in settings] == present
    for installed, here in {"/etc/kiln": folder, "/var/lib/kiln": tmp_path / "data", "node.pem": "node-1.pem"}.items():
        settings = settings.replace(installed, str(here))
    (tmp_path / "kiln.conf").write_text(f"{settings}threads = 4\n")
    # The check fails unless the machine has the node's address.
    script = "ip link set lo up; ip address add 10.0.0.1 dev lo; ip address add fd00::1 dev lo nodad"
    script += '; "$0" config check "$1"'
    subprocess.run(["unshare", "--net", "sh", "-ec", script, kiln_binary(), tmp_path / "kiln.conf"], check=True)


def test_first_added_and_renewed_certificates_pass_strict_verification(tmp_path: Path) -> None:
    for arguments in ("a=10.0.0.1 --balancer cache.example --balancer fd00::9", "--add b", "--renew", "--renew"):
        init(tmp_path, arguments)

    def is_valid(file: str, *name: str) -> bool:
        command = ["openssl", "verify", "-x509_strict", "-purpose", "sslserver", "-CAfile", "app/ca.pem", *name, file]
        return subprocess.run(command, cwd=tmp_path / "kiln-cluster", capture_output=True).returncode == 0

    for file in ("a/node-1.pem", "a/node-3.pem", "b/node-1.pem", "b/node-3.pem"):
        assert is_valid(file, "-verify_hostname", file[0], "-verify_ip", "127.0.0.1")
        assert is_valid(file, "-verify_hostname", "cache.example", "-verify_ip", "fd00::9")
        assert is_valid(file, "-verify_ip", "10.0.0.1") == (file[0] == "a")


def test_adding_and_renewing_keep_what_is_there(cluster: Path) -> None:
    before = contents(cluster)
    for arguments in ("--add cache4 --memory 256", "--add cache5", "--renew"):
        init(cluster.parent, arguments)
    after = contents(cluster)
    assert after.pop("admin/cluster.conf").startswith(before.pop("admin/cluster.conf"))
    lists = ("kiln.conf", "near.conf", "env", "written")
    assert {name: text for name, text in before.items() if not name.endswith(lists)}.items() < after.items()
    assert "memory-limit = 256" in after["cache4/kiln.conf"] and "memory-limit = 512" in after["cache5/kiln.conf"]
    assert "bootstrap-expect" not in after["cache4/kiln.conf"]


@pytest.mark.parametrize(
    ("arguments", "code", "message"),
    [
        ("", 64, "name the machines"),
        ("a,b,c", 64, "separate machines with spaces"),
        ("a:11211", 64, "without a port"),
        *((name, 64, "not a host name") for name in ("''", "../a", "'a b'", "a=", "10.0.0.256", "11211", "a" * 64)),
        ("a=b", 64, "a name and an IP address"),
        ("a A", 64, "twice"),
        ("a=10.0.0.1 10.0.0.1", 64, "twice"),
        ("localhost", 64, "kiln demo"),
        ("a=0.0.0.0", 64, "cannot connect"),
        ("fd00::1", 64, "needs a name"),
        ("a=fd00::1 b", 64, "for all nodes or for none"),
        ("app", 64, "another folder"),
        ("add cache4", 64, "did you mean --add?"),
        pytest.param(" ".join(f"n{number}" for number in range(65)), 64, "at most 64", id="65 nodes"),
        ("a --trusted-network", 64, "a=10.0.0.1"),
        ("a --server-list --balancer b", 64, "either"),
        ("a --balancer b:11211", 64, "without a port"),
        *((f"a --memory {size}", 64, "number of MiB") for size in ("1", "4g", "4194305")),
        ("a --backup session:", 64, "followed by *"),
        ("a --backup '*'", 64, "halves"),
        ("a b --backup 'a*' --no-backup", 64, "either"),
        ("a --backup 'a*b*'", 64, "only at the end"),
        pytest.param(f"a --backup {'a' * 251}*", 64, "at most 250", id="long prefix"),
        pytest.param("a" + " --backup a*" * 17, 64, "the limit is 16", id="17 prefixes"),
        ("--add a --renew", 64, "either"),
        ("--add a --server-list", 64, "keeps the cluster's choices"),
        ("--renew a", 64, "all nodes"),
        ("--apply --memory 64", 64, "takes only --directory"),
        ("--apply --new-password app", 64, "either"),
        ("prometheus --monitoring", 64, "twice"),
        ("--add a", 78, "no cluster in kiln-cluster"),
        ("a --directory ''", 64, "empty"),
        ("a --directory .", 1, "never overwrites"),
        ("a --directory no/such", 1, "No such file or directory"),
    ],
)
def test_bad_input_writes_nothing(tmp_path: Path, arguments: str, code: int, message: str) -> None:
    assert message in init(tmp_path, arguments, code)
    assert contents(tmp_path) == {}


@pytest.mark.parametrize(
    ("change", "arguments", "code", "message"),
    [
        ("true", "cache1", 1, "never overwrites"),
        ("true", "--add cache2", 64, "twice"),
        ("mkdir cache5", "--add cache4 cache5", 1, "cache5 already exists"),
        ("rm -r cache2", "--renew", 78, "delete its line"),
        ("rm admin/ca.key", "--renew", 78, "ca.key: it cannot be opened"),
        ("cp cache1/node-1.pem admin/ca.key", "--renew", 78, "not the key of ca.pem"),
        ("echo text >admin/ca.pem", "--renew", 78, "not a certificate"),
        ("openssl req -x509 -key admin/ca.key -subj /CN=a -days 9 -out admin/ca.pem", "--renew", 78, "expires within"),
        ("openssl pkey -in cache1/node-1.pem -aes128 -passout pass:word >admin/ca.key", "--renew", 78, "unencrypted"),
        (": >admin/cluster.key", "--add cache4", 78, "empty"),
        ("sed -i s/near-nodes/many/ admin/cluster.conf", "--add cache4", 78, "cluster.conf:4: unknown"),
        ("true", "--remove cache9", 64, "one of the cluster's nodes"),
        ("true", "--remove cache1 --remove cache2 --remove 10.0.0.3", 64, "no nodes"),
        ("true", "--new-password shop", 64, "no such account"),
        (": >admin/cluster.conf", "--add cache4", 78, "no nodes"),
    ],
)
def test_a_failure_changes_nothing(cluster: Path, change: str, arguments: str, code: int, message: str) -> None:
    subprocess.run(change, shell=True, cwd=cluster, check=True)
    before = contents(cluster)
    assert message in init(cluster.parent, arguments, code)
    assert contents(cluster) == before


def test_a_trusted_network_has_nothing_to_renew(tmp_path: Path) -> None:
    init(tmp_path, "10.0.0.1 --trusted-network")
    assert "no certificates" in init(tmp_path, "--renew", 64)
