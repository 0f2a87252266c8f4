"""The objects that the Helm chart renders."""

import base64
import json
import re
import shutil
import subprocess
from pathlib import Path

import kubernetes_validate
import pytest
import yaml

from blackbox.servers import REPOSITORY, kiln_binary
from helm import CHART, KUBECTL, Helm, find, needs_helm, patched_pod

pytestmark = needs_helm

EVERYTHING = {
    "auth": {"users": ["app:secret"]},
    "tls": {"existingSecret": "tls", "requireClientCertificates": True},
    "settings": {"max-item-size": 2097152, "disable-flush-all": True},
    "balancedService": True,
    "memoryFile": True,
    "flash": {"size": "100Gi", "storageClass": "ssd"},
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
    "near": {"enabled": True, "account": "app", "existingSecret": "near"},
    "sidecar": {"containers": ["web", "worker"], "account": "app", "existingSecret": "web"},
}
BARE = {
    "replicas": 1,
    "auth": {"generate": False},
    "persistence": {"enabled": False},
    "networkPolicy": {"enabled": False},
    "clusterKey": {"existingSecret": "key"},
    "peerTLS": {"existingSecret": "nodes"},
    "near": {"enabled": True},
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
    first, second = (find(helm.render({}), "Secret", "kiln-cluster-key") for _ in range(2))
    assert first["data"] != second["data"]
    assert len(base64.b64decode(base64.b64decode(first["data"]["cluster.key"]))) == 32
    helm.secrets = {"kiln-cluster-key": first}
    assert find(helm.render({"image": "kiln:next"}), "Secret", "kiln-cluster-key") == first


def test_a_new_release_gets_a_login_and_an_installed_one_keeps_what_it_has(helm: Helm) -> None:
    def is_open(values: dict[str, object]) -> bool:
        return "KILN_INSECURE" in variables(find(helm.render(values), "StatefulSet"))

    first, second = (find(helm.render({}), "Secret", "kiln-login") for _ in range(2))
    assert first["data"] != second["data"] and not is_open({}) and is_open({"auth": {"generate": False}})
    helm.stateful_sets["kiln"] = find(helm.render({}), "StatefulSet")
    assert is_open({}) and not is_open({"auth": {"generate": True}})
    helm.secrets = {"kiln-login": first}
    assert find(helm.render({}), "Secret", "kiln-login") == first and not is_open({})


def test_only_a_release_that_asks_for_the_balanced_service_or_has_it_gets_one(helm):
    def balanced(values):
        objects = helm.render(values | {"sidecar": {"containers": ["web"]}})
        (sidecar,) = patched_pod(objects)["spec"]["initContainers"]
        services = [one for one in objects if one["kind"] == "Service" and one["spec"].get("clusterIP") != "None"]
        assert sidecar["args"] == ["near", f"kiln{'-client' * len(services)}.shop.svc:11211"]
        return services

    assert balanced({}) == []
    (service,) = balanced({"balancedService": True})
    helm.services = {"kiln-client": service}
    assert balanced({}) == [service] and balanced({"balancedService": False}) == []


def test_scaling_restarts_no_pod_and_new_accounts_do(helm):
    def template(values):
        return find(helm.render(values), "StatefulSet")["spec"]["template"]

    assert template({"replicas": 1}) == template({"replicas": 5})
    assert template({"auth": {"users": ["a:b"]}}) != template({"auth": {"users": ["a:c"]}})


@pytest.mark.parametrize(("replicas", "expected"), [(1, "1"), (64, "64"), (65, "64")])
def test_a_new_cluster_waits_for_no_more_nodes_than_the_option_allows(helm, replicas, expected):
    assert find(helm.render({"replicas": replicas}), "ConfigMap")["data"]["bootstrap-expect"] == expected


def test_backed_up_prefixes_reach_the_nodes(helm):
    objects = helm.render({"backup": ["session:*", "rate:*"]})
    assert variables(find(objects, "StatefulSet"))["KILN_BACKUP"] == "session:* rate:*"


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
        ({"backup": ["session:"]}, "backup"),
        ({"resources": {"limits": {"memory": "64Mi"}}}, "at least 128Mi"),
        ({"resources": {"limits": {"memory": "512m"}}}, "memory"),
        ({"flash": {"size": "100g"}}, "flash"),
        ({"settings": {"port": 1}}, "the chart sets port"),
        ({"auth": {"users": ["a:b"], "existingSecret": "c"}}, "not both"),
        ({"auth": {"users": ["a:b"]}, "metrics": {"serviceMonitor": True}}, "needs metrics.loginSecret"),
        ({"tls": {"requireClientCertificates": True}}, "needs tls.existingSecret"),
        ({"near": {"enabled": True}, "auth": {"users": ["a:b"]}}, "needs near.account"),
        ({"near": {"enabled": True}, "tls": {"existingSecret": "a"}}, "needs near.existingSecret"),
        ({"near": {"enabled": True, "settings": {"http-listen": "off"}}}, "the chart sets http-listen"),
        ({"sidecar": {"containers": ["web"]}, "auth": {"users": ["a:b"]}}, "needs sidecar.account"),
        ({"sidecar": {"containers": ["web"]}, "tls": {"existingSecret": "a"}}, "needs sidecar.existingSecret"),
        ({"sidecar": {"containers": ["web"], "settings": {"http-listen": "off"}}}, "probes need a port"),
    ],
)
def test_wrong_values_are_refused(helm, values, message):
    done = helm.attempt(values)
    assert done.returncode != 0 and message in done.stderr, done.stderr


