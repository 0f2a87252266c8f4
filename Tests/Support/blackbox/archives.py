"""Unpacks tar files on every Python that the tests support."""

import tarfile
from pathlib import Path


def unpack(archive: Path, folder: Path) -> None:
    """Unpacks a trusted archive. Debian 12's Python 3.11.2 has no filters, and later releases warn without one."""
    with tarfile.open(archive) as packed:
        if hasattr(tarfile, "data_filter"):
            packed.extractall(folder, filter="data")
        else:
            # The files must belong to this user, also in a user namespace that has no other.
            for member in packed:
                member.uid = member.gid = 0
                member.uname = member.gname = ""
                packed.extract(member, folder)
