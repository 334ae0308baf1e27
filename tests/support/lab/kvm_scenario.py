"""Runs in a ``KvmHost``: the driver ``Domains`` starts a guest with KVM. Prints what it finds as JSON.

Each start of Python or of a domain takes about 15 s there, so all tests of ``test_kvm.py`` share this one run.
"""

from __future__ import annotations

import asyncio
import json
import uuid
from pathlib import Path
from typing import Any, Final

import libvirt_qemu
from msgspec.structs import replace

from girginosvm.core.guests.pauses import UNEXPLAINED
from girginosvm.core.host.host_types import Acceleration, DiskSpec, DomainSpec, Firmware, NicSpec
from girginosvm.hypervisor.libvirt.connection import LibvirtConnection
from girginosvm.hypervisor.libvirt.domains import LibvirtDomains
from girginosvm.hypervisor.libvirt.kvm_probe import probe_kvm, qemu_binary

# Write '#' to the serial port, wait for a key, and load a float from video memory. TCG executes that; KVM cannot.
_BOOT_SECTOR: Final = bytes.fromhex("baf803 b023 ee 31c0 cd16 b800b8 8ed8 d9060000 f4 ebfd").ljust(510, b"\0")
_KEY_A: Final = 30
_DIRECTORY: Final = Path("/var/vms")
_TIMEOUT_S: Final = 300


def guest_spec() -> DomainSpec:
    """Write the disk of a small guest, and return its domain. It has one vCPU, as the host has."""
    _DIRECTORY.mkdir(exist_ok=True)
    (disk := _DIRECTORY / "disk.raw").write_bytes((_BOOT_SECTOR + b"\x55\xaa").ljust(1 << 20, b"\0"))
    return DomainSpec(
        id=str(uuid.uuid4()),
        name="web",
        generation=1,
        vcpu=1,
        memory_bytes=64 << 20,
        firmware=Firmware.BIOS,
        acceleration=Acceleration.KVM,
        disks=(DiskSpec(str(disk), "raw", "vda"),),
        nics=(NicSpec("52:54:00:00:00:07", "br-vsw", "gvm0"),),
        serial_log=str(_DIRECTORY / "log/serial"),
        serial_socket=str(_DIRECTORY / "vm/serial"),
        vnc_socket=str(_DIRECTORY / "vm/vnc"),
    )


class Guest:
    """The only domain of the host."""

    def __init__(self, connection: LibvirtConnection, spec: DomainSpec) -> None:
        self.domains = LibvirtDomains(connection)
        self.spec = spec
        self._connection = connection

    async def start(self) -> None:
        """Define and start the domain, and wait until its boot sector runs."""
        (log := Path(self.spec.serial_log)).unlink(missing_ok=True)
        await self.domains.define(self.spec)
        await self.domains.start(self.spec.id, generation=self.spec.generation)
        async with asyncio.timeout(_TIMEOUT_S):
            while b"#" not in log.read_bytes():  # noqa: ASYNC110
                await asyncio.sleep(0.5)

    async def ask_qemu(self, command: str, **arguments: str) -> Any:
        """Return the answer to a command of QMP."""
        text = json.dumps({"execute": command, "arguments": arguments})
        answer = await self._connection.call(
            command, lambda libvirt: libvirt_qemu.qemuMonitorCommand(libvirt.lookupByUUIDString(self.spec.id), text, 0)
        )
        return json.loads(answer)["return"]

    async def has_cpu_feature(self, name: str) -> bool:
        """Whether QEMU gives the feature to the guest's processor."""
        (processor,) = await self.ask_qemu("query-cpus-fast")
        return bool(await self.ask_qemu("qom-get", path=processor["qom-path"], property=name))

    async def nesting(self) -> tuple[bool, bool]:
        """Whether the guest has AMD-V, and whether the record of its processor says so."""
        (domain,) = await self.domains.observe()
        assert domain.processor is not None
        features = domain.processor.features.split()
        assert "sse2" in features, domain.processor
        return await self.has_cpu_feature("svm"), "svm" in features

    def has_vhost_thread(self) -> bool:
        """Whether the kernel has started a thread of vhost-net in the guest's QEMU."""
        pid = Path(f"/run/libvirt/qemu/{self.spec.domain_name}.pid").read_text().strip()
        return f"vhost-{pid}\n" in {name.read_text() for name in Path(f"/proc/{pid}/task").glob("*/comm")}

    async def make_kvm_fail(self) -> None:
        """Let the guest go on to the instruction that KVM cannot emulate, and wait until it no longer runs.

        The driver waits only briefly for QEMU's reason, so a slow host may need several looks."""
        await self._connection.call(
            "key", lambda libvirt: libvirt.lookupByUUIDString(self.spec.id).sendKey(0, 50, [_KEY_A], 1, 0)
        )
        async with asyncio.timeout(_TIMEOUT_S):
            while await self.state() in (("running", "booted"), ("paused", UNEXPLAINED)):  # noqa: ASYNC110
                await asyncio.sleep(0.5)

    async def state(self) -> tuple[str, str]:
        """The power state and its reason, as the driver reports them."""
        (domain,) = await self.domains.observe()
        return domain.power.value, domain.reason


async def main() -> dict[str, Any]:
    found: dict[str, Any] = {"probe": (await probe_kvm(qemu_binary(), _DIRECTORY, timeout_s=_TIMEOUT_S))[0].value}
    connection = LibvirtConnection("qemu:///system")
    guest = Guest(connection, guest_spec())
    await guest.start()
    found["state"] = await guest.state()
    found["has_kvm"] = (await guest.ask_qemu("query-kvm"))["enabled"]
    found["has_vhost"] = guest.has_vhost_thread()
    found["nesting_by_default"] = await guest.nesting()
    await guest.make_kvm_fail()
    found["state_after_failure"] = await guest.state()
    await guest.domains.power_off(guest.spec.id, generation=guest.spec.generation)
    guest.spec = replace(guest.spec, nested=True)
    await guest.start()
    found["state_after_new_start"] = await guest.state()
    found["nesting_if_allowed"] = await guest.nesting()
    await connection.close()
    return found


if __name__ == "__main__":
    print(json.dumps(asyncio.run(main())))
