"""Limits the CPU time of servers with control groups, which needs root."""

import os
from contextlib import suppress
from pathlib import Path

PERIOD_MICROSECONDS = 20_000


class Cap:
    """Gives a process a share of one processor, until it is lifted."""

    def __init__(self, name: str, pid: int, percent: int):
        quota = PERIOD_MICROSECONDS * percent // 100
        old = Path("/sys/fs/cgroup/cpu")
        self.group = (old if old.is_dir() else Path("/sys/fs/cgroup")) / f"kiln-bench-{os.getpid()}-{name}"
        self.pid = pid
        self.group.mkdir()
        if old.is_dir():
            (self.group / "cpu.cfs_period_us").write_text(str(PERIOD_MICROSECONDS))
            (self.group / "cpu.cfs_quota_us").write_text(str(quota))
        else:
            (self.group / "cpu.max").write_text(f"{quota} {PERIOD_MICROSECONDS}")
        (self.group / "cgroup.procs").write_text(str(pid))

    def lift(self) -> None:
        with suppress(ProcessLookupError):
            (self.group.parent / "cgroup.procs").write_text(str(self.pid))
        self.group.rmdir()
