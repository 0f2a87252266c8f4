"""Certificates and keys as people, mail programs and Windows save them."""

from collections.abc import Callable
from pathlib import Path

import pytest

from blackbox.certificates import Authority
from blackbox.servers import Server

FORMS: dict[str, Callable[[str], bytes]] = {
    "mark": lambda text: text.encode("utf-8-sig"),
    "utf-16": lambda text: text.replace("\n", "\r\n").encode("utf-16"),
    "windows": lambda text: text.replace("\n", "\r\n").encode(),
    "old mac": lambda text: text.replace("\n", "\r").encode(),
    "blanks": lambda text: "".join(f"  {line} \n\n" for line in text.splitlines()).encode(),
    "joined with marks": lambda text: text.replace("-----BEGIN", "\ufeff-----BEGIN").encode(),
    "text before it": lambda text: f"friendlyName: Müller\n{text}".rstrip("\n").encode(),
}


@pytest.mark.parametrize("form", FORMS)
def test_each_form_is_the_same_certificate(tmp_path: Path, form: str) -> None:
    """OpenSSL skips a certificate whose first line has anything before it, and takes the next one."""
    authority, other = Authority(tmp_path), Authority(tmp_path, "other")
    certificate, key = authority.sign("node")
    client = authority.sign("client")
    chain, trusted = tmp_path / "chain.pem", tmp_path / "trusted.pem"
    chain.write_bytes(FORMS[form](certificate.read_text() + authority.certificate.read_text()))
    trusted.write_bytes(FORMS[form](authority.certificate.read_text() + other.certificate.read_text()))
    key.write_bytes(FORMS[form](key.read_text()))
    flags = ("-t", "1", "--tls-cert", str(chain), "--tls-key", str(key), "--tls-ca", str(trusted))
    with Server("kiln", *flags, context=authority.context(client)) as server, server.connect() as connection:
        assert connection.ask_line(b"mn\r\n") == b"MN"
