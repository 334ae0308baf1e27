"""Carries out the steps of a VM's plan on the host."""

from __future__ import annotations

import asyncio
import os
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from typing import Final

from msgspec.structs import replace

from girginosvm.core.errors import HostError, Problem
from girginosvm.core.guests.pauses import ENDED_WITHOUT_SAVING
from girginosvm.core.headroom import headroom_for
from girginosvm.core.host.host_types import (
    Acceleration,
    DiskSpec,
    DomainSpec,
    Firmware,
    NicSpec,
    SeedSpec,
    VolumeSpec,
    disk_target,
)
from girginosvm.core.host.vm_types import SnapshotSpec
from girginosvm.core.host.warm_standbys import WarmStandbySpec
from girginosvm.core.passthrough import PassedDevice
from girginosvm.core.storage.kinds import kind_of
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.node.kvm import kvm_status
from girginosvm.features.replication.firmware import tpm_transfer as tpm
from girginosvm.features.replication.firmware import uefi_transfer as uefi
from girginosvm.features.replication.lun_access.node_log import lun_log
from girginosvm.features.replication.protection.closed_interfaces import wait_for_old_guest
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.storage.image import service as images
from girginosvm.features.storage.pool_encryption.unlocking import require_unlocked
from girginosvm.features.vm.passthrough.own_host import checked_devices
from girginosvm.features.vm.repair.root_password_service import split_password
from girginosvm.features.vm.vm.desired_state import DesiredDisk, DesiredVm
from girginosvm.features.vm.vm.on_host import plan as plans
from girginosvm.features.vm.vm.on_host import serial_log
from girginosvm.features.vm.vm.on_host.address_waits import wait_until_unanswered
from girginosvm.features.vm.vm.on_host.cloud_init import fragile_routes, network_config, windows_network_config
from girginosvm.features.vm.vm.on_host.disk_access import disk_access
from girginosvm.features.vm.vm.on_host.examine_adopted import examine
from girginosvm.features.vm.vm.on_host.shared_state import disk_readers, warm_standbys
from girginosvm.features.vm.vm.tasks import decode_task

# So many full copies of images run at once. They share the host's disk, so more of them would not be done sooner.
_MAX_FULL_COPIES: Final = 2
_EXAMINE_TIMEOUT_S: Final = 5.0


def disk_spec(vm: DesiredVm, disk: DesiredDisk) -> DiskSpec:
    """Describe a disk for libvirt."""
    return DiskSpec(disk.path, disk.format, disk_target(disk.number), vm.options.disk_bus, serial=vm.disk_serial(disk))


