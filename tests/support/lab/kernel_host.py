"""Virtual hosts with Debian's own kernel, for what this machine's kernel may lack: DRBD and device mapper.

A host is a QEMU process. It sees the files of the machine that runs the tests, with all installed programs and this
checkout, through an overlay, so that what it writes is its own. That survives a power loss, and is deleted at the end.
Every host ends with its switch, and so with the process that started it, also after SIGKILL.
"""

from __future__ import annotations

import compileall
import contextlib
import functools
import os
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from tests.support import fork_client
from tests.support.lab import kvm, slow_motion
from tests.support.lab.kernel_agent_client import AgentClient
from tests.support.lab.kernel_image import kernel_directory
from tests.support.lab.kernel_logs import KernelLogs
from tests.support.lab.kernel_network import ReplicationSwitch
from tests.support.lab.namespaces import LabError, Startable, wait_until

AGENT = Path(__file__).with_name("kernel_agent.py")
DATA_DISKS = ("/dev/vdb", "/dev/vdc")  # empty at first
SYSTEM_GIB = 64
_ACCEPTS_CONNECTIONS = "00010000"  # the flags of a listening socket in /proc/net/unix
# The console shows the messages of the kernel, and why a start has failed.
KERNEL_OPTIONS = (
    "console=ttyS0 quiet panic=-1 mitigations=off no_timer_check tsc=reliable nokaslr cryptomgr.notests acpi=off"
)
SHARE_ROOT = """
mount --make-rprivate /
mount --rbind / "$1"
mount -o remount,bind,ro "$1"
if [ -x /usr/libexec/virtiofsd ]; then
    # An overlay does not look into announced mounts, and the checkout can be one.
    exec /usr/libexec/virtiofsd --socket-path="$2" --shared-dir="$1" --cache=always --log-level=error \\
        --no-announce-submounts --inode-file-handles=never
fi
exec /usr/lib/qemu/virtiofsd --socket-path="$2" -o source="$1" -o cache=always -o log_level=err # of QEMU 7
"""


