"""The image in place of memcached's: the arguments of charts for it, word for word."""

import json
import os
import re
import signal
from pathlib import Path

import pytest

from blackbox.pausing import is_paused
from blackbox.waiting import wait_until
from image import Container, Image

#: What Loki's and Mimir's charts give a memcached container, an element of YAML a word.
LOKI = ["-m 8192", "--extended=modern,track_sizes", "-I 5m", "-c 16384", "-v", "-u 11211"]
MIMIR = ["-m 8192", "-o", "modern", "-I 5m", "-c 16384", "-v", "-u 11211"]

#: `stats settings` of memcached 1.6.45 with Loki's words; with Mimir's it has track_sizes=no.
REFERENCE = """
    maxbytes=8589934592 maxconns=16384 tcpport=11211 udpport=0 inter=NULL verbosity=1 oldest=0 evictions=on
    domain_socket=NULL umask=700 shutdown_command=no growth_factor=1.25 chunk_size=48 num_threads=4
    num_threads_per_udp=4 stat_key_prefix=: detail_enabled=no reqs_per_event=20 cas_enabled=yes tcp_backlog=1024
    binding_protocol=auto-negotiate auth_enabled_sasl=no auth_enabled_ascii=no item_size_max=5242880
    maxconns_fast=yes hashpower_init=0 slab_reassign=yes slab_automove=1 slab_automove_ratio=0.80
    slab_automove_window=10 slab_chunk_max=524288 lru_crawler=yes lru_crawler_sleep=100 lru_crawler_tocrawl=0
    tail_repair_time=0 flush_enabled=yes dump_enabled=yes hash_algorithm=murmur3 lru_maintainer_thread=yes
    lru_segmented=yes hot_lru_pct=20 warm_lru_pct=40 hot_max_factor=0.20 warm_max_factor=2.00 temp_lru=no
    temporary_ttl=61 idle_timeout=0 watcher_logbuf_size=262144 worker_logbuf_size=65536 read_buf_mem_limit=0
    track_sizes=yes inline_ascii_response=no ext_item_size=512 ext_item_age=4294967295 ext_low_ttl=0
    ext_recache_rate=2000 ext_wbuf_size=4194304 ext_compact_under=0 ext_drop_under=0 ext_max_sleep=1000000
    ext_max_frag=0.80 slab_automove_freeratio=0.010 ext_drop_unread=no ssl_enabled=no ssl_chain_cert=(null)
    ssl_key=(null) ssl_verify_mode=0 ssl_keyformat=1 ssl_ciphers=NULL ssl_ca_cert=NULL ssl_wbuf_size=16384
    ssl_session_cache=no ssl_kernel_tls=no ssl_min_version=tlsv1.2 num_napi_ids=0 memory_file=(null)
    client_flags_size=4
"""
#: Settings of both whose defaults differ: see docs/reference/protocol-deviations.md.
OWN = {
    "inter": "the image says that a node listens to all addresses",
    "num_threads": "as many as the machine has cores, at most 4",
    "reqs_per_event": "small turns would cut batches short",
    "hash_algorithm": "there is one",
    "worker_logbuf_size": "there is one size",
}


def statistics(container: Container, group: str, server: str = "127.0.0.1:11211") -> dict[str, str]:
    """`stats GROUP`, asked in the container."""

    def ask() -> str:
        assert container.process.poll() is None, container.process.stderr.read()
        done = container.run("/kiln", "stats", group, "--server", server, "-o", "json")
        return done.stdout if done.returncode == 0 else ""

    return {name: str(value) for name, value in json.loads(wait_until(ask, "the node answers"))["stats"].items()}


