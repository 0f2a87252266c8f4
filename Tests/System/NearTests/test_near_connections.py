"""The Python client's connections: forks, threads, pymemcache's options and large batches."""

import ctypes
import os
import select
import socket
import ssl
import subprocess
import sys
import threading
import zipfile
from concurrent.futures import ThreadPoolExecutor

import pytest
from pymemcache import serde
from pymemcache.client.base import KeepaliveOpts, PooledClient
from pymemcache.exceptions import MemcacheIllegalInputError, MemcacheServerError

from blackbox.certificates import tls_options
from blackbox.servers import REPOSITORY, Server
from blackbox.waiting import wait_until
from near_tools import ToyNode


@pytest.fixture(scope="module")
def path(tmp_path_factory):
    path = tmp_path_factory.mktemp("connections") / "node.sock"
    with Server("kiln", "-m", "64", "-t", "1", unix_socket=path):
        yield path


@pytest.fixture
def connect(package, path):
    from kiln_near import Client

    return lambda *servers, **options: Client(path, servers, **{"timeout": 20, **options})


class RecordingSockets:
    """A `socket_module` that keeps the sockets it creates."""

    def __init__(self):
        self.created = []

    def __getattr__(self, name):
        return getattr(socket, name)

    def socket(self, *arguments):
        self.created.append(socket.socket(*arguments))
        return self.created[-1]


class Gate:
    """A deserializer that holds a read, and so its connection, until the test lets it continue."""

    def __init__(self):
        self.reached, self.opened = threading.Event(), threading.Event()

    def __call__(self, key, value, flags):
        self.reached.set()
        assert self.opened.wait(20)
        return value


def test_a_fork_without_pythons_hooks_gets_its_own_connection(connect):
    sockets = RecordingSockets()
    client = connect(socket_module=sockets)
    client.set("forks", b"0")
    child = ctypes.PyDLL(None).fork()
    if child == 0:
        try:
            os._exit(0 if client.incr("forks", 1) == 1 and len(sockets.created) == 2 else 1)
        finally:
            os._exit(2)
    assert os.waitpid(child, 0)[1] == 0
    assert client.incr("forks", 1) == 2 and len(sockets.created) == 1


def test_commands_need_no_select_poll(connect, monkeypatch):
    monkeypatch.delattr(select, "poll")
    client = connect()
    assert client.set("k", b"1") and client.delete("k") and client.get("k") is None


def test_close_lets_a_command_in_flight_finish(connect):
    sockets, gate = RecordingSockets(), Gate()
    client = connect(socket_module=sockets, deserializer=gate)
    values = {"first": b"1", "second": b"2" * 100_000}
    client.set_many(values)
    with ThreadPoolExecutor() as threads:
        read = threads.submit(client.get_many, values)
        assert gate.reached.wait(20)
        client.close()
        gate.opened.set()
        assert read.result() == values
    assert [one.fileno() for one in sockets.created] == [-1]


def test_an_interrupted_command_does_not_leave_its_reply_to_the_next(connect):
    class Interrupt(BaseException):
        """Like gevent.Timeout, this is not an Exception."""

    def deserialize(key, value, flags):
        if key == "first":
            raise Interrupt
        return value

    sockets = RecordingSockets()
    client = connect(deserializer=deserialize, socket_module=sockets, max_pool_size=1)
    client.set_many({"first": b"1", "second": b"2"})
    with pytest.raises(Interrupt):
        client.get("first")
    assert sockets.created[0].fileno() == -1 and client.get("second") == b"2"


def test_the_pool_options_apply(connect):
    gate, locks = Gate(), []

    def make_lock():
        locks.append(threading.Lock())
        return locks[-1]

    client = connect(deserializer=gate, max_pool_size=1, lock_generator=make_lock)
    client.set("k", b"1")
    with ThreadPoolExecutor() as threads:
        read = threads.submit(client.get, "k")
        assert gate.reached.wait(20)
        with pytest.raises(RuntimeError, match="Too many"):
            client.version()
        gate.opened.set()
        assert read.result() == b"1" and len(locks) == 1
    sockets = RecordingSockets()
    client = connect(socket_module=sockets, pool_idle_timeout=1e-9)
    assert client.version() and client.version() and len(sockets.created) == 2


def test_tcp_options_do_not_disable_the_unix_socket(connect):
    client = connect(socket_keepalive=KeepaliveOpts(), no_delay=True, connect_timeout=20)
    assert client.set("keepalive", b"1") and connect().get("keepalive") == b"1"


