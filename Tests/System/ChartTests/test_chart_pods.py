"""A sample of the chart's pods as real processes. It holds on a busy machine; `make chart` runs the strict plays."""

from contextlib import closing

import pytest

from blackbox.waiting import wait_until
from chart_fixtures import near_client, read_from_shared_memory, secret, write
from helm import needs_helm, patched_pod
from one_machine import DEADLINE_SECONDS
from pod_network import APPLICATION, SERVICE, STRANGER
from traffic import Traffic

pytestmark = needs_helm


def eventually(step):
    """Repeats a step that fails if a busy machine makes a node miss its heartbeats."""
    errors = []

    def succeeds():
        try:
            return step()
        except (AssertionError, OSError) as error:
            errors.append(error)
            return None

    return wait_until(succeeds, lambda: f"the step succeeds: {errors[-1:]}", DEADLINE_SECONDS)


def test_a_release_without_logins_is_a_guarded_cluster_that_grows(kubernetes):
    kubernetes.upgrade({})
    kubernetes.wait_until_balanced()
    eventually(lambda: "hello" in kubernetes.run(kubernetes.objects["Pod", "kiln-test"]))
    first = kubernetes.pods["kiln-0"]
    eventually(lambda: first.answers("livenessProbe"))
    for source, port in [(STRANGER, 11211), (STRANGER, 31211), (APPLICATION, 21211)]:
        with pytest.raises(TimeoutError):
            kubernetes.connect((first.address, port), source, timeout=0.3)

    with Traffic(kubernetes) as traffic:
        kubernetes.upgrade({"replicas": 4, "near": {"enabled": True}})
        kubernetes.wait_until_balanced()
    assert kubernetes.pods["kiln-0"] is first
    assert traffic.stale == [] and traffic.counts["requests"] > len(traffic.failures)

    with near_client(kubernetes) as client, closing(client.region()) as region:

        def write_and_read():
            write(kubernetes, b"banner", b"sale")
            return read_from_shared_memory(client, region, "banner")

        assert eventually(write_and_read) == b"sale"


def test_a_new_release_admits_only_its_generated_login(kubernetes) -> None:
    kubernetes.upgrade({"replicas": 1, "auth": {}})
    eventually(lambda: "hello" in kubernetes.run(kubernetes.objects["Pod", "kiln-test"]))
    with eventually(kubernetes.connect) as connection:
        assert connection.ask_line(b"get kiln:test\r\n").startswith(b"CLIENT_ERROR")


def test_logins_tls_zones_a_memory_file_and_flash(kubernetes, authority):
    certificate, key = authority.sign("service", f"IP:{SERVICE}")
    files = {"tls.crt": certificate, "tls.key": key, "ca.crt": authority.certificate}
    kubernetes.apply([secret("tls", {name: file.read_bytes() for name, file in files.items()})])
    kubernetes.upgrade(
        {
            "replicas": 1,
            "auth": {"users": ["app:secret"]},
            "tls": {"existingSecret": "tls", "requireClientCertificates": True},
            "podLabels": {"topology.kubernetes.io/zone": "west"},
            "persistence": {"enabled": False},
            "memoryFile": True,
            "settings": {"after-outage": "keep"},
            "flash": {"size": "100Mi"},
        }
    )
    eventually(lambda: kubernetes.run(kubernetes.objects["Pod", "kiln-test"]) is not None)
    context = authority.context(authority.sign("client"))

    def log_in():
        connection = kubernetes.connect(context=context)
        assert connection.set(b"login", b"app secret") == b"STORED"
        return connection

    with eventually(lambda: kubernetes.connect(context=context)) as connection:
        assert connection.ask_line(b"get a\r\n").startswith(b"CLIENT_ERROR")
    (member,) = eventually(lambda: kubernetes.ask("members", log_in))["members"]
    assert member["zone"] == "west"
    with eventually(log_in) as connection:
        eventually(lambda: connection.set(b"a", b"kept") == b"STORED")
    kubernetes.crash("kiln-0")
    kubernetes.pods["kiln-0"].start()
    kubernetes.wait_until_ready()
    with eventually(log_in) as connection:
        eventually(lambda: connection.get(b"a") == b"kept")
        assert connection.statistics("settings")["kiln_flash"] == "/var/cache/kiln/flash"


