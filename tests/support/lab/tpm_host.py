"""Virtual hosts with a TPM 2.0, which swtpm emulates. Its state outlasts a power failure."""

from __future__ import annotations

import mmap
from pathlib import Path

from tests.support.lab.kernel_host import KERNEL_OPTIONS, KernelHost
from tests.support.lab.kvm_service_host import KvmServiceHost

MARKER = b"MARK" * 128  # what ``marker_guest.S`` writes


def raw_disk_has(disk: Path, data: bytes) -> bool:
    """Search the file that is a disk of a host."""
    with disk.open("rb") as file, mmap.mmap(file.fileno(), 0, prot=mmap.PROT_READ) as content:
        return content.find(data) >= 0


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
