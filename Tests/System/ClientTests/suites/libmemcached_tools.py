"""libmemcached's tools with `--binary`.

Arguments: HOST:PORT or a socket's path, and a user and a password where the server wants them.
"""

import re
import subprocess
import sys
import tempfile
from pathlib import Path

from .tap import Checks

server, *login = sys.argv[1:]
options = [f"--servers={server}"]
options += [f"--{name}={word}" for name, word in zip(("username", "password"), login, strict=False)]
content = b"line\r\n\x00\xff" * 1000


def run(name: str, *words: str, binary: bool = True) -> tuple[int, bytes]:
    """A tool's exit status and what it prints."""
    command = [name, *options, *(["--binary"] if binary else []), *words]
    done = subprocess.run(command, capture_output=True, timeout=120, check=False)
    sys.stderr.buffer.write(done.stderr)
    return done.returncode, done.stdout


def statistics(*words: str) -> set[bytes]:
    """The names of statistics."""
    return {line.split(b":")[0].strip() for line in run("memcstat", *words)[1].splitlines()}


with Checks() as check, tempfile.TemporaryDirectory() as folder:
    file = Path(folder) / "copied"
    file.write_bytes(content)
    check("memccp", lambda: run("memccp", str(file)), (0, b""))
    check("memccp --add", lambda: run("memccp", "--add", str(file))[0], 1)
    check("memccat", lambda: run("memccat", "copied"), (0, content + b"\n"))
    check("memcexist", lambda: (run("memcexist", "copied")[0], run("memcexist", "none")[0]), (0, 1))
    check("memctouch", lambda: (run("memctouch", "--expire=100", "copied")[0], run("memctouch", "none")[0]), (0, 1))
    check("memcrm", lambda: (run("memcrm", "copied")[0], run("memcrm", "copied")[0]), (0, 1))
    check("memcping", lambda: run("memcping", binary=False)[0], 0)
    check("memcstat", lambda: {b"pid", b"curr_items", b"cmd_get"} <= statistics(), True)
    check("memcstat settings", lambda: {b"maxbytes", b"maxconns"} <= statistics("settings"), True)
    for test in ("set", "get", "mget"):
        load = (f"--test={test}", "--concurrency=4", "--execute-number=500")
        check(f"memcslap {test}", lambda load=load: run("memcslap", *load)[0], 0)
    run("memccp", str(file))
    check("memcflush", lambda: (run("memcflush")[0], run("memccat", "copied")[0]), (0, 1))
    # memccapable can neither log in nor use a Unix socket.
    if not login and not server.startswith("/"):
        host, port = server.split(":")
        command = ["memccapable", "-h", host, "-p", port, "-b"]
        done = subprocess.run(command, capture_output=True, text=True, timeout=120, check=False)
        sys.stderr.write(done.stdout + done.stderr)
        told = re.findall(r"^(binary .*?)\s+\[(\w+)\]", done.stdout, re.MULTILINE)
        check("memccapable", lambda: (done.returncode, len(told)), (0, 27))
        for name, verdict in told:
            check(f"memccapable: {name}", lambda verdict=verdict: verdict, "pass")
