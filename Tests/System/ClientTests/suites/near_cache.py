"""Django's own tests of its memcached backends, for the one that reads a node's memory: `runtests.py` finds them as a copy."""

from cache.tests import BaseMemcachedTests, caches_setting_for_tests, configured_caches, memcached_excluded_caches
from django.test import TestCase, override_settings
from pymemcache.exceptions import MemcacheClientError

PARAMS = configured_caches["kiln_near.django.NearCache"]


@override_settings(CACHES=caches_setting_for_tests(base=PARAMS, exclude=memcached_excluded_caches))
class NearCacheTests(BaseMemcachedTests, TestCase):
    base_params = PARAMS
    incr_decr_type_error = MemcacheClientError
