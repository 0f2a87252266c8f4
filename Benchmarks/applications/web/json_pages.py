"""Turns functions into a WSGI application whose pages are reports in JSON."""

import json
from collections.abc import Callable, Iterable
from typing import Any
from urllib.parse import parse_qsl
from wsgiref.types import StartResponse, WSGIApplication, WSGIEnvironment

Report = dict[str, Any]


def serve(*views: Callable[[dict[str, str]], Report], errors: list[Report]) -> WSGIApplication:
    """Serves each view at its name. A report gets the client errors of its page, and fails if it has a `failure`."""
    by_path = {f"/{view.__name__}": view for view in views}

    def application(environment: WSGIEnvironment, start_response: StartResponse) -> Iterable[bytes]:
        errors.clear()
        report = by_path[environment["PATH_INFO"]](dict(parse_qsl(environment["QUERY_STRING"])))
        start_response("500 Internal Server Error" if "failure" in report else "200 OK", [])
        return [json.dumps({**report, "errors": errors}).encode()]

    return application
