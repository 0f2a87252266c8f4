"""Fixtures and steps for the tests that run the chart's pods."""

import base64
import os
from contextlib import closing, contextmanager

import pytest

from blackbox import network
from blackbox.region import Client
from blackbox.waiting import wait_until
from image import Image
from one_machine import DEADLINE_SECONDS, Kubernetes


@pytest.fixture(scope="module", name="chart_image")
def image_fixture(tmp_path_factory):
    if reason := network.reason_to_skip():
        pytest.skip(reason)
    return Image(tmp_path_factory.mktemp("image"))


@pytest.fixture(name="kubernetes")
def kubernetes_fixture(chart_image, tmp_path):
    with closing(Kubernetes(chart_image, tmp_path)) as kubernetes:
        yield kubernetes


def secret(name, files):
    data = {key: base64.b64encode(content).decode() for key, content in files.items()}
    return {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name}, "data": data}


@contextmanager
def near_client(kubernetes, directory=None, login=b""):
    # A socket's path has at most 107 bytes, so it is named through a descriptor.
    folder = os.open(directory or kubernetes.host_path("machine-0", "/run/kiln/shop/kiln"), os.O_PATH)
    try:
        with Client(f"/proc/self/fd/{folder}/near.sock", login) as client:
            yield client
    finally:
        os.close(folder)


def read_from_shared_memory(client, region, key):
    """Reads a key so often that it becomes hot, and returns its value once that is in shared memory."""

    def read():
        replies = client.ask(f"get {key}\r\n".encode() * 200 + b"mn\r\n", b"MN\r\n")
        assert b"VALUE" in replies
        return region.get(key, reads=50)

    return wait_until(read, "the key is in shared memory", DEADLINE_SECONDS).value


def write(kubernetes, key, value):
    with kubernetes.connect() as connection:
        assert connection.set(key, value) == b"STORED"