class KernelHost(Startable):
    """One host. Its disks are sparse files."""

    boot_timeout_s = 120
    has_full_kernel = False
    kernel_options = KERNEL_OPTIONS
    board_options: tuple[str, ...] = ("-machine", "pc,hpet=off")
    slowdown = 1  # or slow_motion.FACTOR

    def __init__(
        self, state: Path, switch: ReplicationSwitch, name: str, *, memory_mib: int = 768, data_gib: int = 8
    ) -> None:
        self.state = state
        self.switch = switch
        self.name = name
        self.address = switch.address(name)
        self.replication_address = switch.replication_address(name)
        self._memory_mib = memory_mib
        self._data_gib = data_gib
        self._processes: list[subprocess.Popen[bytes]] = []
        self._agent: AgentClient | None = None
        self._logs = KernelLogs(name, state)

    def start(self) -> None:
        self.boot()
        self.wait_ready()

    def boot(self) -> None:
        """Turn the host on, and do not wait until it is ready."""
        self._logs.begin_boot()
        compile_sources(Path(fork_client.CHECKOUT))
        self._create_disks()
        (self.state / "agent.sock").unlink(missing_ok=True)
        self._start_machine()
        self._wait_for_socket("agent.sock")
        self._agent = AgentClient(self.state / "agent.sock")
        self._logs.follow(self._agent)

    def _start_machine(self) -> None:
        kernel = kernel_directory(is_full=self.has_full_kernel)
        for name in ("files.sock", "files.sock.pid"):  # the last virtiofsd may still hold its lock
            (self.state / name).unlink(missing_ok=True)
        (self.state / "files").mkdir(exist_ok=True)
        share = ("unshare", "--mount", "sh", "-euc", SHARE_ROOT, "sh")
        self._spawn(*share, str(self.state / "files"), str(self.state / "files.sock"))
        self._wait_for_socket("files.sock")
        self._spawn("qemu-system-x86_64", *self._qemu_options(kernel))

    def wait_ready(self) -> None:
        """Wait until the host runs commands."""
        if self._agent is None or not self._agent.wait_ready(self.boot_timeout_s * self.slowdown):
            raise LabError(f"{self.name} did not start:\n{self.console()}")
        if self.slowdown > 1:
            self.run("date", f"--set=@{slow_motion.wall_s(time.time()):.3f}")

    def console(self) -> str:
        """What the host has written to its console since its last start."""
        return (self.state / "console.log").read_text(errors="replace")

    def power_off(self) -> None:
        """End the host at once, as with a power failure. Its disks stay, and ``start`` turns it on again."""
        for process in reversed(self._processes):
            _kill(process)
        self._processes.clear()
        if self._agent is not None:
            self._agent.close()
            self._agent = None

    def stop(self) -> None:
        self._logs.release()
        self.power_off()
        shutil.rmtree(self.state, ignore_errors=True)

    def run(
        self, *argv: str | Path, check: bool = True, timeout: float = 60, stdin: str = ""
    ) -> subprocess.CompletedProcess[str]:
        """Run a program in the host to its end. With ``check``, a failure raises LabError with the program's output."""
        if self._agent is None:
            raise LabError(f"{self.name} is off")
        command = [str(argument) for argument in argv]
        completed = self._agent.run(command, stdin, timeout * self.slowdown)
        if completed is None:
            raise LabError(f"{self.name}: {' '.join(command)} did not end within {timeout:g} s\n{self.console()}")
        if check and completed.returncode:
            output = completed.stdout + completed.stderr
            raise LabError(f"{' '.join(command)}: exit {completed.returncode}\n{output}".rstrip())
        return completed

    def run_module(self, module: str, *arguments: str, timeout: float) -> subprocess.CompletedProcess[str]:
        """Run ``python -m MODULE`` in the checkout. Only the first call after a boot pays for the imports."""
        return self.run("env", "-C", fork_client.CHECKOUT, *fork_client.COMMAND, module, *arguments, timeout=timeout)

    def pids(self) -> list[int]:
        """The processes that the host consists of."""
        return [pid for process in self._processes for pid in _children(process)]

    def _create_disks(self) -> None:
        self.state.mkdir(parents=True, exist_ok=True)
        system = self.state / "system.raw"
        if system.exists():
            return
        for name, gib in (("system", SYSTEM_GIB), ("data1", self._data_gib), ("data2", self._data_gib)):
            with (self.state / f"{name}.raw").open("wb") as file:
                file.truncate(gib << 30)
        subprocess.run(["mke2fs", "-q", "-t", "ext4", "-E", "nodiscard", "-J", "size=8", system], check=True)

    def _qemu_options(self, kernel: Path) -> tuple[str, ...]:
        """The command line. Devices that a host does not need would make its start slower."""
        settings = {
            "name": self.name,
            "number": self.address.rpartition(".")[2],
            "agent": AGENT,
            "python": Path(sys.executable).resolve(),
            "modules": kernel / "modules",
        }
        command_line = " ".join([self.kernel_options, *(f"lab_{name}={value}" for name, value in settings.items())])
        if self.slowdown > 1:
            command_line += f" {slow_motion.kernel_option()}"
        memory = f"memory-backend-memfd,id=memory,share=on,size={self._memory_mib}M"
        return (
            *("-nodefaults", "-no-user-config", "-no-reboot", "-display", "none", *self.board_options),
            *self._processor_options(),
            *("-m", str(self._memory_mib), "-object", memory, "-numa", "node,memdev=memory"),
            *("-kernel", str(kernel / "vmlinuz"), "-initrd", str(kernel / "initramfs"), "-append", command_line),
            *("-serial", f"file:{self.state}/console.log"),
            *("-chardev", f"socket,id=files,path={self.state}/files.sock"),
            *("-device", "vhost-user-fs-pci,chardev=files,tag=host", "-device", "virtio-serial-pci"),
            *self._port_options("agent"),
            *(word for name in ("system", "data1", "data2") for word in self._disk_options(name)),
            *(word for tap in self.switch.connect_taps(self.name) for word in self._network_options(tap)),
        )

    def _processor_options(self) -> tuple[str, ...]:
        """QEMU's options for the fastest processor that this machine can give a host."""
        return ("-accel", "kvm", "-cpu", "host") if kvm.is_usable() else ("-accel", "tcg", "-cpu", "Westmere,+rdrand")

    def _port_options(self, name: str) -> tuple[str, ...]:
        socket_options = f"socket,id={name},path={self.state}/{name}.sock,server=on,wait=off"
        return "-chardev", socket_options, "-device", f"virtserialport,chardev={name},name={name}"

    def _disk_options(self, name: str) -> tuple[str, ...]:
        # What a killed QEMU has written is in the page cache of this machine, so flushing would only cost time.
        drive = f"file={self.state}/{name}.raw,format=raw,if=none,id={name},cache=unsafe,discard=unmap"
        return "-drive", drive, "-device", f"virtio-blk-pci,drive={name},serial={name}"

    def _network_options(self, tap: str) -> tuple[str, ...]:
        mac = f"02:00:00:01:{ord(tap[0]):02x}:{int(tap[1:]):02x}"
        netdev = f"tap,id={tap},ifname={tap},script=no,downscript=no"
        return "-netdev", netdev, "-device", f"virtio-net-pci,netdev={tap},mac={mac}"

    def _spawn(self, *argv: str) -> None:
        """Start a process on the switch, which ends with it."""
        with (self.state / "qemu.log").open("ab") as log:
            command = self.switch.command_inside(*argv)
            process = subprocess.Popen(
                command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, cwd="/", start_new_session=True
            )
        self._processes.append(process)

    def _wait_for_socket(self, name: str) -> None:
        """Wait until the process that was started last listens. Its socket has a file already before that."""

        def listens() -> bool:
            if any(process.poll() is not None for process in self._processes):
                raise LabError(f"{self.name} did not start:\n{(self.state / 'qemu.log').read_text()}")
            path = self.state / name
            return path.exists() and str(path) in _listening_sockets(self._processes[-1].pid)

        wait_until(listens, 30, f"{name} of {self.name}")


