"""The programs of a near node have the rights and the prefix of its account, and no more."""

import signal
import time

import pytest

from blackbox import binary
from blackbox.guests import PASSWORD, PATIENCE_SECONDS, SecureCluster, ask, store, write_secret
from blackbox.waiting import wait_until

ACCOUNTS = {"shop": "prefix=shop:", "reader": "read,near", "writer": "read,write,near", "far": "read,write"}


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with SecureCluster(tmp_path_factory.mktemp("secure"), 1, ACCOUNTS, threads=2) as cluster:
        yield cluster
        assert cluster.live()


FORBIDDEN = {
    "shop": [
        *(b"get other", b"get shop:1 other", b"mg b3RoZXI= b v", b"set other 0 0 1\r\nx", b"delete other"),
        *(b"ml other", b"kiln flush oth*", b"flush_all 100", b"kiln members", b"kiln why other", b"kiln usage oth"),
    ],
    "reader": [b"set k 0 0 1\r\nx", b"touch k 1", b"gat 1 k", b"mg k N30", b"md k", b"flush_all", b"ml k"],
    "writer": [b"delete k", b"md k", b"kiln flush k*", b"kiln hotkeys", b"kiln drain n0"],
}


@pytest.mark.parametrize("account", FORBIDDEN)
def test_it_refuses_what_the_owner_refuses_a_client(cluster, account):
    with cluster.guest(account) as guest:
        guest.hold(cluster.nodes[0], f"{account}:1", b"1")
        for command in FORBIDDEN[account]:
            with cluster.log_in(account) as direct:
                assert direct.ask_line(command + b"\r\n").startswith(b"CLIENT_ERROR"), command
            assert ask(guest, command).startswith(b"CLIENT_ERROR"), command
        with guest.connect() as connection:
            assert binary.ask(connection, binary.request(binary.DELETE, b"other")).status == 0x20
        assert guest.count("owed_deletes") == 0


def test_flush_all_removes_only_the_accounts_keys(cluster):
    with cluster.guest("shop") as guest:
        store(cluster.nodes[0], "other", b"1")
        guest.hold(guest, "shop:flushed", b"1")
        assert ask(guest, b"flush_all") == b"OK"
        assert (guest.copy("shop:flushed"), guest.get("shop:flushed")) == (None, None)
        wait_until(lambda: ask(cluster.nodes[0], b"mg other") == b"HD", "the other key is still there")


def test_without_the_right_near_it_only_forwards(cluster):
    store(cluster.nodes[0], "forwarded", b"1")
    with cluster.guest("far") as guest:
        for _ in range(20):
            wait_until(lambda: guest.get("forwarded") == b"1", guest.log)
            assert guest.copy("forwarded") is None
        assert guest.count("copy_reads") == 0
        guest.await_log("right near")
        wait_until(lambda: "right near" in str(guest.verb("status")), "the status says why", PATIENCE_SECONDS)


def test_an_administrators_account_changes_the_cluster(cluster):
    with cluster.guest("root") as guest:
        guest.verb("hotkeys pin chosen copies=1")


@pytest.mark.parametrize("terms", [None, "prefix=else:", "read", "write,near"], ids=str)
def test_copies_end_when_the_account_loses_them(cluster, timing, terms):
    cluster.set_accounts({**ACCOUNTS, "leaver": ""})
    with cluster.guest("leaver") as guest:
        guest.hold(cluster.nodes[0], guest.name, b"1")
        began = time.monotonic()
        cluster.set_accounts({**ACCOUNTS, **({"leaver": terms} if terms else {})})
        wait_until(lambda: guest.copy(guest.name) is None, "the copy ends")
        assert time.monotonic() - began < timing.pick(idle=2, loaded=60)
        if terms != "read":
            wait_until(lambda: ask(guest, b"mg " + guest.name.encode()) != b"HD", "reads fail")
        cluster.set_accounts({**ACCOUNTS, "leaver": ""})
        wait_until(lambda: ask(guest, b"mg " + guest.name.encode()) == b"HD", guest.log, PATIENCE_SECONDS)


def test_sighup_reads_a_corrected_password(tmp_path):
    own = write_secret(tmp_path / "mistyped", "open barley\n")
    with SecureCluster(tmp_path, 1, {}) as cluster, cluster.guest("root", "--password-file", own, waits=False) as guest:
        guest.await_log("refuses the account or its password")
        assert "serving on" not in guest.log() and "barley" not in guest.log()
        own.write_text(PASSWORD)
        guest.process.send_signal(signal.SIGHUP)
        guest.await_socket()
        guest.hold(guest, "key", b"1")


def test_a_client_certificate_is_presented_and_the_owners_restrictions_apply(tmp_path):
    flags = ("--tls-ca", str(tmp_path / "authority.pem"), "--tls-verify", "require", "-F")
    with SecureCluster(tmp_path, 1, {}, *flags) as cluster:
        both = write_secret(tmp_path / "both.pem", "".join(file.read_text() for file in cluster.authority.sign("web")))
        with cluster.guest("root", "--client-cert", both) as guest:
            guest.hold(guest, "key", b"1")
            assert ask(guest, b"flush_all").startswith(b"CLIENT_ERROR")


def test_the_status_warns_of_an_expiring_client_certificate(tmp_path):
    with SecureCluster(tmp_path, 1, {}) as cluster:
        files = cluster.authority.sign("web", days=1)
        both = write_secret(tmp_path / "both.pem", "".join(file.read_text() for file in files))
        with cluster.guest("root", "--client-cert", both, "--node-name", "web"):

            def status():
                return str(cluster.nodes[0].verb("status"))

            wait_until(lambda: "A certificate of web expires in 23 hours" in status(), status, PATIENCE_SECONDS)


def test_range_placement_hides_the_table_from_an_account_with_a_prefix(tmp_path):
    accounts = {**ACCOUNTS, "seer": "read,write,near,stats prefix=shop:"}
    with SecureCluster(tmp_path, 1, accounts, "--placement", "range") as cluster:
        with cluster.log_in("shop") as connection:
            assert b"the right stats" in connection.ask_line(b"kiln guest 23 requests %032d web\r\n" % 0)
        with cluster.guest("seer") as guest:
            guest.hold(guest, "shop:1", b"1")
