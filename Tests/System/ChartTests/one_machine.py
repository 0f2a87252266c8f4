"""A model of Kubernetes that runs the chart's pods as real processes. It has no scheduler and enforces no limits."""

import json
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

from blackbox.network import Network
from blackbox.waiting import wait_until
from blackbox.wire import Connection
from helm import Helm
from pod import Pod
from pod_network import APPLICATION, RESOLV_CONF, SERVICE, PodNetwork

#: The time for pods to become ready or for keys to move, on a busy machine.
DEADLINE_SECONDS = 120


class Kubernetes:
    def __init__(self, image, folder):
        self.image, self.folder = image, folder
        self.helm = Helm(folder)
        #: The values under those of each upgrade; `connect` needs the balanced service, and does not log in.
        self.common_values = {"balancedService": True, "auth": {"generate": False}}
        self.objects = {}
        self.pods = {}
        #: The number of pods that were stopped or killed.
        self.stops = 0
        self._all_pods = []
        self._lock = threading.Lock()
        self._closing = threading.Event()
        (folder / "resolv.conf").write_text(RESOLV_CONF)
        self.network = Network(0)
        self._pod_network = PodNetwork(self.network)
        self._threads = ThreadPoolExecutor(8)
        self._kubelet = self._threads.submit(self._watch)

    def _watch(self):
        while not self._closing.wait(0.1):
            for pod in list(self.pods.values()):
                pod.probe()
            self._update_network()

    def _update_network(self):
        with self._lock:
            self._pod_network.update(dict(self.objects), list(self.pods.values()))

    # Controllers

    def upgrade(self, values):
        """Does what `helm upgrade --install --wait` and the controllers do, without waiting minReadySeconds."""
        self.helm.secrets = {name: one for (kind, name), one in self.objects.items() if kind == "Secret"}
        self.apply(self.helm.render(self.common_values | values))

    def apply(self, objects):
        self.objects |= {(one["kind"], one["metadata"]["name"]): one for one in objects}
        wanted = self._wanted_pods()
        self.delete(*(self.pods.keys() - wanted.keys()))
        self.create_missing_pods()
        for name in sorted(wanted, reverse=True):
            if self.pods[name].template != wanted[name]:
                self.delete(name)
                self.create_missing_pods()

    def _wanted_pods(self):
        wanted = {}
        for (kind, name), one in self.objects.items():
            if kind == "StatefulSet":
                assert one["spec"]["podManagementPolicy"] == "Parallel"
                wanted |= {f"{name}-{number}": one["spec"]["template"] for number in range(one["spec"]["replicas"])}
            elif kind == "DaemonSet":
                wanted[f"{name}-abcde"] = one["spec"]["template"]
        return wanted

    def create_missing_pods(self):
        new = [self.add(name, template) for name, template in self._wanted_pods().items() if name not in self.pods]
        for pod in new:
            pod.start()
        self.wait_until_ready()

    def add(self, name, template):
        pod = Pod(self, name, template)
        self.pods[name] = pod
        self._all_pods.append(pod)
        self._update_network()
        return pod

    def delete(self, *names):
        """Stops pods, all at once."""
        self.stops += len(names)
        list(self._threads.map(lambda name: self.pods[name].terminate(), names))
        for name in names:
            del self.pods[name]

    def crash(self, name):
        """Kills a pod's container, and removes it from its services."""
        self.stops += 1
        self.pods[name].kill()

    def run(self, pod):
        """Runs a pod that ends by itself, and returns its output."""
        name = pod["metadata"]["name"]
        try:
            return self.add(name, pod).run_to_completion()
        finally:
            del self.pods[name]

    def wait_until_ready(self):
        def are_ready():
            if self._kubelet.done():
                self._kubelet.result()
            for pod in self.pods.values():
                assert pod.process.poll() is None, f"{pod.name} has exited: {pod.log()}"
            return all(pod.is_ready for pod in self.pods.values())

        wait_until(are_ready, lambda: f"all pods are ready\n{self.logs()}", DEADLINE_SECONDS)
        self._update_network()

    # Clients

    def host_path(self, machine, path):
        return self.folder / machine / path.lstrip("/")

    def connect(self, address=(SERVICE, 11211), source=APPLICATION, timeout=20, **options):
        with self.network.inside():
            return Connection(address, timeout, source=source, **options)

    def ask(self, verb, connect=None):
        """Returns the answer to `kiln VERB`, which is empty while no node can give one."""
        with suppress(OSError), (connect or self.connect)() as connection:
            header = connection.ask_line(f"kiln {verb}\r\n".encode())
            if header.startswith(b"VALUE"):
                return json.loads(connection.read_line())
        return {}

    def wait_until_balanced(self):
        """Waits until each pod of the StatefulSet owns its share of the keys and three of them vote."""
        count = self.objects["StatefulSet", "kiln"]["spec"]["replicas"]

        def is_balanced():
            time.sleep(0.1)  # Each look opens connections.
            members = self.ask("members").get("members", [])
            owners = [one for one in members if one["in_ring"] and one["state"] == "alive"]
            plan = self.ask("rebalance")
            has_voters = sum(one["voter"] for one in owners) == (3 if count >= 3 else 1)
            return len(owners) == count and has_voters and plan.get("remaining_share") == 0 and not plan["hand_offs"]

        wait_until(is_balanced, lambda: f"the keys have moved\n{self.logs()}", DEADLINE_SECONDS)

    def logs(self):
        return "\n".join(f"{pod.name}:\n{pod.log()[-1500:]}" for pod in self.pods.values() if pod.process)

    def close(self):
        self._closing.set()
        for pod in self._all_pods:
            pod.kill()
        self._threads.shutdown()
        self._pod_network.close()
        self.network.close()
