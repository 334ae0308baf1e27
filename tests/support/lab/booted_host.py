"""A virtual host that boots the target system with its own kernel, systemd and udev.

Other hosts have a kernel or systemd, and none has udev. This one has the interface of ``KernelHost``, so
``KernelHosts(kind=BootedHost)`` gives several on one switch. Its system disk is a copy of the target system, with the
checkout in ``CHECKOUT``. systemd stops at basic.target; a test starts further services itself.
"""

from __future__ import annotations

import shutil
import subprocess
from functools import cache
from pathlib import Path
from typing import Final

from tests.support.lab import kvm
from tests.support.lab.kernel_host import KERNEL_OPTIONS, KernelHost

CHECKOUT: Final = "/opt/checkout"
PYTHON: Final = "/opt/venv/bin/python"
_REPO: Final = Path(__file__).parents[3]
_COPIED: Final = ("girginosvm", "assets", "packaging", "tests/support")
_SYSTEM_GIB: Final = 8
# The kernel has NVMe and ext4 built in, so it needs no initramfs.
_OWN_OPTIONS: Final = "root=/dev/nvme0n1 rootwait rw net.ifnames=0 systemd.unit=lab-agent.service"
BOOT_OPTIONS: Final = f"{KERNEL_OPTIONS.replace(' acpi=off', '')} {_OWN_OPTIONS}"
_UNIT: Final = """[Unit]
Requires=basic.target
Wants=lab-journal.service
After=basic.target
FailureAction=reboot-immediate

[Service]
Environment=HOME=/root LC_ALL=C.UTF-8 PYTHONPATH={checkout}
ExecStartPre=udevadm settle --timeout=300
ExecStartPre={remove_kvm}
ExecStartPre=sh -ec 'ip addr add {address}/24 dev eth0; ip addr add {replication_address}/24 dev eth1'
ExecStartPre=sh -ec 'ip link set eth0 up; ip link set eth1 up'
ExecStart={python} -I -S {checkout}/tests/support/lab/kernel_agent.py /dev/virtio-ports/agent
TimeoutStartSec=infinity
StandardOutput=journal+console
"""
# The agent sends this file with the other logs of the host.
_JOURNAL_UNIT: Final = """[Service]
ExecStart=journalctl --follow --boot --no-tail --output=short-precise
StandardOutput=append:/run/journal.log
"""
# The files of this host lie over those of the target system, which stays as it is.
_MAKE_DISK: Final = """
mount -t overlay -o "ro,lowerdir=$1:$2" overlay "$3"
mke2fs -q -t ext4 -E nodiscard -J size=8 -d "$3" "$4"
"""
# They take much time on an emulated processor, and a host that boots once needs none of them.
_MASKED: Final = ("ldconfig.service", "systemd-hwdb-update.service", "systemd-journal-catalog-update.service")


@cache
def target_system() -> Path:
    """The directory of the target system."""
    done = subprocess.run([_REPO / "build/target/create.sh"], capture_output=True, text=True, check=True)
    return Path(done.stdout.strip())


class BootedHost(KernelHost):
    """Its two empty disks are /dev/vda and /dev/vdb."""

    boot_timeout_s = 400
    kernel_command_line = BOOT_OPTIONS  # not ``kernel_options``, which TpmHost replaces with options without a root

    def _start_machine(self) -> None:
        system = f"{self._system_drive()},if=none,id=system,cache=unsafe"
        self._spawn(
            "qemu-system-x86_64",
            *("-nodefaults", "-no-user-config", "-no-reboot", "-display", "none", "-machine", "q35"),
            *(*self._processor_options(), "-m", str(self._memory_mib), "-serial", f"file:{self.state}/console.log"),
            *self._boot_options(),
            *("-drive", system, "-device", "nvme,drive=system,serial=system"),
            *("-device", "virtio-serial-pci", *self._port_options("agent")),
            *(word for name in ("data1", "data2") for word in self._disk_options(name)),
            *(word for tap in self.switch.connect_taps(self.name) for word in self._network_options(tap)),
        )

    def _system_drive(self) -> str:
        return f"file={self.state}/system.raw,format=raw"

    def _boot_options(self) -> tuple[str, ...]:
        (kernel,) = target_system().glob("boot/vmlinuz-*")
        return "-kernel", str(kernel), "-append", self.kernel_command_line

    def _has_usable_kvm(self) -> bool:
        return kvm.is_usable()

    def _create_disks(self) -> None:
        system, own, merged = (self.state / name for name in ("system.raw", "own", "merged"))
        if system.exists():
            return
        merged.mkdir(parents=True)
        self._write_own_files(own)
        for name, gib in (("system", _SYSTEM_GIB), ("data1", self._data_gib), ("data2", self._data_gib)):
            with (self.state / f"{name}.raw").open("wb") as file:
                file.truncate(gib << 30)
        command = ["unshare", "--mount", "sh", "-euc", _MAKE_DISK, "sh"]
        subprocess.run([*command, own, target_system(), merged, system], check=True)
        shutil.rmtree(own)

    def _write_own_files(self, root: Path) -> None:
        for name in _COPIED:
            shutil.copytree(_REPO / name, root / CHECKOUT[1:] / name, symlinks=True)
        units = root / "etc/systemd/system"
        units.mkdir(parents=True)
        addresses = {"address": self.address, "replication_address": self.replication_address}
        # With a /dev/kvm that QEMU cannot use, libvirt would examine QEMU again for nearly every call.
        remove_kvm = "true" if self._has_usable_kvm() else "rm -f /dev/kvm"
        unit = _UNIT.format(checkout=CHECKOUT, python=PYTHON, remove_kvm=remove_kvm, **addresses)
        (units / "lab-agent.service").write_text(unit)
        (units / "lab-journal.service").write_text(_JOURNAL_UNIT)
        for name in _MASKED:
            (units / name).symlink_to("/dev/null")
        (root / "etc/hostname").write_text(f"{self.name}\n")
        (root / "etc/hosts").write_text(f"127.0.0.1 localhost {self.name}\n")
        (root / "etc/machine-id").write_text(f"{int(self.address.rpartition('.')[2]):032x}\n")
