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


@pytest.mark.parametrize("restarts", [False, pytest.param(True, marks=pytest.mark.timed)])
def test_getting_started(tmp_path: Path, restarts: bool) -> None:
    cluster, *steps, failure = blocks("docs/getting-started/tutorial.md")
    if not restarts:
        # A restart in place has two seconds, which an overloaded machine can miss.
        steps = [re.sub(r"(?m)^kiln restart .*$", "", step) for step in steps]
    assert "sleep 5\n" in failure
    failure = failure.replace("sleep 5\n", "until kiln members | grep -qE 'dead +no'; do sleep 0.1; done\n")
    # A new owner starts to serve a moment after the member list shows the change.
    failure = re.sub(r"(?m)^kiln set .*$", lambda line: f"until {line[0]}; do sleep 0.1; done", failure)
    output = run(tmp_path, cluster, READY, *steps, failure)
    assert re.search(r"(?m)^greeting .* hello$", output), output
    assert "promote" in output
    assert "127.0.0.1:11313 is dead" in output
