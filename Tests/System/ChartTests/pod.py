"""Runs a pod's container from the image's files, with the command, environment, user and mounts of its template."""

import base64
import http.client
import os
import re
import shlex
import signal
import subprocess
import time
from contextlib import suppress
from pathlib import Path

from blackbox.waiting import wait_until


class Pod:
    """A pod with a network namespace and an address that no pod has had before."""

    def __init__(self, kubernetes, name, template, machine="machine-0"):
        self.kubernetes, self.name, self.template = kubernetes, name, template
        self.spec = template["spec"]
        self.labels = template["metadata"]["labels"]
        self.container = self.spec["containers"][0]
        number = kubernetes.network.add_node()
        self.address = kubernetes.network.address(number)
        self.namespace = kubernetes.network.names[number]
        self.folder = kubernetes.folder / f"{name}.{number}"
        self.folder.mkdir()
        self.fields = {"metadata.name": name, "status.podIP": self.address, "spec.nodeName": machine}
        self.fields |= {f"metadata.labels['{label}']": value for label, value in self.labels.items()}
        self.process = None
        self.is_ready = self.is_terminating = False
        self._failed_probes, self._next_probe = 0, 0.0

    def environment(self, container):
        variables = {}
        for variable in container.get("env", []):
            source = variable.get("valueFrom", {})
            if "fieldRef" in source:
                path = source["fieldRef"]["fieldPath"]
                value = self.fields.get(path, "") if path.startswith("metadata.labels") else self.fields[path]
            elif "configMapKeyRef" in source:
                reference = source["configMapKeyRef"]
                value = self.kubernetes.objects["ConfigMap", reference["name"]]["data"][reference["key"]]
            else:
                value = expand(variable["value"], variables)
            variables[variable["name"]] = value
        return self.kubernetes.image.environment | variables

    def _volume(self, name):
        """Returns a volume's directory, with the owner and mode that the kubelet gives it."""
        volume = next((one for one in self.spec.get("volumes", []) if one["name"] == name), None)
        if volume and "hostPath" in volume:
            path = self.kubernetes.host_path(self.fields["spec.nodeName"], volume["hostPath"]["path"])
            path.mkdir(mode=0o755, parents=True, exist_ok=True)
            return path
        # A volume that the template does not list is a claim, which outlives the pod.
        path = self.folder / name if volume else self.kubernetes.folder / f"{name}-{self.name}"
        if not path.exists():
            group = self.spec["securityContext"].get("fsGroup", 0)
            path.mkdir()
            os.chown(path, 0, group)
            path.chmod(0o2777 if "emptyDir" in (volume or {}) else 0o2775)
            if secret := (volume or {}).get("secret"):
                for key, data in self.kubernetes.objects["Secret", secret["secretName"]]["data"].items():
                    (path / key).write_bytes(base64.b64decode(data))
                    os.chown(path / key, 0, group)
                    (path / key).chmod(secret["defaultMode"] | (0o440 if group else 0))
        return path

    def _mounts(self, container, variables):
        yield self.kubernetes.folder / "resolv.conf", "/etc/resolv.conf", True
        for mount in container.get("volumeMounts", []):
            part = mount.get("subPath") or expand(mount.get("subPathExpr", ""), variables)
            yield self._volume(mount["name"]) / part, mount["mountPath"], mount.get("readOnly", False)

    def start(self, container=None):
        self.process = self._launch(container or self.container)

    def succeeds(self, container, command):
        """Runs a command with a container's user and mounts, next to the pod's process."""
        with self._launch(container | {"command": command, "args": []}) as process:
            return process.wait() == 0

    def _launch(self, container):
        image, user = self.kubernetes.image, self.spec["securityContext"] | container["securityContext"]
        variables = self.environment(container)
        root = shlex.quote(str(image.root))
        steps = [f"/usr/bin/mount --bind {root} {root}", f"/usr/bin/mount -t proc proc {root}/proc"]
        for source, path, is_read_only in self._mounts(container, variables):
            target = image.root / path.lstrip("/")
            (target if source.is_dir() else target.parent).mkdir(parents=True, exist_ok=True)
            if not source.is_dir():
                target.touch()
            steps.append(shlex.join(["/usr/bin/mount", "--bind", *["-r"] * is_read_only, str(source), str(target)]))
        assert container["securityContext"]["readOnlyRootFilesystem"]
        assert container["securityContext"]["capabilities"] == {"drop": ["ALL"]}
        steps.append(f"/usr/bin/mount -o remount,bind,ro {root}")
        groups = [user["runAsGroup"], user.get("fsGroup", user["runAsGroup"]), *user.get("supplementalGroups", [])]
        words = [
            *("/usr/bin/setpriv", "--no-new-privs", "--inh-caps=-all"),
            "--bounding-set=-all,+sys_chroot,+setuid,+setgid",  # Needed by chroot itself.
            *("/usr/sbin/chroot", f"--userspec={user['runAsUser']}:{user['runAsGroup']}"),
            *("--groups=" + ",".join(map(str, groups)), str(image.root)),
            *container.get("command", image.entry),
            *(expand(word, variables) for word in container.get("args", image.command)),
        ]
        script = " && ".join([*steps, "exec " + shlex.join(words)])
        spaces = ["/usr/bin/nsenter", f"--net=/run/netns/{self.namespace}", "/usr/bin/unshare", "--mount", "--pid"]
        with (self.folder / "log").open("a") as log:
            return subprocess.Popen(
                [*spaces, "--fork", "/bin/sh", "-c", script],
                env=variables, stdin=subprocess.DEVNULL, stdout=log, stderr=log,
            )  # fmt: skip

    def run_to_completion(self):
        """Runs the containers in turn, each of which must succeed, and returns their output."""
        for container in [*self.spec.get("initContainers", []), self.container]:
            self.start(container)
            assert self.process.wait(60) == 0, self.log()
        return self.log()

    def log(self):
        return (self.folder / "log").read_text()

    def listening(self):
        """Returns the addresses of the pod's open TCP and UDP ports."""
        rows = subprocess.check_output(["ip", "netns", "exec", self.namespace, "ss", "-Hltun"], text=True)
        return [row.split()[4] for row in rows.splitlines()]

    def answers(self, probe):
        request = self.container[probe]["httpGet"]
        port = next(one["containerPort"] for one in self.container["ports"] if one["name"] == request["port"])
        connection = http.client.HTTPConnection(self.address, port, timeout=1)
        try:
            with self.kubernetes.network.inside():
                connection.request("GET", request["path"])
            return connection.getresponse().status == 200
        except (OSError, http.client.HTTPException):
            return False
        finally:
            connection.close()

    def probe(self):
        """Updates the pod's readiness if a probe is due; a pod that is not ready is probed more often."""
        if self.process is None or "readinessProbe" not in self.container or time.monotonic() < self._next_probe:
            return
        probe = self.container["readinessProbe"]
        self._failed_probes = 0 if self.answers("readinessProbe") else self._failed_probes + 1
        self.is_ready = self._failed_probes < (probe.get("failureThreshold", 3) if self.is_ready else 1)
        self._next_probe = time.monotonic() + (probe["periodSeconds"] if self.is_ready else 0.2)

    def signal(self, number):
        """Signals the container's first process, unless it has exited."""

        def is_done():
            if self.process.poll() is not None:
                return True
            children = Path(f"/proc/{self.process.pid}/task/{self.process.pid}/children").read_text().split()
            for child in children:
                with suppress(ProcessLookupError):
                    os.kill(int(child), number)
            return children

        wait_until(is_done, "the container has started")

    def terminate(self):
        """Stops the pod as a deletion does: it leaves its services, runs its hook, and gets SIGTERM."""
        self.is_terminating = True
        hook = self.container.get("lifecycle", {}).get("preStop", {}).get("sleep", {}).get("seconds", 0)
        time.sleep(hook)
        self.signal(signal.SIGTERM)
        assert self.process.wait(self.spec.get("terminationGracePeriodSeconds", 30) - hook) == 0, self.log()

    def kill(self):
        if self.process is not None:
            self.signal(signal.SIGKILL)
            self.process.wait()
        self.is_ready = False


def expand(text, variables):
    return re.sub(r"\$\((\w+)\)", lambda match: variables[match[1]], text)