def test_the_sidecar_needs_no_root_no_host_path_and_no_secret_of_the_cluster(helm):
    pod = patched_pod(helm.render(EVERYTHING))
    kubernetes_validate.validate(pod, "1.34", strict=True)
    (sidecar,) = pod["spec"]["initContainers"]
    assert sidecar["restartPolicy"] == "Always" and "readinessProbe" not in sidecar
    assert sidecar["securityContext"] == {
        "runAsNonRoot": True,
        "runAsUser": 11211,
        "runAsGroup": 11211,
        "allowPrivilegeEscalation": False,
        "readOnlyRootFilesystem": True,
        "capabilities": {"drop": ["ALL"]},
        "seccompProfile": {"type": "RuntimeDefault"},
    }
    assert pod["spec"]["volumes"] == [
        {"name": "kiln-socket", "emptyDir": {}},
        {"name": "kiln-credentials", "secret": {"secretName": "web", "defaultMode": 0o444}},
    ]
    assert {"name": "KILN_MAX_ITEM_SIZE", "value": "2097152"} in sidecar["env"]


def test_the_sidecar_may_have_the_platforms_user_and_need_not_wait(helm):
    own = {"containers": ["web"], "waitForCluster": False, "settings": {"servers": "cache"}}
    pod = patched_pod(helm.render({"podSecurityContext": {"runAsNonRoot": True}, "sidecar": own}))
    (sidecar,) = pod["spec"]["initContainers"]
    assert "runAsUser" not in sidecar["securityContext"] and "startupProbe" not in sidecar
    assert sidecar["args"] == ["near", "cache"]


@pytest.mark.parametrize("others", [[], [{"name": "setup", "image": "web"}]], ids=["alone", "with another"])
def test_a_second_patch_leaves_nothing_of_the_first(helm, others):
    def patched(workload, values):
        file = helm.folder / "web.json"
        file.write_text(json.dumps(workload))
        patch = find(helm.render(values), "ConfigMap", "kiln-sidecar")["data"]["web"]
        words = [KUBECTL, "patch", "--local", "-f", file, "-o", "json", "-p", patch]
        return json.loads(subprocess.check_output(words, env={"HOME": str(helm.folder)}, timeout=60))

    spec = {"containers": [{"name": "web", "image": "web"}]} | ({"initContainers": others} if others else {})
    web = {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "web"}}
    web["spec"] = {"template": {"spec": spec}}
    plain = {"sidecar": {"containers": ["web"], "waitForCluster": False}, "auth": {"generate": False}}
    full = {name: EVERYTHING[name] for name in ("auth", "tls", "settings", "sidecar")}
    first, expected = patched(web, full), patched(web, plain)
    assert "$patch" not in json.dumps([first, expected])
    assert patched(first, full) == first and patched(first, plain) == expected
    names = [one["name"] for one in expected["spec"]["template"]["spec"]["initContainers"]]
    assert names == ["kiln-near", *(one["name"] for one in others)]


