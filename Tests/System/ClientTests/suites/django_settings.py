"""Settings for Django's own tests: both of its memcached backends and Kiln's, on the server under test."""

LOCATION = "127.0.0.1:11211"
CACHES = {
    "default": {"BACKEND": "django.core.cache.backends.memcached.PyMemcacheCache", "LOCATION": LOCATION},
    "pylibmc": {"BACKEND": "django.core.cache.backends.memcached.PyLibMCCache", "LOCATION": LOCATION},
    "near": {
        "BACKEND": "kiln_near.django.NearCache",
        "LOCATION": LOCATION,
        "OPTIONS": {"path": "/tmp/kiln-near.sock"},
    },
}
DATABASES = {"default": {"ENGINE": "django.db.backends.sqlite3"}, "other": {"ENGINE": "django.db.backends.sqlite3"}}
SECRET_KEY = "of tests"
PASSWORD_HASHERS = ["django.contrib.auth.hashers.MD5PasswordHasher"]
DEFAULT_AUTO_FIELD = "django.db.models.AutoField"
USE_TZ = False
