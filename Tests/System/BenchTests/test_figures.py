"""Tests that `make figures` records the pages that the README quotes, and that some task runs every benchmark."""

import re
import subprocess
import sys
from pathlib import Path
from xml.etree import ElementTree

import pytest

BENCHMARKS = Path(__file__).resolve().parents[3] / "Benchmarks"
sys.path.append(str(BENCHMARKS))

import figures  # noqa: E402
from common.plot import bar_chart  # noqa: E402

MAX_PAGES = 17
#: The tools that record pages and their input, and the checks `make one-hop` and `scripts/apps failover`.
NOT_BENCHMARKS = {
    *("figures.py", "record.py", "replay/record_pages.py"),
    *("one_hop/__main__.py", "applications/failovers.py"),
}
#: How the command begins for each benchmark that needs a Python environment of its own.
LAUNCHERS = {
    "Peers/near.py": "scripts/bench-near",
    "applications/__main__.py": "scripts/apps --",
    "applications/logouts.py": "scripts/apps django",
    "applications/near.py": "scripts/apps near",
}


def linked_results(page: Path) -> set[str]:
    return set(re.findall(r"Results/(\w+)\.md", page.read_text()))


def test_the_command_records_every_result_that_the_readme_links() -> None:
    linked = linked_results(BENCHMARKS.parent / "README.md")
    assert linked and linked <= set(figures.PAGES)


def test_the_results_are_few_and_all_listed() -> None:
    pages = {page.stem for page in BENCHMARKS.glob("Results/*.md")} | set(figures.PAGES)
    assert len(pages) <= MAX_PAGES
    assert pages == linked_results(BENCHMARKS / "README.md")


def test_every_benchmark_writes_a_page_or_is_run_by_make_bench() -> None:
    pages = "".join(page.read_text() for page in BENCHMARKS.glob("Results/*.md"))
    commands = [*re.findall(r"\*\*Command:\*\* (.*)", pages), *figures.PAGES.values()]
    commands += re.findall(r"(?m)^ +\[\w+\]=(.*)", (BENCHMARKS.parent / "scripts/bench").read_text())
    scripts = {file for file in BENCHMARKS.rglob("*.py") if '__name__ == "__main__"' in file.read_text()}
    scripts |= {*BENCHMARKS.glob("[PS]*/*.py"), *BENCHMARKS.glob("*/__main__.py")}
    # The drivers are the clients of a benchmark.
    names = {str(script.relative_to(BENCHMARKS)) for script in scripts if script.parent.name != "drivers"}
    unused = {name for name in names if LAUNCHERS.get(name, f"Benchmarks/{name}") not in "\n".join(commands)}
    assert unused - NOT_BENCHMARKS == set()


def test_named_pages_are_recorded_even_after_one_fails(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    (tmp_path / "README.md").write_text("Kiln, with memcached 9.8.7 = 1")
    (tmp_path / "scripts").mkdir()
    (tmp_path / "scripts/setup").symlink_to("/bin/true")
    monkeypatch.setattr(figures, "REPOSITORY", tmp_path)
    monkeypatch.setattr(figures, "PAGES", {"bad": "false", "absent": "./absent", "good": "echo 7", "other": "echo 8"})
    monkeypatch.setenv("KILN_BINARY", "kiln")
    words = ["--commit", "abc1234", "--directory", str(tmp_path), "bad", "absent", "good"]
    monkeypatch.setattr(sys, "argv", ["figures.py", *words])
    assert figures.main() == 2
    assert {page.name for page in tmp_path.glob("*.md")} == {"README.md", "good.md"}
    assert "`abc1234`" in (tmp_path / "good.md").read_text()
    output = capsys.readouterr()
    assert "the README does not compare with" in output.err
    assert re.search(r"bad .* FAILED.*\nabsent .* FAILED.*\ngood .* recorded\ntotal +0 min", output.out)


def test_an_unknown_page_is_refused() -> None:
    done = subprocess.run([BENCHMARKS / "figures.py", "poool"], capture_output=True, text=True, timeout=60)
    assert done.returncode == 2 and "'poool' is none of" in done.stderr


def test_bars_are_proportional_to_their_values() -> None:
    chart = ElementTree.fromstring(bar_chart("a < b", {"get": {"A": 1, "B": 4}, "set": {"B": 0}}, reference=1))
    assert [float(bar.attrib["width"]) for bar in chart.findall("{*}rect")[-3:]] == [100, 400, 0]
