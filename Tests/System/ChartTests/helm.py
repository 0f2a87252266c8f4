"""Renders the chart with Helm, against a stand-in for Kubernetes' API that stores only what the chart looks up."""

import json
import os
import shutil
import subprocess
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import pytest
import yaml

from blackbox.servers import REPOSITORY

CHART = REPOSITORY / "docker/helm/kiln"
NAMESPACE = "shop"
HELM = shutil.which("helm", path=f"{REPOSITORY}/.build-helm/bin:{os.environ['PATH']}")
KUBECTL = shutil.which("kubectl", path=f"{REPOSITORY}/.build-helm/bin:{os.environ['PATH']}")
needs_helm = pytest.mark.skipif(
    None in (HELM, KUBECTL), reason="no Helm: install helm and kubectl, or micromamba and run `make setup`"
)

KINDS = {
    "v1": ["Secret", "ConfigMap", "Service", "Pod"],
    "apps/v1": ["StatefulSet", "DaemonSet"],
    "policy/v1": ["PodDisruptionBudget"],
    "networking.k8s.io/v1": ["NetworkPolicy"],
    "monitoring.coreos.com/v1": ["ServiceMonitor", "PrometheusRule"],
}


def discovery():
    """Returns the answers from which Helm learns the API's version and kinds, by path."""
    groups = [
        {"name": version.split("/")[0], "versions": [{"groupVersion": version, "version": "v1"}]}
        for version in KINDS
        if version != "v1"
    ]
    answers = {
        "/version": {"major": "1", "minor": "34", "gitVersion": "v1.34.0"},
        "/api": {"kind": "APIVersions", "versions": ["v1"]},
        "/apis": {"kind": "APIGroupList", "apiVersion": "v1", "groups": groups},
    }
    for version, kinds in KINDS.items():
        resources = [{"name": f"{kind.lower()}s", "namespaced": True, "kind": kind, "verbs": ["get"]} for kind in kinds]
        path = "/api/v1" if version == "v1" else f"/apis/{version}"
        answers[path] = {"kind": "APIResourceList", "groupVersion": version, "resources": resources}
    return answers


def find(objects, kind, name=None):
    (found,) = (one for one in objects if one["kind"] == kind and name in (None, one["metadata"]["name"]))
    return found


def patched_pod(objects):
    """Returns the pod of an application whose container `web` has received the sidecar's patch."""
    spec = yaml.safe_load(find(objects, "ConfigMap", "kiln-sidecar")["data"]["web"])["spec"]["template"]["spec"]
    for name in ("initContainers", "volumes"):
        spec[name] = [one for one in spec[name] if "$patch" not in one]
    spec["securityContext"] = {"runAsUser": 1000, "runAsGroup": 1000}
    spec["containers"][0] |= {
        "image": "web",
        "securityContext": {"readOnlyRootFilesystem": True, "capabilities": {"drop": ["ALL"]}},
    }
    return {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "web", "labels": {"app": "web"}}, "spec": spec}


class Helm:
    """Runs Helm with its own home, so that it never sees the user's clusters."""

    def __init__(self, folder: Path):
        self.folder = folder
        #: The Secrets that the chart's `lookup` finds, by name.
        self.secrets = {}
        self.services = {}
        self.stateful_sets = {}

    def run(self, *words):
        environment = {"HOME": str(self.folder), "KUBECONFIG": str(self.folder / "kubeconfig")}
        return subprocess.run([HELM, *words], env=environment, capture_output=True, text=True, timeout=120, check=False)

    def attempt(self, values, release="kiln"):
        file = self.folder / "values.json"
        file.write_text(json.dumps(values))
        options = ("--dry-run=server", "--disable-openapi-validation", "--is-upgrade")
        with self._api() as api:
            threading.Thread(target=api.serve_forever, args=(0.01,), daemon=True).start()
            try:
                return self.run("template", release, CHART, "-n", NAMESPACE, "-f", file, *options)
            finally:
                api.shutdown()

    def render(self, values, release="kiln"):
        done = self.attempt(values, release=release)
        assert done.returncode == 0, done.stderr
        return [one for one in yaml.safe_load_all(done.stdout) if one]

    def _api(self):
        answers = discovery() | {f"/api/v1/namespaces/{NAMESPACE}/secrets/{n}": s for n, s in self.secrets.items()}
        answers |= {f"/api/v1/namespaces/{NAMESPACE}/services/{name}": one for name, one in self.services.items()}
        for name, one in self.stateful_sets.items():
            answers[f"/apis/apps/v1/namespaces/{NAMESPACE}/statefulsets/{name}"] = one

        class Handler(BaseHTTPRequestHandler):
            def do_GET(self):
                missing = {"kind": "Status", "apiVersion": "v1", "status": "Failure", "reason": "NotFound", "code": 404}
                answer = answers.get(self.path.partition("?")[0], missing)
                self.send_response(answer.get("code", 200))
                self.send_header("Content-Type", "application/json")
                self.end_headers()
                self.wfile.write(json.dumps(answer).encode())

            def log_message(self, *_):
                pass

        api = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        settings = {
            "clusters": [{"name": "test", "cluster": {"server": f"http://127.0.0.1:{api.server_port}"}}],
            "contexts": [{"name": "test", "context": {"cluster": "test"}}],
            "current-context": "test",
        }
        (self.folder / "kubeconfig").write_text(json.dumps(settings))
        (self.folder / "kubeconfig").chmod(0o600)
        return api
