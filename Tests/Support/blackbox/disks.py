"""Stalls a node's flash device with a cgroup."""

import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from .waiting import wait_until

#: Only version 1 of cgroups can limit the disk of single threads.
BLKIO = Path("/sys/fs/cgroup/blkio")


def block_device(path: Path) -> Path:
    number = path.stat().st_dev
    return Path(f"/sys/dev/block/{os.major(number)}:{os.minor(number)}").resolve()


def can_stall(path: Path) -> bool:
    """Returns true if this user may limit the disk that holds `path`."""
    return os.access(BLKIO / "blkio.throttle.read_bps_device", os.W_OK) and block_device(path).is_dir()


def limit(group: Path, path: Path, bytes_per_second: int) -> None:
    """Limits the disk that holds `path`; 0 lifts the limit."""
    device = block_device(path)
    disk = ((device.parent if (device / "partition").exists() else device) / "dev").read_text().strip()
    for direction in ("read", "write"):
        (group / f"blkio.throttle.{direction}_bps_device").write_text(f"{disk} {bytes_per_second}")


@contextmanager
def stalled_flash(process: int, path: Path) -> Iterator[None]:
    """Lets a node's flash threads move only two bytes a second on the disk that holds `path`."""
    group = BLKIO / f"kiln-stall-{process}"
    group.mkdir()
    try:
        limit(group, path, 2)
        for task in Path(f"/proc/{process}/task").iterdir():
            if (task / "comm").read_text().startswith("kiln-flash"):
                (group / "tasks").write_text(task.name)
        yield
    finally:
        limit(group, path, 0)
        wait_until(lambda: is_removed(group), "the cgroup is empty")


def is_removed(group: Path) -> bool:
    """Tries to remove a cgroup, which fails while one of its threads is exiting."""
    try:
        for thread in (group / "tasks").read_text().split():
            (BLKIO / "tasks").write_text(thread)
        group.rmdir()
    except OSError:
        return False
    return True
