"""The folders of `kiln init` follow from admin/cluster.conf. test_routine.py installs them on machines."""

import re
import shutil
import subprocess
from pathlib import Path

import pytest

from blackbox.archives import unpack
from blackbox.servers import kiln_binary
from test_init import contents, init

NODES = ("cache1", "cache2", "10.0.0.3")


@pytest.fixture
def cluster(tmp_path: Path) -> Path:
    init(tmp_path, "cache1 cache2=10.0.0.2 10.0.0.3 --memory 512 --backup 'session:*'")
    return tmp_path / "kiln-cluster"


def append(file: Path, *lines: str) -> None:
    with file.open("a") as text:
        text.write("".join(f"{line}\n" for line in lines))


def apply(cluster: Path, *lines: str, code: int = 0) -> str:
    file = cluster / "admin/cluster.conf"
    if "monitoring = true" in lines:
        file.write_text(file.read_text().replace("monitoring = false\n", ""))
    append(file, *lines)
    return init(cluster.parent, "--apply", code)


def settings(file: Path) -> list[str]:
    lines = (re.sub(r"(^|\s+)#.*", "", line) for line in file.read_text().splitlines())
    return sorted(line for line in lines if line)


def installed(output: str) -> list[str]:
    """Returns the folders that the printed steps install, in order."""
    return re.findall(r"sudo (\S+)/install", output)


def hashed(name: str, password: str, *options: str) -> str:
    command = [kiln_binary(), "auth", "hash", name, *options]
    return subprocess.check_output(command, env={"KILN_PASSWORD": password}, text=True).strip()


def test_the_steps_for_a_new_cluster_key_replace_the_old_one(cluster: Path) -> None:
    append(cluster / "admin/cluster.key", "5a" * 32)
    assert re.findall(r"sudo (\S+)/install --replace", apply(cluster)) == list(NODES)
    later = apply(cluster, "conn-limit = 500")
    assert installed(later) and "--replace" not in later


def test_applying_twice_changes_nothing(cluster: Path) -> None:
    def state() -> dict[Path, int]:
        return {path: path.stat().st_mtime_ns for path in cluster.rglob("*")}

    for lines in ((), ("account = shop prefix=shop:", "certificate-name = cache", "monitoring = true")):
        if lines:
            apply(cluster, *lines)
        before = state()
        assert apply(cluster) == "No machine needs a change.\n"
        assert state() == before


@pytest.mark.parametrize(
    ("line", "folders", "words"),
    [
        ("conn-limit = 500", NODES, "reloads them"),
        ("max-item-size = 4m", NODES, "restarts them in place"),
        ("cache2: memory-limit = 128", ["cache2"], "reloads them"),
        ("cache2: memory-file =", ["cache2"], "restarts them in place"),
        ("near nodes: near-memory = 16", ["app"], "restarts its near node"),
        ("near-memory = 16", ["app"], "restarts its near node"),
        ("partial-replies = off", [*NODES, "app"], "restarts its near node"),
        ("interruption-wait = 600", NODES, "restarts them in place"),
        ("wildcard-delete = true", NODES, "reloads them"),
        ("fill-wait = page:=500", NODES, "reloads them"),
        ("certificate-name = cache.example", NODES, "reloads them"),
        ("account = shop prefix=shop:", [*NODES, "shop"], "/run/kiln/near-shop.sock"),
        ("account = report read", NODES, "the files in kiln-cluster/report"),
        ("node = cache4", ["cache4"], "can wait for their next change: 10.0.0.3, app, cache1, cache2"),
        ("monitoring = true", [*NODES, "app"], "web-server = web1"),
        ("backup = rate:*", [], "  kiln backup 'rate:*'\n"),
        ("after-outage = forget", [], "  kiln after-outage forget\n"),
        ("placement = ketama", [], "cannot be changed"),
    ],
)
def test_a_change_names_the_machines_that_need_it(cluster: Path, line: str, folders: list[str], words: str) -> None:
    secrets = {name: text for name, text in contents(cluster / "admin").items() if name.endswith(("key", "password"))}
    output = apply(cluster, line)
    assert installed(output) == list(folders) and words in output, output
    assert secrets.items() <= contents(cluster / "admin").items()


