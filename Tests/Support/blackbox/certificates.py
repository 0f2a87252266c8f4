"""Authorities and certificates for a test, made by openssl."""

import ssl
import subprocess
from pathlib import Path


def openssl(*arguments: str) -> None:
    done = subprocess.run(["openssl", *arguments], capture_output=True, text=True, timeout=30, check=False)
    assert done.returncode == 0, done.stderr


def tls_options(identity: tuple[Path, Path]) -> tuple[str, ...]:
    """Has a server speak TLS by this certificate and key, in words that memcached knows as well."""
    return ("-Z", "-o", f"ssl_chain_cert={identity[0]},ssl_key={identity[1]}")


class Authority:
    """Signs certificates, and makes the files that both sides need."""

    def __init__(self, folder: Path, name: str = "authority"):
        self.folder = folder
        self.certificate = folder / f"{name}.pem"
        self._key = folder / f"{name}.key"
        self._make_key(self._key)
        openssl(
            *("req", "-x509", "-new", "-key", str(self._key), "-out", str(self.certificate)),
            *("-subj", f"/CN={name}", "-days", "2"),
        )

    def sign(
        self, name: str, names: str = "IP:127.0.0.1,DNS:localhost", days: int = 2
    ) -> tuple[Path, Path]:
        """A certificate and its key; with -1 days one that has expired."""
        key, request, certificate = (self.folder / f"{name}.{end}" for end in ("key", "csr", "pem"))
        extensions = self.folder / "extensions"
        extensions.write_text(f"subjectAltName={names}\n")
        self._make_key(key)
        openssl("req", "-new", "-key", str(key), "-out", str(request), "-subj", f"/CN={name}")
        openssl(
            *("x509", "-req", "-in", str(request), "-out", str(certificate), "-days", str(days)),
            *("-CA", str(self.certificate), "-CAkey", str(self._key), "-CAcreateserial", "-extfile", str(extensions)),
        )
        return certificate, key

    def context(self, identity: tuple[Path, Path] | None = None) -> ssl.SSLContext:
        """Returns a client's context that trusts this authority's servers."""
        context = ssl.create_default_context(cafile=str(self.certificate))
        if identity:
            context.load_cert_chain(*map(str, identity))
        return context

    @staticmethod
    def _make_key(path: Path) -> None:
        openssl("ecparam", "-name", "prime256v1", "-genkey", "-noout", "-out", str(path))
        path.chmod(0o600)
