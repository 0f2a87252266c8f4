#!/usr/bin/env python3
"""What encryption costs a server: processor time per request over TLS, against plain, and against memcached -Z.

The same `kiln bench` loads all of them in turn, 16 requests at a time on each connection. Only ratios of one run count.
"""

import json
import ssl
import subprocess
import sys
import tempfile
import time
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1]))
from common.page import show_table, write_page
from common.report import add_markdown_option, arguments, finish, in_turn, progress, spread, verdict
from common.servers import START_SECONDS, Server, command_words

# Kiln's own plain requests cost so little that a record's fixed price shows.
PLAIN_FACTOR_TARGET = 2.2


def make_identity(folder):
    """A certificate that signs itself, for 127.0.0.1, and its key; an elliptic curve as both servers like best."""
    certificate, key = folder / "server.pem", folder / "server.key"
    subprocess.run(
        ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-nodes", "-days", "2",
         "-subj", "/CN=benchmark", "-addext", "subjectAltName=IP:127.0.0.1", "-keyout", key, "-out", certificate],
        capture_output=True, check=True)
    return certificate, key


class TLSServer(Server):
    """A server that is ready once it greets."""

    def _await_port(self):
        context = ssl.create_default_context()
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
        deadline = time.monotonic() + START_SECONDS
        while time.monotonic() < deadline and self.process.poll() is None:
            try:
                ssl.get_server_certificate(("127.0.0.1", self.port), timeout=5)
                return
            except OSError:
                time.sleep(0.05)
        sys.exit(f"{self.label} did not start:\n{self.log()}")


def measure(options, server, flags):
    """Microseconds of the server's processor time per request."""
    words = [command_words(options.ours)[0], "bench", "--server", f"127.0.0.1:{server.port}", *flags,
             "--clients", str(options.clients), "--pipeline", str(options.pipeline), "--ratio", options.ratio,
             "--value-size", "100", "--key-count", "100000", "--warmup", "0", "--quiet", "-o", "json"]
    subprocess.run([*words, "--load", "--time", "0.5"], capture_output=True, check=False)
    done = subprocess.run([*words, "--time", str(options.seconds)], capture_output=True, text=True, check=False)
    # Exit code 1 with results: the generator had too little processor, which all sides share.
    if done.returncode not in (0, 1) or not done.stdout:
        sys.exit(f"kiln bench: exit {done.returncode}\n{done.stderr}")
    return json.loads(done.stdout)["runs"][-1]["server_cpu_s_per_request"] * 1e6


def main():
    parser = arguments(__doc__.splitlines()[0], pairs=5)
    add_markdown_option(parser)
    parser.add_argument("--clients", type=int, default=50)
    parser.add_argument("--pipeline", type=int, default=16)
    parser.add_argument("--ratio", default="1:9", help="writes to reads")
    parser.add_argument("--seconds", type=float, default=3, help="length of a run")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as folder:
        certificate, key = make_identity(Path(folder))
        files = ("-Z", "-o", f"ssl_chain_cert={certificate},ssl_key={key}")
        trust = ("--ca-file", str(certificate))
        with (Server("plain", options.ours, memory_mb=64) as plain,
              TLSServer("tls", options.ours, memory_mb=64, extra=files) as tls,
              TLSServer("memcached_tls", options.peer, memory_mb=64, extra=files) as peer):
            sides = [(plain, ()), (tls, trust), (peer, trust)]
            runs = {server.label: [] for server, _ in sides}
            for pair in range(options.pairs):
                progress(f"round {pair + 1} of {options.pairs}")
                for server, flags in in_turn(sides, pair):
                    runs[server.label].append(measure(options, server, flags))
    figures = {name: spread(values) for name, values in runs.items()}
    ratios = {
        other: spread([mine / theirs for mine, theirs in zip(runs["tls"], runs[other], strict=True)])
        for other in ("plain", "memcached_tls")}
    checks = {"plain": ratios["plain"]["median"] <= PLAIN_FACTOR_TARGET,
              "memcached_tls": ratios["memcached_tls"]["median"] <= 1}
    text = show_table(["server", "CPU time per request, us", "Kiln over TLS / this row", "target"], [
        ["Kiln over TLS", f"{figures['tls']['median']:.2f}", "-", "-"],
        ["Kiln, plain", f"{figures['plain']['median']:.2f}", f"{ratios['plain']['median']:.2f}",
         f"<= {PLAIN_FACTOR_TARGET}: {verdict(checks['plain'])}"],
        ["memcached -Z", f"{figures['memcached_tls']['median']:.2f}", f"{ratios['memcached_tls']['median']:.2f}",
         f"<= 1: {verdict(checks['memcached_tls'])}"]])
    write_page(options, "The cost of TLS", [
        f"""Each server has one thread. {options.clients} connections with pipelines of {options.pipeline} send writes
        and reads in the ratio {options.ratio}, on 100,000 values of 100 bytes. Figures are medians of {options.pairs}
        alternating runs of {options.seconds:g} s.""",
        text,
    ])
    finish("tls", options, {"cpu_us": figures, "ratios": ratios}, all(checks.values()))


if __name__ == "__main__":
    main()
