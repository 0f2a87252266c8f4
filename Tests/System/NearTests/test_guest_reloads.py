"""A near node reports the true effect of a reload or a restart."""

import json
import signal

from blackbox.certificates import Authority
from blackbox.cluster import Cluster, run_kiln
from blackbox.guests import PASSWORD, PATIENCE_SECONDS, Guest, SecureCluster, ask, write_secret
from blackbox.restarting import restart
from blackbox.servers import kiln_binary
from blackbox.waiting import wait_until


def test_sighup_reads_its_settings_file(tmp_path):
    settings = tmp_path / "near.conf"
    settings.write_text("weight = 0\n")
    with Cluster([1]) as cluster, Guest(cluster.nodes[0].name, "--config", settings) as guest:
        rows = json.loads(run_kiln("config", "running", "--server", str(guest.path), "-o", "json").stdout)["settings"]
        assert [row["source"] for row in rows if row["name"] == "threads"] == ["default"]
        settings.write_text("disable-flush-all = true\nthreads = 2\n")
        guest.process.send_signal(signal.SIGHUP)
        guest.await_log("reload")
        assert '"changed":"disable-flush-all"' in guest.log()
        assert '"needs_restart":"threads"' in guest.log()
        wait_until(lambda: ask(guest, b"flush_all").startswith(b"CLIENT_ERROR"), guest.log)


def test_it_names_a_wrong_password_while_its_links_are_still_open(tmp_path):
    own = write_secret(tmp_path / "own", PASSWORD)
    cause = "refuses the account or its password"
    with SecureCluster(tmp_path, 1, {}) as cluster, cluster.guest("root", "--password-file", own) as guest:
        guest.hold(guest, "key", b"1")
        own.write_text("open barley")
        assert ask(guest, b"refresh_certs") == b"OK"

        def is_named():
            done = run_kiln("status", "--server", str(guest.path), "-o", "json")
            return cause in done.stdout + done.stderr and cause in guest.log()

        wait_until(is_named, guest.log, PATIENCE_SECONDS)


def test_its_slow_restart_is_no_crash(tmp_path):
    program = tmp_path / "kiln"
    program.symlink_to(kiln_binary().resolve())
    wrapper = ("sh", "-c", 'shift; exec "$0" "$@"', str(program))
    with Cluster([1]) as cluster, Guest(cluster.nodes[0].name, wrapper=wrapper) as guest:
        program.unlink()
        program.write_text(f'#!/bin/bash\n[ -z "$_KILN_HANDOVER" ] || sleep 2\nexec "{kiln_binary()}" "$@"\n')
        program.chmod(0o755)
        report = restart(str(guest.path))
        assert report["pause_ms"] >= 2000
        assert not report.get("late") and "as a crash" not in guest.log()


def test_it_names_a_space_after_a_refused_password(tmp_path):
    own = write_secret(tmp_path / "own", PASSWORD + " \n")
    with SecureCluster(tmp_path, 1, {}) as cluster, cluster.guest("root", "--password-file", own, waits=False) as guest:
        guest.await_log("its password, which begins or ends with a space")


def test_a_rolling_restart_stops_at_the_first_node_that_near_nodes_distrust(tmp_path):
    with SecureCluster(tmp_path, 2, {}) as cluster, cluster.guest("root") as guest:
        other = Authority(tmp_path, "other")
        both = tmp_path / "both.pem"
        both.write_text(cluster.authority.certificate.read_text() + other.certificate.read_text())
        words = ["restart", "--all", "--force", "--server", cluster.nodes[0].name, "--ca-file", str(both)]
        words += ["--user", "root", "--password-file", str(cluster.password)]
        done = run_kiln(*words, timeout=PATIENCE_SECONDS)
        assert done.returncode == 0, done.stderr
        other.sign("server")
        done = run_kiln(*words, timeout=PATIENCE_SECONDS)
        assert done.returncode == 1 and "1 near node did not reconnect" in done.stderr and guest.name in done.stderr
        assert len(done.stdout.splitlines()) == 1
