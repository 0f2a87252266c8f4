"""The container image without a container engine: what the Dockerfile copies runs by chroot."""

import json
import os
import shlex
import signal
import subprocess
from pathlib import Path
from typing import Any

from blackbox.servers import REPOSITORY, kiln_binary
from blackbox.waiting import wait_until

DOCKER = REPOSITORY / "docker"


class Image:
    """The last stage of the Dockerfile, carried out line by line."""

    def __init__(self, folder: Path) -> None:
        self.root = folder / "image"
        self.environment: dict[str, str] = {}
        self.entry: list[str] = []
        self.command: list[str] = []
        self.health: list[str] = []
        self.user = ""
        self._built = folder / "built"
        environment = {**os.environ, "KILN_BINARY": str(kiln_binary().resolve())}
        subprocess.run([REPOSITORY / "scripts/image-tree", self._built], env=environment, check=True, timeout=60)
        (self.root / "proc").mkdir(parents=True)
        text = (DOCKER / "Dockerfile").read_text()
        for line in text[text.index("FROM scratch") :].replace("\\\n", " ").splitlines():
            word, _, rest = line.partition(" ")
            match word:
                case "COPY":
                    self._copy(rest.split())
                case "ENV":
                    self.environment |= dict(pair.split("=", 1) for pair in shlex.split(rest))
                case "USER":
                    self.user = rest
                case "ENTRYPOINT":
                    self.entry = json.loads(rest)
                case "CMD":
                    self.command = json.loads(rest)
                case "HEALTHCHECK":
                    self.health = json.loads(rest.split("CMD ", 1)[1])

    def _copy(self, words: list[str]) -> None:
        owner = next((word.removeprefix("--chown=") for word in words if word.startswith("--chown=")), "0:0")
        source, target = words[-2:]
        source = self._built / Path(source).relative_to("/image")
        target = self.root / target.lstrip("/")
        target.mkdir(parents=True, exist_ok=True)
        subprocess.run(["chown", "-R", owner, source], check=True)
        subprocess.run(["cp", "-a", f"{source}/.", target], check=True)

    def words(self, command: list[str]) -> list[str]:
        """A command inside the image, as its user; like an engine, with the system's own /proc."""
        script = f'/usr/bin/mount -t proc proc "$0/proc" && exec /usr/sbin/chroot --userspec={self.user} "$0" "$@"'
        return ["/usr/bin/unshare", "--mount", "/bin/sh", "-c", script, str(self.root), *command]


class Container:
    """A process of the image with a network and process numbers of its own, which cannot write to the image."""

    def __init__(
        self, image: Image, arguments: list[str], *, user: str = "", command: str = "", **variables: str
    ) -> None:
        self._image = image
        self._user = user or image.user
        self._environment = image.environment | variables
        words = [command] if command else image.entry
        script = (
            "set -e; /usr/sbin/ip link set lo up; "
            '/usr/bin/mount --bind "$0" "$0"; /usr/bin/mount -t proc proc "$0/proc"; '
            f'/usr/bin/mount -o remount,bind,ro "$0"; exec /usr/sbin/chroot --userspec={self._user} "$0" "$@"'
        )
        spaces = ["--mount", "--net", "--pid", "--fork"]
        self.process = subprocess.Popen(
            ["/usr/bin/unshare", *spaces, "/bin/sh", "-c", script, str(image.root), *words, *arguments],
            env=self._environment,
            stderr=subprocess.PIPE,
            text=True,
        )

    @property
    def first(self) -> int:
        """The number that the machine has for the container's first process, once that is the node."""
        children = Path(f"/proc/{self.process.pid}/task/{self.process.pid}/children")

        def number() -> int:
            assert self.process.poll() is None, self.process.stderr.read()
            child = (children.read_text().split() or ["0"])[0]
            return int(child) if os.path.realpath(f"/proc/{child}/exe").endswith("/kiln") else 0

        return wait_until(number, "the container's node runs")

    def run(self, *words: str, **options: Any) -> subprocess.CompletedProcess[str]:
        """A further command in it, as `docker exec` has it."""
        enter = ["/usr/bin/nsenter", "--target", str(self.first), "--mount", "--net", "--pid"]
        inside = ["/usr/sbin/chroot", f"--userspec={self._user}", str(self._image.root), *words]
        return subprocess.run(
            [*enter, *inside],
            **{"env": self._environment, "capture_output": True, "text": True, "timeout": 30, "check": False} | options,
        )

    def stop(self) -> int:
        """Asks it to stop; gives its exit code."""
        os.kill(self.first, signal.SIGTERM)
        return self.process.wait(timeout=20)

    def __enter__(self) -> "Container":
        return self

    def __exit__(self, *_: object) -> None:
        # The first process takes all others of the container with it.
        if self.process.poll() is None:
            os.kill(self.first, signal.SIGKILL)
        self.process.communicate(timeout=20)
