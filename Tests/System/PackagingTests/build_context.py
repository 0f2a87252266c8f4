"""Reproduces the Dockerfile's build stage without a container engine."""

import re
import shlex
import shutil
import subprocess
from pathlib import Path

from blackbox.servers import REPOSITORY


def _expression(pattern: str) -> re.Pattern[str]:
    """Converts a .dockerignore pattern, which also matches everything below a folder that it matches."""
    wildcards = {"**/": "(.*/)?", "**": ".*", "*": "[^/]*", "?": "[^/]"}
    assert not set(pattern) & set("[\\"), f"unsupported pattern: {pattern}"
    parts = re.split(r"(\*\*/|\*\*|\*|\?)", pattern.strip("/"))
    return re.compile("".join(wildcards.get(part, re.escape(part)) for part in parts) + "(/.*)?")


def copy_context(folder: Path) -> Path:
    """Copies the files that .dockerignore lets through to `folder`. The last matching rule decides."""
    lines = [line.strip() for line in (REPOSITORY / ".dockerignore").read_text().splitlines()]
    rules = [(_expression(line.removeprefix("!")), line[0] == "!") for line in lines if line and line[0] != "#"]
    # Hidden folders at the top hold gigabytes of build products.
    tops = [top for top in REPOSITORY.iterdir() if not (top.is_dir() and top.name.startswith("."))]
    for path in [*tops, *(path for top in tops for path in top.rglob("*"))]:
        name = path.relative_to(REPOSITORY)
        is_included = next((included for rule, included in reversed(rules) if rule.fullmatch(str(name))), True)
        if is_included and (path.is_symlink() or path.is_file()):
            (folder / name).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(path, folder / name, follow_symlinks=False)
    return folder


def run_build_stage(context: Path, image: Path, environment: dict[str, str], timeout: int) -> None:
    """Runs the commands that follow `COPY . .` in the build stage, with `image` in place of /image."""
    stage = (REPOSITORY / "docker/Dockerfile").read_text().split("COPY . .\n")[1].split("\nFROM ")[0]
    commands = re.findall(r"(?m)^RUN (.*)", stage.replace("\\\n", " "))
    assert commands
    # The test run's own settings do not exist in a container.
    variables = {name: value for name, value in environment.items() if not name.startswith("KILN_")}
    for command in commands:
        script = command.replace(" /image", f" {shlex.quote(str(image))}")
        subprocess.run(["sh", "-c", script], cwd=context, env=variables, check=True, timeout=timeout)
