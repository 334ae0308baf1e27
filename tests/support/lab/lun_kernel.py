"""Hosts with Debian's User-Mode Linux, for iSCSI and multipath, which this machine's kernel may lack.

Such a kernel is an ordinary program, so its host computes at full speed without hardware virtualization. It sees the
files of the target system and forgets at a boot what it has written, except below /var/tmp.
"""

from __future__ import annotations

import contextlib
import hashlib
import os
import re
import shutil
import signal
import socket
import sys
import tempfile
from pathlib import Path

from tests.support.lab import debian_packages, guest_image, machine
from tests.support.lab.kernel_agent_client import AgentClient
from tests.support.lab.kernel_host import AGENT, KernelHost
from tests.support.lab.lun_switch import LunSwitch
from tests.support.lab.namespaces import LabError, wait_until

INIT = Path(__file__).with_name("lun_initramfs.sh")
_AGENT_PORT = 10811


class UserModeHost(KernelHost):
    """A host on the replication network, over which tests command it, and on both networks of the LUN's paths."""

    switch: LunSwitch

    def __init__(self, state: Path, switch: LunSwitch, name: str, *, memory_mib: int = 384) -> None:
        super().__init__(state, switch, name, memory_mib=memory_mib)
        self.number = int(name.removeprefix("h"))

    def boot(self) -> None:
        if not machine.IN_TARGET_SYSTEM:
            raise LabError("this kernel needs the libraries of the target system; use build/target/run.sh")
        self._logs.begin_boot()
        self.state.mkdir(parents=True, exist_ok=True)
        kernel = kernel_directory()
        settings = {
            "name": self.name,
            "number": self.address.rpartition(".")[2],
            "agent": AGENT,
            "port": _AGENT_PORT,
            "python": Path(sys.executable).resolve(),
            "modules": kernel / "modules",
        }
        cards = (
            f"vec{number}:transport=tap,gro=1,ifname={tap},mac=02:00:00:03:{number:02x}:{self.number:02x}"
            for number, tap in enumerate(self.switch.connect_kernel(self.name))
        )
        # Each system call there is a switch between two processes here, which is far faster on one core.
        cores = sorted(os.sched_getaffinity(0))
        self._spawn(
            *("taskset", "--cpu-list", str(cores[self.number % len(cores)])),
            *("sh", "-c", 'exec "$@" >"$0"', str(self.state / "console.log"), str(kernel / "linux")),
            *(f"mem={self._memory_mib}M", f"initrd={kernel}/initramfs", f"uml_dir={self.state}", "quiet"),
            *("con=null", "con0=null,fd:1", *cards, *self._disk_arguments()),
            *(f"lab_{name}={value}" for name, value in settings.items()),
        )

    def wait_ready(self) -> None:
        self._agent = AgentClient(wait_until(self._connect, self.boot_timeout_s, f"the agent of {self.name}"))
        self._logs.follow(self._agent)
        super().wait_ready()

    def shell(self, script: str, *, check: bool = True, timeout: float = 60) -> str:
        """Run a script of bash, which ends at its first failure, and return its output."""
        return self.run("bash", "-ec", script, check=check, timeout=timeout).stdout

    def freeze(self) -> None:
        """Let the whole host hang, until ``thaw``."""
        self._signal(signal.SIGSTOP)

    def thaw(self) -> None:
        self._signal(signal.SIGCONT)

    def power_off(self) -> None:
        self.freeze()  # each process of the host is one of this machine, and no new one must appear
        for pid in [pid for kernel in self.pids() for pid in (*_descendants(kernel), kernel)]:
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
        for process in self._processes:
            process.kill()
        super().power_off()

    def _disk_arguments(self) -> tuple[str, ...]:
        return ()

    def _signal(self, number: signal.Signals) -> None:
        for pid in self.pids():
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, number)
        if number == signal.SIGCONT:  # nsenter stops with its child
            for process in self._processes:
                process.send_signal(number)

    def _connect(self) -> socket.socket | None:
        if any(process.poll() is not None for process in self._processes):
            raise LabError(f"{self.name} did not start:\n{self.console()}\n{(self.state / 'qemu.log').read_text()}")
        connection = self.switch.new_socket()
        connection.settimeout(0.3)
        if connection.connect_ex((self.replication_address, _AGENT_PORT)):
            connection.close()
            return None
        connection.settimeout(None)
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        return connection


def _descendants(pid: int) -> list[int]:
    with contextlib.suppress(OSError):
        lists = [file.read_text() for file in Path(f"/proc/{pid}/task").glob("*/children")]
        return [each for child in map(int, " ".join(lists).split()) for each in (child, *_descendants(child))]
    return []


def kernel_directory() -> Path:
    """A directory with ``linux``, ``initramfs`` and ``modules``, which is cached until the initramfs changes."""
    directory = guest_image.CACHE / f"user-mode-linux-{hashlib.sha256(INIT.read_bytes()).hexdigest()[:16]}"
    if not directory.exists():
        guest_image.CACHE.mkdir(parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory(prefix="making-kernel-", dir=guest_image.CACHE) as work:
            result = _prepare(Path(work))
            if not directory.exists():  # another process may have been faster
                result.rename(directory)
    return directory


def _prepare(work: Path) -> Path:
    debian_packages.unpack(work, debian_packages.DEBIAN_13, ("user-mode-linux", "busybox-static"))
    result, tree = work / "result", work / "initramfs"
    for folder in (result, tree / "bin", tree / "mod", tree / "dev"):
        folder.mkdir(parents=True)
    shutil.move(work / "user-mode-linux/usr/bin/linux.uml", result / "linux")
    shutil.move(work / "user-mode-linux/usr/lib/uml/modules", result / "modules")
    shutil.copy(work / "busybox-static/usr/bin/busybox", tree / "bin")
    shutil.copy(INIT, tree / "init")
    (tree / "init").chmod(0o755)
    (modules,) = (result / "modules").iterdir()
    lines = re.findall(r"^(\S+/(?:hostfs|overlay|ipv6)\.ko):(.*)", (modules / "modules.dep").read_text(), re.MULTILINE)
    for number, file in enumerate(each for module, needed in lines for each in (*reversed(needed.split()), module)):
        shutil.copy(modules / file, tree / f"mod/{number:02}.ko")
    (result / "initramfs").write_bytes(guest_image.pack_initramfs(tree))
    return result
