"""Runs real applications on Kiln and on memcached while servers fail. Benchmarks/README.md describes the method."""
