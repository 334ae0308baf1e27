"""A virtual host that systemd has booted, for tests of the installed product.

It sees the files of this machine through an overlay, so everything that is installed, written or deleted in it is gone
with it, but is still there after a boot. Services, ports, control groups and devices are its own. Files of the
host are below ``files``.
"""

from __future__ import annotations

import contextlib
import os
import shutil
import signal
import subprocess
import sys
import tempfile
from pathlib import Path

from tests.support.host_logs import SERIAL_LOGS, HostLogs, Logs, files
from tests.support.lab import kvm
from tests.support.lab.lab_switch import Switch
from tests.support.lab.namespaces import LabError, Startable, run_command, start_ticks, wait_until
from tests.support.soak.processor_time import parent_of_groups

INIT = Path(__file__).with_name("systemd_init.sh")
# The checkout can be anywhere, also below /tmp, of which hosts and services have their own. So hosts have it in /opt.
MOUNT_CHECKOUT = f"""
mkdir -p opt/checkout opt/environment
mount -o bind,ro '{Path(__file__).parents[3]}' opt/checkout
mount -o bind,ro '{sys.prefix}' opt/environment
"""
DEVICES = "link set lo up\nlink add br-vsw type bridge\nlink set br-vsw up\n"
NAMESPACES = ("--mount", "--pid", "--net", "--uts", "--ipc")


class SystemdHost(Startable):
    """A host with systemd as process 1. It ends with the process that started it, also after SIGKILL.

    ``prepare`` is a shell script that runs before the first boot, with the host's root directory as ``$1``. On a
    ``switch`` the host has a management address; otherwise a loopback device is its only network, and it has no route.
    """

    system = Path("/")  # the files that the host begins with
    last_step = ""  # a shell script like ``prepare``, which runs at every boot, right before systemd

    def __init__(self, name: str = "h1", *, switch: Switch | None = None, prepare: str = "") -> None:
        self.name = name
        self.switch = switch
        self.address = switch.address(name) if switch else "127.0.0.1"
        self.state = Path(tempfile.mkdtemp(prefix="gvm-systemd-", dir="/var/tmp"))
        self.pid = 0
        self._prepare = prepare
        self._cgroup = parent_of_groups() / self.state.name
        self._unshare: subprocess.Popen[bytes] | None = None
        written = files(self.state / "upper", "var/log/*.log", "var/log/libvirt/**/*", *SERIAL_LOGS)
        self._logs = HostLogs(name, files(self.state, "*.log"), self._read_journal, written)

    def start(self) -> None:
        """Boot the host, with the files that it had when it went off."""
        self._logs.register()
        # With a /dev/kvm that QEMU cannot use, libvirt would examine QEMU again for nearly every call.
        kvm_device = "mknod -m 666 dev/kvm c 10 232" if kvm.is_usable() else ""
        scripts = {"every-boot": MOUNT_CHECKOUT + kvm_device, "first-boot": self._prepare, "last-step": self.last_step}
        for name, script in scripts.items():
            (self.state / name).write_text(f'#!/bin/bash\nset -eu\ncd "$1"\n{script}\n')
            (self.state / name).chmod(0o755)
        self._cgroup.mkdir(exist_ok=True)
        argv = ("setpriv", "--pdeathsig", "KILL", "unshare", *NAMESPACES, "--fork", "--kill-child")
        with (self.state / "console.log").open("ab") as log:
            self._unshare = subprocess.Popen(
                [*argv, INIT, self.state, self.name, self._cgroup, self.system],
                stdin=subprocess.PIPE,
                stdout=log,
                stderr=log,
                cwd="/",
                start_new_session=True,
            )
        children = Path(f"/proc/{self._unshare.pid}/task/{self._unshare.pid}/children")
        self.pid = int(wait_until(lambda: next(iter(children.read_text().split()), None), 10, "process 1"))
        run_command(["nsenter", "-t", str(self.pid), "-n", "ip", "-batch", "-"], True, 10, DEVICES)
        if self.switch:
            self.switch.connect_host(self.name, self.pid)
        assert self._unshare.stdin is not None
        self._unshare.stdin.close()  # process 1 has waited for its network devices
        wait_until(self._is_booted, 120, f"systemd of {self.name}, see {self.state}/console.log")

    def stop(self) -> None:
        self.power_off()
        self._logs.release()
        shutil.rmtree(self.state, ignore_errors=True)

    def shut_down(self, seconds: float = 120) -> None:
        """Run ``poweroff``, and wait until systemd has stopped all units and ended."""
        self.run("systemctl", "--no-block", "poweroff", check=False)  # the shutdown can end this command, too
        wait_until(lambda: not start_ticks(self.pid), seconds, f"{self.name} to be off")
        self.power_off()

    def power_off(self) -> None:
        """End everything at once, as with a power failure."""
        if self.pid and start_ticks(self.pid):
            with contextlib.suppress(ProcessLookupError):
                os.kill(self.pid, signal.SIGKILL)
        if self._unshare is not None:
            if not self.pid:
                self._unshare.kill()
            self._unshare.wait(timeout=30)
            self._unshare = None
        self.pid = 0
        if self.switch:
            self.switch.disconnect_host(self.name)
        for folder, _, _ in os.walk(self._cgroup, topdown=False):
            with contextlib.suppress(OSError):
                os.rmdir(folder)

    @property
    def files(self) -> Path:
        """The root directory of the host, as seen from outside."""
        return Path(f"/proc/{self.pid}/root")

    def command_inside(self, *argv: str | Path) -> list[str]:
        """The command line that runs ``argv`` inside the host."""
        if not self.pid:
            raise LabError(f"{self.name} is off")
        enter = ("nsenter", "-t", str(self.pid), "-m", "-u", "-i", "-n", "-p", "-C", "--")
        clean = ("env", "-i", "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin", "HOME=/root", "LC_ALL=C.UTF-8")
        return [*enter, *clean, *map(str, argv)]

    def run(
        self, *argv: str | Path, check: bool = True, timeout: float = 60, stdin: str | None = None
    ) -> subprocess.CompletedProcess[str]:
        """Run a program inside the host to its end. With ``check``, a failure raises LabError with its output."""
        return run_command(self.command_inside(*argv), check, timeout, stdin)

    def _read_journal(self) -> Logs:
        """Read the journal of all boots from outside, which works even if the host is off or hangs."""
        directory = f"--directory={self.state}/upper/var/log/journal"
        argv = ("journalctl", directory, "--lines=10000", "--output=short-precise", "--all")
        return {"journal.log": subprocess.run(argv, capture_output=True, timeout=60, check=True).stdout}

    def _is_booted(self) -> bool:
        if self._unshare is not None and self._unshare.poll() is not None:
            raise LabError(f"{self.name} ended:\n{(self.state / 'console.log').read_text(errors='replace')}")
        if Path(f"/proc/{self.pid}/comm").read_text() != "systemd\n":  # it still has the files of this machine
            return False
        state = self.run("systemctl", "is-system-running", check=False).stdout.strip()
        return state in ("running", "degraded")
