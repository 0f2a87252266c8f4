"""Servers for the suites: the same ports and paths for a cluster of Kiln and for memcached.

Suites have addresses written into them, so this runs in a network namespace of its own, where every port is free.
"""

import os
import secrets
import socket
import subprocess
from contextlib import ExitStack
from pathlib import Path

from blackbox import binary
from blackbox.certificates import Authority, tls_options
from blackbox.cluster import Cluster, Node
from blackbox.near import NearNode
from blackbox.servers import Server
from blackbox.wire import Connection

from .packages import Packages

PORT = 11211
TLS_PORT = 11212
#: Written into the tests of `limits`: two servers, one with logins, and one behind a Unix socket.
LIMITS_PORTS = (22122, 22123)
LIMITS_LOGIN_PORT = 22124
#: Where clients log in by SASL, which memcached does in the binary protocol alone.
SASL_PORT = 11213
SOCKET = Path("/tmp/limits.memcached.sock")
#: Where a node shares its memory with Django; memcached has none.
NEAR_SOCKET = Path("/tmp/kiln-near.sock")
LOGIN = "user:password"

#: What each of three servers has besides a port that nobody knows: a plain one, one with TLS, one with logins.
Options = tuple[str, ...]


class OwnOptions(Cluster):
    """Each node has options of its own."""

    def __init__(self, options: list[tuple[Options, dict]], key: Path):
        self._options = options
        super().__init__([1] * len(options), "--cluster-key-file", str(key))

    def launch(self, number: int, flags: list[str]) -> Node:
        own, how_to_connect = self._options[number]
        return Node(*flags, *own, **how_to_connect)


class SASLServer(Server):
    """memcached with logins by SASL: it answers no text."""

    def __init__(self) -> None:
        super().__init__("memcached", "-p", str(SASL_PORT), "-S", "-B", "binary")

    def _accepts(self) -> bool:
        try:
            with Connection(self.address) as connection:
                connection.send(binary.request(binary.VERSION))
                return binary.read(connection).status == 0
        except OSError:
            return False


class Target:
    """The running servers; a context. The ports of `limits` are open for that suite alone: another wants one closed."""

    def __init__(self, kind: str, folder: Path, packages: Packages, suite: str):
        self.kind = kind
        self._has_near_node = suite == "django"
        self._folder = folder
        self._packages = packages
        self.authority = Authority(folder)
        users = self._secret(folder / "users", LOGIN)
        self._key = self._secret(folder / "cluster.key", secrets.token_hex(32))
        plain: Options = ("-p", str(PORT))
        encrypted: Options = ("-p", str(TLS_PORT), *tls_options(self.authority.sign("server")))
        if suite == "limits":
            # Both at one node: the suite flushes through both without waiting, and writes through one.
            plain += tuple(word for port in LIMITS_PORTS for word in ("-l", f"127.0.0.1:{port}"))
        guarded: Options = ("-p", str(LIMITS_LOGIN_PORT), "-Y", str(users))
        if kind == "kiln":
            guarded += ("-l", f"127.0.0.1:{SASL_PORT}")
        self._options: list[tuple[Options, dict]] = [
            (plain, {}),
            (encrypted, {"context": self.authority.context()}),
            (guarded, {"login": LOGIN.replace(":", " ").encode()}),
        ]
        if self._has_near_node:
            # A near node connects to all owners in one way, and Django uses neither TLS nor a login.
            self._options[1:] = [((), {})] * 2
        self._stack = ExitStack()

    def __enter__(self) -> "Target":
        SOCKET.unlink(missing_ok=True)
        with ExitStack() as stack:
            if self.kind == "memcached":
                for flags, options in self._options:
                    stack.enter_context(Server("memcached", *flags, **options))
                self._make_sasl_accounts()
                stack.enter_context(SASLServer())
            else:
                cluster = stack.enter_context(OwnOptions(self._options, self._key))
                if self._has_near_node:
                    stack.enter_context(NearNode(cluster.nodes[0].name, NEAR_SOCKET))
            # It is limits' own, to which no other server belongs.
            stack.enter_context(Server(self.kind, unix_socket=SOCKET))
            self._stack = stack.pop_all()
        return self

    def _make_sasl_accounts(self) -> None:
        """Lets the system's SASL library find the account; what starts from here on inherits where."""
        accounts = self._folder / "sasldb"
        lines = ("mech_list: plain", "pwcheck_method: auxprop", "auxprop_plugin: sasldb", f"sasldb_path: {accounts}")
        (self._folder / "memcached.conf").write_text("\n".join(lines) + "\n")
        os.environ["SASL_CONF_PATH"] = str(self._folder)
        os.environ["SASL_PATH"] = self._packages.sasl_path()
        user, password = LOGIN.split(":")
        tool = self._packages.find("usr/sbin/saslpasswd2")
        command = [tool, "-p", "-c", "-f", accounts, "-a", "memcached", "-u", socket.gethostname(), user]
        subprocess.run(command, input=password, text=True, check=True)

    @staticmethod
    def _secret(path: Path, text: str) -> Path:
        path.write_text(text + "\n")
        path.chmod(0o600)
        return path

    def __exit__(self, *_: object) -> None:
        self._stack.close()