def test_only_monitoring_opens_an_admin_port(cluster: Path) -> None:
    assert not any("http-listen" in text for text in contents(cluster).values())
    apply(cluster, "monitoring = true", "account = shop", "web-server = web1 shop app", "web-server = web2")
    targets = re.findall(r"'([\w.]+:\d+)'", (cluster / "prometheus/prometheus.yml").read_text())
    assert targets == ["cache1:31211", "10.0.0.2:31211", "10.0.0.3:31211", "web1:31212", "web1:31213", "web2:31212"]
    assert re.search(r"(?m)^metrics:\S+ stats$", (cluster / "cache1/users").read_text())


def test_a_nodes_own_setting_wins_and_a_new_node_gets_the_common_ones(cluster: Path) -> None:
    apply(cluster, "cache2: conn-limit = 7", "conn-limit = 500", "cache2: memory-file =", "pidfile = '/run/a #b'")
    init(cluster.parent, "--add cache4")
    assert "conn-limit = 7" in settings(cluster / "cache2/kiln.conf")
    assert "memory-file" not in (cluster / "cache2/kiln.conf").read_text()
    added = (cluster / "cache4/kiln.conf").read_text()
    assert all(line in added for line in ("conn-limit = 500", "save-to", 'pidfile = "/run/a #b"'))
    assert "backup" not in added


def test_a_removed_node_leaves_every_list_and_never_becomes_a_founder_again(cluster: Path) -> None:
    apply(cluster, "# A comment.", "cache2: conn-limit = 7")
    assert installed(init(cluster.parent, "--remove cache2")) == ["app"]
    files = contents(cluster)
    assert [name for name, text in files.items() if "10.0.0.2" in text] == ["admin/previous/cache2.1/kiln.conf"]
    assert "# A comment." in files["admin/cluster.conf"] and "bootstrap-expect = 3" in files["cache1/kiln.conf"]
    assert "KILN_SERVER='cache1:11211,10.0.0.3:11211'" in files["admin/env"]
    init(cluster.parent, "--add cache2")
    assert "bootstrap-expect" not in (cluster / "cache2/kiln.conf").read_text()
    apply(cluster, "bootstrap-expect = 3")
    assert "bootstrap-expect = 3" in settings(cluster / "cache2/kiln.conf")


def test_a_removed_account_does_not_return_with_its_password(cluster: Path) -> None:
    description = (cluster / "admin/cluster.conf").read_text()
    apply(cluster, "account = shop")
    password = (cluster / "shop/shop.password").read_text()
    (cluster / "admin/cluster.conf").write_text(description)
    apply(cluster)
    assert "shop" not in (cluster / "cache1/users").read_text() and not (cluster / "shop").exists()
    apply(cluster, "account = shop")
    assert (cluster / "shop/shop.password").read_text() != password


def test_a_password_changes_in_two_steps(cluster: Path) -> None:
    def lines() -> list[str]:
        return re.findall(r"(?m)^app:.*", (cluster / "cache1/users").read_text())

    old, password = lines(), (cluster / "app/app.password").read_text()
    assert "has no old password" in init(cluster.parent, "--drop-old-password app", 1)
    assert installed(init(cluster.parent, "--new-password app")) == [*NODES, "app"]
    both = lines()
    assert len(both) == 2 and both[:1] == old and (cluster / "app/app.password").read_text() != password
    assert "already has two" in init(cluster.parent, "--new-password app", 1)
    assert installed(init(cluster.parent, "--drop-old-password app")) == list(NODES)
    assert lines() == both[1:]


def test_a_new_password_with_a_trailing_space_is_refused(cluster: Path) -> None:
    (cluster / "admin/shop.password").write_text("secret \n")
    assert "ends with a space" in apply(cluster, "account = shop prefix=shop:", code=78)


def test_a_hand_edit_is_refused_until_the_description_has_it(cluster: Path) -> None:
    append(cluster / "cache2/kiln.conf", "max-item-size = 4m")
    append(cluster / "admin/users", hashed("shop", "secret", "--prefix", "shop:"))
    before = contents(cluster)
    for arguments in ("--apply", "--add cache4", "--new-password app"):
        lines = re.findall(r"(?m)^  (.*)", init(cluster.parent, arguments, 78))
        assert lines == ["account = shop prefix=shop:", "cache2: max-item-size = 4m"]
        assert contents(cluster) == before
    apply(cluster, *lines)
    assert (cluster / "cache1/users").read_text() == before["admin/users"]


