"""Restarts in place whose new process is so late that clients give up."""

from collections.abc import Iterator
from contextlib import contextmanager

import pytest

from blackbox.restarting import InstalledServer
from blackbox.servers import kiln_binary
from blackbox.waiting import wait_until


@contextmanager
def paused(node: InstalledServer, seconds: float) -> Iterator[None]:
    """Restarts a node, whose new process starts after the block and takes at least ``seconds``."""
    script, waiting = node.executable.with_name("slow"), node.executable.with_name("waiting")
    script.write_text(
        f"""#!/bin/bash
if [ -n "$_KILN_HANDOVER" ]; then
    touch '{waiting}'
    sleep {seconds}
    while [ -e '{waiting}' ]; do sleep 0.02; done
fi
exec '{kiln_binary().resolve()}' "$@"
"""
    )
    script.chmod(0o755)
    node.install(script)
    with node.connect() as operator:
        operator.send(b"kiln restart\r\n")
        wait_until(waiting.exists, node.log)
    try:
        yield
    finally:
        waiting.unlink()


@pytest.mark.parametrize(("setting", "value"), [("forget", None), ("keep", b"v")])
def test_a_late_heir_of_a_standalone_node_follows_an_outage(tmp_path, setting, value):
    with InstalledServer(tmp_path, f"after-outage = {setting}\n") as node, node.connect() as client:
        assert client.set(b"k", b"v") == b"STORED"
        with paused(node, 2):
            pass
        assert client.get(b"k") == value
