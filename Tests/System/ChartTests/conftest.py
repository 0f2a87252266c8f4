"""Fixtures of the chart's tests."""

from chart_fixtures import image_fixture, kubernetes_fixture  # noqa: F401
