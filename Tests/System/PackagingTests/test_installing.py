"""Tests the files that `make install` puts on a machine: manual pages, completions, a systemd unit."""

import json
import os
import re
import shlex
import shutil
import signal
import socket
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from blackbox.certificates import Authority
from blackbox.cluster import Node, run_kiln
from blackbox.near import SOCKET_ACTIVATION
from blackbox.region import Client
from blackbox.servers import REPOSITORY, kiln_binary
from blackbox.waiting import wait_until
from settings import on_this_machine


#: Options that a file of settings has no use for.
NOT_SETTINGS = ("--help", "-h", "--version", "-V", "--license", "-i", "--config")


@pytest.fixture(scope="module")
def prefix(standalone: Path, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A machine's /usr/local after `make install`."""
    folder = tmp_path_factory.mktemp("installed")
    places = {"PREFIX": str(folder / "usr/local"), "SYSCONFDIR": str(folder / "etc"), "DESTDIR": ""}
    environment = {**os.environ, "KILN_BINARY": str(standalone), **places}
    subprocess.run([REPOSITORY / "scripts/install"], env=environment, check=True, timeout=60)
    return folder / "usr/local"


def test_a_script_can_stand_for_the_executable(tmp_path: Path) -> None:
    script = tmp_path / "kiln"
    script.write_text(f'#!/bin/sh\nexec "{kiln_binary().resolve()}" "$@"\n')
    script.chmod(0o755)
    environment = {**os.environ, "KILN_BINARY": str(script), "DESTDIR": str(tmp_path / "root"), "PREFIX": "/usr"}
    subprocess.run([REPOSITORY / "scripts/install"], env=environment, check=True, timeout=60)
    assert (tmp_path / "root/usr/bin/kiln").read_text() == script.read_text()


def test_a_user_installs_into_a_folder_of_their_own_under_systemd(standalone: Path, tmp_path: Path) -> None:
    # The namespace's user could still write the real /etc/passwd, so a script plays the refusal.
    (tmp_path / "systemd-sysusers").write_text("#!/bin/sh\necho Permission denied >&2\nexit 1\n")
    (tmp_path / "systemd-sysusers").chmod(0o755)
    places = {"PREFIX": str(tmp_path / "local"), "SYSCONFDIR": str(tmp_path / "etc"), "DESTDIR": ""}
    environment = {**os.environ, "KILN_BINARY": str(standalone), "PATH": f"{tmp_path}:{os.environ['PATH']}", **places}
    script = 'mount -t tmpfs tmpfs /run && mkdir -p /run/systemd/system && unshare --map-user=1000 --map-group=1000 "$0"'
    command = ["unshare", "--map-root-user", "--mount", "sh", "-c", script, REPOSITORY / "scripts/install"]
    done = subprocess.run(command, env=environment, capture_output=True, text=True, check=False, timeout=60)
    assert done.returncode == 0 and "only root can create the user kiln" in done.stderr, done.stderr
    assert (tmp_path / "local/bin/kiln").is_file() and (tmp_path / "etc/kiln/kiln.conf").is_file()


def test_programs_in_c_can_use_the_library(prefix: Path, tmp_path: Path) -> None:
    """The guide's example, built as pkg-config says, where there is no node."""
    guide = (REPOSITORY / "docs/using/near-clients.md").read_text()
    source, program = tmp_path / "read.c", tmp_path / "read"
    source.write_text(re.search(r"```c\n(.*?)```", guide, re.DOTALL)[1])
    said = subprocess.run(
        ["pkg-config", "--cflags", "--libs", "kiln-near"],
        env={**os.environ, "PKG_CONFIG_PATH": str(prefix / "lib/pkgconfig")},
        capture_output=True, text=True, check=True,
    )  # fmt: skip
    subprocess.run(["cc", "-Wall", "-Werror", source, *said.stdout.split(), "-o", program], check=True)
    environment = {**os.environ, "LD_LIBRARY_PATH": str(prefix / "lib"), "KILN_NEAR": str(tmp_path / "none.sock")}
    done = subprocess.run([program], env=environment, capture_output=True, text=True, check=False, timeout=20)
    assert done.returncode == 0 and "ask the node" in done.stdout, done


def test_the_manual_the_alerts_and_the_dashboard_are_installed(prefix: Path) -> None:
    pages = [str(page.relative_to(REPOSITORY)) for page in REPOSITORY.glob("docs/*/*")]
    copies = {f"share/doc/kiln/{page}": page for page in ["README.md", "docs/README.md", *pages]}
    copies |= {f"share/kiln/{name}": f"docker/{name}" for name in ("prometheus/kiln.rules.yml", "grafana/kiln.json")}
    for installed, source in copies.items():
        assert (prefix / installed).read_bytes() == (REPOSITORY / source).read_bytes(), installed
    assert "(values: table, json)" in (prefix / "share/man/man1/kiln-restart.1").read_text().replace("\n", " ")


def options() -> list[tuple[str, str]]:
    """Every option of every command: the command's words, the option as it is typed."""

    def of(command: dict, path: str) -> list[tuple[str, str]]:
        found = []
        for argument in command.get("arguments", []):
            for name in argument.get("names", []) if argument["shouldDisplay"] else []:
                found.append((path, ("-" if name["kind"] == "short" else "--") + name["name"]))
        for one in command.get("subcommands", []):
            if one["commandName"] != "help":
                found += of(one, f"{path} {one['commandName']}")
        return found

    done = subprocess.run([kiln_binary(), "--experimental-dump-help"], capture_output=True, check=True, timeout=20)
    return of(json.loads(done.stdout)["command"], "kiln")


def names(option: str, text: str) -> bool:
    """Returns true if `text` has the option as a separate word."""
    return re.search(rf"(?<![\w-]){re.escape(option)}(?![\w-])", text) is not None


def test_every_option_is_in_its_manual_page_in_the_help_and_in_the_reference(prefix: Path) -> None:
    reference = (REPOSITORY / "docs/reference/configuration.md").read_text()
    pages: dict[str, str] = {}
    helps: dict[str, str] = {}
    everything = options()
    assert len(everything) > 100
    for command, option in everything:
        if command not in pages:
            page = prefix / "share/man/man1" / f"{command.replace(' ', '-')}.1"
            pages[command] = subprocess.run(
                ["mandoc", "-T", "ascii", "-O", "width=1000", page], capture_output=True, text=True, check=True
            ).stdout
            # Bold and underlined letters are typed over others.
            pages[command] = re.sub(r".\x08", "", pages[command])
            words = [kiln_binary(), *command.split()[1:], "--help"]
            helps[command] = subprocess.run(words, capture_output=True, text=True, check=True, timeout=20).stdout
        assert names(option, pages[command]), f"{option} is not in the manual page of {command}"
        assert names(option, helps[command]), f"{option} is not in {command} --help"
        if command == "kiln serve" and option not in NOT_SETTINGS:
            cell = f"| `{option.removeprefix('--')}` |" if option.startswith("--") else f"| `{option}` |"
            assert cell in reference, f"{option} is not in docs/reference/configuration.md: run scripts/manuals"


def test_the_reference_is_what_the_parser_says() -> None:
    done = subprocess.run(
        [REPOSITORY / "scripts/manuals", "--check"],
        env={**os.environ, "KILN_BINARY": str(kiln_binary().resolve())},
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == 0, done.stderr


def test_the_manual_pages_are_sound(prefix: Path) -> None:
    pages = sorted((prefix / "share/man").glob("man*/*"))
    command = ["mandoc", "-T", "lint", "-W", "warning", *pages]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr


def test_bash_completes_commands_and_options(prefix: Path) -> None:
    script = prefix / "share/bash-completion/completions/kiln"
    words = 'COMP_WORDS=(kiln serve --memory-l); COMP_CWORD=2; COMP_LINE="kiln serve --memory-l"; COMP_POINT=21'
    command = f'source {script}; {words}; _kiln kiln --memory-l serve; echo "${{COMPREPLY[@]}}"'
    done = subprocess.run(["bash", "-c", command], capture_output=True, text=True, check=False, timeout=20)
    assert "--memory-limit" in done.stdout, done.stderr
    assert (prefix / "share/zsh/site-functions/_kiln").read_text().startswith("#compdef kiln")
    assert "complete -c 'kiln'" in (prefix / "share/fish/vendor_completions.d/kiln.fish").read_text()


def test_the_settings_that_are_installed_are_good_also_with_their_examples(prefix: Path, tmp_path: Path) -> None:
    installed = (prefix.parents[1] / "etc/kiln/kiln.conf").read_text()
    examples = tmp_path / "kiln.conf"
    for text in (installed, re.sub(r"(?m)^#(?=[a-z])", "", installed)):
        examples.write_text(on_this_machine(text, tmp_path))
        done = subprocess.run([kiln_binary(), "config", "check", examples], capture_output=True, text=True, check=False)
        assert done.returncode == 0, done.stderr
    assert "data-dir" in examples.read_text().replace("#", "")


@pytest.mark.parametrize("name", ["kiln.service", "kiln-near.service"])
def test_the_unit_is_sound_and_locked_down(prefix: Path, tmp_path: Path, name: str) -> None:
    unit = shutil.copy(prefix / "lib/systemd/system" / name, tmp_path / name)
    sockets = [shutil.copy(file, tmp_path) for file in prefix.glob(f"lib/systemd/system/{Path(name).stem}.socket")]
    command = ["systemd-analyze", "verify", "--man=no", unit, *sockets]
    verified = subprocess.run(command, capture_output=True, text=True, check=False)
    assert verified.returncode == 0 and f"{Path(name).stem}.s" not in verified.stderr, verified.stderr
    # Exposure in tenths: 2.5 at most.
    judged = subprocess.run(
        ["systemd-analyze", "security", "--offline=true", "--threshold=25", unit],
        capture_output=True,
        text=True,
        check=False,
    )
    assert judged.returncode == 0, judged.stdout[-400:] + judged.stderr


def test_the_unit_shows_the_boot_id_and_has_a_directory_for_sockets() -> None:
    lines = (REPOSITORY / "packaging/kiln.service").read_text().splitlines()
    assert not [line for line in lines if line.startswith("ProcSubset=")]
    assert "RuntimeDirectory=kiln" in lines and "RuntimeDirectoryPreserve=yes" in lines


def allowed_calls(unit: str) -> set[str]:
    """The system calls that a unit's SystemCallFilter lines leave, later lines before earlier ones."""

    def members(name: str) -> set[str]:
        if not name.startswith("@"):
            return {name}
        done = subprocess.run(["systemd-analyze", "syscall-filter", name], capture_output=True, text=True, check=True)
        lines = (line.strip() for line in done.stdout.splitlines()[1:])
        return {call for line in lines if line and not line.startswith("#") for call in members(line)}

    allowed: set[str] = set()
    for line in re.findall(r"(?m)^SystemCallFilter=(.*)$", unit):
        named = {call for name in line.removeprefix("~").split() for call in members(name)}
        allowed = allowed - named if line.startswith("~") else allowed | named
    return allowed


def test_the_unit_allows_every_system_call_of_a_node(prefix: Path, tmp_path: Path) -> None:
    ports, calls = tmp_path / "ports", tmp_path / "calls"
    options = ["-p", "0", "--ports-file", ports, "--data-dir", tmp_path / "data", "-P", tmp_path / "pid"]
    options += ["--flash", f"{tmp_path}/flash:16m"]
    # Summed up by strace when the node has ended: the last column is the call's name.
    command = ["strace", "-f", "-c", "-o", calls, kiln_binary(), "serve", *options]
    with subprocess.Popen(command, env={**os.environ, "NOTIFY_SOCKET": str(tmp_path / "none")}) as process:
        try:
            wait_until(ports.exists, "the node is ready")
            address = f"127.0.0.1:{re.search(r'client ([0-9]+)', ports.read_text())[1]}"
            store = [kiln_binary(), "set", "a", "b", "--server", address]
            wait_until(lambda: subprocess.run(store, capture_output=True, check=False).returncode == 0, "it may serve")
        finally:
            os.kill(int((tmp_path / "pid").read_text()), signal.SIGTERM)
        assert process.wait(timeout=30) == 0
    # Between the rows may be a call that a thread was in when the process ended.
    rows = [line.split() for line in calls.read_text().splitlines() if re.match(r" *[0-9]+\.[0-9]", line)]
    used = {row[-1] for row in rows} - {"total"}
    assert {"accept4", "epoll_wait", "fallocate", "fdatasync"} <= used
    assert used <= allowed_calls((prefix / "lib/systemd/system/kiln.service").read_text())


def test_the_unit_lets_a_node_find_the_machines_addresses() -> None:
    """A node asks for them only once clients send many requests, and would then find none."""
    assert "getifaddrs" in subprocess.check_output(["objdump", "-T", kiln_binary()], text=True)
    assert re.search(r"(?m)^RestrictAddressFamilies=.*AF_NETLINK", (REPOSITORY / "packaging/kiln.service").read_text())


def test_the_executable_needs_no_function_that_glibc_2_34_lacks() -> None:
    """RHEL 9 and Amazon Linux 2023 have that release. Functions with an older version are bound to it there."""

    def versions(file: Path | str) -> list[tuple[int, str]]:
        table = subprocess.check_output(["objdump", "-T", file], text=True)
        return [(int(minor), name) for minor, name in re.findall(r"GLIBC_2\.(\d+)[.\d)]*\s+(\w+)", table)]

    libraries = re.findall(r"/\S+/lib[cm]\.so\.6", subprocess.check_output(["ldd", kiln_binary()], text=True))
    old = {name for library in libraries for minor, name in versions(library) if minor <= 34}
    # Newer headers and the Swift runtime choose these by the machine that builds.
    chosen = re.compile("__isoc23_|arc4random|strlc")
    used = {name for _, name in versions(kiln_binary())}
    assert "epoll_wait" in used and not {name for name in used - old if not chosen.match(name)}


@pytest.fixture(params=["one setting", "all examples"])
def near_settings(request: pytest.FixtureRequest, prefix: Path, tmp_path: Path, authority: Authority) -> Iterator[str]:
    """Starts a cluster of one node, and yields the installed near.conf with the settings that reach it."""
    settings = on_this_machine((prefix.parents[1] / "etc/kiln/near.conf").read_text(), tmp_path)
    key = tmp_path / "cluster.key"
    flags = ["--data-dir", tmp_path / "data", "--peer-listen", "127.0.0.1:0", "--cluster-key-file", key]
    client = {}
    if request.param == "all examples":
        settings = re.sub(r"(?m)^#(?=[a-z])", "", settings).replace(":31212", ":0").replace("11212", "0")
        (tmp_path / "users").write_text("shop:secret\n")
        (tmp_path / "shop.password").write_text("secret\n")
        (tmp_path / "ca.pem").write_bytes(authority.certificate.read_bytes())
        certificate, private_key = authority.sign("node", "IP:127.0.0.1")
        flags += ["--auth-file", tmp_path / "users", "--tls-cert", certificate, "--tls-key", private_key]
        client = {"context": authority.context(), "login": b"shop secret"}
    with Node("-t", "1", *map(str, flags), **client) as node:
        yield re.sub(r"(?m)^#?servers = .*$", f"servers = {node.name}", settings)


def test_the_near_settings_pass_the_check_before_an_upgrade(near_settings: str, tmp_path: Path) -> None:
    (tmp_path / "near.conf").write_text(near_settings)
    checked = run_kiln("config", "check", str(tmp_path / "near.conf"))
    assert checked.returncode == 0, checked.stderr


def test_the_near_unit_serves_on_the_socket_units_socket(prefix: Path, near_settings: str, tmp_path: Path) -> None:
    """Runs the unit's command as systemd does, with /run/kiln elsewhere."""
    root, calls, path = tmp_path / "root", tmp_path / "calls", tmp_path / "near.sock"
    (root / "etc").mkdir(parents=True)
    subprocess.run(["systemd-sysusers", "--root", root, prefix / "lib/sysusers.d/kiln.conf"], check=True, timeout=20)
    held = dict(re.findall(r"(?m)^(\w+)=(.*)$", (prefix / "lib/systemd/system/kiln-near.socket").read_text()))
    assert re.search(rf"(?m)^{held['SocketGroup']}:x:", (root / "etc/group").read_text())
    assert f"LISTEN_FDNAMES={held['FileDescriptorName']};" in SOCKET_ACTIVATION
    unit = (prefix / "lib/systemd/system/kiln-near.service").read_text()
    installed = prefix.parents[1] / "etc/kiln/near.conf"
    places = {held["ListenStream"]: str(path), str(installed): str(tmp_path / "near.conf")}
    command = [places.get(word, word) for word in shlex.split(re.search(r"(?m)^ExecStart=(.*)$", unit)[1])]
    traced = ["strace", "-f", "-c", "-o", calls, "sh", "-c", SOCKET_ACTIVATION, "sh", *command]

    with socket.socket(socket.AF_UNIX) as listener:
        listener.bind(str(path))
        listener.listen()
        file = path.stat().st_ino
        (tmp_path / "near.conf").write_text(f"{near_settings}pidfile = {tmp_path / 'pid'}\n")
        with subprocess.Popen(traced, stdin=listener) as process:
            try:
                wait_until(lambda: (tmp_path / "pid").exists() or process.poll() is not None, "the node has started", 60)
                assert process.poll() is None
                with Client(path) as client:
                    client.region().close()
                    assert client.ask(b"set a 0 0 1\r\nb\r\n") == b"STORED\r\n"
            finally:
                os.kill(int((tmp_path / "pid").read_text()), signal.SIGTERM)
            assert process.wait(timeout=30) == 0
        assert path.stat().st_ino == file
    rows = [line.split() for line in calls.read_text().splitlines() if re.match(r" *[0-9]+\.[0-9]", line)]
    used = {row[-1] for row in rows} - {"total"}
    assert "memfd_create" in used and used <= allowed_calls(unit)


def test_the_near_unit_waits_only_after_a_second_failure_in_ten_seconds(tmp_path: Path) -> None:
    unit = (REPOSITORY / "packaging/kiln-near.service").read_text().replace("\\\n", " ")
    assert "RestartSec=0.02" in unit.splitlines()
    command = shlex.split(re.search(r"(?m)^ExecStopPost=-(.*)$", unit)[1].replace("$$", "$"))
    stamp, sleep = tmp_path / "near.failed", tmp_path / "sleep"
    sleep.write_text('#!/bin/sh\necho "$1"\n')
    sleep.chmod(0o755)

    def wait_after(result: str) -> str:
        environment = {"PATH": f"{tmp_path}:{os.defpath}", "SERVICE_RESULT": result}
        return subprocess.check_output([*command[:-1], stamp], env=environment, text=True, timeout=20).strip()

    assert [wait_after(result) for result in ("success", "signal", "exit-code", "success")] == ["", "", "1", ""]
    os.utime(stamp, (0, stamp.stat().st_mtime - 11))
    assert wait_after("signal") == ""
