"""An expired certificate gets a warning, and blocks neither a check nor a start."""

import ssl

import pytest

from blackbox.certificates import tls_options
from blackbox.cluster import run_kiln
from blackbox.guests import write_secret
from blackbox.servers import Server

SETTINGS = {
    "tls-cert": "",
    "peer-tls-cert": "node-name = n1\ndata-dir = {folder}/data\ncluster-key-file = {folder}/key\npeer-tls-ca = {ca}\n",
    "client-cert": "servers = 127.0.0.1:1\nca-file = {ca}\n",
}


@pytest.mark.parametrize("days", [2, -1])
@pytest.mark.parametrize("option", SETTINGS)
def test_the_check_warns(authority, tmp_path, option, days):
    both = write_secret(tmp_path / "n1.pem", "".join(file.read_text() for file in authority.sign("n1", "DNS:n1", days)))
    write_secret(tmp_path / "key", "5a" * 32)
    settings = tmp_path / "kiln.conf"
    settings.write_text(f"{option} = {both}\n" + SETTINGS[option].format(folder=tmp_path, ca=authority.certificate))
    done = run_kiln("config", "check", str(settings))
    assert done.returncode == 0, done.stderr
    assert (f"warning: --{option} {both} has expired" in done.stderr) == (days < 0)


def test_a_starting_node_warns(authority):
    trusting = authority.context()
    trusting.check_hostname, trusting.verify_mode = False, ssl.CERT_NONE
    with Server("kiln", *tls_options(authority.sign("expired", days=-1)), context=trusting) as node:
        assert "has expired" in node.log()
