"""Examples of settings name files of a machine's node."""

from pathlib import Path


def on_this_machine(settings: str, folder: Path) -> str:
    """Settings whose files are there: in `folder`, in place of /etc/kiln and /var/lib/kiln."""
    files = {"users": "ann:secret\n", "cluster.key": "0123456789abcdef" * 4 + "\n"}
    for name, content in files.items():
        (folder / name).write_text(content)
        (folder / name).chmod(0o600)
    return settings.replace("/etc/kiln", str(folder)).replace("/var/lib/kiln", str(folder / "data"))