@pytest.mark.parametrize(
    ("change", "message"),
    [
        ("sed -i /^app/d admin/users", "admin/users was edited by hand"),
        ("sed -i /^app/d cache1/users", "make it in admin/users too"),
        ("sed -i /^memory-file/d cache1/kiln.conf", "cache1: memory-file =\n"),
        ("echo 1234 >>cache1/cluster.key", "in the folder admin"),
        ("echo true >>app/install", "app/install was edited by hand"),
        ("echo other >admin/app.password", "does not match"),
        ("echo bob:plain >>admin/users", "users:3: replace this line"),
        ("rm admin/users", "users: it cannot be opened"),
        ("echo 'file = x' >>admin/written", "damaged"),
        ("rm admin/written", "admin/written is missing"),
        ("sed -i '/^account = admin/d' admin/cluster.conf", "account = admin all"),
        (
            "sed -i '/^account/d; s/cache1/cache1=10.0.0.1/; /^trusted/s/false/true/' admin/cluster.conf",
            "cannot be changed",
        ),
    ],
)
def test_a_damaged_directory_stays_as_it_is(cluster: Path, change: str, message: str) -> None:
    subprocess.run(change, shell=True, cwd=cluster, check=True)
    before = contents(cluster)
    assert message in apply(cluster, code=78)
    assert contents(cluster) == before


def test_deleted_files_and_folders_are_written_again(cluster: Path) -> None:
    before = contents(cluster)
    shutil.rmtree(cluster / "cache1")
    (cluster / "app/near.conf").unlink()
    apply(cluster)
    assert [name for name, text in contents(cluster).items() if before[name] != text] == ["cache1/node-1.pem"]
    assert contents(cluster).keys() == before.keys()


@pytest.mark.parametrize(
    ("line", "message"),
    [
        ("nodes = cache4", "did you mean node?"),
        ("conn_limit = 5", "did you mean conn-limit?"),
        ("conn-limit = many", "whole number"),
        ("memory-limit = 64", "already set on line"),
        ("clients = balancer", "already set on line"),
        ("cache9: threads = 2", "cache9 is not a node"),
        ("[cache2]", "must be `name = value`"),
        ("node = cache4, cache5", "not a host name"),
        ("account = shop prefix=shop:*", "without a *"),
        ("account = shop reed", "not reed"),
        ("account = ../shop", "an account's name"),
        ("web-server = web1 web2", "web2 is not an account"),
        ("cache2: near-memory = 16", "only near nodes use near-memory"),
        ("near nodes: fill-limit = 8", "only cache nodes use fill-limit"),
        ("app: hot-keys-policy = a=never", "only cache nodes use hot-keys-policy"),
        ("app: backup = a*", "only cache nodes use backup"),
        ("cache2: failover = patient", "a setting of the whole cluster"),
        ("protocol = binary", "near nodes need the text protocol"),
        ("unix-mask = 777", "no cache node has unix-socket"),
        ("cache2: flash-min-size = 1024", "no cache node has flash"),
        ("extended = track_sizes,hashpower=20", "Kiln ignores -o hashpower"),
        ("slab-growth-factor = 1.5", "Kiln ignores slab-growth-factor"),
    ],
)
def test_a_mistake_is_named_with_its_line(cluster: Path, line: str, message: str) -> None:
    output = apply(cluster, line, code=78)
    number = len((cluster / "admin/cluster.conf").read_text().splitlines())
    assert f"cluster.conf:{number}: " in output and message in output, output


@pytest.mark.parametrize(
    ("lines", "message"),
    [
        (["account = cache1"], "twice"),
        (["app: max-item-size = 40m"], "app: "),
        (["fill-wait = a=5", "near nodes: fill-wait ="], "take fill-wait from the cache nodes"),
        (["wildcard-delete = true", "app: wildcard-delete = no"], "take wildcard-delete from the cache nodes"),
        (["near nodes: near-memory = 16", "near-memory = 32"], "sets near-memory for the near nodes"),
    ],
)
def test_lines_that_contradict_each_other_are_refused(cluster: Path, lines: list[str], message: str) -> None:
    assert message in apply(cluster, *lines, code=78)


def test_a_cluster_without_near_nodes_refuses_their_settings_but_still_renews(tmp_path: Path) -> None:
    init(tmp_path, "a b --server-list")
    assert "this cluster has none" in apply(tmp_path / "kiln-cluster", "near-memory = 16", code=78)
    assert installed(init(tmp_path, "--renew")) == ["a", "b"]


