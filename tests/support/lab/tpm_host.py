"""Virtual hosts with a TPM 2.0, which swtpm emulates. Its state outlasts a power failure."""

from __future__ import annotations

import errno
import os
from pathlib import Path

from tests.support.lab.kernel_host import KERNEL_OPTIONS, KernelHost
from tests.support.lab.kvm_service_host import KvmServiceHost

MARKER = b"MARK" * 128  # what ``marker_guest.S`` writes
# Each starts Python once more, to read SMART or the lists of packages. An emulated processor needs long for that.
_MASKED = ("girginosvm-disks.socket", "girginosvm-packages.socket")
# For each change of a disk, these rules of udev start programs that look for SCSI, multipath or partitions.
_MASKED_RULES = ("55-scsi-sg3_id", "56-dm-mpath", "56-dm-parts", "60-kpartx", "60-multipath", "68-del-part-nodes")
# The unit of the lab is the target of the boot, and gives the host its addresses.
_ENABLE = """cd /etc/systemd/system
mkdir lab-agent.service.wants
ln -s /usr/lib/systemd/system/girginosvm.service lab-agent.service.wants
sync
systemctl start girginosvm"""


def raw_disk_has(disk: Path, data: bytes) -> bool:
    """Search the sparse file that is a disk of a host, for data without zeros."""
    end = 0
    with disk.open("rb") as file:
        while True:
            try:
                start = os.lseek(file.fileno(), end, os.SEEK_DATA)
            except OSError as error:
                if error.errno != errno.ENXIO:  # only a hole follows
                    raise
                return False
            end = os.lseek(file.fileno(), start, os.SEEK_HOLE)
            if data in os.pread(file.fileno(), end - start, start):
                return True


class TpmHost(KernelHost):
    """The kernel finds the TPM through ACPI."""

    kernel_options = KERNEL_OPTIONS.replace(" acpi=off", "")

    def _start_machine(self) -> None:
        (self.state / "tpm").mkdir(exist_ok=True)
        (self.state / "tpm.sock").unlink(missing_ok=True)
        control = f"type=unixio,path={self.state}/tpm.sock"
        self._spawn("swtpm", "socket", "--tpm2", "--tpmstate", f"dir={self.state}/tpm", "--ctrl", control)
        self._wait_for_socket("tpm.sock")
        super()._start_machine()

    def _processor_options(self) -> tuple[str, ...]:
        return (
            *super()._processor_options(),
            *("-chardev", f"socket,id=tpm,path={self.state}/tpm.sock", "-tpmdev", "emulator,id=tpm,chardev=tpm"),
            *("-device", "tpm-tis,tpmdev=tpm"),
        )


class TpmServiceHost(TpmHost, KvmServiceHost):
    """Runs the checkout in the units of the RPM, with udev."""

    def enable_agent(self) -> None:
        """Start the agent now, and let systemd start it at each boot."""
        self.run("sh", "-ec", _ENABLE, timeout=self.boot_timeout_s)

    def _write_own_files(self, root: Path) -> None:
        super()._write_own_files(root)
        units = root / "etc/systemd/system"
        for name in _MASKED:
            (units / name).symlink_to("/dev/null")
        (rules := root / "etc/udev/rules.d").mkdir(parents=True, exist_ok=True)
        for name in _MASKED_RULES:
            (rules / f"{name}.rules").symlink_to("/dev/null")
        (units / "network-online.target.d").mkdir()
        (units / "network-online.target.d/lab.conf").write_text("[Unit]\nAfter=lab-agent.service\n")
