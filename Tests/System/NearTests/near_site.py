"""A Django site with NearCache, which test_near_sites.py runs under application servers."""

import os

import django
from django.conf import settings
from django.core.asgi import get_asgi_application
from django.core.cache import cache
from django.core.wsgi import get_wsgi_application
from django.http import HttpRequest, JsonResponse
from django.urls import path

settings.configure(
    SECRET_KEY="for tests",
    ALLOWED_HOSTS=["127.0.0.1"],
    ROOT_URLCONF=__name__,
    DEBUG_PROPAGATE_EXCEPTIONS=True,
    CACHES={"default": {"BACKEND": "kiln_near.django.NearCache", "LOCATION": os.environ["SITE_LOCATION"]}},
)
django.setup()

# Using the cache at import time gives forked workers an open connection, and makes ASGI requests
# share one backend, which Django closes after each of them.
cache.set("loaded", True)


def count(request: HttpRequest, start: int) -> JsonResponse:
    cache.set(f"count:{start}", start)
    return JsonResponse({"counts": [cache.incr(f"count:{start}") for _ in range(200)]})


def visit(request: HttpRequest, user: str, turn: int) -> JsonResponse:
    previous = cache.get(f"name:{user}")
    cache.set(f"name:{user}", [user, turn])
    cache.add(f"visits:{user}", 0)
    cache.set_many({f"{part}:{user}": f"{part} {user} {turn}" for part in "ab"})
    cache.delete(f"a:{user}")
    parts = cache.get_many([f"a:{user}", f"b:{user}"])
    return JsonResponse({"previous": previous, "visits": cache.incr(f"visits:{user}"), "parts": parts})


def banner(request: HttpRequest) -> JsonResponse:
    text = cache.get("banner")
    return JsonResponse({"text": text, "is_shared": cache._cache.read_near(":1:banner") == text})


async def async_banner(request: HttpRequest) -> JsonResponse:
    return JsonResponse({"text": await cache.aget("banner")})


urlpatterns = [
    path("count/<int:start>", count),
    path("visit/<user>/<int:turn>", visit),
    path("banner", banner),
    path("async-banner", async_banner),
]
wsgi = get_wsgi_application()
asgi = get_asgi_application()
