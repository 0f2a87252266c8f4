"""scripts/junit-counts counts the results of `make test` and names its failures."""

import subprocess
import sys

from blackbox.servers import REPOSITORY


def counted(tmp_path, cases):
    results = tmp_path / "results.xml"
    results.write_text(f"<testsuites><testsuite>{cases}</testsuite></testsuites>")
    command = [sys.executable, REPOSITORY / "scripts/junit-counts", "--allow=no tool", results]
    return subprocess.run(command, capture_output=True, text=True, check=True)


def test_failures_errors_and_unexpected_skips_are_named(tmp_path):
    run = counted(
        tmp_path,
        """
        <testcase classname="a" name="passes"/>
        <testcase classname="a" name="fails"><failure message="1 != 2">test_a.py:7</failure></testcase>
        <testcase classname="b" name="breaks"><error message="no port"/></testcase>
        <testcase classname="b" name="may_skip"><skipped message="no difference from this memcached"/></testcase>
        <testcase classname="b" name="is_allowed"><skipped message="no tool"/></testcase>
        <testcase classname="b" name="must_run"><skipped message="no client"/></testcase>
        """,
    )
    assert run.stdout == "1 3 2\n"
    assert run.stderr.splitlines() == [
        "FAILED: a.fails",
        "    1 != 2",
        "    test_a.py:7",
        "FAILED: b.breaks",
        "    no port",
        "FAILED: unexpected skip of b.must_run: no client",
    ]


def test_a_long_failure_keeps_the_start_of_its_message_and_the_end_of_its_traceback(tmp_path):
    filler = "x" * 100_000
    failure = f'<failure message="start{filler}">{filler}end</failure>'
    run = counted(tmp_path, f'<testcase classname="a" name="fails">{failure}</testcase>')
    assert "start" in run.stderr
    assert run.stderr.endswith("end\n")
    assert len(run.stderr) < 1_500


def test_an_expected_failure_is_named_and_does_not_count_as_passed(tmp_path):
    run = counted(tmp_path, '<testcase classname="a" name="b"><skipped type="pytest.xfail" message="why"/></testcase>')
    assert (run.stdout, run.stderr) == ("0 0 1\n", "KNOWN FAULT: a.b: why\n")
