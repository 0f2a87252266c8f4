#!/usr/bin/env python3
"""What it costs a node to be watched: `/metrics` read once a second, as Prometheus does.

A node of one loop serves a fixed rate of requests, with and without scrapes in turn. Measured are the
processor time of the thread that answers them, and the clients' latencies from the intended time of each
request. Then idle nodes, with and without admin pages: memory, processor time, time to start.
"""

import http.client
import json
import os
import statistics
import subprocess
import sys
import threading
import time
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1]))
from common.page import show_table, write_page
from common.report import add_markdown_option, arguments, finish, progress, spread, verdict
from common.servers import Server, command_words

# The thread of the admin pages, as the event loop's library names it.
THREAD = "NIO-ELT-"
CORE_SHARE_TARGET = 0.005
# Of medians over all pairs: latencies of one run scatter by more than a scrape could cause.
P999_FACTOR_TARGET = 1.25
IDLE_SECONDS = 10


def thread_seconds(pid, prefix):
    """Processor time of the threads whose names begin so, to the nanosecond."""
    total = 0
    for task in Path(f"/proc/{pid}/task").iterdir():
        if (task / "comm").read_text().startswith(prefix):
            total += int((task / "schedstat").read_text().split()[0])
    return total / 1e9


class Scraper(threading.Thread):
    """Reads `/metrics` at 1 Hz over one connection."""

    def __init__(self, port):
        super().__init__(daemon=True)
        self.connection = http.client.HTTPConnection("127.0.0.1", port, timeout=10)
        self.seconds, self.bytes = [], 0
        self.ends = threading.Event()

    def run(self):
        while not self.ends.wait(1.0):
            start = time.perf_counter()
            self.connection.request("GET", "/metrics")
            self.bytes = len(self.connection.getresponse().read())
            self.seconds.append(time.perf_counter() - start)

    def stop(self):
        self.ends.set()
        self.join()


def load(port, options):
    """Latencies of a fixed rate of gets, in microseconds from the intended time of each."""
    done = subprocess.run(
        [command_words(options.ours)[0], "bench", "--server", f"127.0.0.1:{port}", "--rate", str(options.rate),
         "--load", "--ratio", "1:9", "--warmup", "1", "--time", str(options.seconds), "--quiet", "-o", "json"],
        capture_output=True, text=True, check=False)
    # Exit code 1 with results: the generator had too little processor, which both sides share.
    if done.returncode not in (0, 1) or not done.stdout:
        sys.exit(f"kiln bench: exit {done.returncode}\n{done.stderr}")
    reads = next(o for o in json.loads(done.stdout)["runs"][-1]["operations"] if o["operation"] == "get")
    return {name: reads["latency_ns"][name] / 1000 for name in ("p50", "p99", "p99_9")}


def measure(options, is_scraped):
    """One run of the load."""
    with Server("node", options.ours, memory_mb=64) as server:
        scraper = Scraper(server.port + 20_000)
        before = thread_seconds(server.pid, THREAD)
        start = time.monotonic()
        if is_scraped:
            scraper.start()
        figures = load(server.port, options)
        if is_scraped:
            scraper.stop()
            elapsed = time.monotonic() - start
            figures["core_share"] = (thread_seconds(server.pid, THREAD) - before) / elapsed
            figures["scrape_ms"] = 1000 * statistics.median(scraper.seconds)
            figures["bytes"] = scraper.bytes
        return figures


def idle(options, flags):
    """Resident MiB, share of a core and seconds until it serves, of a node without clients."""
    start = time.perf_counter()
    with Server("idle", options.ours, memory_mb=64, extra=flags) as server:
        ready = time.perf_counter() - start
        # A node unmaps its unused code in each of its first ten seconds.
        time.sleep(12)
        before = thread_seconds(server.pid, "")
        time.sleep(IDLE_SECONDS)
        status = Path(f"/proc/{server.pid}/status").read_text()
        return {
            "resident_mib": int(status.split("VmRSS:")[1].split()[0]) / 1024,
            "core_share": (thread_seconds(server.pid, "") - before) / IDLE_SECONDS,
            "start_seconds": ready,
            "threads": len(os.listdir(f"/proc/{server.pid}/task")),
        }


def main():
    parser = arguments(__doc__.splitlines()[0], pairs=5)
    add_markdown_option(parser)
    parser.add_argument("--rate", type=int, default=20_000, help="requests a second")
    parser.add_argument("--seconds", type=int, default=10, help="length of a run")
    options = parser.parse_args()
    runs = {True: [], False: []}
    for pair in range(options.pairs):
        for is_scraped in (True, False) if pair % 2 == 0 else (False, True):
            progress(f"pair {pair + 1} of {options.pairs}, {'scraped' if is_scraped else 'left alone'}")
            runs[is_scraped].append(measure(options, is_scraped))
    figures = {
        name: {key: spread([run[key] for run in runs[is_scraped]]) for key in runs[is_scraped][0]}
        for name, is_scraped in [("scraped", True), ("left_alone", False)]
    }
    share = figures["scraped"]["core_share"]["median"]
    factor = figures["scraped"]["p99_9"]["median"] / figures["left_alone"]["p99_9"]["median"]
    checks = {"core_share": share < CORE_SHARE_TARGET, "p99_9": factor < P999_FACTOR_TARGET}
    latencies = show_table(["", "p50 us", "p99 us", "p99.9 us"], [
        [label, *(f"{figures[name][key]['median']:.0f}" for key in ("p50", "p99", "p99_9"))]
        for name, label in [("scraped", "scraped"), ("left_alone", "not scraped")]])
    scrape = (f"One scrape takes {figures['scraped']['scrape_ms']['median']:.1f} ms and returns"
              f" {figures['scraped']['bytes']['median'] / 1024:.0f} KiB.")
    print(f"\n{scrape}\n")
    progress("idle nodes")
    figures["idle"] = {"with_pages": idle(options, ()), "without": idle(options, ("--http-listen", "off"))}
    idle_nodes = show_table(["idle node", "resident MiB", "% of a core", "starts in ms", "threads"], [
        [label, f"{one['resident_mib']:.1f}", f"{100 * one['core_share']:.2f}",
         f"{1000 * one['start_seconds']:.0f}", one["threads"]]
        for label, one in zip(("with the admin port", "`--http-listen off`"), figures["idle"].values())])
    print()
    targets = show_table(["target", "wanted", "measured", ""], [
        ["% of a core that scraping costs", f"< {100 * CORE_SHARE_TARGET:g}", f"{100 * share:.2f}",
         verdict(checks["core_share"])],
        ["p99.9, scraped / not scraped", f"< {P999_FACTOR_TARGET}", f"{factor:.2f}", verdict(checks["p99_9"])]])
    write_page(options, "The cost of a scrape", [
        f"""One node with one thread serves {options.rate:,} requests a second, with and without a scrape of `/metrics`
        every second. Figures are medians of {options.pairs} alternating pairs of {options.seconds} s. Latency counts
        from the time at which a request was due.""",
        latencies, scrape, idle_nodes, targets,
    ])
    finish("scraping", options, figures, all(checks.values()))


if __name__ == "__main__":
    main()
