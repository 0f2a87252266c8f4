"""Settings from a file and from variables, and what a running node does when they change."""

import contextlib
import fcntl
import json
import os
import signal
import socket
import subprocess
from pathlib import Path

import pytest

from blackbox.network import with_own_ports
from blackbox.servers import Server, kiln_binary
from blackbox.waiting import wait_until
from blackbox.wire import Connection


def run(*arguments: str, limit: int = 120, **variables: str) -> subprocess.CompletedProcess[str]:
    environment = {**os.environ, **variables}
    return subprocess.run(
        [kiln_binary(), *arguments], env=environment, capture_output=True, text=True, timeout=limit, check=False
    )


def logged(server: Server, message: str) -> list[dict[str, str]]:
    """The log's lines with this message."""
    lines = (json.loads(line) for line in server.log().splitlines() if line.endswith("}"))
    return [line for line in lines if message in line["message"]]


def test_each_value_is_shown_with_its_source(tmp_path: Path) -> None:
    file = tmp_path / "kiln.conf"
    file.write_text("port = 1\nmemory-limit = 2\nthreads = 3\n")
    done = run("config", "print", "-o", "json", "--", "-p", "4", KILN_CONFIG=str(file), KILN_MEMORY_LIMIT="5")
    settings = {one["name"]: (one["value"], one["source"]) for one in json.loads(done.stdout)["settings"]}
    assert settings["port"] == ("4", "command line")
    assert settings["memory-limit"] == ("5", "KILN_MEMORY_LIMIT")
    assert settings["threads"] == ("3", f"{file}:3")
    assert settings["conn-limit"] == ("1024", "default")


#: Values that one option or another takes.
SAMPLES = ["true", "false", "1024", "2048", "1", "2", "a:1", "b:2", "a=never", "b=auto", "a=100", "b=200", "a*", "b*"]
SAMPLES += ["a:16m", "b:32m"]


def printed(*arguments: str, **variables: str) -> dict[str, tuple[str, str]]:
    """Value and source of each option."""
    done = run("config", "print", "-o", "json", *arguments, **variables)
    assert done.returncode == 0, done.stderr
    return {one["name"]: (one["value"], one["source"]) for one in json.loads(done.stdout)["settings"]}


def samples(names: list[str], folder: Path) -> dict[str, list[str]]:
    """Two values that each option takes, found by asking for the mistakes of files that give all the same."""
    legal: dict[str, list[str]] = {name: [] for name in names}
    file = folder / "samples.conf"
    for sample in SAMPLES:
        file.write_text("".join(f"{name} = {sample}\n" for name in names))
        mistakes = run("config", "check", str(file)).stderr.splitlines()
        wrong = {int(line.split(":")[2]) for line in mistakes if " = " in line}
        for number, name in enumerate(names, 1):
            if number not in wrong:
                legal[name].append(sample)
    # Words that only one option has are told with its mistakes.
    file.write_text("".join(f"{name} = nothing-takes-this\n" for name in names))
    for line in run("config", "check", str(file)).stderr.splitlines():
        if " one of: " in line:
            legal[line.split(": ")[2].split(" = ")[0]] = line.split(" one of: ")[1].split(", ")
    return legal


def test_every_option_is_set_by_a_file_by_a_variable_before_it_and_by_the_command_line_before_both(
    tmp_path: Path,
) -> None:
    names = list(printed())
    # UDP is not served: there is one value.
    names.remove("udp-port")
    assert len(names) > 40
    values = samples(names, tmp_path)
    assert not [name for name in names if len(values[name]) < 2], "add samples for these"
    file = tmp_path / "kiln.conf"
    file.write_text("".join(f"{name} = {values[name][0]}\n" for name in names))
    variables = {f"KILN_{name.upper().replace('-', '_')}": values[name][1] for name in names}
    # A flag on the command line is on.
    flags = {name for name in names if "true" in values[name] and "b:2" not in values[name]} | {"verbose"}

    in_file = printed("--config", str(file))
    in_environment = printed("--config", str(file), **variables)
    options = [f"--{name}" if name in flags else f"--{name}={values[name][0]}" for name in names]
    given = printed("--config", str(file), "--", *options, **variables)
    for number, name in enumerate(names, 1):
        assert in_file[name] == (values[name][0], f"{file}:{number}")
        assert in_environment[name] == (values[name][1], f"KILN_{name.upper().replace('-', '_')}")
        assert given[name] == (values[name][0], "command line")


