"""Runs test suites that come with memcached's clients through a cluster and on memcached: `scripts/client-suites`."""