def test_a_setting_goes_only_to_the_machines_that_use_it(cluster: Path) -> None:
    lines = ["near-memory = 16", "protocol = ascii", "fill-limit = 8"]
    apply(cluster, *lines, "account = shop", "shop: near-memory = 32")
    found = {name: set(settings(cluster / name)) for name in ("cache1/kiln.conf", "app/near.conf")}
    assert [[line for line in lines if line in file] for file in found.values()] == [lines[1:], lines[:2]]
    assert "near-memory = 32" in settings(cluster / "shop/near-shop.conf")


@pytest.mark.parametrize("ending", ["\n", "\r\n", "\r"])
@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_the_description_is_read_and_edited_as_editors_save_it(cluster: Path, encoding: str, ending: str) -> None:
    apply(cluster, "# Für den Laden", "account = shop prefix=läden:", "cache2:\tconn-limit=7")
    file = cluster / "admin/cluster.conf"
    text = file.read_text().replace("= false", "= FALSE")
    file.write_bytes(text.rstrip().replace("\n", ending).encode(encoding))
    assert init(cluster.parent, "--apply") == "No machine needs a change.\n"
    init(cluster.parent, "--add cache4")
    assert file.read_text() == f"{text}node = cache4\n"


@pytest.mark.parametrize("encoding", ["cp1252", "utf-16-le", "utf-16-be"])
def test_a_description_in_another_encoding_is_refused(cluster: Path, encoding: str) -> None:
    file = cluster / "admin/cluster.conf"
    file.write_text(file.read_text() + "account = shop prefix=\u201cshop:\u201d\n", encoding=encoding)
    assert "cluster.conf: it is not UTF-8 text: save it as UTF-8" in init(cluster.parent, "--apply", 78)


# A directory of 0.4.0

OLD_DESCRIPTION = """# Read by `kiln init --add` and `kiln init --renew`.
clients = near-nodes
trusted-network = false
memory = 512
node = a
node = b
"""
OLD_SETTINGS = """# Written by `kiln init`; see kiln.conf(5).
node-name = {0}
memory-limit = 512
memory-file = systemd
data-dir = /var/lib/kiln

listen = 0.0.0.0
advertise = {0}
join = a,b
cluster-key-file = /etc/kiln/cluster.key
auth-file = /etc/kiln/users
tls-cert = /etc/kiln/node.pem

# These apply only when the cluster is created.
bootstrap-expect = 2
after-outage = keep    # no client has a server list
backup = session:*
"""


@pytest.fixture
def old(tmp_path: Path) -> Path:
    """A directory with the files of 0.4.0, then edited: a setting of all nodes, one of b, and an account."""
    init(tmp_path, "a b")
    folder = tmp_path / "kiln-cluster"
    for name in ("admin/written", "a/admin.password", "b/admin.password"):
        (folder / name).unlink()
    (folder / "admin/cluster.conf").write_text(OLD_DESCRIPTION)
    for node in "ab":
        (folder / node / "kiln.conf").write_text(OLD_SETTINGS.format(node) + "max-item-size = 4m  # reports\n")
    append(folder / "b/kiln.conf", "conn-limit = 7")
    near = (folder / "app/near.conf").read_text()
    (folder / "app/near.conf").write_text(re.sub("interruption-wait.*", "near-memory = 16", near))
    append(folder / "admin/users", hashed("shop", "secret", "--prefix", "shop:"))
    return folder


def test_a_conversion_keeps_every_setting_and_account(old: Path) -> None:
    files = [old / name for name in ("a/kiln.conf", "b/kiln.conf", "app/near.conf", "admin/users")]
    before = [settings(file) for file in files]
    output = init(old.parent, "--convert")
    assert [settings(file) for file in files] == before
    assert (old / "a/users").read_text() == (old / "admin/users").read_text()
    assert "# reports" in (old / "admin/previous/a-kiln.conf.1").read_text()
    described = {
        "max-item-size = 4m",
        "b: conn-limit = 7",
        "near nodes: near-memory = 16",
        "account = shop prefix=shop:",
    }
    assert described < set(settings(old / "admin/cluster.conf"))
    assert "not added" in output and "  save-to = /var/lib/kiln/items\n" in output and "shop.password" in output
    assert apply(old) == "No machine needs a change.\n"
    assert "needs no conversion" in init(old.parent, "--convert")

    (old / "admin/shop.password").write_text("secret\n")
    assert installed(apply(old)) == ["shop"]


