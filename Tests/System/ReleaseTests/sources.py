"""The sources as somebody else gets them."""

import re
import subprocess
from pathlib import Path

from blackbox.servers import REPOSITORY


def tagged_copy(folder: Path) -> str:
    """A repository of what is here now, with a tag for its version, which it returns.

    A dependency with a version may not have what one without may: flags that SwiftPM calls unsafe.
    """
    listed = ["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"]
    names = subprocess.run(listed, cwd=REPOSITORY, check=True, capture_output=True).stdout
    folder.mkdir()
    copy = ["xargs", "-0", "cp", "--parents", "--no-dereference", "--target-directory", folder]
    subprocess.run(copy, cwd=REPOSITORY, input=names, check=True)
    version = re.search(r'current = "(.*)"', (folder / "Sources/Node/NodeTransport/KilnVersion.swift").read_text())
    assert version
    git = ["git", "-C", folder, "-c", "user.name=a", "-c", "user.email=a@example.com"]
    for words in (["init", "-q"], ["add", "-A"], ["commit", "-qm", "release"], ["tag", version[1]]):
        subprocess.run([*git, *words], check=True)
    return version[1]