@functools.cache
def compile_sources(source: Path) -> None:
    """Write the bytecode that is missing in a checkout. An emulated host would need minutes to compile it."""
    for folder in ("girginosvm", "tests/support"):
        compileall.compile_dir(source / folder, quiet=1)


def _listening_sockets(pid: int) -> set[str]:
    """The paths of the Unix sockets that accept connections in the network namespace of a process."""
    try:
        rows = [line.split(maxsplit=7) for line in Path(f"/proc/{pid}/net/unix").read_text().splitlines()]
    except OSError:
        return set()
    return {row[7] for row in rows if len(row) == 8 and row[3] == _ACCEPTS_CONNECTIONS}


def _children(process: subprocess.Popen[bytes]) -> list[int]:
    """What nsenter(1) waits for: the process itself, in the pid namespace of the switch."""
    try:
        return [int(pid) for pid in Path(f"/proc/{process.pid}/task/{process.pid}/children").read_text().split()]
    except OSError:
        return []


def _kill(process: subprocess.Popen[bytes]) -> None:
    for pid in _children(process):
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, signal.SIGKILL)
    process.wait(timeout=30)


class KernelHosts(Startable):
    """Hosts named h1, h2, ... on one switch, which start at the same time."""

    def __init__(
        self, count: int = 2, *, memory_mib: int = 768, data_gib: int = 8, kind: type[KernelHost] = KernelHost
    ) -> None:
        self.state = Path(tempfile.mkdtemp(prefix="gvm-kernel-", dir="/var/tmp"))
        self.switch = ReplicationSwitch(self.state / "switch")
        self.hosts = [
            kind(self.state / name, self.switch, name, memory_mib=memory_mib, data_gib=data_gib)
            for name in (f"h{number}" for number in range(1, count + 1))
        ]

    def start(self) -> None:
        self.switch.start()
        for host in self.hosts:
            host.boot()
        for host in self.hosts:
            host.wait_ready()

    def stop(self) -> None:
        for host in self.hosts:
            host.stop()
        self.switch.stop()
        shutil.rmtree(self.state, ignore_errors=True)
