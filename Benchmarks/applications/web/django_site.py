"""A Django site that caches its articles and keeps its sessions in the cache. Each page is a report in JSON."""

import os
import sys
import time
import traceback

import django
from django.conf import settings
from django.core.cache import cache
from django.core.wsgi import get_wsgi_application
from django.db import models
from django.http import HttpRequest, JsonResponse
from django.urls import path
from pymemcache.client.base import Client
from pymemcache.exceptions import MemcacheError, MemcacheServerError, MemcacheUnexpectedCloseError

settings.configure(
    SECRET_KEY="only for this private network",
    ALLOWED_HOSTS=["127.0.0.1"],
    ROOT_URLCONF=__name__,
    MIDDLEWARE=["django.contrib.sessions.middleware.SessionMiddleware"],
    DATABASES={
        "default": {
            "ENGINE": "django.db.backends.sqlite3",
            "NAME": f"{os.environ['SITE_DIRECTORY']}/origin.sqlite",
            "OPTIONS": {"timeout": 20, "init_command": "PRAGMA synchronous = OFF"},
            "CONN_MAX_AGE": None,
        }
    },
    # These two settings are all that Django's manual asks for.
    CACHES={
        "default": {
            "BACKEND": os.environ.get("CACHE_BACKEND", "django.core.cache.backends.memcached.PyMemcacheCache"),
            "LOCATION": os.environ["CACHE_SERVERS"].split(","),
        }
    },
    SESSION_ENGINE="django.contrib.sessions.backends.cache",
)
django.setup()

#: Longer than a round, so that no article expires.
TTL_SECONDS = 3600


class Article(models.Model):  # type: ignore[misc]
    version = models.IntegerField()
    text = models.TextField()

    class Meta:
        app_label = "site"
        db_table = "article"


def key(number: object) -> str:
    return f"article:{number}"


def read(request: HttpRequest) -> JsonResponse:
    user = request.session.get("user")
    versions = []
    for number in request.GET["objects"].split(","):
        article = cache.get(key(number))
        if article is None:
            request.origin_reads = origin_reads(request) + 1
            article = Article.objects.values().get(id=number)
            cache.set(key(number), article, TTL_SECONDS)
        versions.append(article["version"])
    return JsonResponse({"user": user, "versions": versions, "origin_reads": origin_reads(request)})


def write(request: HttpRequest) -> JsonResponse:
    number = request.GET["object"]
    Article.objects.filter(id=number).update(version=request.GET["version"])
    if request.GET["command"] == "set":
        cache.set(key(number), Article.objects.values().get(id=number), TTL_SECONDS)
    else:
        cache.delete(key(number))
    return JsonResponse({})


def login(request: HttpRequest) -> JsonResponse:
    # django.contrib.auth.login makes the same calls.
    request.session.cycle_key()
    request.session["user"] = request.GET["user"]
    return JsonResponse({})


def warm(request: HttpRequest) -> JsonResponse:
    refused = cache.set_many({key(article["id"]): article for article in Article.objects.values()}, TTL_SECONDS)
    if refused:
        raise RuntimeError(f"{len(refused)} articles were not stored")
    return JsonResponse({})


def lesson(request: HttpRequest) -> JsonResponse:
    first, count = int(request.GET["first"]), int(request.GET["count"])
    cache.get_many([f"lesson{number}" for number in range(first, first + count)])
    return JsonResponse({})


def census(request: HttpRequest) -> JsonResponse:
    keys = [key(number) for number in range(int(request.GET["size"]))]
    found = cache.get_many(keys)
    return JsonResponse({"versions": [found[name]["version"] if name in found else None for name in keys]})


def origin_reads(request: HttpRequest) -> int:
    return getattr(request, "origin_reads", 0)


def reason_of(error: BaseException) -> str:
    """Returns the server's reply, or the name of the connection's failure."""
    if isinstance(error, MemcacheUnexpectedCloseError):
        return "connection closed"
    text = error.args[0].decode() if error.args and isinstance(error.args[0], bytes) else str(error)
    if isinstance(error, MemcacheError):
        return f"{'SERVER_ERROR' if isinstance(error, MemcacheServerError) else 'ERROR'} {text}"
    return f"{type(error).__name__}: {text}"


def address_of(client: Client) -> str:
    return client.server if isinstance(client.server, str) else "{}:{}".format(*client.server)


def report_failure(request: HttpRequest, exception: Exception | None = None) -> JsonResponse:
    """Reports the exception that failed a page. Only its traceback names the server and the command."""
    error = exception or sys.exception()
    assert error is not None
    calls = [
        {"server": address_of(client), "command": frame.f_code.co_name}
        for frame, _ in traceback.walk_tb(error.__traceback__)
        if isinstance(client := frame.f_locals.get("self"), Client)
    ]
    # pymemcache avoids a server after an OSError, but not after an error reply or an orderly close.
    details = {"reason": reason_of(error), "began": time.monotonic(), "gave_up": isinstance(error, OSError)}
    errors = [call | details for call in calls[:1]]
    report = {"failure": reason_of(error), "errors": errors, "origin_reads": origin_reads(request)}
    return JsonResponse(report, status=500)


handler400 = handler500 = report_failure
urlpatterns = [path(view.__name__, view) for view in (read, write, login, warm, lesson, census)]
application = get_wsgi_application()
