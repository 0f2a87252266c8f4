"""A Django site with NearCache under real application servers."""

import contextlib
import http.client
import json
import os
import signal
import socket
import subprocess
import sys
import sysconfig
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from django.core.cache.backends.memcached import PyMemcacheCache

from blackbox.waiting import wait_until

USERS, TURNS = 6, 12
GUNICORN = f"{sys.executable} -m gunicorn near_site:wsgi --bind fd://{{socket}} --workers 2 --no-control-socket"
UWSGI = "uwsgi_python3 --module near_site:wsgi --http-socket fd://{socket} --master --processes 3 --need-app"
SERVERS = {
    "uwsgi": UWSGI,
    "uwsgi-threads": f"{UWSGI} --threads 3",
    "gunicorn-sync": f"{GUNICORN} --preload",
    "gunicorn-gevent": f"{GUNICORN} --worker-class gevent",
    "gunicorn-eventlet": f"{GUNICORN} --worker-class eventlet",
    "uvicorn": f"{sys.executable} -m uvicorn near_site:asgi --fd {{socket}} --lifespan off --no-access-log",
}


@contextlib.contextmanager
def running_site(command, environment, log):
    """Starts an application server, and yields a function that fetches a page from it."""
    with socket.create_server(("127.0.0.1", 0)) as listener, log.open("wb") as output:
        port = listener.getsockname()[1]
        process = subprocess.Popen(
            command.format(socket=listener.fileno()).split(),
            env=environment,
            pass_fds=[listener.fileno()],
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=output,
            start_new_session=True,
        )

    def fetch(page):
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port, timeout=30)) as connection:
            connection.request("GET", page)
            response = connection.getresponse()
            assert response.status == 200
            return json.load(response)

    try:
        yield fetch
    finally:
        os.killpg(process.pid, signal.SIGKILL)
        process.wait()
        print(log.read_text())  # pytest shows it if the test fails.


@pytest.mark.parametrize("name", SERVERS)
def test_a_site_has_no_errors_and_no_wrong_values(site_packages, owner, near, tmp_path, name):
    # Debian's uWSGI embeds the system's Python, which must find Django in this environment.
    folders = (Path(__file__).parent, site_packages, sysconfig.get_path("purelib"))
    environment = {
        **os.environ,
        "PYTHONPATH": os.pathsep.join(map(str, folders)),
        "KILN_NEAR": str(near.path),
        "SITE_LOCATION": owner.name,
    }
    editor = PyMemcacheCache(owner.name, {})
    editor.set("banner", "first")
    owner.verb("hotkeys pin :1:banner copies=1")

    def browse(user):
        for turn in range(TURNS):
            assert fetch(f"/visit/{user}/{turn}") == {
                "previous": [user, turn - 1] if turn else None,
                "visits": turn + 1,
                "parts": {f"b:{user}": f"b {user} {turn}"},
            }

    with running_site(SERVERS[name], environment, tmp_path / "log") as fetch, ThreadPoolExecutor(USERS) as threads:
        # Only a worker's first request could use an inherited connection, so these are long and overlap.
        starts = range(0, 1000 * USERS, 1000)
        for start, page in zip(starts, threads.map(fetch, [f"/count/{start}" for start in starts]), strict=True):
            assert page["counts"] == list(range(start + 1, start + 201))
        list(threads.map(browse, [f"{name}-{number}" for number in range(USERS)]))
        wait_until(lambda: fetch("/banner") == {"text": "first", "is_shared": True}, "a read of shared memory", 60)
        editor.set("banner", "second")
        pages = ["/banner", "/async-banner" if name == "uvicorn" else "/banner"] * USERS
        assert {page["text"] for page in threads.map(fetch, pages)} == {"second"}
    editor.close()
    assert "Traceback" not in (tmp_path / "log").read_text()
