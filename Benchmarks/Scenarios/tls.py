#!/usr/bin/env python3
"""What TLS costs a node: its CPU time for a pipelined request, next to a plain node's and that of `memcached -Z`."""

import sys
import tempfile
from contextlib import ExitStack
from dataclasses import asdict
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1]))
sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "Tests/Support"))
from blackbox.certificates import Authority, tls_options
from blackbox.servers import Server
from common.costs import bench
from common.page import show_table
from common.pairs import Side, compare
from common.report import arguments
from common.targets import at_most, conclude

KEYS = "--key-count 100000 --value-size 100"
#: Debian's memcached stops answering the large batches of `--load` over TLS.
STORE = f"{KEYS} --requests 100000 --keys sequential --clients 1 --pipeline 16 --ratio 1:0 --warmup 0"
LOAD = f"{KEYS} --clients 50 --pipeline 16 --ratio 1:9"
#: The highest ratios that meet the targets. Kiln's plain requests cost so little that a record's fixed price shows.
LIMITS = {"Kiln, plain": 2.2, "memcached -Z": 1.0}


def main() -> None:
    parser = arguments(__doc__)
    parser.add_argument("--pairs", type=int, default=15, help="pairs of runs for each comparison")
    parser.add_argument("--seconds", type=float, default=1, help="length of one run")
    options = parser.parse_args()
    with ExitStack() as stack:
        authority = Authority(Path(stack.enter_context(tempfile.TemporaryDirectory())))
        flags, trust = tls_options(authority.sign("server")), ("--ca-file", str(authority.certificate))

        def start(kind: str, is_encrypted: bool) -> Side:
            context = authority.context() if is_encrypted else None
            server = stack.enter_context(Server(kind, "-t", "1", *(flags if context else ()), context=context))
            side = Side([server.name], [server.process.pid], flags=trust if context else ())
            bench(server.name, [*STORE.split(), *side.flags])
            side.pin()
            return side

        ours = start("kiln", is_encrypted=True)
        plain, peer = start("kiln", is_encrypted=False), start("memcached", is_encrypted=True)
        others = {"Kiln, plain": plain, "memcached -Z": peer}
        found = {
            name: compare(ours, other, LOAD, options.pairs, options.seconds)["cpu_us"] for name, other in others.items()
        }
    rows = [[name, f"{one.theirs:.2f}", f"{one.ours:.2f}", one.ratio_text] for name, one in found.items()]
    show_table(["server", "CPU time per request, us", "Kiln over TLS", "ratio"], rows)
    verdicts = [at_most(f"Kiln over TLS / {name}", found[name].ratio, limit) for name, limit in LIMITS.items()]
    conclude("tls", options, {name: asdict(one) for name, one in found.items()}, verdicts)


if __name__ == "__main__":
    main()