class StepExecutor:
    """Runs steps of different VMs concurrently, with a limit for full copies of images."""

    def __init__(self, context: NodeContext) -> None:
        self._context = context
        # Local pools share their slots. Each shared pool has its own, since its copies may hang.
        self._copies: dict[str, asyncio.Semaphore] = {}
        self.acceleration = Acceleration.TCG

    async def run(self, vm: DesiredVm, step: plans.Step) -> None:
        """Run one step. Raises the problem with which the host refuses it."""
        if isinstance(step, plans.EnsureVolume):
            await self._create_volume(step.disk)
            return
        if isinstance(step, plans.VolumeMissing):
            await self._require_volume(step.path)
            return
        if isinstance(step, plans.RequirePool):
            await self._require_pool(step.directory)
            return
        if isinstance(step, plans.RequireCopy):
            await self._require_copy(vm)
            return
        if isinstance(step, plans.FullDisk):
            detail = phrase(
                "the VM is paused because {path} is full; it resumes when there is free space", path=step.path
            )
            raise HostError("disk-full", detail)
        if isinstance(step, plans.LostLock):
            detail = phrase(
                "the VM is paused because access to its disks is denied; if its node was cut off from the NFS "
                "server, the VM has lost its disk locks and must be restarted: girginosvm vm stop {name} --force; "
                "girginosvm vm start {name}",
                name=vm.name,
            )
            raise HostError("volume-failed", detail)
        await self._run_libvirt_step(vm, step)

    async def _require_volume(self, path: str) -> None:
        """Raise HostError with the reason why a disk was not seen, unless its LUN shows it by now."""
        await require_unlocked(self._context, path)
        if not await lun_log(self._context).finds_after_admission(path):
            detail = phrase(
                "the disk {path} is missing, or its storage pool is not mounted; the VM cannot start until it is back",
                path=path,
            )
            raise HostError("volume-lost", detail)

    async def _require_pool(self, directory: str) -> None:
        try:
            await self._context.host.volumes.observe(directory)
        except HostError as error:
            detail = phrase("the VM is deleted when its storage pool is back: {reason}", reason=error.cause)
            raise HostError("pool-unavailable", detail) from error

    async def _require_copy(self, vm: DesiredVm) -> None:
        if not any(
            replica.vm == vm.id and replica.is_usable for replica in await self._context.host.replicas.observe()
        ):
            detail = phrase(
                "the VM is paused because it cannot reach an up-to-date copy of its disks; if a pool is full, the "
                "copy is attached again as soon as there is free space; after any other error, run: girginosvm ha "
                "repair {name}",
                name=vm.name,
            )
            raise HostError("replica-detached", detail)

    async def _create_volume(self, disk: DesiredDisk) -> None:
        volumes = self._context.host.volumes
        spec = VolumeSpec(
            path=disk.path,
            format=disk.format,
            size_bytes=disk.size_bytes,
            pool=disk.pool,
            base=disk.base,
            base_format=disk.base_format,
            full_copy=disk.full_copy,
        )
        async with self._copy_slot(disk):
            await volumes.ensure_pool(disk.pool)
            await volumes.ensure(spec)

    @asynccontextmanager
    async def _copy_slot(self, disk: DesiredDisk) -> AsyncIterator[None]:
        """Wait for a slot if the disk is a full copy. Blank disks and overlays are created at once."""
        if not (disk.base and disk.full_copy):
            yield
            return
        pool = disk.pool if kind_of(disk.path).reach == "cluster" else ""
        async with self._copies.setdefault(pool, asyncio.Semaphore(_MAX_FULL_COPIES)):
            yield

    async def _run_libvirt_step(self, vm: DesiredVm, step: plans.Step) -> None:
        domains, generation = self._context.host.domains, vm.generation
        match step:
            case plans.EnsureSeed():
                async with warm_standbys(self._context).lock(vm.id):
                    await self._context.host.seeds.ensure(self.seed_spec(vm))
            case plans.Define():
                await self._define(vm)
            case plans.Adopt():
                await self._examine_adopted(vm)
                await domains.adopt(vm.id, generation=generation)
            case plans.LowerRebootCount():
                await domains.adopt(vm.id, generation=step.generation, reboots=vm.reported_reboots)
            case plans.Start(is_warm=True):
                await disk_access(self._context, vm.id, vm.disks).confirm_start(is_warm=True)
                if vm.host_devices or not await self._activate_warm_standby(vm):
                    await self._define(vm)
                    await self._start(vm)
            case plans.Start():
                await self._start(vm)
            case plans.Pause():
                await domains.pause_guest(vm.id, generation=generation)
            case plans.Shutdown():
                await domains.shutdown(vm.id, generation=generation)
            case plans.PowerOff() | plans.EndCrashedGuest():
                await domains.power_off(vm.id, generation=generation)
            case plans.Reboot(force):
                await domains.reboot(vm.id, generation=generation, force=force, count=vm.reboot_requests)
            case plans.Undefine():
                await disk_readers(self._context).release(vm.id)
                # Disks that are kept may be encrypted with a key in the TPM.
                await domains.undefine(vm.id, generation=generation, keep_tpm=vm.deletion == "keep")
            case plans.RemoveFiles(paths):
                await wait_for_old_guest(self._context, vm.id)  # the deletion frees its addresses
                await wait_until_unanswered(self._context, vm.id)
                await self._remove_files(vm, paths)

    async def _start(self, vm: DesiredVm) -> None:
        """Only the definition for a boot has devices of the host, so no guest gets one that was not just checked."""
        domains, may_boot = self._context.host.domains, True
        if vm.host_devices and (may_boot := not any(map(plans.has_guest, await domains.observe([vm.id])))):
            await self._define(vm, await checked_devices(self._context, vm.host_devices))
        await disk_access(self._context, vm.id, vm.disks).confirm_start()
        await self._restore_firmware(vm)
        if vm.saved_memory:
            await self._load_memory(vm)
        async with self._explaining_kvm():
            may_boot = may_boot and not vm.is_paused
            await domains.start(vm.id, generation=vm.generation, reboots=vm.reboot_requests, may_boot=may_boot)

    async def _load_memory(self, vm: DesiredVm) -> None:
        """Load the memory of a hibernated VM, unless it was used. A file in an unmounted pool would only seem used."""
        host, disks = self._context.host, tuple(disk_spec(vm, disk) for disk in vm.disks)
        spec = SnapshotSpec(vm=vm.id, id="", disks=disks, memory_path=vm.saved_memory, domain=self.domain_spec(vm))
        await host.volumes.observe(os.path.dirname(vm.saved_memory), ())
        if any(domain.reason in ENDED_WITHOUT_SAVING for domain in await host.domains.observe([vm.id])):
            await host.volumes.remove(vm.saved_memory)  # another program has booted the VM, so its disks are newer
        await disk_readers(self._context).release(vm.id)
        try:
            await host.snapshots.load_memory(spec)
        except HostError as error:
            if error.code != "libvirt-refused":
                raise
            detail = phrase(
                "the saved memory cannot be loaded ({reason}); to boot without it, run: "
                "girginosvm vm hibernate {name} --discard-memory",
                reason=error.cause,
                name=vm.name,
            )
            raise HostError("libvirt-refused", detail) from error

    @asynccontextmanager
    async def _explaining_kvm(self) -> AsyncIterator[None]:
        """Name the cause if libvirt refuses a domain while KVM is missing."""
        try:
            yield
        except HostError as error:
            if error.code == "libvirt-refused" and (kvm := await kvm_status(self._context)).is_missing:
                raise kvm.error(self._context.node_name) from error
            raise

    async def _activate_warm_standby(self, vm: DesiredVm) -> bool:
        """Return whether the VM runs now. After any error it is started cold, which reports a problem that remains."""
        context, variables = self._context, b""
        if vm.firmware == Firmware.UEFI:
            variables = await context.read(lambda reader: uefi.logged_variables(reader, context, vm.id, vm.firmware))
        spec, reason = WarmStandbySpec(self.domain_spec(vm), variables), "it is missing or outdated"
        await context.host.shared_pools.open_disks([disk.path for disk in vm.disks])
        try:
            async with warm_standbys(context).lock(vm.id):
                if await context.host.warm_standbys.activate(spec, reboots=vm.reboot_requests):
                    context.log.info("warm-standby.activated", vm=vm.name)
                    return True
        except HostError as error:
            reason = error.detail
        context.log.warning("warm-standby.unusable", vm=vm.name, detail=reason)
        return False

    async def _define(self, vm: DesiredVm, devices: tuple[PassedDevice, ...] = ()) -> None:
        if vm.firmware == Firmware.UEFI:
            await uefi.set_outdated_variables_aside(self._context, vm.id)
        if vm.options.tpm:
            await tpm.set_outdated_tpm_aside(self._context, vm.id)
        async with warm_standbys(self._context).lock(vm.id):
            domains, spec = self._context.host.domains, replace(self.domain_spec(vm), host_devices=devices)
            try:
                async with self._explaining_kvm():
                    await domains.define(spec)
            except HostError as error:
                if error.code != "kvm-lost" or vm.power != "off":
                    raise
                # So the VM can be stopped, changed and moved away. It is defined again before its next start.
                await domains.define(replace(spec, acceleration=Acceleration.TCG))
        await self._restore_firmware(vm)

    async def settle_firmware(self, vm: DesiredVm) -> None:
        """Give host and log the same firmware state before a VM is reported as stopped.

        An agent that has ended right after a definition has not restored the log's state yet.
        """
        if vm.reported_generation < vm.generation and vm.task is None and not vm.deletion:
            with suppress(HostError):  # the next start tries again, and reports the error
                await self._restore_firmware(vm)
        if vm.firmware == Firmware.UEFI:
            await uefi.report_last_variables(self._context, vm.id)

    async def report_firmware(self, vm: DesiredVm) -> None:
        """Try to put the firmware state that a new VM has got into the log, so that it outlasts this host at once."""
        await uefi.report_last_variables(self._context, vm.id)
        await tpm.report_last_tpm(self._context, vm.id)  # after a failure, the reconciler tries again

    async def _restore_firmware(self, vm: DesiredVm) -> None:
        if vm.firmware == Firmware.UEFI:
            await uefi.restore_variables(self._context, vm.id)
        if vm.options.tpm:
            await tpm.restore_tpm(self._context, vm.id)

    async def _examine_adopted(self, vm: DesiredVm) -> None:
        """Only the adoption itself waits for this. Each later request tries again, but must reach the VM anyway."""
        if vm.deletion:
            return
        if not vm.reported_generation:
            await examine(self._context, vm.id)
            return
        with suppress(Problem, TimeoutError):
            async with asyncio.timeout(_EXAMINE_TIMEOUT_S):
                await examine(self._context, vm.id)

    async def _remove_files(self, vm: DesiredVm, disks: tuple[str, ...]) -> None:
        for path in (*disks, *vm.memory_files):
            await self._context.host.volumes.remove(path)
        await self.remove_host_files(vm.id)
        self._context.load_history_path(vm.id).unlink(missing_ok=True)

    async def remove_host_files(self, vm: str) -> None:
        """Delete the seed, the serial log and the sockets of a VM. Its past load stays, since it may run elsewhere."""
        await self._context.host.seeds.remove(str(self._context.seed_path(vm)))
        serial_log.remove(self._context.serial_log_path(vm))
        for kind in ("vnc", "serial"):  # QEMU leaves its sockets behind when it is killed
            self._context.settings.runtime_path("vm", f"{vm}.{kind}").unlink(missing_ok=True)

    def seed_spec(self, vm: DesiredVm) -> SeedSpec:
        """Return the specification of a VM's cloud-init seed."""
        password_hash, windows_password = split_password(self._context.decrypt(vm.password_hash))
        describe_network = windows_network_config if vm.options.os == "windows" else network_config
        return SeedSpec(
            machine=vm.id,
            hostname=vm.name,
            path=str(self._context.seed_path(vm.id)),
            ssh_keys=vm.ssh_keys,
            user_data=self._context.decrypt(vm.user_data),
            password_hash=password_hash,
            os=vm.options.os,
            windows_password=windows_password,
            network_config=describe_network(vm.nics, self._context.host.facts.name_servers()),
            instance=vm.options.instance,
            network_only=vm.options.network_only,
            has_no_hooks=vm.options.network_only and (vm.options.was_adopted or not vm.options.has_reset_hook),
            routes=fragile_routes(vm.nics),
            is_clone=vm.options.is_clone,
        )

    def domain_spec(self, vm: DesiredVm) -> DomainSpec:
        """Return the specification from which libvirt defines a VM."""
        target = "vdz" if vm.options.has_seed_last else "vdb"  # the guest sees only the order of these names
        seed = DiskSpec(str(self._context.seed_path(vm.id)), "raw", target, serial=vm.seed_serial, read_only=True)
        # Desktop editions of Windows cannot use vCPUs that are added while they run.
        can_grow = vm.reports_processor and not vm.tuning and vm.options.os != "windows"
        return DomainSpec(
            id=vm.id,
            name=vm.name,
            generation=vm.generation,
            vcpu=vm.vcpu,
            memory_bytes=vm.memory_bytes,
            firmware=Firmware(vm.firmware),
            acceleration=self.acceleration,
            disks=(*(disk_spec(vm, disk) for disk in vm.disks), seed),
            nics=tuple(
                NicSpec(nic.mac, nic.bridge, nic.tap, nic.assigned, nic.mtu, vm.options.link(nic.number).is_connected)
                for nic in vm.nics
            ),
            isolated_nics=vm.isolated_nics,
            serial_log=str(self._context.serial_log_path(vm.id)),
            serial_socket=str(self._context.settings.runtime_path("vm", f"{vm.id}.serial")),
            vnc_socket=str(self._context.settings.runtime_path("vm", f"{vm.id}.vnc")),
            title=vm.name,
            limits=vm.options.effective_limits,
            iso=self._iso_path(vm.options.iso),
            second_iso=self._iso_path(vm.options.second_iso),
            os=vm.options.os,
            nic_model=vm.options.nic_model,
            boots_iso=vm.options.boots_iso,
            boot_targets=vm.boot_targets,
            smbios_uuid=vm.options.smbios_uuid,
            secure_boot=vm.options.secure_boot,
            tpm=vm.options.tpm,
            watchdog=vm.options.watchdog,
            tuning=vm.tuning,
            # An earlier release, to which a node may return below level 3, would count empty sockets as vCPUs.
            headroom=headroom_for(vm.vcpu, vm.memory_bytes) if can_grow else None,
            cpu_model=vm.processor.cpu_model,
            machine_type=vm.processor.machine_type,
            nested=vm.nested,
            pauses_on_disk_errors=vm.task is not None and decode_task(vm.task).has_incomplete_disks,
        )

    def _iso_path(self, image: str) -> str:
        return image and str(self._context.image_path(images.file_name(image, "qcow2")))
