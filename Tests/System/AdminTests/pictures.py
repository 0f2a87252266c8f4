"""Takes pictures of the dashboard of a running node, to be looked at: PORT FOLDER [SECONDS]."""

import sys
import tempfile
import time
from pathlib import Path

from browser import Page


def main() -> None:
    port, folder = int(sys.argv[1]), Path(sys.argv[2])
    seconds = float(sys.argv[3]) if len(sys.argv) > 3 else 5
    for name, width, is_dark in [("wide", 1400, False), ("narrow", 400, False), ("dark", 1400, True)]:
        with (
            tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as profile,
            Page(Path(profile), width, 900, is_dark=is_dark) as page,
        ):
            page.open(f"http://127.0.0.1:{port}/")
            time.sleep(seconds)
            page.run("document.querySelector('#keys button')?.click()")
            time.sleep(1.5)
            page.picture(folder / f"{name}.png")
            print(name, page.complaints)


if __name__ == "__main__":
    main()
