"""Helpers for all black-box suites: starting a server, raw connections to it, reading its memory."""
