"""Asking a node's admin server."""

import http.client
import json

from blackbox.servers import Server


def get(node: Server, path: str, method: str = "GET", timeout: float = 10.0) -> tuple[int, dict[str, str], bytes]:
    """Status, headers with names in lower case, and body."""
    connection = http.client.HTTPConnection("127.0.0.1", node.http_port, timeout=timeout)
    try:
        connection.request(method, path)
        answer = connection.getresponse()
        return answer.status, {name.lower(): value for name, value in answer.getheaders()}, answer.read()
    finally:
        connection.close()


def api(node: Server, path: str) -> dict:
    """An answer of the JSON interface."""
    status, headers, body = get(node, f"/api/v1/{path}")
    if status == 503:  # Another node was late with its answer: a busy machine may do that, once.
        status, headers, body = get(node, f"/api/v1/{path}")
    assert status == 200, body
    assert headers["content-type"] == "application/json"
    return json.loads(body)


def metrics(node: Server) -> dict[str, float]:
    """Every sample, by its name and labels as they are written."""
    status, _, body = get(node, "/metrics")
    assert status == 200
    lines = [line for line in body.decode().splitlines() if not line.startswith("#")]
    samples = {name: float(value) for name, value in (line.rsplit(" ", 1) for line in lines)}
    assert len(samples) == len(lines), "a series comes twice"
    return samples
