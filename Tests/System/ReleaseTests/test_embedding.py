"""Another Swift package depends on this one by its address, as docs/reference/embedding.md has it."""

import re
import subprocess
from pathlib import Path

from blackbox.cluster import Cluster
from blackbox.guests import Guest
from blackbox.servers import REPOSITORY
from blackbox.waiting import wait_until
from blackbox.wire import Connection
from sources import tagged_copy

CLIENT = "// ... any memcached client, on that address ...\n"
EXAMPLE = re.compile(r"```swift\n(.*?)```", re.DOTALL)
MANIFEST, PROGRAM = EXAMPLE.findall((REPOSITORY / "docs/reference/embedding.md").read_text())


def build(folder: Path, product: str, program: str) -> Path:
    """Builds a program that gets `product` from a tagged copy of this repository."""
    version = tagged_copy(folder / "kiln")
    # The manual names the latest release, which a version such as 0.5.0-dev is not.
    release = re.findall(r"(?m)^## ([\d.]+)$", (REPOSITORY / "CHANGELOG.md").read_text())[0]
    address = f'url: "https://example.com/kiln.git", from: "{release}"'
    assert address in MANIFEST
    sources = folder / "app/Sources/app"
    sources.mkdir(parents=True)
    here = f'url: "file://{folder}/kiln", exact: "{version}"'
    (folder / "app/Package.swift").write_text(MANIFEST.replace(address, here).replace("KilnNode", product))
    (sources / "main.swift").write_text(program)
    subprocess.run(["swift", "build"], cwd=folder / "app", check=True, timeout=3000)
    return folder / "app/.build/debug/app"


def test_a_program_elsewhere_reads_a_near_nodes_memory(tmp_path: Path) -> None:
    (program,) = EXAMPLE.findall((REPOSITORY / "docs/using/near-clients.md").read_text())
    app = build(tmp_path, "KilnNear", program + "print(String(decoding: value ?? [], as: UTF8.self))\n")
    with Cluster([1]) as cluster, Guest(cluster.nodes[0].name) as guest:

        def read() -> bytes:
            guest.hold(guest, "user:42", b"hello")
            return subprocess.check_output([app], env={"KILN_NEAR": str(guest.path)}, timeout=30).strip()

        assert wait_until(read, "the program finds a copy") == b"hello"


def test_a_program_elsewhere_has_a_node_in_its_process(tmp_path: Path) -> None:
    assert CLIENT in PROGRAM
    # Until it is told to go on, this test is the client.
    waiting = PROGRAM.replace(CLIENT, "fflush(nil)\n_ = readLine()\n")
    command = [build(tmp_path, "KilnNode", f"import Glibc\n{waiting}")]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as app:
        host, port = app.stdout.readline().split(":")
        with Connection((host, int(port))) as connection:
            assert connection.set(b"a", b"x") == b"STORED"
        app.stdin.write("\n")
        app.stdin.close()
        assert app.wait(timeout=30) == 0
