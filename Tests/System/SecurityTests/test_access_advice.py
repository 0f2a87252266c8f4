"""The advice of commands that cannot reach a node, or find that a node cannot read its files."""

import grp
import os
import socket
import subprocess
import tempfile
from pathlib import Path

import pytest

from blackbox.certificates import Authority, tls_options
from blackbox.cluster import run_kiln
from blackbox.servers import Server, kiln_binary

needs_root = pytest.mark.skipif(os.geteuid() != 0, reason="needs root")
#: A user and a group that the tests do not run as.
OTHER = 65534


@pytest.mark.parametrize(("listens", "code"), [(False, 69), (True, 75)], ids=["refuses", "held by systemd"])
def test_a_socket_that_is_not_served_points_to_the_log(tmp_path: Path, listens: bool, code: int) -> None:
    with socket.socket(socket.AF_UNIX) as unserved:
        unserved.bind(f"{tmp_path}/near.sock")
        if listens:
            unserved.listen()
        done = run_kiln("get", "k", "--server", f"{tmp_path}/near.sock")
    assert done.returncode == code and "journalctl -u kiln-near" in done.stderr


@needs_root
def test_a_closed_socket_names_its_group(tmp_path: Path) -> None:
    path = tmp_path / "near.sock"
    command = ["setpriv", "--bounding-set=-dac_override", str(kiln_binary()), "get", "k", "--server", str(path)]
    with socket.socket(socket.AF_UNIX) as closed:
        closed.bind(str(path))
        os.chown(path, OTHER, OTHER)
        for mode, advice in [(0o770, f"to the group {grp.getgrgid(OTHER).gr_name} "), (0o700, "--unix-mask 770")]:
            path.chmod(mode)
            done = subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)
            assert done.returncode == 69 and advice in done.stderr


@needs_root
def test_a_check_by_root_warns_of_files_that_the_service_cannot_read() -> None:
    with tempfile.TemporaryDirectory(dir="/tmp") as name:
        folder, users = Path(name), Path(name, "users")
        (folder / "passwd").write_text(f"kiln:x:{OTHER}:{OTHER}::/:/bin/false\n")
        (folder / "kiln.conf").write_text(f"port = 0\nauth-file = {users}\n")
        users.write_text("app:secret\n")
        users.chmod(0o600)

        def warnings() -> str:
            script = 'mount --bind "$1/passwd" /etc/passwd && exec "$0" config check "$1/kiln.conf"'
            command = ["unshare", "--mount", "sh", "-c", script, str(kiln_binary()), name]
            return subprocess.run(command, capture_output=True, text=True, timeout=60, check=True).stderr

        assert "may not enter the directory" in warnings()
        folder.chmod(0o755)
        assert f"chown kiln {users}" in warnings()
        os.chown(users, OTHER, OTHER)
        assert warnings() == ""


def test_a_benchmark_asks_for_the_ca_file(
    authority: Authority, identity: tuple[Path, Path], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("KILN_CLIENT_CA_FILE", str(authority.certificate))
    with Server("kiln", "-t", "1", *tls_options(identity), context=authority.context()) as node:
        done = run_kiln("bench", "load", "--time", "20", "--server", node.name)
    assert done.returncode != 0
    assert "give --ca-file if it requires TLS (a benchmark does not read KILN_CLIENT_CA_FILE)" in done.stderr