@pytest.mark.parametrize("command", [("config", "check"), ("serve", "--config")])
def test_a_bad_file_is_told_with_its_lines_and_ends_with_78(tmp_path: Path, command: tuple[str, str]) -> None:
    file = tmp_path / "kiln.conf"
    file.write_text("# mine\nmemory-limt = 5\nport = 70000\n")
    done = run(*command, str(file))
    assert done.returncode == 78
    lines = done.stderr.splitlines()
    assert lines[0].startswith(f"kiln: {file}:2: ") and "memory-limit?" in lines[0]
    assert lines[1].startswith(f"kiln: {file}:3: ") and "0 through 65535" in lines[1]


def test_settings_that_contradict_each_other_are_a_bad_file(tmp_path: Path) -> None:
    file = tmp_path / "kiln.conf"
    file.write_text("memory-limit = 8\nmax-item-size = 16m\n")
    done = run("config", "check", str(file))
    assert done.returncode == 78 and "at most half of the memory" in done.stderr
    file.write_text("memory-limit = 32\nmax-item-size = 16m\n")
    assert run("config", "check", str(file)).returncode == 0


def test_debians_memcached_conf_is_translated(tmp_path: Path) -> None:
    file = tmp_path / "memcached.conf"
    file.write_text("# Debian\n-d\n\nlogfile /m.log\n-m 64\n-p 11211\n-u memcache\n-l 127.0.0.1\n-P /run/m.pid\n")
    done = run("config", "check", str(file))
    message, *translation = done.stderr.splitlines()
    assert done.returncode == 78 and "The equivalent kiln.conf is:" in message
    assert translation[:3] == ["memory-limit = 64", "port = 11211", "listen = 127.0.0.1"]
    file.write_text("\n".join(translation))
    assert run("config", "check", str(file)).stdout.endswith("3 settings, all valid\n")


@pytest.mark.parametrize(
    ("text", "comment", "is_valid"),
    [
        ("-m 256# MiB\n-l 127.0.0.1\n", None, True),
        ("-m 256\n-U 11211\n", "# udp-port = 11211: Kiln does not support UDP", True),
        ('PORT="11211"\nUSER="memcached"\nMAXCONN=1024\nCACHESIZE="256" # MiB\nOPTIONS=""\n', "# user = ", True),
        ("MEMCACHED_PARAMS='-m 256 -l 127.0.0.1'\nMEMCACHED_GROUP=memcached\n", None, True),
        ("-m 256\n-t many\n", "threads = many # ", False),
        ("-m 256\n-l 0.0.0.0\n", "# listen: other machines need auth-file", False),
    ],
)
def test_a_translation_is_valid_or_says_why_not(tmp_path: Path, text: str, comment: str | None, is_valid: bool) -> None:
    file = tmp_path / "memcached"
    file.write_text(text)
    translation = run("config", "check", str(file)).stderr.splitlines()[1:]
    assert "memory-limit = 256" in translation
    assert comment is None or any(line.startswith(comment) for line in translation), translation
    file.write_text("\n".join(translation))
    assert (run("config", "check", str(file)).returncode == 0) == is_valid


@pytest.mark.parametrize(
    ("setting", "warning"),
    [
        ("memory-limit = 4194304", "-m 4194304 is too large"),
        ("hot-keys-policy = user:*=never", "--hot-keys-policy takes a prefix, not a pattern"),
        ("fill-wait = user:*=50", "--fill-wait takes a prefix, not a pattern"),
        ("node-name = a\nbackup = *", "--backup '*' halves the cache's capacity"),
        ("usage-prefix = user:*", "--usage-prefix takes a prefix, not a pattern"),
    ],
)
def test_a_check_warns_of_settings_that_cannot_work(tmp_path: Path, setting: str, warning: str) -> None:
    file = tmp_path / "kiln.conf"
    file.write_text(f"port = 0\n{setting}\n")
    done = run("config", "check", str(file))
    assert done.returncode == 0 and warning in done.stderr


def free_port(ports: range) -> int:
    """One of them that nobody has."""
    for port in ports:
        with socket.socket() as probe, contextlib.suppress(OSError):
            probe.bind(("127.0.0.1", port))
            return port
    raise AssertionError(f"none of {ports} is free")


