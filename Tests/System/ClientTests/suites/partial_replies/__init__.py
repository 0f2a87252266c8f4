"""Tests how client libraries handle a reply whose first bytes arrive early (`--partial-replies`).

A library is safe if it reports no result before the reply is complete, and if later commands get their own replies.
"""
