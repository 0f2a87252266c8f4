"""The fixture `recommended` has the setup of `kiln init`."""

from blackbox.cluster import KEEP
from blackbox.waiting import wait_until
from test_backups import SESSIONS, fill, missing


def test_the_setup_has_tls_logins_guests_and_memory_files(recommended):
    with recommended(1, *KEEP) as cluster:
        near, owner = cluster.add_near_node(), cluster.nodes[0]
        settings = owner.statistics("settings")
        assert settings["ssl_enabled"] == "yes" and settings["auth_enabled_ascii"].endswith("/users")
        assert [member["name"] for member in owner.verb("members")["members"]] == ["n0"]
        fill(near, SESSIONS)
        cluster.crash(0)
        wait_until(lambda: missing(near, SESSIONS) == [], "the memory file has kept the items", 60)
        cluster.power_off(0)
        cluster.restart(0)
        cluster.await_ring(1)
        assert missing(cluster.nodes[0], SESSIONS) == SESSIONS