@pytest.mark.parametrize(
    ("settings", "complaint"),
    [
        ("auth-file = {}/none\n", "/none: it cannot be opened"),
        ("auth-file = {}/users\n", "/users, line 2: expected user:password"),
        ("tls-cert = {}/users\n", "cannot be used (no start line)"),
        ("cluster-key-file = {}/users\n", "/users: line 1: expected a 32-byte key"),
        ("node-name = a\ndata-dir = {}/none/a\n", "/none/a"),
        ("placement = range\nrange-splits = {}/splits\n", "/splits: line 2: a key has at most 250 bytes"),
        ("listen = no-such-host.invalid\n", "no-such-host.invalid"),
        ("memory-file = Systemd\n", "write systemd in lower case"),
        ("save-to = /tmp/items ; a comment\n", "begin a comment with #"),
        ("listen = 192.0.2.1\ninsecure = true\n", "does not have that address"),
        ("listen = 0.0.0.0\n", "anyone who can reach 0.0.0.0:"),
        ("http-listen = 0.0.0.0:0\n", "anyone who can reach the admin pages on 0.0.0.0:"),
        ("node-name = a\npeer-listen = 0.0.0.0:0\n", "set --cluster-key-file"),
        ("port = {high}\nnode-name = a\n", "the highest port is 65535"),
        ("ports-file = {}/none/ports\n", "cannot write"),
        ("unix-socket = {}/none/socket\n", "/none/socket"),
        ("user = nobody-has-this-name\n", "there is no user"),
        ("node-name = a b\n", "it must be 1 to 255 printable ASCII characters"),
    ],
)  # fmt: skip
def test_a_check_finds_what_a_start_refuses(tmp_path: Path, settings: str, complaint: str) -> None:
    (tmp_path / "users").write_text("ann:secret\nbob\n")
    (tmp_path / "users").chmod(0o600)
    (tmp_path / "splits").write_text("user:5\nuser:" + 250 * "5")
    file = tmp_path / "kiln.conf"
    port = "" if "port = " in settings.split("\n")[0] else "port = 0\n"
    file.write_text(settings.format(tmp_path, high=free_port(range(61_000, 65_536))) + port)
    for command in (("config", "check"), ("serve", "--config")):
        done = run(*command, str(file))
        assert done.returncode not in (0, -9), command
        assert complaint in done.stderr, command
    assert not (tmp_path / "none").exists()


def test_a_check_points_at_odd_keys_of_splits(tmp_path: Path) -> None:
    (tmp_path / "splits").write_text('user:5\n"user:7"\n')
    file = tmp_path / "kiln.conf"
    file.write_text(f"port = 0\nplacement = range\nrange-splits = {tmp_path}/splits\n")
    done = run("config", "check", str(file))
    assert done.returncode == 0
    assert "/splits: line 2: quotation marks would be part of the key" in done.stderr


def test_a_check_leaves_a_running_node_alone(tmp_path: Path) -> None:
    """Its port and its directory are taken: by itself."""
    data, file = tmp_path / "data", tmp_path / "kiln.conf"
    with Server("kiln", "--node-name", "a", "--data-dir", str(data), "--peer-listen", "127.0.0.1:0") as server:
        file.write_text(f"port = {server.port}\nnode-name = a\npeer-listen = 127.0.0.1:0\ndata-dir = {data}\n")
        done = run("config", "check", str(file))
        assert done.returncode == 0, done.stderr
        file.write_text(f"port = {server.port}\nnode-name = b\npeer-listen = 127.0.0.1:0\ndata-dir = {data}\n")
        assert "belongs to the node a, not to b" in run("config", "check", str(file)).stderr
    before = {path: path.read_bytes() for path in data.rglob("*") if path.is_file()}
    file.write_text(f"port = 0\nnode-name = a\ndata-dir = {data}\n")
    assert run("config", "check", str(file)).returncode == 0
    assert {path: path.read_bytes() for path in data.rglob("*") if path.is_file()} == before
    (data / "raft" / "vote").write_bytes(b"x")
    done = run("config", "check", str(file))
    assert done.returncode == 78 and "raft/vote" in done.stderr


def test_a_key_is_never_printed(tmp_path: Path) -> None:
    key = tmp_path / "key"
    key.write_text("c0ffee" * 10 + "abcd\n")
    key.chmod(0o600)
    file = tmp_path / "kiln.conf"
    file.write_text(f"cluster-key-file = {key}\n")
    for done in [run("config", "print", "--config", str(file)), run("config", "check", str(file))]:
        assert done.returncode == 0
        assert "c0ffee" not in done.stdout + done.stderr
    # Somebody takes the name of the file for the key: it must not end up in a log.
    by_mistake = key.read_text().strip()
    file.write_text(f"cluster-key-file = {by_mistake}\n")
    for done in [
        run("config", "check", str(file)),
        run("serve", KILN_CLUSTER_KEY_FILE=by_mistake),
        run("serve", "--cluster-key-file", by_mistake),
    ]:
        assert done.returncode in (64, 78)
        assert "not the key itself" in done.stderr
        assert "c0ffee" not in done.stdout + done.stderr


