"""The VM of the self-test. It uses the drivers and directories of real VMs, but the cluster does not know of it.

Its guest is a boot sector that writes to the serial port. Its interface is alone on a bridge of its own.
"""

from __future__ import annotations

import asyncio
import re
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Final

from girginosvm.core.errors import HostError
from girginosvm.core.host.host_types import Acceleration, DiskSpec, DomainSpec, Firmware, NicSpec, SeedSpec, VolumeSpec
from girginosvm.core.host.network_types import BridgeSpec, InterfaceFilter
from girginosvm.core.host.selftest_names import SELFTEST_BRIDGE, SELFTEST_VM
from girginosvm.core.host.vm_types import SnapshotSpec
from girginosvm.core.parsing.units import MIB
from girginosvm.core.system.durable_files import write_file
from girginosvm.features.network.firewall.reconciler import selftest_filters
from girginosvm.features.shared.context import NodeContext, once_per_agent
from girginosvm.features.vm.vm.desired_state import tap_name
from girginosvm.hypervisor import file_ownership

NAME: Final = "girginosvm-selftest"
# libvirt writes QEMU's command line and errors there, and never deletes the file.
QEMU_LOG: Final = Path(f"/var/log/libvirt/qemu/{NAME}-{SELFTEST_VM[:8]}.log")
# mov dx, 0x3f8 (the serial port); mov al, '#'; sti; again: out dx, al; hlt (until the timer ticks); jmp again
_BOOT_SECTOR: Final = bytes.fromhex("baf803 b023 fb ee f4 ebfc").ljust(510, b"\0") + b"\x55\xaa"
_GUEST_OUTPUT: Final = b"###"
_DISK_BYTES: Final = MIB  # SeaBIOS does not read a disk of one sector
_MEMORY_BYTES: Final = 64 * MIB
_NIC: Final = NicSpec("02:67:76:5e:1f:01", SELFTEST_BRIDGE, tap_name(SELFTEST_VM, 0), ("192.0.2.2",))
_FILTER: Final = InterfaceFilter(_NIC.tap, _NIC.mac, _NIC.addresses)
_GENERATION: Final = 1
_FILTER_TIMEOUT_S: Final = 15
_GUEST_TIMEOUT_S: Final = 60
_POLL_S: Final = 0.05


class TrialError(Exception):
    """The host has reported no error, but has not done what it should."""


@once_per_agent
def selftest_lock(context: NodeContext) -> asyncio.Lock:
    """Return the lock that is held while the VM of the self-test exists."""
    return asyncio.Lock()


