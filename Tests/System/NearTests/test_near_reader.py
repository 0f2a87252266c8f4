"""near.h by itself: beside a writer that never rests, and on regions that make no sense."""

import re
import subprocess
from pathlib import Path

import pytest

from blackbox.servers import REPOSITORY
from near_tools import TOY, compile_c

READER = REPOSITORY / "Tests/System/NearTests/reader.c"


@pytest.fixture(scope="module")
def reader(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return compile_c(tmp_path_factory.mktemp("reader") / "reader", "-pthread", READER, TOY)


def run(*words: str | Path) -> subprocess.CompletedProcess[str]:
    return subprocess.run(words, capture_output=True, text=True, timeout=60, check=False)


def test_no_read_is_old_or_torn(reader: Path) -> None:
    done = run(reader, "race", "3")
    assert done.returncode == 0, done


def test_a_writer_that_answers_too_early_is_seen(reader: Path) -> None:
    done = run(reader, "race", "20", "1")
    assert done.returncode == 1 and " 0 old" not in done.stdout, done


def test_the_writer_may_act_between_any_two_loads(tmp_path: Path) -> None:
    done = run(compile_c(tmp_path / "steps", "-pthread", READER.with_name("steps.c"), TOY))
    assert done.returncode == 0, done


def test_rubbish_in_a_region_harms_nobody(reader: Path) -> None:
    done = run(reader, "rubbish", "500000")
    assert done.returncode == 0, done


def test_the_thread_sanitizer_finds_no_race(tmp_path: Path) -> None:
    # It does not know fences, on which nothing depends here: all that is shared are atomic words.
    flags = ("-fsanitize=thread", "-g", "-Wno-tsan", "-DWORD_COPY", "-pthread")
    done = run(compile_c(tmp_path / "reader", *flags, READER, TOY), "race", "2")
    assert done.returncode == 0 and "WARNING" not in done.stderr, done
    assert int(re.search(r"(\d+) hits", done.stdout)[1]) > 1000
