"""A virtual virtualization host: namespaces with their own libvirtd, virtlogd, QEMU and bridge.

``with LabHost() as host`` boots it in about a second. The end of the block, an exception, and the death of the test
process (also by SIGKILL) end all its processes. No process, namespace, mount or file remains.

A second network namespace behind the bridge stands for the outside, from which tests reach the VMs. In the target
system, a host also runs firewalld and NetworkManager (``host_services.sh``), and needs a few seconds to boot.
"""

from __future__ import annotations

import contextlib
import pwd
import shutil
import socket
import subprocess
import sys
import tempfile
import uuid
from pathlib import Path

from tests.support.host_logs import SERIAL_LOGS, HostLogs, files
from tests.support.lab import kvm, machine
from tests.support.lab.lab_switch import Switch
from tests.support.lab.namespaces import LabError, Namespaces, Startable, run_command, wait_until
from tests.support.lab.warm_standbys import is_warm_standby

LIBVIRTD_CONF = """\
auth_unix_ro = "none"
auth_unix_rw = "none"
unix_sock_rw_perms = "0700"
host_uuid = "{uuid}"
log_outputs = "3:file:/var/log/libvirt/libvirtd.log"
"""
# Otherwise libvirt and virtlogd have their own defaults, as on a new AlmaLinux host.
QEMU_CONF = """\
user = "{user}"
group = "{user}"
"""
# Below ``state``: the output of process 1 and of spawned programs, /var/log/libvirt, and the serial consoles of guests.
LOGS = ("*.log", "log/**/*", "root/log/*", *(f"root/{pattern}" for pattern in SERIAL_LOGS))


def qemu_user() -> str:
    """The account that the distribution's packages have created for QEMU."""
    for name in ("libvirt-qemu", "qemu"):
        with contextlib.suppress(KeyError):
            return pwd.getpwnam(name).pw_name
    raise LabError("this machine has no account libvirt-qemu or qemu: is libvirt installed?")


