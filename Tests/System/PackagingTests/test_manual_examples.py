"""The shell examples of the README and the user's manual run as written, against the cluster that they start.

They use fixed ports, so each test has its own network. Its own process namespace stops the nodes when the shell exits.
"""

import os
import re
import shlex
import subprocess
import sys
from pathlib import Path

import pytest

from blackbox.servers import REPOSITORY, kiln_binary

#: Stands for the seconds that a reader takes after starting the nodes.
READY = """(
export KILN_SERVER=127.0.0.1:11311
until [ "$(kiln members | grep -cE 'alive +yes .* yes')" = 3 ]; do sleep 0.1; done
until kiln rebalance -o json | grep -q '"remaining_share":0,'; do sleep 0.1; done
until kiln delete greeting | grep -q greeting; do sleep 0.1; done
)"""


def blocks(page: str, kind: str = "sh") -> list[str]:
    found = re.findall(rf"```{kind}\n(.*?)```", (REPOSITORY / page).read_text(), re.DOTALL)
    assert found, f"{page} has no example"
    return found


def run(folder: Path, *scripts: str) -> str:
    """Runs the scripts in one shell that stops at the first failure, and returns its output."""
    (folder / "kiln").symlink_to(kiln_binary().resolve())
    environment = {**os.environ, "HOME": str(folder), "PATH": f"{folder}:{os.environ['PATH']}"}
    script = "\n".join(["set -e", "ip link set lo up", *scripts])
    done = subprocess.run(
        ["unshare", "--net", "--pid", "--kill-child", "--mount-proc", "bash", "-c", script],
        cwd=folder, env=environment, capture_output=True, text=True, timeout=120, check=False,
    )  # fmt: skip
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def test_the_readme_and_the_pages_for_users(tmp_path: Path) -> None:
    cluster, commands = blocks("README.md")
    (client,) = blocks("README.md", "python")
    report = tmp_path / "report.sh"
    report.write_text('#!/bin/sh\necho "holding $KILN_LOCK with token $KILN_FENCING_TOKEN"\n')
    report.chmod(0o755)
    pages = [block for name in ("hot-keys", "locks", "prefixes") for block in blocks(f"docs/using/{name}.md")]
    # The reader may have a memcached on its usual port, and wants no log lines in the terminal.
    assert "11211" not in cluster + commands + client
    cluster = f"{{ {cluster} }} &> terminal"
    output = run(tmp_path, cluster, READY, commands, shlex.join([sys.executable, "-c", client]), *pages)
    assert (tmp_path / "terminal").read_text() == ""
    assert re.search(r"(?m)^greeting .* hello$", output), output
    assert "b'hello'" in output
    assert re.search(r"holding nightly-report with token \d+", output), output


def test_getting_started(tmp_path: Path) -> None:
    cluster, *steps, failure = blocks("docs/getting-started/tutorial.md")
    assert "sleep 5\n" in failure
    failure = failure.replace("sleep 5\n", "until kiln members | grep -qE 'dead +no'; do sleep 0.1; done\n")
    # A new owner starts to serve a moment after the member list shows the change.
    failure = re.sub(r"(?m)^kiln set .*$", lambda line: f"until {line[0]}; do sleep 0.1; done", failure)
    output = run(tmp_path, cluster, READY, *steps, failure)
    assert re.search(r"(?m)^greeting .* hello$", output), output
    assert "promote" in output
    assert "127.0.0.1:11313 is dead" in output


@pytest.mark.parametrize("way", ["A server list", "A load balancer", "Near nodes"])
def test_going_to_production(tmp_path: Path, way: str) -> None:
    """The three machines are addresses of one loopback device, and `kiln serve` stands for the systemd unit."""
    page = "docs/getting-started/production.md"
    secrets, check, backup = (block.replace("/etc/kiln", str(tmp_path)) for block in blocks(page))
    section = (REPOSITORY / page).read_text().split(f"### {way}\n")[1].split("\n#")[0]
    settings, *near = re.findall(r"```\n(.*?)```", section.replace("/etc/kiln", str(tmp_path)), re.DOTALL)
    steps = [secrets, *(f"ip address add 10.0.0.{number}/32 dev lo" for number in (1, 2, 3, 9))]
    for number in (1, 2, 3):
        own = settings.replace("10.0.0.1,127.0.0.1", f"10.0.0.{number},127.0.0.{number}")
        own = own.replace("cache1", f"cache{number}").replace("0.0.0.0:", f"10.0.0.{number}:")
        (tmp_path / f"{number}.conf").write_text(own.replace("/var/lib/kiln", str(tmp_path / f"data{number}")))
        steps.append(f"kiln serve --config {number}.conf &")
    steps += [check.replace("kiln status", "until kiln status > status.txt; do sleep 0.1; done; cat status.txt")]
    steps += [backup]
    app = "--user app --password-file app.password --server 10.0.0.2"
    if near:
        (tmp_path / "near.conf").write_text(near[0])
        steps += ["kiln near --config near.conf --unix-socket $PWD/near.sock &"]
        app = "--server $PWD/near.sock"
    steps += [f"until {'KILN_CLIENT_USER= ' * bool(near)}kiln set session:1 hello {app}; do sleep 0.1; done"]
    steps += ["kiln get session:1 --server 10.0.0.3", "KILN_CLIENT_USER= kiln get session:1 2>&1 || true"]
    if "http-listen" in settings:
        steps += ["kiln health --ready --http 10.0.0.2:31211"]
    output = run(tmp_path, *steps)
    assert "OK: All 3 nodes are serving." in output and "protected  100 %" in output, output
    assert re.search(r"(?m)^session:1 .* hello$", output) and "it requires a login" in output, output
