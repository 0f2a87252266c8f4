"""The network of a Kubernetes cluster: DNS, the services' addresses, and network policies."""

import socket
import struct
import subprocess
import threading

from helm import NAMESPACE

#: The machine's own address, from which probes come and at which DNS answers.
HOST = "10.77.0.254"
#: The addresses of an application in the chart's namespace, and of a pod in another namespace.
APPLICATION, STRANGER = "10.77.0.253", "10.77.0.252"
#: The address of the service that is not headless.
SERVICE = "10.77.0.250"
DOMAIN = f"{NAMESPACE}.svc.cluster.local"
RESOLV_CONF = f"nameserver {HOST}\nsearch {DOMAIN} svc.cluster.local cluster.local\noptions ndots:5\n"


def selects(selector, labels):
    expressions = selector.get("matchExpressions", [])
    assert all(one["operator"] == "In" for one in expressions)
    return selector.get("matchLabels", {}).items() <= labels.items() and all(
        labels.get(one["key"]) in one["values"] for one in expressions
    )


class PodNetwork:
    def __init__(self, network):
        self.network = network
        self._names = {}
        self._tables = {}
        for address in (APPLICATION, STRANGER):
            self._run(network.hub, "ip", "address", "add", f"{address}/24", "dev", "hub0")
        with network.inside():
            self._dns = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        self._dns.bind((HOST, 53))
        self._dns.settimeout(0.2)
        self._is_closed = False
        self._thread = threading.Thread(target=self._answer_queries)
        self._thread.start()

    def update(self, objects, pods):
        """Makes names, endpoints and filters match the objects and the pods."""
        names, endpoints = {}, []
        for (kind, name), service in objects.items():
            if kind != "Service":
                continue
            spec = service["spec"]
            chosen = [pod for pod in pods if selects({"matchLabels": spec["selector"]}, pod.labels)]
            if not spec.get("publishNotReadyAddresses"):
                chosen = [pod for pod in chosen if pod.is_ready and not pod.is_terminating]
            if spec.get("clusterIP") == "None":
                names[f"{name}.{DOMAIN}"] = [pod.address for pod in chosen]
                names |= {f"{pod.name}.{name}.{DOMAIN}": [pod.address] for pod in chosen}
            else:
                names[f"{name}.{DOMAIN}"] = [SERVICE]
                endpoints = [(pod.address, port["port"]) for pod in chosen for port in spec["ports"]]
        policies = [one["spec"] for (kind, _), one in objects.items() if kind == "NetworkPolicy"]
        for pod in pods:
            self._load(pod.namespace, self._balancer(endpoints) + self._filter(pod, policies, pods))
        self._load(self.network.hub, self._balancer(endpoints))
        self._names = names

    @staticmethod
    def _balancer(endpoints):
        """Returns a chain that sends each new connection to a random endpoint, as kube-proxy does."""
        rules = [
            f"ip daddr {SERVICE} tcp dport {port} numgen random mod {len(endpoints) - at} 0 dnat to {address}"
            for at, (address, port) in enumerate(endpoints)
        ]
        return "\n".join(["chain services { type nat hook output priority -100;", *rules, "}\n"])

    @staticmethod
    def _filter(pod, policies, pods):
        rules = [rule for one in policies if selects(one["podSelector"], pod.labels) for rule in one["ingress"]]
        if not rules:
            return ""
        neighbours = {one.address: one.labels for one in pods} | {APPLICATION: {"app": "web"}}
        lines = ["ct state established,related accept", "iif lo accept", f"ip saddr {HOST} accept"]
        for rule in rules:
            lines += [
                f"ip saddr {address} {port['protocol'].lower()} dport {port['port']} accept"
                for address, labels in neighbours.items()
                if any(selects(peer["podSelector"], labels) for peer in rule["from"])
                for port in rule["ports"]
            ]
        return "\n".join(["chain policies { type filter hook input priority 0; policy drop;", *lines, "}\n"])

    def _load(self, namespace, chains):
        if self._tables.get(namespace) != chains:
            self._tables[namespace] = chains
            script = f"add table ip pods\nflush table ip pods\ntable ip pods {{\n{chains}}}\n"
            self._run(namespace, "nft", "-f", "-", input=script)

    @staticmethod
    def _run(namespace, *words, **options):
        subprocess.run(["nsenter", f"--net=/run/netns/{namespace}", *words], text=True, check=True, **options)

    def _answer_queries(self):
        while not self._is_closed:
            try:
                query, sender = self._dns.recvfrom(512)
            except TimeoutError:
                continue
            labels, at = [], 12
            while length := query[at]:
                labels.append(query[at + 1 : at + 1 + length].decode())
                at += 1 + length
            known = self._names.get(".".join(labels))
            addresses = known if known and query[at + 1 : at + 3] == b"\0\1" else []
            header = query[:2] + struct.pack(">5H", 0x8580 if known else 0x8583, 1, len(addresses), 0, 0)
            records = [struct.pack(">HHHIH", 0xC00C, 1, 1, 5, 4) + socket.inet_aton(one) for one in addresses]
            self._dns.sendto(header + query[12 : at + 5] + b"".join(records), sender)

    def close(self):
        self._is_closed = True
        self._thread.join()
        self._dns.close()