class LabHost(Startable):
    """A virtual host.

    With ``keep`` it outlives this process; a later one takes control with ``attach``. ``qemu_account`` is QEMU's user
    and group as in qemu.conf, by default the distribution's. On a ``switch``, the host has a management address, and
    its bridge is connected to those of the other hosts.
    """

    def __init__(
        self,
        state: Path | None = None,
        *,
        name: str = "labhost",
        keep: bool = False,
        qemu_account: str = "",
        switch: Switch | None = None,
    ) -> None:
        self.state = state or Path(tempfile.mkdtemp(prefix="gvm-lab-", dir="/var/tmp"))
        self.name = name
        self.qemu_account = qemu_account or qemu_user()
        self.switch = switch
        self.address = switch.address(name) if switch else ""
        self._uuid = uuid.uuid4()
        self._namespaces = Namespaces(self.state, keep=keep)
        self._logs = HostLogs(name, files(self.state, *LOGS))

    def start(self) -> None:
        self._logs.register()
        self._create_files()
        kinds = ("net", "mount", "uts", "ipc", "propagation=private")
        connection, acceleration = "wired" if self.switch else "alone", "kvm" if kvm.is_usable() else "emulation"
        system = "target" if machine.IN_TARGET_SYSTEM else "machine"
        self._namespaces.start(kinds, "host", str(self.state), self.name, connection, acceleration, system)
        wait_until(self._libvirtd_answers, 60, f"libvirtd of {self.name}")
        if self.switch:
            self.switch.connect_host(self.name, self._namespaces.pid)

    def attach(self) -> bool:
        """Take control of a host that an earlier process has kept. False if it no longer runs."""
        return self._namespaces.attach()

    def power_off(self) -> None:
        """End everything at once, as with a power failure. The disks stay, and ``start`` boots the host again."""
        self._namespaces.kill()
        if self.switch:
            self.switch.disconnect_host(self.name)

    def stop(self) -> None:
        self._namespaces.kill()
        self._logs.release()
        shutil.rmtree(self.state, ignore_errors=True)

    @property
    def pid(self) -> int:
        """Its process 1, as seen from outside; 0 while it is off."""
        return self._namespaces.pid

    @property
    def socket(self) -> Path:
        """libvirt's Unix socket, as seen from outside the host."""
        return self.state / "run/libvirt/libvirt-sock"

    @property
    def uri(self) -> str:
        """libvirt's URI, for use from outside the host."""
        return f"qemu:///system?socket={self.socket}"

    @property
    def root(self) -> Path:
        """The directory for girginosvm's ``--root``. Its path is the same inside and outside of the host."""
        return self.state / "root"

    def command_inside(self, *argv: str) -> list[str]:
        """The command line that runs ``argv`` inside the host."""
        if not self._namespaces.pid:
            raise LabError(f"{self.name} is off")
        return ["nsenter", "-t", str(self._namespaces.pid), "-m", "-u", "-i", "-n", "-p", "--", *argv]

    def command_outside(self, *argv: str) -> list[str]:
        """The command line that runs ``argv`` in the network namespace behind the bridge."""
        if self.switch:
            return self.switch.command_inside(*argv)
        pid = (self.state / "outside.pid").read_text().strip()
        return self.command_inside("nsenter", "-t", pid, "-n", "--", *argv)

    def run(self, *argv: str, check: bool = True, timeout: float = 60) -> subprocess.CompletedProcess[str]:
        """Run a program inside the host to its end."""
        return run_command(self.command_inside(*argv), check, timeout)

    def run_outside(self, *argv: str, check: bool = True, timeout: float = 60) -> subprocess.CompletedProcess[str]:
        """Run a program in the network namespace behind the bridge to its end."""
        return run_command(self.command_outside(*argv), check, timeout)

    def spawn(self, *argv: str, log: str = "spawned.log", pass_fds: tuple[int, ...] = ()) -> subprocess.Popen[bytes]:
        """Start a program inside the host, which ends with the host. Its output goes to ``log`` in ``state``."""
        with (self.state / log).open("ab") as output:
            return subprocess.Popen(
                self.command_inside(*argv),
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                cwd="/",
                start_new_session=True,
                pass_fds=pass_fds,
            )

    def answers_ping(self, address: str) -> bool:
        """True if ``address`` answers one ping from behind the bridge within a second."""
        return self.run_outside("ping", "-n", "-c1", "-W1", address, check=False).returncode == 0

    def fetch_page(self, address: str, path: str = "/") -> str:
        """A page of the web server in a guest, from behind the bridge. Waits until the server has started."""
        code = f"import urllib.request as u; print(u.urlopen('http://{address}{path}', timeout=10).read().decode())"

        def fetch() -> subprocess.CompletedProcess[str] | None:
            completed = self.run_outside(sys.executable, "-c", code, check=False)
            return None if completed.returncode else completed

        return wait_until(fetch, 60, f"a page from {address}").stdout.strip()

    def kill_libvirtd(self) -> None:
        """Kill libvirtd with SIGKILL. VMs keep running."""
        self.run("sh", "-c", "kill -9 $(cat /run/libvirtd.pid)")
        wait_until(lambda: not self._libvirtd_answers(), 10, "libvirtd to be gone")

    def start_libvirtd(self) -> None:
        """Start libvirtd again and wait until it answers."""
        self.run("libvirtd", "--daemon", "--pid-file", "/run/libvirtd.pid")
        wait_until(self._libvirtd_answers, 60, f"libvirtd of {self.name}")

    def pids(self) -> list[int]:
        """All processes of the host, with their pids outside of it."""
        return self._namespaces.pids()

    def command_lines(self) -> dict[int, list[str]]:
        """The arguments of all processes of the host, by pid."""
        arguments = {}
        for pid in self.pids():
            with contextlib.suppress(OSError):  # the process has just ended
                arguments[pid] = Path(f"/proc/{pid}/cmdline").read_bytes().decode(errors="replace").split("\0")
        return arguments

    def qemu_pids(self, *, with_warm_standbys: bool = False) -> list[int]:
        """The QEMU processes of VMs. Those with which libvirt probes QEMU have no guest name."""
        pids = []
        for pid, arguments in self.command_lines().items():
            with contextlib.suppress(OSError):  # the process has just ended
                is_guest = any(argument.startswith("guest=") for argument in arguments)
                if is_guest and (with_warm_standbys or not is_warm_standby(pid, arguments)):
                    pids.append(pid)
        return pids

    def _libvirtd_answers(self) -> bool:
        self._namespaces.check_alive()
        with socket.socket(socket.AF_UNIX) as connection:
            try:
                connection.connect(str(self.socket))
            except OSError:
                return False
        return True

    def _create_files(self) -> None:
        self.state.mkdir(parents=True, exist_ok=True)
        self.state.chmod(0o711)  # QEMU's user must reach the disks below it
        for name in ("etc", "log", "cache", "root", "libvirt/images", "libvirt/qemu", "libvirt/boot"):
            (self.state / name).mkdir(parents=True, exist_ok=True)
        shutil.rmtree(self.state / "run", ignore_errors=True)
        (self.state / "run/lock").mkdir(parents=True)
        (self.state / "etc/libvirtd.conf").write_text(LIBVIRTD_CONF.format(uuid=self._uuid))
        (self.state / "etc/qemu.conf").write_text(QEMU_CONF.format(user=self.qemu_account))
