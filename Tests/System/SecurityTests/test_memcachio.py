"""Another client, asynchronous and with meta commands, over TLS and with a password."""

import asyncio
from pathlib import Path

import memcachio
import pytest
from memcachio.errors import MemcachedError

from blackbox.certificates import Authority
from blackbox.servers import Server


def test_it_logs_in_over_tls(authority: Authority, identity: tuple[Path, Path], tmp_path: Path) -> None:
    users = tmp_path / "users"
    users.write_text("bob:secret\n")
    users.chmod(0o600)
    flags = ["--tls-cert", str(identity[0]), "--tls-key", str(identity[1]), "-Y", str(users)]

    async def run(password: str) -> None:
        client = memcachio.Client(
            memcachio.TCPEndpoint("127.0.0.1", server.address[1]),
            username="bob", password=password, ssl_context=authority.context(),
        )
        assert await client.set("k", "v" * 100_000)
        assert (await client.get("k"))[b"k"].value == b"v" * 100_000
        assert await client.delete("k")
        assert await client.get("k") == {}

    with Server("kiln", "-t", "1", *flags, context=authority.context(), login=b"bob secret") as server:
        asyncio.run(run("secret"))
        with pytest.raises((MemcachedError, OSError)):
            asyncio.run(run("wrong"))
