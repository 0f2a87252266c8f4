"""The parts of Scenarios/pages.py, which replays the cache calls of real pages over a delayed network."""
