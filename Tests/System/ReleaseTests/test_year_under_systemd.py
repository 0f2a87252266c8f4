"""The steps of year.py and upgrades, on machines with the Debian package and a real systemd."""

import re
import subprocess
from functools import partial
from pathlib import Path

from routine import TASKS
from systemd_machines import SystemdMachine
from year import KINDS, Year, running_year


class YearWithUpgrades(Year):
    def upgrade(self) -> None:
        """Installs the same files under a higher version number."""
        folder = self.machines.folder
        control = folder / "package/DEBIAN/control"
        control.write_text(re.sub(r"(?m)^Version: .*", r"\g<0>.1", control.read_text()))
        build = ["dpkg-deb", "--root-owner-group", "-Znone", "--build", "package", "kiln_next.deb"]
        subprocess.run(build, cwd=folder, check=True, stdout=subprocess.DEVNULL)
        lines = TASKS["Upgrade"].splitlines()
        for name in [*self.nodes, *self.accounts]:
            self.run("\n".join(lines if name in self.nodes else lines[:2]), {"cache1": name})
            executables = self.machines.run("for pid in $(pgrep -x kiln); do readlink /proc/$pid/exe; done", on=name)
            assert set(executables.splitlines()) == {"/usr/bin/kiln"}, executables


def test_a_year(tmp_path: Path, package: Path) -> None:
    subprocess.run(["dpkg-deb", "--raw-extract", package, tmp_path / "package"], check=True)
    kinds = [*KINDS, "upgrade"]
    with running_year(tmp_path, 5, make=partial(SystemdMachine, package=package), kind=YearWithUpgrades) as year:
        assert set(year.live(kinds, 40)) == set(kinds)
