"""Tests how a node handles its process: its descriptors, its limits, and changes of the clock."""

import os
import shutil
import subprocess
import time
from pathlib import Path

import pytest

from blackbox.servers import Server, kiln_binary, parse_ports_file
from blackbox.waiting import wait_until
from blackbox.wire import Connection

#: Adds to the date what a file says, in seconds.
SET_CLOCK = """
#define _GNU_SOURCE
#include <dlfcn.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

int clock_gettime(clockid_t clock, struct timespec *time) {
    static int (*real)(clockid_t, struct timespec *);
    if (real == 0) real = dlsym(RTLD_NEXT, "clock_gettime");
    int failure = real(clock, time);
    FILE *file = clock == CLOCK_REALTIME || clock == CLOCK_REALTIME_COARSE ? fopen(getenv("DISTANCE"), "r") : 0;
    long distance = 0;
    if (file != 0) {
        if (fscanf(file, "%ld", &distance) == 1) time->tv_sec += distance;
        fclose(file);
    }
    return failure;
}
"""


def test_a_node_without_standard_streams_keeps_their_numbers_free(tmp_path: Path) -> None:
    """A socket with the number of standard error would be sent the log."""
    ports = tmp_path / "ports"
    script = 'exec "$@" 0<&- 1>&- 2>&-'
    words = ["serve", "-p", "0", "-t", "1", "-vv", "--http-listen", "off", "--ports-file", str(ports)]
    with subprocess.Popen(["/bin/sh", "-c", script, "sh", str(kiln_binary()), *words]) as process:
        try:
            wait_until(ports.exists, "it serves")
            port = parse_ports_file(ports.read_text())
            assert port is not None
            with Connection(("127.0.0.1", port)) as connection:
                assert connection.ask_line(b"nonsense\r\n") == b"ERROR"
                assert connection.ask_line(b"mn\r\n") == b"MN"
            for number in range(3):
                assert os.readlink(f"/proc/{process.pid}/fd/{number}") == "/dev/null"
        finally:
            process.terminate()


def test_fewer_clients_than_asked_for_are_told_with_both_numbers() -> None:
    with Server("kiln", "-t", "1", "-c", "5000", open_files=300) as server:
        wait_until(lambda: "ulimit" in server.log(), "it is logged")
        assert "-c 5000 is too high: the limit of 300 open files allows only 236 clients" in server.log()
        assert server.statistics("settings")["maxconns"] == "236"
    with Server("kiln", "-t", "1", "-c", "200", open_files=300) as server:
        assert "ulimit" not in server.log()


def test_a_memory_limit_above_the_machines_memory_is_logged() -> None:
    mebibytes = (os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGESIZE") >> 20) + 1
    with Server("kiln", "-t", "1", "-m", str(mebibytes)) as server:
        assert f"-m {mebibytes} is too large" in server.log()
    with Server("kiln", "-t", "1") as server:
        assert "too large" not in server.log()


def test_the_default_number_of_threads_follows_the_usable_cores() -> None:
    cores = os.sched_getaffinity(0)
    os.sched_setaffinity(0, {min(cores)})
    try:
        with Server("kiln") as server:
            assert server.statistics()["threads"] == "1"
    finally:
        os.sched_setaffinity(0, cores)


@pytest.mark.skipif(not shutil.which("cc"), reason="needs a C compiler")
def test_the_time_a_node_has_run_does_not_follow_the_date(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    source, library, distance = tmp_path / "clock.c", tmp_path / "clock.so", tmp_path / "distance"
    source.write_text(SET_CLOCK)
    subprocess.run(["cc", "-shared", "-fPIC", "-o", str(library), str(source)], check=True, timeout=60)
    distance.write_text("0")
    monkeypatch.setenv("LD_PRELOAD", str(library))
    monkeypatch.setenv("DISTANCE", str(distance))
    with Server("kiln", "-t", "1") as server:
        monkeypatch.undo()
        for seconds in (86_400, -86_400):
            distance.write_text(str(seconds))
            moved = wait_until(
                lambda wanted=seconds: (
                    (numbers := server.statistics())
                    and abs(int(numbers["time"]) - time.time() - wanted) < 60
                    and numbers
                ),
                "the date has moved",
            )
            assert 0 <= int(moved["uptime"]) < 60
