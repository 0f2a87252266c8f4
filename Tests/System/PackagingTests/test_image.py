"""The container image and the Compose file."""

import json
import os
import re
import shutil
import subprocess
import urllib.request
from base64 import b64encode
from collections.abc import Iterator
from pathlib import Path

import compose_spec
import pytest
import yaml

from blackbox.servers import REPOSITORY, Server, kiln_binary
from blackbox.waiting import wait_until
from blackbox.wire import Connection
from image import DOCKER, Image


@pytest.fixture
def node(image: Image) -> Iterator[tuple[subprocess.Popen[bytes], int, int]]:
    """The image's node with its own entry point, in a cluster of one; only its ports are free ones."""
    ports = image.root / "var/lib/kiln/ports"
    # As Kubernetes hands it over: root's file, which the node's group may read.
    key = image.root / "run/secrets/kiln/cluster.key"
    key.parent.mkdir(parents=True)
    key.write_text("5f" * 32)
    os.chown(key, 0, 11211)
    key.chmod(0o440)
    variables = image.environment | {
        "KILN_ADVERTISE": "127.0.0.1",
        "KILN_CLUSTER_KEY_FILE": "/run/secrets/kiln/cluster.key",
        "KILN_DATA_DIR": "/var/lib/kiln",
        "KILN_HTTP_LISTEN": "0.0.0.0:0",
        "KILN_INSECURE": "true",
        "KILN_PEER_LISTEN": "0.0.0.0:0",
        "KILN_PORT": "0",
        "KILN_PORTS_FILE": "/var/lib/kiln/ports",
    }
    with subprocess.Popen(image.words(image.entry + image.command), env=variables) as process:
        try:
            wait_until(lambda: ports.exists() or process.poll() is not None, "the node is ready")
            assert process.poll() is None
            client, http = (int(re.search(rf"{kind} (\d+)", ports.read_text())[1]) for kind in ("client", "http"))
            yield process, client, http
        finally:
            process.terminate()


def test_the_image_serves_with_nothing_else_in_it(image: Image, node: tuple[subprocess.Popen[bytes], int, int]) -> None:
    process, port, http = node
    with Connection(("127.0.0.1", port), 20.0) as connection:
        wait_until(lambda: connection.ask_line(b"set a 0 0 1\r\nx\r\n") == b"STORED", "the node may serve")
    status = Path(f"/proc/{process.pid}/status").read_text()
    assert re.search(r"^Uid:\t11211\t11211\t11211\t11211$", status, re.MULTILINE), status
    health = [*image.health, "--http", f"127.0.0.1:{http}"]
    assert subprocess.run(image.words(health), capture_output=True, check=False, timeout=20).returncode == 0
    process.terminate()
    assert process.wait(timeout=20) == 0
    assert subprocess.run(image.words(health), capture_output=True, check=False, timeout=20).returncode != 0


def test_the_node_cannot_change_its_own_image(image: Image) -> None:
    for path in image.root.rglob("*"):
        status = path.stat()
        if path != image.root / "var/lib/kiln" and (image.root / "var/lib/kiln") not in path.parents:
            assert status.st_mode & 0o002 == 0 and (status.st_uid == 0), path


