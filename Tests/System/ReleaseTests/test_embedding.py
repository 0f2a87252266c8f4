"""Another Swift package depends on this one by its address, as docs/reference/embedding.md has it."""

import re
import subprocess
from pathlib import Path

from blackbox.servers import REPOSITORY
from blackbox.wire import Connection
from sources import tagged_copy

CLIENT = "// ... any memcached client, on that address ...\n"


def test_a_program_elsewhere_has_a_node_in_its_process(tmp_path: Path) -> None:
    version = tagged_copy(tmp_path / "kiln")
    manifest, program = re.findall(r"```swift\n(.*?)```", (REPOSITORY / "docs/reference/embedding.md").read_text(), re.DOTALL)
    address = 'url: "https://example.com/kiln.git", from: "0.4.0"'
    assert address in manifest and CLIENT in program
    sources = tmp_path / "app/Sources/app"
    sources.mkdir(parents=True)
    here = f'url: "file://{tmp_path}/kiln", exact: "{version}"'
    (tmp_path / "app/Package.swift").write_text(manifest.replace(address, here))
    # Until it is told to go on, this test is the client.
    waiting = program.replace(CLIENT, "fflush(nil)\n_ = readLine()\n")
    (sources / "main.swift").write_text(f"import Glibc\n{waiting}")
    subprocess.run(["swift", "build"], cwd=tmp_path / "app", check=True, timeout=3000)
    command = [tmp_path / "app/.build/debug/app"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as app:
        host, port = app.stdout.readline().split(":")
        with Connection((host, int(port))) as connection:
            assert connection.set(b"a", b"x") == b"STORED"
        app.stdin.write("\n")
        app.stdin.close()
        assert app.wait(timeout=30) == 0
