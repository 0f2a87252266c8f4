"""The package's units under a real systemd, in an emulated machine."""

import re
import shutil
import subprocess
from pathlib import Path

from debian import Debian

PRELUDE = r"""#!/bin/bash
set -eEx
trap 'journalctl --no-pager -u kiln -u kiln-near -u kiln-near.socket | tail -n 60' ERR
pid() { systemctl show --value -p MainPID "$1"; }
"""

RESTARTS = r"""
confinement() {
    grep -E '^(Uid|Gid|CapBnd|NoNewPrivs|Seccomp):|open files' "/proc/$(pid "$1")/"{status,limits} --no-filename
}
restarts() { journalctl --sync && journalctl -u "$1" | grep -c 'restarted in place.*pause_ms'; }
ask() { printf '%b\r\n' "$1" >&3 && read -r -t 120 reply <&3 && [[ $reply == $2$'\r' ]]; }
# An emulated node can lose its lease for a moment.
await() { for _ in {1..100}; do ask "$@" && return; sleep 0.2; done; false; }

dpkg -i /root/former.deb
echo 'data-dir = /var/lib/kiln/node' >>/etc/kiln/kiln.conf
echo 'servers = 127.0.0.1' >>/etc/kiln/near.conf
systemctl start kiln
exec 3<>/dev/tcp/127.0.0.1/11211
await 'set item 0 0 4\r\nkept' STORED
before=$(confinement kiln) first=$(pid kiln)

systemctl restart kiln
await 'mg item s' 'HD s4'
[[ $(pid kiln) != "$first" && $(confinement kiln) == "$before" ]]

kiln restart
await 'mg item s' 'HD s4'
[[ $(confinement kiln) == "$before" ]]

systemctl start kiln-near
# The package is upgraded while half a command waits on the open connection.
printf 'mg it' >&3
dpkg -i /root/new.deb
ask 'em s' 'HD s4' || [[ $reply == EN$'\r' ]]
await 'mg item s' 'HD s4'
[[ $(stat -L -c %i "/proc/$(pid kiln)/exe") == $(stat -L -c %i /usr/bin/kiln) ]]
[[ $(restarts kiln) == 3 && $(restarts kiln-near) == 1 && $(confinement kiln) == "$before" ]]
[[ $(stat -c %G /run/kiln/near.sock) == kiln-near ]]

systemctl stop kiln-near kiln
if ask version '*'; then false; fi

# SIGUSR1 is an orderly stop, as for memcached.
stops() { journalctl --sync && journalctl -u kiln | grep -c 'node stopped'; }
systemctl start kiln
stopped=$(stops)
systemctl kill --signal USR1 kiln
while [[ $(pid kiln) != 0 ]]; do sleep 0.2; done
[[ $(stops) == $((stopped + 1)) ]]
"""

NEAR_SOCKET = r"""
socket=/run/kiln/near.sock units=/usr/lib/systemd/system
eventually() { for _ in {1..100}; do "$@" && return; sleep 0.2; done; false; }
serves() { kiln set item kept --server $socket; }
is_closed() { [[ $(systemctl is-active kiln-near.socket) == inactive && ! -e $socket ]]; }
has_access() { [[ $(stat -c %U:%G:%a $socket) == kiln:kiln-near:770 ]]; }
opened() { systemctl show --value -p InvocationID kiln-near.socket; }
restarts() { systemctl show --value -p NRestarts kiln-near; }

# The previous release's node opens its own socket. The upgrade moves it to systemd's.
dpkg -i /root/new.deb
rm $units/kiln-near.socket
sed -i '/=kiln-near.socket/d' $units/kiln-near.service
systemctl daemon-reload
echo 'data-dir = /var/lib/kiln/node' >>/etc/kiln/kiln.conf
echo 'servers = 127.0.0.1' >>/etc/kiln/near.conf
systemctl start kiln kiln-near
eventually serves
dpkg -i /root/new.deb
systemctl is-active kiln-near.socket
has_access
eventually serves

# The socket outlives a crash and both kinds of restart.
first=$(opened)
systemctl kill --signal KILL kiln-near
eventually serves
systemctl restart kiln-near
eventually serves
kiln restart --server $socket
eventually serves
systemctl restart kiln
[[ $(opened) == "$first" ]]
has_access

systemctl stop kiln-near
eventually is_closed

# After a boot, the socket is the first file in /run/kiln.
systemctl stop kiln
rm -r /run/kiln
systemctl start kiln-near
systemctl start kiln
has_access
eventually serves

# Wrong settings end the restarts, and clients are refused.
echo 'no-such-setting = 1' >>/etc/kiln/near.conf
systemctl kill --signal KILL kiln-near
eventually is_closed

# Any other lasting failure is tried once a second, even while a client waits.
mkdir /run/systemd/system/kiln-near.service.d
printf '[Service]\nExecStart=\nExecStart=/bin/false\n' >/run/systemd/system/kiln-near.service.d/fail.conf
systemctl daemon-reload
systemctl start --no-block kiln-near
eventually test -e $socket
first=$(opened) before=$(restarts)
kiln get item --server $socket &
sleep 5
(($(restarts) - before >= 2 && $(restarts) - before <= 7))
[[ $(opened) == "$first" ]]

dpkg --remove kiln
[[ ! -e $socket ]]
"""

