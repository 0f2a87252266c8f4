"""An application machine under a real systemd boots and shuts down, with an application that knows nothing of Kiln."""

import subprocess
from collections.abc import Iterator
from functools import partial
from pathlib import Path

import pytest

from machines import Machines, running_machines
from systemd_machines import SystemdMachine

#: Makes one cache call and records its reply and its time. When told to stop, it first finishes a job.
APPLICATION = r"""#!/usr/bin/perl
use IO::Socket::UNIX;
sub uptime { open my $file, '<', '/proc/uptime'; (split ' ', <$file>)[0] }
sub ask {
    my $node = IO::Socket::UNIX->new('/run/kiln/near.sock') or return 'refused';
    print $node "$_[0]\r\n";
    <$node> =~ s/\s+$//r;
}
$| = 1;
$SIG{TERM} = sub { sleep 2; print 'stop ', ask('delete price'), "\n"; exit };
my $began = uptime;
my $reply = ask 'get price';
printf "start %s %.2f\n", $reply, uptime() - $began;
sleep;
"""

#: After a boot, the machine has no link and no names until the test provides them, and network-online.target is never
#: reached. The network service takes the link down when it stops.
UNITS = {
    "application.service": """
        [Unit]
        After=network.target
        [Service]
        ExecStart=/usr/local/bin/application
        User=www-data
        StandardOutput=append:/var/log/application
        [Install]
        WantedBy=multi-user.target
    """,
    "wait-online.service": """
        [Unit]
        DefaultDependencies=no
        Wants=network-online.target
        Before=network-online.target
        Conflicts=shutdown.target
        [Service]
        Type=oneshot
        ExecStart=sleep infinity
        [Install]
        WantedBy=multi-user.target
    """,
    "networking.service.d/late.conf": """
        [Service]
        ExecStart=sh -c 'ip link set eth0 down; sed -i "s/^10/#10/" /etc/hosts; sleep 1'
        ExecStop=
        ExecStop=ip link set eth0 down
    """,
}
CONNECT = "ip link set eth0 up; sed -i 's/^#10/10/' /etc/hosts"
ADMIN = ". kiln-cluster/admin/env; kiln"


def write(machines: Machines, path: str, text: str) -> None:
    machines.run(f"install -D /dev/stdin {path} <<'END'\n{text}\nEND", on="web1")


def shut_down(machines: Machines) -> None:
    # The shutdown can end the session before the command returns.
    machines.attempt("systemctl reboot", on="web1")
    machines["web1"].await_halt()


@pytest.fixture
def machines(tmp_path: Path, package: Path) -> Iterator[Machines]:
    with running_machines(tmp_path, ["cache1", "web1"], partial(SystemdMachine, package=package)) as machines:
        machines.run("""
            kiln init cache1 --memory 64
            scp -r kiln-cluster/cache1 cache1: && ssh cache1 sudo cache1/install
            scp -r kiln-cluster/app web1: && ssh web1 sudo app/install www-data
        """)
        yield machines


def test_the_application_does_not_wait_at_boot_and_loses_no_delete_at_shutdown(machines: Machines) -> None:
    write(machines, "/usr/local/bin/application", APPLICATION)
    for name, text in UNITS.items():
        write(machines, f"/etc/systemd/system/{name}", text)
    machines.run("systemctl enable application wait-online", on="web1")
    machines.run(f"{ADMIN} set price old")
    shut_down(machines)

    machines["web1"].boot()
    machines.wait_for("start", "cat /var/log/application", on="web1")
    log = machines["web1"].root / "log/application"
    _, reply, seconds = log.read_text().split()
    # Many clients ban a server after a second.
    assert reply == "END" and float(seconds) < 1, log.read_text()
    assert machines.attempt("systemctl is-active network-online.target", on="web1").stdout == "inactive\n"

    machines.run(CONNECT, on="web1")
    machines.wait_for("old", "kiln get price --server /run/kiln/near.sock", on="web1")
    shut_down(machines)
    assert log.read_text().endswith("stop DELETED\n"), machines.logs()
    assert machines.attempt(f"{ADMIN} get price").returncode == 1
    # The near node needs the network to deliver what it owes, and to report its stop.
    journal = subprocess.check_output(["journalctl", "--directory", log.with_name("journal"), "-o", "cat"], text=True)
    assert journal.rindex("Stopped kiln-near.service") < journal.rindex("Stopping networking.service")


def test_a_near_node_that_keeps_failing_does_not_hold_up_the_boot(machines: Machines) -> None:
    # The machine lacks this address, which is a failure that systemd retries.
    machines.run(r"printf 'listen = 10.9.9.9\ninsecure = true\n' >>/etc/kiln/near.conf", on="web1")
    shut_down(machines)
    machines["web1"].boot()
    machines.run("systemctl is-active network.target", on="web1")
    machines.run("ip address add 10.9.9.9/32 dev lo", on="web1")
    machines.wait_for("stored", "kiln set price new --server /run/kiln/near.sock && echo stored", on="web1")
