"""The objects that the Helm chart renders."""

import base64
import json
import re
import subprocess
from pathlib import Path

import kubernetes_validate
import pytest
import yaml

from blackbox.servers import REPOSITORY, kiln_binary
from helm import CHART, Helm, find, needs_helm

pytestmark = needs_helm

EVERYTHING = {
    "auth": {"users": ["app:secret"]},
    "tls": {"existingSecret": "tls", "requireClientCertificates": True},
    "settings": {"max-item-size": 2097152, "disable-flush-all": True},
    "memoryFile": True,
    "antiAffinity": "required",
    "zones": {"spread": "required"},
    "persistence": {"storageClass": "fast"},
    "podLabels": {"team": "shop"},
    "podAnnotations": {"note": "1"},
    "nodeSelector": {"pool": "cache"},
    "tolerations": [{"operator": "Exists"}],
    "priorityClassName": "high",
    "imagePullSecrets": [{"name": "registry"}],
    "metrics": {"serviceMonitor": True, "alerts": True, "loginSecret": "login", "labels": {"release": "metrics"}},
    "near": {"enabled": True},
}
BARE = {
    "replicas": 1,
    "persistence": {"enabled": False},
    "networkPolicy": {"enabled": False},
    "clusterKey": {"existingSecret": "key"},
    "peerTLS": {"existingSecret": "nodes"},
}


@pytest.fixture
def helm(tmp_path):
    return Helm(tmp_path)


def variables(workload):
    return {one["name"]: one.get("value") for one in workload["spec"]["template"]["spec"]["containers"][0]["env"]}


@pytest.mark.parametrize("values", [{}, EVERYTHING, BARE], ids=["defaults", "everything", "bare"])
def test_the_chart_passes_lint_and_the_schemas_and_sets_only_real_options(helm, values):
    objects = helm.render(values)
    linted = helm.run("lint", "--strict", CHART, "-f", helm.folder / "values.json")
    assert linted.returncode == 0, linted.stdout
    for one in objects:
        # Kubernetes' schemas lack the objects of the Prometheus operator.
        if not one["apiVersion"].startswith("monitoring.coreos.com"):
            kubernetes_validate.validate(one, "1.34", strict=True)
        if one["kind"] in ("StatefulSet", "DaemonSet"):
            given = {name: value for name, value in variables(one).items() if value and "$(" not in value}
            printed = subprocess.check_output([kiln_binary(), "config", "print", "-o", "json"], env=given, timeout=60)
            assert given.keys() <= {row["source"] for row in json.loads(printed)["settings"]}


def test_the_cluster_key_is_generated_once(helm):
    first, second = (find(helm.render({}), "Secret") for _ in range(2))
    assert first["data"] != second["data"]
    assert len(base64.b64decode(base64.b64decode(first["data"]["cluster.key"]))) == 32
    helm.secrets = {"kiln-cluster-key": first}
    assert find(helm.render({"image": "kiln:next"}), "Secret") == first


def test_scaling_restarts_no_pod_and_new_accounts_do(helm):
    def template(values):
        return find(helm.render(values), "StatefulSet")["spec"]["template"]

    assert template({"replicas": 1}) == template({"replicas": 5})
    assert template({"auth": {"users": ["a:b"]}}) != template({"auth": {"users": ["a:c"]}})


@pytest.mark.parametrize(("replicas", "expected"), [(1, "1"), (64, "64"), (65, "64")])
def test_a_new_cluster_waits_for_no_more_nodes_than_the_option_allows(helm, replicas, expected):
    assert find(helm.render({"replicas": replicas}), "ConfigMap")["data"]["bootstrap-expect"] == expected


def test_the_chart_test_retries_until_a_deadline_within_the_timeout_of_helm(helm):
    pod = find(helm.render({}), "Pod")["spec"]
    assert pod["restartPolicy"] == "OnFailure" and pod["activeDeadlineSeconds"] < 300


@pytest.mark.parametrize(
    ("limit", "items"), [("128Mi", 64), ("1280Mi", 1024), ("2.5Gi", 2048), ("1G", 763), (1342177280, 1024)]
)
def test_memory_for_items_follows_the_limit(helm, limit, items):
    objects = helm.render({"resources": {"limits": {"memory": limit}}})
    assert variables(find(objects, "StatefulSet"))["KILN_MEMORY_LIMIT"] == str(items)


@pytest.mark.parametrize(
    ("values", "message"),
    [
        ({"replica": 5}, "replica"),
        ({"replicas": 0}, "replicas"),
        ({"resources": {"limits": {"memory": "64Mi"}}}, "at least 128Mi"),
        ({"resources": {"limits": {"memory": "512m"}}}, "memory"),
        ({"settings": {"port": 1}}, "the chart sets port"),
        ({"auth": {"users": ["a:b"], "existingSecret": "c"}}, "not both"),
        ({"auth": {"users": ["a:b"]}, "metrics": {"serviceMonitor": True}}, "needs metrics.loginSecret"),
        ({"tls": {"requireClientCertificates": True}}, "needs tls.existingSecret"),
        ({"near": {"enabled": True}, "peerTLS": {"existingSecret": "a"}}, "near nodes have no certificates"),
    ],
)
def test_wrong_values_are_refused(helm, values, message):
    done = helm.attempt(values)
    assert done.returncode != 0 and message in done.stderr, done.stderr


def test_an_empty_list_of_clients_admits_no_application(helm):
    policy = find(helm.render({"networkPolicy": {"clients": []}}), "NetworkPolicy")
    assert policy["spec"]["ingress"][1]["from"] == [
        {"podSelector": {"matchLabels": {"app.kubernetes.io/name": "kiln-test"}}}
    ]


def test_the_alerts_are_the_tested_ones_for_the_job_of_the_release(helm):
    tested = (REPOSITORY / "docker/prometheus/kiln.rules.yml").read_text()
    assert (CHART / "files/kiln.rules.yml").read_text() == tested, "copy docker/prometheus/kiln.rules.yml to the chart"
    objects = helm.render(EVERYTHING, release="cache")
    monitor = find(objects, "ServiceMonitor")["spec"]
    labels = find(objects, "Service", "cache-kiln")["metadata"]["labels"]
    assert monitor["selector"]["matchLabels"].items() <= labels.items()
    expected = tested.replace('job="kiln"', f'job="{labels[monitor["jobLabel"]]}"')
    assert find(objects, "PrometheusRule")["spec"] == yaml.safe_load(expected)


def test_the_chart_can_adopt_the_pods_and_volumes_of_the_previous_manifests(helm):
    previous = list(yaml.safe_load_all(Path(__file__).with_name("manifests-c88f4cf.yaml").read_text()))
    old, new = (find(objects, "StatefulSet", "kiln")["spec"] for objects in (previous, helm.render({})))
    for field in ("selector", "serviceName", "podManagementPolicy", "volumeClaimTemplates"):
        assert old[field] == new[field]


def test_the_manual_names_every_value():
    manual = " ".join(re.findall(r"`[^`]+`", (REPOSITORY / "docs/kubernetes.md").read_text().replace("```", "")))
    for name in yaml.safe_load((CHART / "values.yaml").read_text()):
        assert name in manual
