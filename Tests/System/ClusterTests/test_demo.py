"""`kiln demo`: what it leaves behind, and how it waits for a person."""

import os
import select
import subprocess
import time
from pathlib import Path

import pytest

from blackbox.network import with_own_ports
from blackbox.servers import kiln_binary
from blackbox.waiting import wait_until

#: Of the whole story in a debug build.
STORY_SECONDS = 120


@pytest.mark.parametrize("end", ["signal", "closed output"])
def test_neither_nodes_nor_loads_outlive_it(end: str) -> None:
    command = [kiln_binary(), "demo", "--seconds", "1"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True) as demo:
        # Then the crowd goes on for two seconds.
        assert any("A load starts" in line for line in demo.stdout)
        children = Path(f"/proc/{demo.pid}/task/{demo.pid}/children").read_text().split()
        assert len(children) == 4
        if end == "signal":
            demo.terminate()
        else:
            demo.stdout.close()
        assert demo.wait(timeout=40) != 0
    wait_until(lambda: not any(Path("/proc", child).exists() for child in children), "all have ended")


def read_until(terminal: int, text: bytes) -> bytes:
    """Returns the output of a terminal up to and including `text`."""
    shown = b""
    end = time.monotonic() + STORY_SECONDS
    while text not in shown:
        ready, _, _ = select.select([terminal], [], [], max(0, end - time.monotonic()))
        assert ready, shown.decode()
        shown += os.read(terminal, 65536)
    return shown


def test_it_stays_for_a_person_and_keeps_what_they_type_from_the_shell() -> None:
    terminal, inner = os.openpty()
    script = '"$0" demo --seconds 1; read -r -t 1 line; echo "left: <$line>"; echo the end'
    command = [*with_own_ports(), "setsid", "--ctty", "bash", "-c", script, kiln_binary()]
    with subprocess.Popen(command, stdin=inner, stdout=inner, stderr=inner) as shell:
        os.close(inner)
        try:
            os.write(terminal, b"too early\n")
            said = read_until(terminal, b"until you press Enter")
            # It would go on at once.
            while select.select([terminal], [], [], 1)[0]:
                said += os.read(terminal, 65536)
            assert b"Stopping" not in said
            survivors = said.partition(b"Killing")[2].partition(b"The node restarts")[0]
            assert b"logged in" in survivors and b"\n42\r" in survivors
            assert b"the key is in shared memory" in said and b'next read returns "sale is over"' in said
            os.write(terminal, b"typed\n")
            story, _, rest = (said + read_until(terminal, b"the end")).partition(b"left: ")
            assert rest.startswith(b"<>")
            summary = story.partition(b"The demo has shown:")[2].strip().splitlines()
            assert any(b"queries for an expired key" in line for line in summary)
            assert len(summary) == 7 and all(line.startswith(b"- ") and b"NOT" not in line for line in summary)
            assert len(story.splitlines()) <= 48, "it fits two screens"
        finally:
            # Hangs up, which ends what still runs.
            os.close(terminal)
        shell.wait(timeout=40)