def test_a_conversion_writes_a_description_that_is_accepted(old: Path) -> None:
    for node in "ab":
        append(old / node / "kiln.conf", "partial-replies = on", "near-memory = 128", "daemon = true")
    before = set(settings(old / "app/near.conf"))
    init(old.parent, "--add c")
    assert "partial-replies = on" in settings(old / "c/kiln.conf")
    assert before ^ set(settings(old / "app/near.conf")) == {"servers = a,b", "servers = a,b,c"}


def test_a_conversion_needs_no_admin_password_but_refuses_a_wrong_one(old: Path) -> None:
    (old / "admin/admin.password").write_text("outdated\n")
    assert "does not match" in init(old.parent, "--add c", 78)
    (old / "admin/admin.password").unlink()
    init(old.parent, "--add c")
    assert (old / "c/users").exists() and not (old / "c/admin.password").exists()


def test_a_new_node_can_take_the_address_of_a_removed_one(cluster: Path) -> None:
    assert "twice" in init(cluster.parent, "--remove cache2 --add cache2=10.0.0.9", 64)
    assert "cache4" in installed(init(cluster.parent, "--remove cache2 --add cache4=10.0.0.2"))


def test_monitoring_does_not_lock_out_the_tcp_clients_of_a_near_node(cluster: Path) -> None:
    assert "notls:127.0.0.1" in apply(cluster, "monitoring = true", "near nodes: port = 11211", code=78)
    assert "app" in installed(apply(cluster, "near nodes: listen = notls:127.0.0.1"))


@pytest.mark.parametrize("change", ["--apply", "--renew", "--remove b", "--new-password app", "--add c -m 64"])
def test_every_change_converts_first(old: Path, change: str) -> None:
    output = init(old.parent, change)
    assert output.startswith("Converted kiln-cluster") and "No machine needs" not in output
    assert apply(old) == "No machine needs a change.\n"
    if "--add" in change:
        added = settings(old / "c/kiln.conf")
        assert {"max-item-size = 4m", "memory-limit = 64"} < set(added) and "shop:" in (old / "c/users").read_text()
        assert not any("bootstrap" in line or "save-to" in line or "conn-limit" in line for line in added)


@pytest.mark.parametrize("commit", ["540e782", "8a689a2"])
def test_the_directory_of_an_earlier_release_opens_whole(tmp_path: Path, commit: str) -> None:
    """That release wrote it, with `kiln init cache1 cache2=10.0.0.2 10.0.0.3 --memory 512 --backup 'session:*'`."""
    unpack(Path(__file__).with_name("data") / f"init-{commit}.tar.xz", tmp_path)
    folder = tmp_path / "kiln-cluster"
    files = [*folder.glob("*/kiln.conf"), folder / "app/near.conf"]
    kept = {name: text for name, text in contents(folder).items() if name.endswith(("key", "pem", "password", "users"))}
    before = [settings(file) for file in files]
    output = apply(folder)
    if commit == "8a689a2":
        # Its description does not ask for `keep`, so the founders get today's default.
        assert "  kiln after-outage auto\n" in output and installed(output) == []
        before = [[line for line in lines if line != "after-outage = keep"] for lines in before]
    assert len(files) == 4 and [settings(file) for file in files] == before
    assert kept.items() < contents(folder).items()
    assert installed(init(tmp_path, "--add cache4")) == ["cache4"]


@pytest.mark.parametrize(
    ("change", "message"),
    [
        ("mv admin/users b/users; cp a/users admin", "b/users was edited by hand"),
        ("echo other >app/app.password", "app/app.password was edited by hand"),
        ("echo 'colour = red' >>b/kiln.conf", "b/kiln.conf:20: there is no option colour"),
        ("echo 'threads = 2' >>admin/cluster.conf", "only after `kiln init --convert`"),
    ],
)
def test_a_conversion_that_would_lose_something_is_refused(old: Path, change: str, message: str) -> None:
    subprocess.run(change, shell=True, cwd=old, check=True)
    before = contents(old)
    assert message in init(old.parent, "--convert", 78)
    assert contents(old) == before