def test_a_tls_connection_is_reused_until_the_server_closes_it(package, tmp_path, start_server, authority, identity):
    from kiln_near import Client

    sockets, context = RecordingSockets(), ssl.create_default_context(cafile=authority.certificate)
    server = start_server("-t", "1", *tls_options(identity), context=context)
    options = {"tls_context": context, "socket_module": sockets, "timeout": 20}
    client = Client(tmp_path / "absent.sock", [server.address], **options)
    assert client.set("k", b"1") and client.get("k") == b"1"
    assert [one.family for one in sockets.created].count(socket.AF_INET) == 1
    server.stop()
    # The client notices before it sends the write, and tries a new connection.
    with pytest.raises(ConnectionRefusedError):
        client.set("k", b"2")


def test_every_method_of_pymemcache_exists_and_takes_positional_arguments(connect):
    client = connect(encoding="utf-8", key_prefix="p:")
    names = {name for name in vars(PooledClient) if not name.startswith("_")} - {"client_class"}
    assert [name for name in names if not hasattr(client, name)] == []
    assert client.set("k", "grüße", 0, True, 7) and client.set_many({"l": "grüße"}, 0, True, 7) == []
    assert client.get_many(iter("kl")) == dict.fromkeys("kl", "grüße".encode())
    assert client.raw_command("mg p:l f") == b"HD f7" and client.check_key("k") == b"p:k"
    assert client.delete("k", True) and client.gets("k", "value", "cas") == ("value", "cas")
    with pytest.raises(TypeError):
        connect(no_such_option=1)


def test_a_wrapped_deserializer_also_applies_to_shared_memory(package, tmp_path, region):
    from kiln_near import Client

    region.put(b"k", b"1")
    with ToyNode(tmp_path / "near.sock", region):
        client = Client(tmp_path / "near.sock", serde=serde.LegacyWrappingSerde(None, lambda _, value, __: int(value)))
        wait_until(lambda: client.is_near, "the client attaches")
        assert client.get("k") == 1


def test_a_path_may_be_relative_or_a_tcp_address(package, path, clean_server, monkeypatch):
    from kiln_near import Client

    monkeypatch.chdir(path.parent)
    for address in (path.name, f"unix:{path}", clean_server.name, clean_server.address):
        assert Client(address, timeout=20).set("k", b"1")


def test_very_large_batches_do_not_deadlock(connect):
    client = connect()
    values = {f"batch:{number}": b"%d" % number for number in range(60_000)}
    assert client.set_many(values) == []
    assert client.get_many(values) == values
    assert len(client.gets_many(list(values)[:1001])) == 1001
    assert client.delete_many(values) and client.get_many(list(values)[::100]) == {}


def test_a_rejected_value_does_not_stop_the_rest_of_a_batch(connect):
    values = {"huge": b"x" * (2 << 20)} | {f"rest:{number}": b"new" for number in range(600)}
    with pytest.raises(MemcacheServerError, match="too large"):
        connect().set_many(values)
    assert len(connect().get_many(values)) == 600
    assert connect(ignore_exc=True).set_many(values) == ["huge"]
    with pytest.raises(MemcacheIllegalInputError):
        connect().set_many({"rest:0": b"newer", "a b": b""})
    assert connect().get("rest:0") == b"new"


def test_the_wheel_does_not_depend_on_the_python_that_builds_it(tmp_path):
    # These are the two changes in the headers of Python 3.12 and 3.13 that ignore Py_LIMITED_API.
    (tmp_path / "Python.h").write_text(
        "#undef PY_SSIZE_T_CLEAN\n#include_next <Python.h>\n"
        "#undef Py_RETURN_NONE\n#define Py_RETURN_NONE return Py_None\n"
    )
    environment = {**os.environ, "PYTHONPATH": "", "CFLAGS": f"-I{tmp_path}"}
    subprocess.run([REPOSITORY / "scripts/wheel", tmp_path], check=True, timeout=120, env=environment)
    zipfile.ZipFile(next(tmp_path.glob("*.whl"))).extractall(tmp_path)
    program = """
import gc, sys, kiln_near
def count_after_1000_clients():
    for _ in range(1000):
        kiln_near.Client("./absent.sock")._restrict_to(0)
    gc.collect()
    return sys.getrefcount(None)
assert abs(count_after_1000_clients() - count_after_1000_clients()) < 100
"""
    subprocess.run([sys.executable, "-c", program], cwd=tmp_path, check=True, timeout=60)
