"""A sample of `make one-hop`: the README's three nodes follow Django, PHP and Dalli."""

import json
import os
import subprocess
import sys

from blackbox.servers import REPOSITORY


def test_a_default_cluster_follows_real_clients_and_keeps_their_items():
    words = ["--plays=readme", "--clients=django,php-memcached,dalli", "--rate=1000", "--patience=4"]
    environment = {
        **os.environ,
        "PYTHONPATH": f"{REPOSITORY}/Benchmarks:{REPOSITORY}/Tests/Support",
        "UNSAFE_FOR_TESTS_ONLY_KILN": "follow-quickly",
    }
    command = [sys.executable, "-m", "one_hop", *words]
    done = subprocess.run(command, env=environment, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    targets = json.loads(done.stdout.splitlines()[-1])["results"]["targets"]
    assert len(targets) == 3 * 4 and all(target["is_reached"] for target in targets)