def test_the_dockerfile_passes_hadolint() -> None:
    hadolint = REPOSITORY / ".venv/bin/hadolint"
    done = subprocess.run([hadolint, DOCKER / "Dockerfile"], capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout


def settings_are_good(variables: dict[str, str]) -> None:
    environment = {name: str(value) for name, value in variables.items()}
    done = subprocess.run(
        [kiln_binary(), "config", "print", "-o", "json"], env=environment, capture_output=True, text=True, check=False
    )
    assert done.returncode == 0, done.stderr
    used = {row["source"] for row in json.loads(done.stdout)["settings"]}
    assert {name for name in environment if name.startswith("KILN_")} <= used, "a variable that sets nothing"


def test_the_compose_file_is_one_and_its_nodes_have_good_settings() -> None:
    text = (DOCKER / "compose.yaml").read_text()
    # Merge keys are resolved first: the specification's types know plain YAML.
    tree = yaml.safe_load(text)
    compose = compose_spec.PyCompose.from_yaml(yaml.safe_dump(tree))
    nodes = [name for name in compose.service_names() if name.startswith("kiln")]
    assert len(nodes) == 5
    for name in nodes:
        service = tree["services"][name]
        settings_are_good(service["environment"])
        assert service["environment"]["KILN_NODE_NAME"] == name
        assert f"{name}:21211" in service["environment"]["KILN_JOIN"].split(",")
        # Protected as a node on a network has to be, by secrets that the container has.
        assert "KILN_INSECURE" not in service["environment"]
        files = [service["environment"][f"KILN_{kind}_FILE"] for kind in ("CLUSTER_KEY", "AUTH")]
        assert files == [f"/run/secrets/{secret}" for secret in service["secrets"]]
    for service in tree["services"].values():
        for volume in service.get("volumes", []):
            source = volume.split(":")[0]
            assert source in tree["volumes"] or (source.startswith("./") and (DOCKER / source).is_dir()), source


@pytest.fixture
def secrets(tmp_path: Path) -> dict[str, Path]:
    """The files that scripts/compose-secrets makes in another clone, by their names in compose.yaml."""
    script = tmp_path / "clone/scripts/compose-secrets"
    script.parent.mkdir(parents=True)
    shutil.copy(REPOSITORY / "scripts/compose-secrets", script)
    # In place of the engine: there is nothing to build, and `run --rm --env KILN_PASSWORD kiln` is the executable.
    engine = tmp_path / "docker"
    engine.write_text(f'#!/bin/sh\n[ "$1" = build ] && exit\nshift 5\nexec {kiln_binary().resolve()} "$@"\n')
    engine.chmod(0o755)
    environment = {**os.environ, "PATH": f"{tmp_path}:{os.environ['PATH']}", "KILN_PASSWORD": "correct-horse"}
    subprocess.run([script], env=environment, check=True, timeout=60)
    named = yaml.safe_load((DOCKER / "compose.yaml").read_text())["secrets"]
    return {name: tmp_path / "clone/docker" / secret["file"] for name, secret in named.items()}


def test_the_compose_files_secrets_let_in_its_clients_and_prometheus(secrets: dict[str, Path]) -> None:
    # Containers see the files as they are here.
    owners = {name: (file.stat().st_uid, file.stat().st_mode & 0o077) for name, file in secrets.items()}
    assert owners == {"cluster_key": (11211, 0), "users": (11211, 0), "prometheus_password": (65534, 0)}
    settings = DOCKER / "prometheus/prometheus.yml"
    checked = ["promtool", "check", "config", "--syntax-only", settings]
    subprocess.run(checked, check=True, capture_output=True, timeout=60)
    reader = yaml.safe_load(settings.read_text())["scrape_configs"][0]["basic_auth"]
    password = secrets[Path(reader["password_file"]).name].read_text().strip()
    login = f"{reader['username']}:{password}"
    network = [word for option in ("-l", "--http-listen", "--peer-listen") for word in (option, "0.0.0.0:0")]
    files = ("--cluster-key-file", str(secrets["cluster_key"]), "--auth-file", str(secrets["users"]))
    with Server("kiln", "-t", "1", "--advertise", "127.0.0.1", *network, *files, login=b"app correct-horse") as server:
        request = urllib.request.Request(f"http://127.0.0.1:{server.http_port}/metrics")
        request.add_header("Authorization", "Basic " + b64encode(login.encode()).decode())
        with urllib.request.urlopen(request, timeout=20) as reply:
            assert b"kiln_ready" in reply.read()
        with Connection(server.address) as connection:
            assert connection.set(b"x", login.replace(":", " ", 1).encode()) == b"STORED"
            assert connection.ask_line(b"get a\r\n") == b"CLIENT_ERROR this user may not do that"