def test_the_manuals_upgrade_takes_the_new_defaults():
    """With --reuse-values, Helm renders a chart with the previous one's defaults, which lack every new value."""
    commands = re.findall(r"helm upgrade [^`\n]+", (REPOSITORY / "docs/operating/kubernetes.md").read_text())
    assert commands and all("--reset-then-reuse-values" in command for command in commands)


def test_another_chart_can_include_the_sidecar(helm, tmp_path):
    chart = tmp_path / "shop"
    shutil.copytree(CHART, chart / "charts/kiln")
    (chart / "Chart.yaml").write_text("{apiVersion: v2, name: shop, version: 1.0.0}")
    example = re.search(r"(?s)\n\n(.*?)\*/", (CHART / "templates/_sidecar.tpl").read_text())[1]
    (chart / "templates").mkdir()
    (chart / "templates/pod.yaml").write_text(f"apiVersion: v1\nkind: Pod\nmetadata: {{name: web}}\nspec:\n{example}")
    done = helm.run("template", "kiln", chart, "-n", "shop", "--show-only", "templates/pod.yaml")
    assert done.returncode == 0, done.stderr
    patched = patched_pod(helm.render({"sidecar": {"containers": ["web"]}}))["spec"]
    assert yaml.safe_load(done.stdout)["spec"] == {name: patched[name] for name in ("initContainers", "volumes")}


def test_near_pods_get_no_cluster_key(helm):
    def secrets(values):
        volumes = find(helm.render(values), "DaemonSet")["spec"]["template"]["spec"]["volumes"]
        return {one["secret"]["secretName"] for one in volumes if "secret" in one}

    assert secrets(BARE) == set()
    assert secrets(EVERYTHING) == {"near", "kiln-users"}


def test_near_pods_can_be_spared_upgrades_and_evictions(helm):
    def specs(**near):
        objects = helm.render({**EVERYTHING, "near": EVERYTHING["near"] | near})
        pods = [find(objects, kind)["spec"]["template"]["spec"] for kind in ("DaemonSet", "StatefulSet")]
        assert pods[0]["imagePullSecrets"] == EVERYTHING["imagePullSecrets"]
        return find(objects, "DaemonSet")["spec"]["updateStrategy"]["type"], *(pod["priorityClassName"] for pod in pods)

    assert specs() == ("RollingUpdate", "high", "high")
    assert specs(updateStrategy="OnDelete", priorityClassName="higher") == ("OnDelete", "higher", "high")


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
    (selector,) = monitor["selector"]["matchExpressions"]
    services = [one["metadata"]["labels"] for one in objects if one["kind"] == "Service"]
    jobs = {labels[monitor["jobLabel"]] for labels in services if labels[selector["key"]] in selector["values"]}
    assert jobs == {"cache-kiln", "cache-kiln-near"}
    rendered = find(objects, "PrometheusRule")["spec"]
    with_near = set()
    for rule in (rule for group in rendered["groups"] for rule in group["rules"]):
        selectors = re.findall(r"\b(?:up|process_\w+|[\w:]*(?:kiln|memcached)_[\w:]+)\b(\{[^}]*\})?", rule["expr"])
        assert selectors and all(one.startswith('{namespace="shop",job=~"cache-kiln') for one in selectors), rule
        if "-near" in rule["expr"]:
            with_near.add(rule.get("alert"))
        rule["expr"] = re.sub(r'namespace="shop",job=~"[^"]*",?', "", rule["expr"]).replace("{}", "")
    assert rendered == yaml.safe_load(tested.replace('{job="kiln"}', ""))
    assert "KilnDeletesOwed" in with_near
    assert not with_near & {"KilnNodeDown", "KilnNodeRestarts", "KilnNobodyLeads", "KilnMembersMissing"}


