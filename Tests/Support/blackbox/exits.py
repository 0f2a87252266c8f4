"""Exit codes that depend on how busy the machine is."""

import subprocess


def has_succeeded(done: subprocess.CompletedProcess[str]) -> bool:
    """Returns true for exit code 0, and for a benchmark whose only fault is that its own thread was saturated.

    `kiln bench` then rightly calls its figures invalid, and a test that is not about them cannot prevent that.
    """
    reasons = [line for line in done.stdout.splitlines() if line.startswith("INVALID: ")]
    is_saturated = bool(reasons) and all("a generator thread was saturated" in line for line in reasons)
    return done.returncode == 0 or (done.returncode == 1 and is_saturated)