def test_the_demonstration_does_not_take_this_machines_settings() -> None:
    command = [*with_own_ports(), kiln_binary(), "demo", "--seconds", "1"]
    environment = {**os.environ, "KILN_JOIN": "127.0.0.1:1", "KILN_THREADS": "none"}
    done = subprocess.run(command, env=environment, capture_output=True, text=True, timeout=60, check=False)
    assert done.returncode == 0, done.stdout[-1000:]


def test_sighup_applies_what_it_can_and_names_the_rest(tmp_path: Path) -> None:
    file = tmp_path / "kiln.conf"
    file.write_text("idle-timeout = 0\nmemory-limit = 64\nweight = 1\n")
    with Server("kiln", "--config", str(file), "-t", "1") as server:
        file.write_text("conn-limit = 100\nmemory-limit = 96\nverbose = 2\ndisable-flush-all = yes\nweight = 2\n")
        server.process.send_signal(signal.SIGHUP)
        wait_until(lambda: logged(server, "reloaded"), "the node reloads")
        (line,) = logged(server, "reloaded")
        assert line["changed"] == "memory-limit conn-limit idle-timeout disable-flush-all verbose"
        assert line["needs_restart"] == "weight"
        wait_until(lambda: server.statistics("settings")["verbosity"] == "2", "the settings are applied")
        settings = server.statistics("settings")
        assert (settings["maxconns"], settings["maxbytes"]) == ("100", str(96 << 20))
        with server.connect() as connection:
            assert connection.ask_line(b"flush_all\r\n") == b"CLIENT_ERROR flush_all not allowed"

        file.write_text("conn-limit = many\n")
        server.process.send_signal(signal.SIGHUP)
        wait_until(lambda: logged(server, "not reloaded"), "the mistake is told")
        assert f"{file}:1" in logged(server, "not reloaded")[0]["message"]
        assert server.statistics("settings")["maxconns"] == "100"


def test_the_service_manager_is_told(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
        manager.bind(str(tmp_path / "notify"))
        manager.settimeout(10)
        monkeypatch.setenv("NOTIFY_SOCKET", str(tmp_path / "notify"))
        monkeypatch.setenv("WATCHDOG_USEC", "5000000")
        with Server("kiln", "-t", "1") as server:
            assert manager.recv(100) == b"READY=1"
            assert manager.recv(100) == b"WATCHDOG=1"
            server.process.send_signal(signal.SIGHUP)
            states = [manager.recv(100) for _ in range(3)]
            reloading = next(state for state in states if state.startswith(b"RELOADING=1\nMONOTONIC_USEC="))
            assert b"READY=1" in states[states.index(reloading) :]
            server.stop()
            while (state := manager.recv(100)) != b"STOPPING=1":
                assert state == b"WATCHDOG=1"


def test_a_log_that_nobody_reads_stops_nothing(tmp_path: Path) -> None:
    file = tmp_path / "kiln.conf"
    settings = "port = 0\nthreads = 1\nports-file = {}\nmemory-limit = {}\n"
    ports = tmp_path / "ports"
    file.write_text(settings.format(ports, 64))
    reading, writing = os.pipe()
    fcntl.fcntl(writing, fcntl.F_SETPIPE_SZ, 4096)
    command = [kiln_binary(), "serve", "--config", str(file)]
    with subprocess.Popen(command, stderr=writing) as process:
        try:
            port = wait_until(lambda: ports.exists() and int(ports.read_text().split()[1]), "it serves")

            def limit() -> int:
                with Connection(("127.0.0.1", port)) as connection:
                    answer = connection.ask(b"stats\r\n", b"END\r\n")
                return int(answer.split(b"STAT limit_maxbytes ")[1].split()[0]) >> 20

            for megabytes in range(65, 165):
                file.write_text(settings.format(ports, megabytes))
                process.send_signal(signal.SIGHUP)
                wait_until(lambda wanted=megabytes: limit() == wanted, f"it has {megabytes} MiB")
            # A line was taken as long as there was room for it, and the next one tells of the others.
            text = os.read(reading, 1 << 20)
            assert text.endswith(b"\n") and text.count(b"reloaded") < 50
            process.send_signal(signal.SIGHUP)
            assert b"log lines were dropped" in os.read(reading, 1 << 20)
        finally:
            process.terminate()
            os.close(reading)
            os.close(writing)


def test_the_log_is_text_when_asked_for() -> None:
    with Server("kiln", "-t", "1", "--log-format", "text") as server:
        wait_until(lambda: " notice: serving on 127.0.0.1" in server.log(), "it is logged")
