"""The examples of the guides are run as they stand, and their links lead somewhere."""

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

from blackbox.servers import REPOSITORY, kiln_binary
from settings import on_this_machine


def example(guide: str, kind: str) -> str:
    """The first block of code of a kind."""
    found = re.search(rf"```{kind}\n(.*?)```", (REPOSITORY / "docs" / guide).read_text(), re.DOTALL)
    assert found, f"{guide} has no example"
    return found[1]


def test_a_program_can_have_a_node_of_its_own() -> None:
    client = """import socket
with socket.create_connection(("127.0.0.1", port), 20) as connection:
    connection.sendall(b"set a 0 0 1\\r\\nx\\r\\n")
    assert connection.recv(100) == b"STORED\\r\\n"
"""
    program = re.sub(r"(?m)^# \.\.\. any memcached client.*\n", lambda _: client, example("reference/embedding.md", "python"))
    assert client in program
    environment = {**os.environ, "KILN": str(kiln_binary())}
    done = subprocess.run([sys.executable, "-c", program], env=environment, capture_output=True, text=True, timeout=30)
    assert done.returncode == 0, done.stderr


def test_the_example_of_a_file_of_settings_is_good(tmp_path: Path) -> None:
    file = tmp_path / "kiln.conf"
    file.write_text(on_this_machine(example("reference/configuration.md", ""), tmp_path))
    done = subprocess.run([kiln_binary(), "config", "check", file], capture_output=True, text=True, timeout=20)
    assert done.returncode == 0, done.stderr
    assert ": 5 settings, all valid" in done.stdout


FOLDERS = ["", "docs/**", "Benchmarks", "Benchmarks/Results", "Tests"]
PAGES = [page for folder in FOLDERS for page in sorted(REPOSITORY.glob(str(Path(folder, "*.md"))))]


def prose(page: Path) -> str:
    """A page without its blocks of code."""
    return re.sub(r"```.*?```", "", page.read_text(), flags=re.DOTALL)


def anchors(page: Path) -> set[str]:
    """What links can name in a page: its headings, as GitHub spells them."""
    headings = re.findall(r"(?m)^#+ (.*)$", prose(page))
    texts = (re.sub(r"\[([^]]*)\]\([^)]*\)", r"\1", heading) for heading in headings)
    return {re.sub(r"[^\w\- ]", "", text.lower()).replace(" ", "-") for text in texts}


@pytest.mark.parametrize("page", PAGES, ids=lambda page: page.name)
def test_links_lead_somewhere(page: Path) -> None:
    for link in re.findall(r"\]\(([^)\s]+)\)", re.sub(r"`[^`\n]*`", "", prose(page))):
        if "://" in link:
            continue
        name, _, anchor = link.partition("#")
        target = page.parent / name if name else page
        assert target.exists(), link
        assert not anchor or anchor in anchors(target), link


def test_no_page_or_help_text_names_a_release_that_is_no_longer_a_neighbour() -> None:
    versions = (REPOSITORY / "Sources/Core/Routing/Frames/PeerVersions.swift").read_text()
    (oldest,) = re.findall(r'oldestRelease = "0\.(\d+)\.\d+"', versions)
    pages = [page for page in PAGES if page.name not in ("CHANGELOG.md", "compatibility.md")]
    commands = [file for end in ("Command*", "Options") for file in REPOSITORY.glob(f"Sources/Tools/kiln/**/*{end}.swift")]
    assert commands
    named = [
        (file.name, found[0])
        for file in pages + commands
        for found in re.finditer(r"(?<![\w.])0\.(\d+)\.\d+(?!\.?\d)", re.sub(r"(?m)^ *//.*", "", file.read_text()))
        if int(found[1]) < int(oldest)
    ]
    assert named == []


def test_pages_that_other_files_mention_exist() -> None:
    """Help texts, logs, alerts and comments name pages by their path, with or without a heading."""
    folders = [".ci", "Benchmarks", "Sources", "Tests", "clients", "docker", "docs", "packaging", "proto", "scripts"]
    files = [*REPOSITORY.glob("*"), *(file for folder in folders for file in (REPOSITORY / folder).rglob("*"))]
    invented = REPOSITORY / "Tests/Unit/TidyTests/Samples.swift"  # Its file names are sample input.
    mentions = {
        (str(file.relative_to(REPOSITORY)), name, anchor)
        for file in files
        if file.is_file() and file != invented and "__pycache__" not in file.parts
        for name, anchor in re.findall(r"\b(docs/[\w/-]+\.md)(?:#([\w-]+))?", file.read_text(errors="replace"))
    }
    assert {file.partition("/")[0] for file, _, _ in mentions} >= {"README.md", "Sources", "docker"}
    broken = [
        (file, name, anchor)
        for file, name, anchor in sorted(mentions)
        if not (REPOSITORY / name).exists() or (anchor and anchor not in anchors(REPOSITORY / name))
    ]
    assert broken == []


def test_the_index_lists_every_page() -> None:
    listed = set(re.findall(r"\]\(([\w/-]+\.md)\)", (REPOSITORY / "docs/README.md").read_text()))
    pages = {str(page.relative_to(REPOSITORY / "docs")) for page in REPOSITORY.glob("docs/**/*.md")}
    assert pages - listed == {"README.md"}


def test_the_map_names_files_that_exist() -> None:
    names = re.findall(r"`([\w/+]+\.swift)`", (REPOSITORY / "docs/internals/map.md").read_text())
    files = [str(file) for folder in ("Sources", "Tests") for file in (REPOSITORY / folder).glob("**/*.swift")]
    assert len(names) > 20
    assert [name for name in names if not any(file.endswith(f"/{name}") for file in files)] == []


def test_the_chart_and_the_change_log_have_the_current_version() -> None:
    (version,) = re.findall(r'current = "(.*)"', (REPOSITORY / "Sources/Node/NodeTransport/KilnVersion.swift").read_text())
    assert f"\nversion: {version}\n" in (REPOSITORY / "docker/helm/kiln/Chart.yaml").read_text()
    assert version in re.findall(r"(?m)^## (\S+)", (REPOSITORY / "CHANGELOG.md").read_text())
