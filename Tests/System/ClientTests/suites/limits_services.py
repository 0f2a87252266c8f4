"""A pytest plugin for the suite of `limits`, which wants Docker to start its servers: they are running."""

import pytest


class RunningServices:
    """The part of the plugin lovely-pytest-docker that the suite uses."""

    def start(self, name: str) -> None:
        if not name.startswith("memcached"):
            pytest.skip(f"{name} is no memcached")


@pytest.fixture(scope="session")
def docker_services() -> RunningServices:
    return RunningServices()
