"""A real Prometheus reads three nodes under load; rules and the Grafana dashboard find what they ask for."""

import json
import re
import subprocess
import threading
import urllib.error
import urllib.parse
import urllib.request
from collections.abc import Iterator
from pathlib import Path

import pytest

from blackbox.cluster import Cluster
from blackbox.servers import REPOSITORY
from blackbox.waiting import wait_until
from test_hot_copies import Crowd
from test_http_listen import free_client_port

DASHBOARD = json.loads((REPOSITORY / "docker/grafana/kiln.json").read_text())
RULES = REPOSITORY / "docker/prometheus"


class Prometheus:
    """Scrapes the nodes of a cluster every second."""

    def __init__(self, cluster: Cluster, folder: Path):
        self.port = free_client_port(0)
        targets = [f"127.0.0.1:{node.http_port}" for node in cluster.nodes]
        settings = {
            "global": {"scrape_interval": "1s", "evaluation_interval": "1s"},
            "rule_files": [str(RULES / "kiln.rules.yml")],
            "scrape_configs": [{"job_name": "kiln", "static_configs": [{"targets": targets}]}],
        }
        # JSON is YAML.
        (folder / "prometheus.yml").write_text(json.dumps(settings))
        with (folder / "log").open("wb") as log:
            self.process = subprocess.Popen(
                [
                    "prometheus", f"--config.file={folder}/prometheus.yml", f"--storage.tsdb.path={folder}/data",
                    f"--web.listen-address=127.0.0.1:{self.port}",
                ],
                stdout=log, stderr=log,
            )  # fmt: skip
        self.log = folder / "log"

    def ask(self, path: str) -> dict:
        assert self.process.poll() is None, self.log.read_text()
        try:
            with urllib.request.urlopen(f"http://127.0.0.1:{self.port}/api/v1/{path}", timeout=10) as answer:
                return json.load(answer)["data"]
        except urllib.error.HTTPError as error:
            if error.code == 503:  # It reads its storage first.
                return {}
            raise
        except urllib.error.URLError as error:
            if isinstance(error.reason, ConnectionRefusedError):
                return {}
            raise

    def query(self, expression: str) -> list[dict]:
        """The present values of an expression."""
        return self.ask(f"query?query={urllib.parse.quote(expression)}").get("result", [])


@pytest.fixture(scope="module")
def prometheus(trio: Cluster, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Prometheus]:
    running = Prometheus(trio, tmp_path_factory.mktemp("prometheus"))
    readers = Crowd(trio, "star", "planet")
    ends = threading.Event()

    def write() -> None:
        """Some of each: hits, misses, evictions aside."""
        number = 0
        with trio.nodes[1].connect() as connection:
            while not ends.wait(0.002):
                number += 1
                connection.ask_line(b"set key%d 0 1 1\r\nx\r\n" % (number % 1000))

    writer = threading.Thread(target=write)
    writer.start()
    try:
        yield running
    finally:
        ends.set()
        writer.join()
        readers.stop()
        running.process.terminate()
        running.process.wait()
    assert readers.failure is None, readers.failure


def test_all_targets_are_up(prometheus: Prometheus) -> None:
    def healths() -> list[tuple[str, str]]:
        return [
            (target["health"], target["lastError"]) for target in prometheus.ask("targets").get("activeTargets", [])
        ]

    wait_until(lambda: healths() == [("up", "")] * 3, f"three targets are up: {healths()}")


def expressions() -> list[str]:
    """Every expression of the dashboard, with what Grafana would put for its variables."""
    found = [target["expr"] for panel in DASHBOARD["panels"] for target in panel.get("targets", [])]
    assert len(found) > 30
    return [re.sub(r"\$__rate_interval", "10s", e).replace("$job", "kiln").replace("$instance", ".*") for e in found]


def test_every_panel_has_data(prometheus: Prometheus) -> None:
    left = set(expressions())

    def all_answered() -> bool:
        for expression in sorted(left):
            values = [sample["value"][1] for sample in prometheus.query(expression)]
            if values and "NaN" not in values:
                left.discard(expression)
        return not left

    try:
        wait_until(all_answered, "every expression has data", 60)
    except AssertionError:
        raise AssertionError(f"without data: {sorted(left)}") from None
    assert "$" not in "".join(expressions())


def test_rules_are_sound_and_fire_when_they_should() -> None:
    for command in [["check", "rules", "kiln.rules.yml"], ["test", "rules", "kiln.rules.test.yml"]]:
        done = subprocess.run(
            ["promtool", *command], cwd=RULES, capture_output=True, text=True, check=False, timeout=60
        )
        assert done.returncode == 0, done.stdout + done.stderr
    text = (RULES / "kiln.rules.yml").read_text()
    assert text.count("- alert:") == text.count("runbook:"), "each alert says what to do"
    tested = (RULES / "kiln.rules.test.yml").read_text()
    for alert in re.findall(r"- alert: (\w+)", text):
        assert f'alertname="{alert}"' in tested, f"{alert} has no test"


def test_rules_ask_for_metrics_that_exist(prometheus: Prometheus) -> None:
    rules = [rule for group in prometheus.ask("rules").get("groups", []) for rule in group["rules"]]
    wait_until(lambda: prometheus.query("kiln_ready"), "something was scraped")
    names = set(prometheus.ask("label/__name__/values"))
    assert rules
    for rule in rules:
        for name in re.findall(r"\b(?:kiln|memcached|up)_?\w*(?=[{\[ )]|$)", rule["query"]):
            if ":" not in rule["query"]:
                assert name in names or name in ("up", "kiln"), f"{name} of {rule['name']}"
        assert rule["health"] in ("ok", "unknown"), rule