@pytest.mark.parametrize("is_secured", [False, True], ids=["defaults", "logins and TLS"])
def test_a_sidecar_serves_an_application_of_another_user(kubernetes, authority, is_secured):
    values = {"replicas": 2, "sidecar": {"containers": ["web"]}, "balancedService": None, "auth": {}}
    if is_secured:
        # The certificate names only the service, although the sidecar connects to each pod.
        certificate, key = authority.sign("service", "DNS:kiln.shop.svc")
        trusted = {"ca.crt": authority.certificate.read_bytes()}
        served = {"tls.crt": certificate.read_bytes(), "tls.key": key.read_bytes()}
        own = {"password": b"secret", "client.pem": b"".join(file.read_bytes() for file in authority.sign("client"))}
        kubernetes.apply([secret("tls", trusted | served), secret("web", trusted | own)])
        values["auth"] = {"users": ["app:secret"]}
        values["tls"] = {"existingSecret": "tls", "requireClientCertificates": True}
        values["sidecar"] |= {"account": "app", "existingSecret": "web"}
    kubernetes.upgrade(values)
    pod = kubernetes.add("web", patched_pod(kubernetes.objects.values()))
    (sidecar,) = pod.spec["initContainers"]
    # Kubernetes sets such variables unless the application's pod turns them off.
    sidecar["env"].append({"name": "KILN_CLIENT_PORT", "value": f"tcp://{SERVICE}:11211"})

    def await_success(container, command):
        wait_until(lambda: pod.succeeds(container, command), lambda: pod.log()[:3000], DEADLINE_SECONDS)

    # The second process finds the socket file that the first has left.
    for value in ("sale", "sold"):
        pod.kill()
        pod.start(sidecar)
        for probe in ("startupProbe", "livenessProbe"):
            await_success(sidecar, sidecar[probe]["exec"]["command"])
        await_success(pod.container, ["/kiln", "set", "banner", value, "--server", "/run/kiln/near.sock"])
        with near_client(kubernetes, pod.folder / "kiln-socket") as client, closing(client.region()) as region:
            assert eventually(lambda: read_from_shared_memory(client, region, "banner")) == value.encode()
    assert (pod.folder / "kiln-socket/near.sock").stat().st_uid == 11211
    assert pod.listening() == ["127.0.0.1:31211"]
    pod.terminate()


def test_a_near_pod_logs_in_over_tls_and_requires_its_applications_logins(kubernetes, authority):
    certificate, key = authority.sign("service", "DNS:kiln-client.shop.svc")
    trusted = {"ca.crt": authority.certificate.read_bytes()}
    served = {"tls.crt": certificate.read_bytes(), "tls.key": key.read_bytes()}
    kubernetes.apply([secret("tls", trusted | served), secret("near", trusted | {"password": b"other"})])
    kubernetes.upgrade(
        {
            "replicas": 1,
            "auth": {"users": ["app:secret", "near:other"]},
            "tls": {"existingSecret": "tls"},
            "networkPolicy": {"clients": []},
            "near": {"enabled": True, "account": "near", "existingSecret": "near"},
        }
    )
    with near_client(kubernetes) as client:
        assert client.ask(b"get banner\r\n").startswith(b"CLIENT_ERROR")
    with near_client(kubernetes, login=b"app secret") as client, closing(client.region()) as region:
        eventually(lambda: client.ask(b"set banner 0 0 4\r\nsale\r\n") == b"STORED\r\n")
        assert eventually(lambda: read_from_shared_memory(client, region, "banner")) == b"sale"
    assert {address.rpartition(":")[2] for address in kubernetes.pods["kiln-near-abcde"].listening()} == {"31211"}
