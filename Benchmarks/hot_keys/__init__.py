"""Hot keys of every kind behind near nodes, for Scenarios/pool.py."""
