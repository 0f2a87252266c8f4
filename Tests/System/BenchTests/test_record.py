"""Tests that Benchmarks/record.py labels a result truthfully, and records nothing that it cannot label."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

RECORD = Path(__file__).resolve().parents[3] / "Benchmarks/record.py"
REPORT = """print('{"passed": false}')"""


def record(folder, program, *words, commit=("--commit", "abc1234"), **environment):
    command = [sys.executable, RECORD, *commit, "--directory", folder, "sample", sys.executable, "-c", program, *words]
    environment = {**os.environ, "KILN_BINARY": "kiln", **environment}
    return subprocess.run(command, env=environment, capture_output=True, text=True, timeout=60)


def test_a_result_names_its_commit_machine_command_and_the_memcached_that_ran(tmp_path):
    peer = tmp_path / "other-memcached"
    peer.write_text("#!/bin/sh\necho memcached 9.8.7\n")
    peer.chmod(0o755)
    program = (
        "import os, pathlib, subprocess;"
        " ran = subprocess.check_output([os.environ['MEMCACHED_BINARY']], text=True);"
        " pathlib.Path(os.environ['BENCH_MARKDOWN']).write_text('# Title\\n\\nran ' + ran)"
    )
    done = record(tmp_path, program, MEMCACHED_BINARY=str(peer))
    assert done.returncode == 0, done.stderr
    page = (tmp_path / "sample.md").read_text()
    assert page.startswith("# Title\n\n- **Commit:** `abc1234`\n")
    assert f"{os.cpu_count()} CPUs" in page
    assert "- **Compared with:** memcached 9.8.7\n- **Command:** `Benchmarks/record.py sample " in page
    assert page.endswith("\n\nran memcached 9.8.7\n")


def test_a_missed_target_is_recorded_from_the_printed_table(tmp_path):
    done = record(tmp_path, f"print('rate  7  MISSED'); {REPORT}; raise SystemExit(1)")
    assert done.returncode == 1
    page = (tmp_path / "sample.md").read_text()
    assert page.endswith("\n```\nrate  7  MISSED\n```\n")
    assert "Compared with" not in page


@pytest.mark.parametrize(
    ("program", "words", "options", "reason"),
    [
        ("print('half a table'); 1 / 0", (), {}, "nothing was recorded"),
        (f"{REPORT}; raise SystemExit(2)", (), {}, "nothing was recorded"),
        ("", ("--ours", "other"), {}, "cannot be recorded"),
        ("", ("--markdown=other",), {}, "cannot be recorded"),
        ("", (), {"commit": ()}, "must be given together"),
        ("", (), {"MEMCACHED_BINARY": "/no/such/memcached"}, "not an executable"),
    ],
)
def test_a_failed_or_mislabelled_run_keeps_the_previous_result(tmp_path, program, words, options, reason):
    (tmp_path / "sample.md").write_text("previous")
    done = record(tmp_path, program, *words, **options)
    assert done.returncode != 0 and reason in done.stderr
    assert (tmp_path / "sample.md").read_text() == "previous"


def test_a_script_writes_its_title_method_tables_and_plot_but_no_targets(tmp_path):
    program = f"""
import sys
sys.path[:0] = [{str(RECORD.parent)!r}, {str(RECORD.parents[1] / "Tests/Support")!r}]
from common.page import show_table, write_page
from common.plot import write_plot
from common.report import arguments
from common.targets import at_most, conclude
options, verdicts = arguments("").parse_args(), [at_most("ratio", 2.0, 1.7)]
blocks = ["word\\n    " * 30, "", "- one\\n    item\\n    - another", show_table(["load", "us"], [["get", 7]])]
write_page(options, "Title", [*blocks, write_plot(options, "Cost", {{"get": {{"Kiln": 7}}}})])
conclude("sample", options, {{}}, verdicts)
"""
    assert record(tmp_path, program).returncode == 1
    page = (tmp_path / "sample.md").read_text()
    assert page.startswith("# Title\n\n- **Commit:**")
    assert page.split("\n\n")[-4:] == [
        " ".join(["word"] * 24) + "\n" + " ".join(["word"] * 6),
        "- one item\n- another",
        "| load | us |\n|---|---:|\n| get | 7 |",
        "![Cost](sample.svg)\n",
    ]
    assert (tmp_path / "sample.svg").read_text().startswith("<svg")