class TrialVm:
    """Creates, runs and deletes the VM. The caller holds ``selftest_lock``.

    The image is written first and deleted last, so it shows whether the host has anything of the VM.
    """

    def __init__(self, context: NodeContext) -> None:
        self._context = context
        self._host = context.host
        self.pool = context.settings.path("storage")
        self._image = context.image_path(f"{SELFTEST_VM}.raw")
        self._seed = context.seed_path(SELFTEST_VM)
        self._disk = DiskSpec(str(self.pool / f"{SELFTEST_VM}-0.qcow2"), "qcow2", "vda")
        self._snapshot = SnapshotSpec(
            vm=SELFTEST_VM, id=NAME, disks=(self._disk,), memory_path=str(self.pool / f"{SELFTEST_VM}.memory")
        )
        # With the usual suffix, it would be deleted as the log of a VM that no longer exists.
        self._serial_log = context.serial_log_path(SELFTEST_VM).with_suffix(".out")
        self._serial_socket = context.settings.runtime_path("vm", f"{SELFTEST_VM}.serial")
        self._vnc_socket = context.settings.runtime_path("vm", f"{SELFTEST_VM}.vnc")

    def exists(self) -> bool:
        """Whether the host has any part of the VM."""
        return self._image.exists()

    async def add_filter(self) -> None:
        """Let the firewall's reconciler add the filter, since only one caller may change the rules of the host."""
        await self._set_filters((_FILTER,))

    async def remove_filter(self) -> None:
        """Remove the filter, if it was added."""
        if selftest_filters(self._context):
            await self._set_filters(())

    async def _set_filters(self, filters: tuple[InterfaceFilter, ...]) -> None:
        async def is_applied() -> bool:
            return (_FILTER in await self._host.filter.observe()) == bool(filters)

        selftest_filters(self._context)[:] = filters
        self._context.trigger("firewall")
        if not await _comes_true(is_applied, _FILTER_TIMEOUT_S):
            errors = [error for error in self._context.reconciler_errors() if error.startswith("firewall: ")]
            silence = f"the node has not changed its filters within {_FILTER_TIMEOUT_S} s"
            raise TrialError(errors[0].removeprefix("firewall: ") if errors else silence)

    async def create_disks(self) -> None:
        """Write the image, a disk in the default pool that is based on it, and a cloud-init seed."""
        await asyncio.to_thread(self._write_image)
        await self._host.volumes.ensure_pool(str(self.pool))
        await self._host.volumes.ensure(
            VolumeSpec(
                path=self._disk.path, format="qcow2", size_bytes=_DISK_BYTES, base=str(self._image), base_format="raw"
            )
        )
        await self._host.seeds.ensure(SeedSpec(machine=SELFTEST_VM, hostname=NAME, path=str(self._seed)))

    def _write_image(self) -> None:
        file_ownership.ensure_directory(self._image.parent, 0o755)
        write_file(self._image, _BOOT_SECTOR.ljust(_DISK_BYTES, b"\0"))
        file_ownership.set_qemu_group(self._image, 0o640)

    async def create_bridge(self) -> None:
        """Create the bridge, which has no address and no other port."""
        await self._host.bridges.ensure(BridgeSpec(SELFTEST_BRIDGE))

    async def start(self, acceleration: Acceleration) -> None:
        """Define the domain and start it."""
        spec = DomainSpec(
            id=SELFTEST_VM,
            name=NAME,
            generation=_GENERATION,
            vcpu=1,
            memory_bytes=_MEMORY_BYTES,
            firmware=Firmware.BIOS,
            acceleration=acceleration,
            disks=(self._disk, DiskSpec(str(self._seed), "raw", "vdb", read_only=True)),
            nics=(_NIC,),
            serial_log=str(self._serial_log),
            serial_socket=str(self._serial_socket),
            vnc_socket=str(self._vnc_socket),
        )
        while not await self._define(spec):
            self._context.log.info("selftest.waiting-for-libvirt")
        await self._host.domains.start(SELFTEST_VM, generation=_GENERATION)

    async def _define(self, spec: DomainSpec) -> bool:
        """Return False after a timeout. Before its first domain libvirt examines QEMU, which can take long."""
        try:
            await self._host.domains.define(spec)
        except HostError as error:
            if error.code != "libvirt-timeout":
                raise
            return False
        return True

    def qemu_user(self) -> str:
        """Return the user as whom the VM runs. QEMU creates the socket of the screen itself."""
        try:
            return self._vnc_socket.owner()
        except KeyError:  # qemu.conf may have a number without an account
            return str(self._vnc_socket.stat().st_uid)

    async def wait_for_guest(self) -> None:
        """Wait until the guest writes to its serial port from now on."""
        known_bytes = self._serial_log.stat().st_size

        async def has_written() -> bool:
            return _GUEST_OUTPUT in self._serial_log.read_bytes()[known_bytes:]

        if not await _comes_true(has_written, _GUEST_TIMEOUT_S):
            last_line = read_qemu_log().strip().rpartition("\n")[2] or "nothing"
            raise TrialError(f"the guest has written nothing in {_GUEST_TIMEOUT_S} s; QEMU's log ends with {last_line}")

    async def open_consoles(self) -> None:
        """Connect to the serial port and to the screen, and wait until each has sent something."""
        for kind in ("serial", "vnc"):
            channel = await self._host.consoles.open(SELFTEST_VM, kind)
            try:
                if not await channel.receive():
                    raise TrialError(f"QEMU has closed the {kind} console")
            finally:
                await channel.close()

    async def create_snapshot(self) -> None:
        """Save the disk and the memory."""
        await self._host.snapshots.create(self._snapshot)

    async def revert(self) -> None:
        """Return to the snapshot in a new QEMU, and let the guest continue."""
        await self._host.snapshots.revert(self._snapshot)
        await self._host.domains.start(SELFTEST_VM, generation=_GENERATION)

    async def delete(self) -> None:
        """Delete all that the host has of the VM, except its filter."""
        if not self.exists():
            return
        await self._host.domains.power_off(SELFTEST_VM, generation=_GENERATION)
        await self._host.domains.undefine(SELFTEST_VM, generation=_GENERATION)
        await self._host.volumes.remove(self._disk.path)
        await self._host.seeds.remove(str(self._seed))
        memory = Path(self._snapshot.memory_path)
        for path in (memory, self._serial_log, self._serial_socket, self._vnc_socket, QEMU_LOG):
            path.unlink(missing_ok=True)
        await self._host.bridges.remove(SELFTEST_BRIDGE)
        self._image.unlink()


def uses_vhost(qemu_log: str) -> bool | None:
    """Whether QEMU was started with vhost-net, which libvirt silently does without. None: its log does not show it."""
    netdev = re.search(r"^-netdev .*", qemu_log, re.MULTILINE)
    return bool(re.search(r'"vhost":true|\bvhost=on', netdev[0])) if netdev else None


def read_qemu_log() -> str:
    """Return the log of the VM's QEMU; empty if it cannot be read."""
    try:
        return QEMU_LOG.read_text(encoding="utf-8", errors="replace")
    except OSError:
        return ""


async def _comes_true(condition: Callable[[], Awaitable[bool]], timeout_s: float) -> bool:
    for _ in range(int(timeout_s / _POLL_S)):
        if await condition():
            return True
        await asyncio.sleep(_POLL_S)
    return False