@pytest.mark.parametrize(("words", "tracks_sizes"), [(LOKI, "yes"), (MIMIR, "no")], ids=["Loki", "Mimir"])
def test_the_arguments_of_charts_give_memcacheds_settings(image: Image, words: list[str], tracks_sizes: str) -> None:
    expected = dict(pair.split("=", 1) for pair in REFERENCE.split()) | {"track_sizes": tracks_sizes}
    # The argument that `extraArgs: {-insecure: ""}` adds in Mimir's chart; in Loki's it has no trailing space.
    with Container(image, [*words, "--insecure "], user="11211:11211") as container:
        shown = statistics(container, "settings")
        shared = expected.keys() & shown.keys() - OWN.keys()
        assert {"maxbytes", "maxconns", "item_size_max", "verbosity", "track_sizes"} <= shared and len(shared) > 25
        assert {name: shown[name] for name in shared} == {name: expected[name] for name in shared}
        assert container.stop() == 0


def test_the_list_of_own_defaults_is_not_stale(image: Image) -> None:
    expected = dict(pair.split("=", 1) for pair in REFERENCE.split())
    with Container(image, LOKI, KILN_INSECURE="true", KILN_THREADS="3") as container:
        shown = statistics(container, "settings")
        assert [name for name in OWN if shown[name] == expected[name]] == []


@pytest.mark.parametrize(
    ("user", "expected"), [("0:0", "11211"), ("11211:11211", "11211"), ("1000620000:0", "1000620000")]
)
def test_the_image_runs_as_any_user_on_both_families_of_addresses(image: Image, user: str, expected: str) -> None:
    # As `docker run IMAGE memcached -m 64 ..` and `command: [memcached]` have it.
    for command, words in (("", ["memcached", "-m 64", "-u 11211"]), ("memcached", ["-m 64", "-u 11211"])):
        with Container(image, words, command=command, user=user, KILN_INSECURE="true") as container:
            assert statistics(container, "settings")["maxbytes"] == str(64 << 20)
            if Path("/proc/net/if_inet6").exists():
                assert statistics(container, "settings", "[::1]:11211")["tcpport"] == "11211"
            status = Path(f"/proc/{container.first}/status").read_text()
            assert re.search(rf"^Uid:(\t{expected}){{4}}$", status, re.MULTILINE), status


def test_the_image_is_closed_by_default_and_says_what_opens_it(image: Image) -> None:
    with Container(image, LOKI) as container:
        assert container.process.wait(timeout=20) == 78
        refusal = container.process.stderr.read()
    for word in ("--auth-file", "KILN_AUTH_FILE", "--tls-cert", "--insecure", "KILN_INSECURE=true"):
        assert word in refusal


@pytest.mark.parametrize(
    "words",
    [
        ["serve"],
        ["-p 12000"],
        ["memcached", "-l", "127.0.0.1:12000", "--http-listen", "127.0.0.1:9999"],
        ["--http-listen=off", "-p", "12000"],
        ["--http-listen=off", "-Z", "-o", "ssl_chain_cert=/node.pem,ssl_key=/node.key"],
    ],
    ids=" ".join,
)
def test_the_health_check_follows_the_options(image: Image, identity: tuple[Path, Path], words: list[str]) -> None:
    for file, name in zip(identity, ("node.pem", "node.key"), strict=True):
        (image.root / name).write_bytes(file.read_bytes())
    with Container(image, words, KILN_INSECURE="true") as container:
        wait_until(lambda: container.run(*image.health).returncode == 0, "the node is healthy")


@pytest.mark.parametrize("pages", ["*:31211", "off"])
def test_the_health_check_finds_a_node_that_hangs(image: Image, pages: str) -> None:
    with Container(image, ["serve"], KILN_INSECURE="true", KILN_HTTP_LISTEN=pages) as container:
        wait_until(lambda: container.run(*image.health).returncode == 0, "the node is healthy")
        os.kill(container.first, signal.SIGSTOP)
        wait_until(lambda: is_paused(container.first), "the node has stopped")
        assert container.run(*image.health).returncode != 0
        os.kill(container.first, signal.SIGCONT)
        wait_until(lambda: container.run(*image.health).returncode == 0, "the node is healthy again")