INIT = r"""
eventually() { for _ in {1..100}; do "$@" && return; sleep 0.2; done; false; }
application() { setpriv --reuid www-data --regid www-data --init-groups kiln "$@" --server /run/kiln/near.sock; }
admin() (. kiln-cluster/admin/env && kiln "$@")
days_left() { { admin status || true; } | grep "certificate expires in $1 days"; }

dpkg -i /root/new.deb
ip address add 10.0.0.1/32 dev lo
cd /root
kiln init cache1=10.0.0.1 --memory 64

# A node that runs with the package's settings is replaced only on request.
systemctl start kiln
if kiln-cluster/cache1/install; then false; fi
kiln-cluster/cache1/install --replace
kiln-cluster/app/install www-data
systemctl is-enabled kiln
systemctl is-enabled kiln-near
eventually application set item kept

first=$(pid kiln)
date --set '+10 days'
eventually days_left 354
kiln init --renew
kiln-cluster/cache1/install --certificate
eventually days_left 364
[[ $(pid kiln) == "$first" ]]
eventually admin get item

printf '%s\n' 'threads = 3' 'account = shop prefix=shop:' >>kiln-cluster/admin/cluster.conf
kiln init --apply
kiln-cluster/cache1/install
[[ $(pid kiln) != "$first" ]]
eventually admin get item
kiln-cluster/shop/install www-data
[[ $(stat -c %G /run/kiln/near-shop.sock) == kiln-near-shop ]]
application get item
"""


def kernel(folder: Path) -> Path:
    """Unpacks Debian's kernel for virtual machines, which needs no modules for an NVMe disk."""
    depends = subprocess.check_output(["apt-cache", "depends", "linux-image-cloud-amd64"], text=True)
    subprocess.run(["apt-get", "download", re.findall(r"Depends: (\S+)", depends)[0]], cwd=folder, check=True)
    unpack = "dpkg-deb --fsys-tarfile linux-image-*.deb | tar -x --wildcards --occurrence './boot/vmlinuz-*'"
    subprocess.run(unpack, shell=True, cwd=folder, check=True)
    (image,) = folder.glob("boot/vmlinuz-*")
    return image


def boot(root: Path, folder: Path, check: str) -> str:
    """Boots a tree without a network, runs a script in it, and returns what the console showed."""
    (root / "root/check").write_text(f'{PRELUDE}{check}echo "check has passed"\n')
    (root / "root/check").chmod(0o755)
    disk = folder / "disk"
    subprocess.run(["mkfs.ext4", "-q", "-d", root, disk, "2G"], check=True)
    options = "root=/dev/nvme0n1 rootwait rw console=ttyS0 quiet panic=-1 init=/lib/systemd/systemd"
    options += " systemd.run=/root/check systemd.run_success_action=poweroff-force"
    options += " systemd.run_failure_action=poweroff-force"
    machine = ["qemu-system-x86_64", "-m", "1024", "-nographic", "-no-reboot", "-nic", "none"]
    # RDRAND spares the wait for entropy. Time advances by instructions, so a busy host causes no timeouts.
    machine += ["-cpu", "qemu64,+rdrand", "-icount", "shift=0,sleep=off"]
    machine += ["-drive", f"file={disk},format=raw,if=none,id=disk", "-device", "nvme,serial=kiln,drive=disk"]
    machine += ["-kernel", str(kernel(folder)), "-append", options]
    return subprocess.check_output(machine, stdin=subprocess.DEVNULL, text=True, errors="replace", timeout=1200)


def test_restarts_and_upgrades_keep_connections_items_and_the_sandbox(
    debian: Debian, package: Path, former_package: Path, tmp_path: Path
) -> None:
    for name, file in {"new.deb": package, "former.deb": former_package}.items():
        shutil.copy(file, debian.root / "root" / name)
    console = boot(debian.root, tmp_path, RESTARTS)
    assert "check has passed" in console, console[-8000:]


def test_the_near_socket_is_open_exactly_while_the_node_runs_or_restarts(
    debian: Debian, package: Path, tmp_path: Path
) -> None:
    shutil.copy(package, debian.root / "root/new.deb")
    console = boot(debian.root, tmp_path, NEAR_SOCKET)
    assert "check has passed" in console, console[-8000:]


def test_the_folders_of_kiln_init_start_both_services(debian: Debian, package: Path, tmp_path: Path) -> None:
    shutil.copy(package, debian.root / "root/new.deb")
    console = boot(debian.root, tmp_path, INIT)
    assert "check has passed" in console, console[-8000:]