def test_naming_the_generated_key_as_existing_does_not_delete_it(helm):
    values = {"clusterKey": {"existingSecret": "kiln-cluster-key"}, "auth": {"generate": False}}
    generated = find(helm.render({}), "Secret", "kiln-cluster-key")
    assert generated["metadata"]["annotations"] == {"helm.sh/resource-policy": "keep"}
    helm.secrets = {"kiln-cluster-key": generated}
    assert all(one["kind"] != "Secret" for one in helm.render(values)), "the user's own Secret is not taken over"
    # An earlier chart did not ask Helm to keep it.
    generated["metadata"]["annotations"] = {"meta.helm.sh/release-name": "kiln"}
    assert find(helm.render(values), "Secret")["data"] == generated["data"]


def test_the_volume_follows_the_memory_until_it_is_installed_and_goes_with_the_release(helm):
    def size(values):
        (claim,) = find(helm.render(values), "StatefulSet")["spec"]["volumeClaimTemplates"]
        return claim["spec"]["resources"]["requests"]["storage"]

    large = {"resources": {"limits": {"memory": "10Gi"}}}
    assert size(large) == "10Gi"
    assert size(large | {"persistence": {"saveItems": False}}) == "1Gi"
    assert size(large | {"persistence": {"size": "3Gi"}}) == "3Gi"
    installed = helm.stateful_sets["kiln"] = find(helm.render({}), "StatefulSet")
    assert size(large) == "1Gi"
    assert installed["spec"]["persistentVolumeClaimRetentionPolicy"]["whenDeleted"] == "Delete"


@pytest.mark.parametrize(
    ("volume", "file"), [("256Mi", "128m"), ("2Gi", "1280m"), ("100Gi", "92160m"), ("2Ti", "1887436m")]
)
def test_an_upgrade_can_give_each_pod_a_flash_file(helm, volume, file):
    before, after = (find(helm.render(values), "StatefulSet") for values in ({}, {"flash": {"size": volume}}))
    assert "KILN_FLASH" not in variables(before)
    assert variables(after)["KILN_FLASH"] == f"/var/cache/kiln/flash:{file}"
    assert after["spec"]["volumeClaimTemplates"] == before["spec"]["volumeClaimTemplates"]
    (flash,) = (one for one in after["spec"]["template"]["spec"]["volumes"] if one["name"] == "flash")
    assert flash["ephemeral"]["volumeClaimTemplate"]["spec"]["resources"]["requests"]["storage"] == volume


def test_the_platform_may_choose_the_user(helm):
    objects = helm.render({"podSecurityContext": {"runAsNonRoot": True}})
    for pod in (find(objects, "StatefulSet")["spec"]["template"], find(objects, "Pod")):
        context = pod["spec"]["securityContext"]
        assert not context.keys() & {"runAsUser", "runAsGroup", "fsGroup"}
        assert context["runAsNonRoot"] and context["seccompProfile"] == {"type": "RuntimeDefault"}


def test_the_chart_can_adopt_the_pods_and_volumes_of_the_previous_manifests(helm):
    previous = list(yaml.safe_load_all(Path(__file__).with_name("manifests-c88f4cf.yaml").read_text()))
    old, new = (find(objects, "StatefulSet", "kiln")["spec"] for objects in (previous, helm.render({})))
    for field in ("selector", "serviceName", "podManagementPolicy", "volumeClaimTemplates"):
        assert old[field] == new[field]


def test_the_manual_names_every_value():
    page = (REPOSITORY / "docs/operating/kubernetes.md").read_text()
    manual = " ".join(re.findall(r"`[^`]+`", page.replace("```", "")))
    for name in yaml.safe_load((CHART / "values.yaml").read_text()):
        assert name in manual
