"""The driver ``Domains`` of the fake host: the same rules as the real one, without a hypervisor."""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections.abc import AsyncIterator, Collection, Iterator
from pathlib import Path
from typing import Any, Final

import msgspec

from girginosvm.core.errors import HostError, PreconditionFailed
from girginosvm.core.guests.pauses import INTERNAL_ERROR
from girginosvm.core.host.host_types import (
    DiskCopySpec,
    DiskSpec,
    DomainEvent,
    DomainSpec,
    ObservedDomain,
    ObservedNic,
    PowerState,
)
from girginosvm.core.host.hung_domains import NOT_RESPONDING, not_responding
from girginosvm.core.host.processor_types import GuestProcessor
from girginosvm.core.host.selftest_names import DRILL_VM
from girginosvm.core.parsing.units import GIB
from girginosvm.core.storage.kinds import LUN, kind_of
from girginosvm.core.storage.write_gate import AWAITS_RECORD
from girginosvm.hypervisor.disk_switch import require_defined_disks, still_copying
from girginosvm.hypervisor.fake.backup_jobs import BackupJobs
from girginosvm.hypervisor.fake.guest_state import GuestStates
from girginosvm.hypervisor.fake.passthrough import require_attachable
from girginosvm.hypervisor.fake.processors import (
    defined_processor,
    grown_guest,
    require_acceleration,
    started_processor,
)
from girginosvm.hypervisor.fake.replicas import require_primary
from girginosvm.hypervisor.fake.shared_storage.driver import FakeSharedPools
from girginosvm.hypervisor.fake.shared_storage.sections import is_on_ceph
from girginosvm.hypervisor.fake.state import FakeHostState
from girginosvm.hypervisor.windows.sata import require_sata_disks_stay

_POLL_S: Final = 0.05  # another process may change the file
_EVENTS_KEPT: Final = 500
_SERIAL_BOOT_LINES: Final = (
    "[    0.000000] Linux version 6.1.0-fake (fake host)",
    "[    0.310000] virtio_blk virtio1: [vda] ready",
    "[    0.720000] virtio_net virtio0 eth0: link up",
    "[    1.480000] cloud-init: finished, datasource NoCloud",
)


def _defined_domain(spec: DomainSpec, name: str, reboots: int = 0) -> ObservedDomain:
    return ObservedDomain(
        id=spec.id,
        name=name,
        managed=True,
        generation=spec.generation,
        epoch=spec.epoch,
        reboot_count=reboots,
        power=PowerState.STOPPED,
        vcpu=spec.vcpu,
        memory_bytes=spec.memory_bytes,
        acceleration=spec.acceleration,
        firmware=spec.firmware,
        watchdog=spec.watchdog,
        os=spec.os,
        emulated_nics=tuple(nic.mac for nic in spec.nics if spec.nic_model != "virtio"),
        disconnected_nics=tuple(nic.mac for nic in spec.nics if not nic.is_connected),
        boot_targets=spec.boot_targets,
        smbios_uuid=spec.smbios_uuid,
        host_devices=tuple(sorted(device.address for device in spec.host_devices)),
        disks=(*spec.disks, *spec.drives),
        nics=tuple(ObservedNic(nic.mac, nic.bridge, nic.tap, nic.addresses) for nic in spec.nics),
    )


class _Record(msgspec.Struct):
    """One domain: its persistent definition, the running one (None: off), and its serial log."""

    defined: ObservedDomain
    live: ObservedDomain | None = None
    reason: str = ""
    power: PowerState = PowerState.STOPPED
    serial_log: str = ""
    is_hung: bool = False
    started_s: int | None = None
    needs_reset: bool = False  # QEMU is in the run state ``internal-error``

    def observed(self) -> ObservedDomain:
        """Return the running definition with the metadata of the persistent one."""
        return msgspec.structs.replace(
            self.live or self.defined,
            managed=self.defined.managed,
            generation=self.defined.generation,
            epoch=self.defined.epoch,
            reboot_count=self.defined.reboot_count,
            power=self.power,
            reason=NOT_RESPONDING if self.is_hung else self.reason,
            agent_connected=self.live is not None,
        )

    def stop(self, power: PowerState, reason: str) -> None:
        self.live, self.power, self.reason, self.is_hung = None, power, reason, False
        self.needs_reset = False

    def pause(self, reason: str) -> None:
        """Pause the guest. One that KVM has stopped stays as it is."""
        if not self.needs_reset:
            self.power, self.reason, self.needs_reset = PowerState.PAUSED, reason, reason == INTERNAL_ERROR

    def require_not_stopped_by_kvm(self) -> None:
        """Refuse a request that the guest itself has to carry out."""
        if self.needs_reset:
            raise HostError("libvirt-refused", "Requested operation is not valid: domain is not running")

    def boot(self) -> None:
        self.live, self.power, self.reason = self.defined, PowerState.RUNNING, "booted"
        if self.serial_log:
            Path(self.serial_log).parent.mkdir(parents=True, exist_ok=True)
            with open(self.serial_log, "a", encoding="utf-8") as serial:
                serial.writelines(f"{line}\r\n" for line in (*_SERIAL_BOOT_LINES, f"{self.defined.name} login: "))


class FakeDomains:
    """Domains are in the section ``domains``, their events, in order, in the section ``happened``."""

    def __init__(self, state: FakeHostState) -> None:
        self._state = state
        self.guests = GuestStates(state)
        self.backup_jobs = BackupJobs(state)
        self.shared_pools = FakeSharedPools(state)
        self._leaving: set[str] = set()

    async def observe(self, only: Collection[str] | None = None) -> tuple[ObservedDomain, ...]:
        """See ``Domains``."""
        await self._state.apply_faults("domains.observe")
        stored = self._state.section("domains")
        records = [stored[vm] for vm in (stored if only is None else stored.keys() & only) if vm != DRILL_VM]
        return tuple(sorted((_decode(record).observed() for record in records), key=lambda domain: domain.id))

    async def define(self, spec: DomainSpec) -> None:
        """Define the domain. A running VM uses it from its next start on."""
        await self._state.apply_faults("domains.define")
        require_acceleration(self._state, spec.acceleration)
        self.define_now(spec)

    def define_now(self, spec: DomainSpec) -> None:
        """Define the domain without injected faults."""
        self.end_warm_standby(spec.id)
        with self._state.edit("domains") as domains:
            record = _lookup(domains, spec.id)
            is_new = record is None
            processor = defined_processor(self._state, spec, record.defined.processor if record else None)
            if record is None:
                names = {_decode(other).defined.name for other in domains.values()}
                if spec.domain_name in names:
                    raise HostError("libvirt-refused", f"domain '{spec.domain_name}' already exists")
                record = _Record(_defined_domain(spec, spec.domain_name))
            else:
                _require_managed(record, spec.generation)
                record.defined = _defined_domain(spec, record.defined.name, record.defined.reboot_count)
            record.defined = msgspec.structs.replace(record.defined, processor=processor, nested=spec.nested)
            record.serial_log = spec.serial_log
            domains[spec.id] = msgspec.to_builtins(record)
        self.guests.define(spec, is_new=is_new)
        self._emit(spec.id, "defined")

    async def start(self, vm: str, *, generation: int, reboots: int = 0, may_boot: bool = True) -> None:
        """Start the VM, which writes a few lines to its serial log."""
        await self._state.apply_faults("domains.start")
        await self.start_admitted(vm, generation, reboots, may_boot=may_boot)

    async def pause_guest(self, vm: str, *, generation: int) -> None:
        """See ``Domains``."""
        await self._state.apply_faults("domains.pause_guest")
        record = _require_domain(self._state.section("domains"), vm)
        _require_managed(record, generation)
        if record.power is PowerState.RUNNING:
            self.pause(vm)

    async def lock_disks(self, vm: str) -> None:
        """See ``Domains``."""
        await self._state.apply_faults("domains.lock_disks")
        self.require_responding(vm)
        if (live := _require_domain(self._state.section("domains"), vm).live) is None:
            raise HostError("domain-off", "the VM is not running")
        if await self.can_lock_disks():
            self.shared_pools.open_clients(vm, (disk.path for disk in live.disks))

    async def can_lock_disks(self) -> bool:
        """See ``Domains``. A test sets ``is_old`` or ``is_missing`` in the section ``qemu``."""
        if self._state.section("qemu").get("is_missing"):
            raise HostError("program-missing", "QEMU is not installed")
        return not self._state.section("qemu").get("is_old")

    async def start_admitted(
        self, vm: str, generation: int, reboots: int, *, was_warm: bool = False, may_boot: bool = True
    ) -> None:
        """Start the VM without injected faults. One on Ceph stays paused until its clients are recorded."""
        record = _require_domain(self._state.section("domains"), vm)
        paths = [disk.path for disk in (record.live or record.defined).disks]
        if record.live is None and may_boot:
            await self.shared_pools.open_disks(paths)
        if record.power is not PowerState.RUNNING and any(map(is_on_ceph, paths)):
            await self.shared_pools.require(*paths)
            if record.live is None:
                if self.shared_pools.key_problem():
                    raise HostError("libvirt-refused", "Secret not found: no secret with matching usage")
                self.start_now(vm, generation, reboots, may_boot=may_boot, awaits_record=True)
            try:
                await self.shared_pools.admit(vm, paths)
            except HostError:
                if record.live is None and self.has_guest(vm):
                    self.kill(vm)
                raise
            may_boot = False
        self.start_now(vm, generation, reboots, was_warm=was_warm, may_boot=may_boot)

    def start_now(
        self,
        vm: str,
        generation: int,
        reboots: int,
        *,
        was_warm: bool = False,
        may_boot: bool = True,
        awaits_record: bool = False,
    ) -> None:
        """Start the VM without injected faults. libvirt shows one that was a warm standby as resumed."""
        if (export := self.backup_jobs.find(vm)) and export.in_server:
            self.backup_jobs.interrupt(vm)
        with self._state.edit("domains") as domains:
            record = _require_domain(domains, vm)
            _require_managed(record, generation, exactly=True)
            if record.power is PowerState.RUNNING:
                return
            if record.power is PowerState.PAUSED:
                if vm in self._state.section("copies"):
                    raise still_copying(record.defined.name)
                if vm in self._leaving:
                    raise HostError("libvirt-refused", "Timed out during operation: cannot acquire state change lock")
                if record.needs_reset:
                    detail = "unable to execute QEMU command 'cont': Resetting the Virtual Machine is required"
                    raise HostError("libvirt-refused", detail)
                used = record.live.disks if record.live else ()
                require_defined_disks(record.defined.name, used, record.defined.disks)
                self.shared_pools.open_clients(vm, (disk.path for disk in used))
                record.power, record.reason = PowerState.RUNNING, "unpaused"
            elif not may_boot:
                raise HostError("domain-off", "the VM is not running")
            else:
                require_primary(self._state, vm, (disk.path for disk in record.defined.disks))
                require_acceleration(self._state, record.defined.acceleration)
                require_attachable(self._state, record.defined.host_devices)
                record.defined = _with_reboots(record.defined, reboots)
                processor = started_processor(self._state, record.defined)
                self.shared_pools.open_clients(vm, (disk.path for disk in record.defined.disks))
                record.boot()
                record.started_s = int(time.time())
                record.live = msgspec.structs.replace(record.defined, processor=processor)
            has_booted = record.reason == "booted"
            record.reason = "unpaused" if was_warm else record.reason
            if awaits_record:
                record.power, record.reason = PowerState.PAUSED, AWAITS_RECORD
            domains[vm] = msgspec.to_builtins(record)
        if vm in self._state.section("copies"):  # that copy has ended with the earlier QEMU
            with self._state.edit("copies") as copies:
                copies.pop(vm, None)
        if has_booted:
            self.backup_jobs.begin_qemu(vm)
        (self.guests.boot if has_booted else self.guests.resume)(vm)
        self._emit(vm, "started")

    async def shutdown(self, vm: str, *, generation: int) -> str:
        """Shut the VM down. Its guest agent always answers."""
        await self._state.apply_faults("domains.shutdown")
        self.require_responding(vm)
        if record := _lookup(self._state.section("domains"), vm):
            record.require_not_stopped_by_kvm()
        has_stopped = self._stop(vm, generation, "shutdown")
        await self.shared_pools.lun.drain(vm)
        return "agent" if has_stopped else ""

    async def power_off(self, vm: str, *, generation: int) -> None:
        """Turn the VM off."""
        await self._state.apply_faults("domains.power_off")
        if not all(map(is_on_ceph, self.shared_pools.stalled_disks(vm))):  # other writers outlive SIGKILL
            raise not_responding(_decode(self._state.section("domains")[vm]).defined.name)
        self._stop(vm, generation, "destroyed")
        await self.shared_pools.lun.drain(vm)

    async def reboot(self, vm: str, *, generation: int, count: int, force: bool = False) -> str:
        """Reboot the VM with its running definition. A paused guest that is reset stays paused."""
        await self._state.apply_faults("domains.reboot")
        with self._state.edit("domains") as domains:
            record = _require_domain(domains, vm)
            _require_managed(record, generation)
            if record.defined.reboot_count >= count:
                return ""
            if record.live is None:
                raise HostError("domain-off", f"cannot reboot {record.defined.name}: it is not running")
            if not force:
                record.require_not_stopped_by_kvm()
            live = record.live
            record.defined = _with_reboots(record.defined, count)
            if record.power is PowerState.RUNNING:
                record.boot()
            record.live, record.needs_reset = live, False
            domains[vm] = msgspec.to_builtins(record)
        self._emit(vm, "rebooted")
        return "reset" if force else "agent"

    async def undefine(self, vm: str, *, generation: int, keep_tpm: bool = False) -> None:
        """Delete the definition of a stopped VM."""
        await self._state.apply_faults("domains.undefine")
        with self._state.edit("domains") as domains:
            record = _lookup(domains, vm)
            if record is None:
                return
            _require_managed(record, generation)
            if record.live is not None:
                raise HostError("domain-running", f"cannot remove {record.defined.name} from libvirt: it is running")
            del domains[vm]
        self.guests.undefine(vm, keeps_files=keep_tpm)
        self._emit(vm, "undefined")

    async def adopt(self, vm: str, *, generation: int, reboots: int | None = None) -> None:
        """Mark an unmanaged domain as managed."""
        await self._state.apply_faults("domains.adopt")
        with self._state.edit("domains") as domains:
            record = _require_domain(domains, vm)
            if record.defined.managed:
                _require_managed(record, generation)
            record.defined = msgspec.structs.replace(record.defined, managed=True, generation=generation)
            if reboots is not None:
                record.defined = msgspec.structs.replace(record.defined, reboot_count=reboots)
            domains[vm] = msgspec.to_builtins(record)

    async def guest_addresses(self, vm: str) -> dict[str, tuple[str, ...]]:
        """Tests can write the section ``guest_addresses``."""
        await self._state.apply_faults("domains.guest_addresses")
        self.require_responding(vm)
        return {mac: tuple(addresses) for mac, addresses in self._state.section("guest_addresses").get(vm, {}).items()}

    async def disk_sizes(self, vm: str) -> dict[str, int]:
        """Return the size of each disk; 10 GiB for one that is not a volume of ours."""
        await self._state.apply_faults("domains.disk_sizes")
        volumes = self._state.section("volumes")
        record = _require_domain(self._state.section("domains"), vm)
        return {disk.path: volumes.get(disk.path, 10 * GIB) for disk in record.defined.disks}

    async def events(self) -> AsyncIterator[DomainEvent]:
        """Yield events from now on, also of other processes with the same state file. The first has an empty id."""
        last = int(self._state.section("happened").get("last", 0))
        yield DomainEvent("", "connected")
        while True:
            happened = self._state.section("happened")
            for number, vm, what in happened.get("events", ()):
                if number > last:
                    last = number
                    yield DomainEvent(vm, what)
            await asyncio.sleep(_POLL_S)

    # For the driver ``Migrations``:

    @contextlib.contextmanager
    def migrating(self, vm: str) -> Iterator[None]:
        """Resume no guest of this VM during the block. libvirt allows no such change while it sends a guest."""
        self._leaving.add(vm)
        try:
            yield
        finally:
            self._leaving.discard(vm)

    def end_warm_standby(self, vm: str) -> None:
        """End the warm standby of a VM, if it has one."""
        if vm in self._state.section("warm_standbys"):
            with self._state.edit("warm_standbys") as standbys:
                standbys.pop(vm, None)

    def used_disks(self, vm: str, *, generation: int) -> tuple[DiskSpec, ...]:
        """Return the disks that the VM uses, or will use at its next start."""
        record = _require_domain(self._state.section("domains"), vm)
        _require_managed(record, generation)
        return record.observed().disks

    def switch_disks(self, spec: DiskCopySpec) -> None:
        """Pause a running VM and let it use the new disks. Its definition keeps the old ones."""
        with self._state.edit("domains") as domains:
            record = _require_domain(domains, spec.vm)
            _require_managed(record, spec.generation)
            if record.live is None:
                return
            disks = tuple(
                msgspec.structs.replace(disk, path=new.path, format=new.format)
                if (new := spec.disks.get(disk.path))
                else disk
                for disk in record.live.disks
            )
            moved = [(old.path, new.path) for old, new in zip(record.live.disks, disks, strict=True) if old != new]
            has_arrived = any(kind_of(old).fence == "none" and kind_of(new) is LUN for old, new in moved)
            fails_at_fence = has_arrived or (
                record.live.fails_at_fence and any(kind_of(disk.path) is LUN for disk in disks)
            )
            record.live = msgspec.structs.replace(record.live, disks=disks, fails_at_fence=fails_at_fence)
            record.pause("user")
            domains[spec.vm] = msgspec.to_builtins(record)
        self.backup_jobs.keep_bitmaps(spec.vm, {disk.path for disk in disks})
        self._emit(spec.vm, "suspended")

    # For the drivers that work on a single VM:

    def definition(self, vm: str) -> ObservedDomain | None:
        """Return the persistent definition of the VM, if it has one."""
        record = _lookup(self._state.section("domains"), vm)
        return None if record is None else record.defined

    def guest(self, vm: str) -> ObservedDomain | None:
        """Return the VM as it runs, also if it is paused."""
        record = _lookup(self._state.section("domains"), vm)
        return None if record is None or record.live is None else record.observed()

    async def open_disks(self, vm: str, paths: Collection[str]) -> None:
        """Let the QEMU of a VM open further disks, and record its clients before the guest gets them."""
        if guest := self.guest(vm):
            new = sorted(set(paths) - {disk.path for disk in guest.disks})
            await self.shared_pools.open_disks(new)
            self.shared_pools.open_clients(vm, new)
            await self.shared_pools.admit(vm, new)

    def close_unused_disks(self, vm: str) -> None:
        """End the clients of the disks that the guest does not have."""
        record = _lookup_even_if_hung(self._state.section("domains"), vm)
        self.shared_pools.close_disks(
            vm, keep=(disk.path for disk in record.live.disks) if record and record.live else ()
        )

    def has_guest(self, vm: str) -> bool:
        """Return whether the VM is running or paused."""
        record = _lookup(self._state.section("domains"), vm)
        return record is not None and record.live is not None

    def require_responding(self, vm: str) -> None:
        """Raise HostError ``vm-not-responding`` if the VM's QEMU hangs, and ``pool-unavailable`` if it waits."""
        _lookup(self._state.section("domains"), vm)
        self.shared_pools.require_now(*self.shared_pools.stalled_disks(vm))

    def require_running(self, vm: str) -> None:
        """Raise HostError ``domain-off``."""
        if not self.has_guest(vm):
            raise HostError("domain-off", "the VM is not running")

    def update_devices(self, spec: DomainSpec) -> None:
        """Give a running VM other disks and interfaces. It keeps its seed, its drives and its SATA disks."""
        with self._state.edit("domains") as domains:
            record = _lookup(domains, spec.id)
            if record is None or record.live is None:
                return
            spec = spec.with_serials_of(record.live.disks)
            wanted = _defined_domain(spec, record.live.name)
            kept = (disk for disk in record.live.disks if disk.read_only)
            require_sata_disks_stay(record.live.disks, spec.disks)
            buses = {disk.serial: disk.bus for disk in record.live.disks}
            plugged = (
                msgspec.structs.replace(disk, bus=buses.get(disk.serial, disk.bus))
                for disk in wanted.disks
                if not disk.read_only and (disk.serial in buses or disk.bus != "sata")
            )
            disks = (*plugged, *kept)
            bridges = {nic.mac: nic.bridge for nic in record.live.nics}  # one that stays plugged in keeps its bridge
            nics = tuple(msgspec.structs.replace(nic, bridge=bridges.get(nic.mac, nic.bridge)) for nic in wanted.nics)
            emulated = tuple(
                nic.mac for nic in nics if nic.mac in (record.live if nic.mac in bridges else wanted).emulated_nics
            )
            tried = tuple(target for target in record.live.boot_targets if target in {disk.target for disk in disks})
            record.live = msgspec.structs.replace(
                record.live,
                disks=disks,
                nics=nics,
                emulated_nics=emulated,
                disconnected_nics=wanted.disconnected_nics,
                boot_targets=() if tried == ("vda",) else tried,
            )
            domains[spec.id] = msgspec.to_builtins(record)
        self.backup_jobs.keep_bitmaps(spec.id, {disk.path for disk in disks})
        self.guests.set_limits(spec.id, spec.limits)

    def grow_guest(self, spec: DomainSpec) -> None:
        """Give a running VM more vCPUs and memory."""
        with self._state.edit("domains") as domains:
            record = _lookup(domains, spec.id)
            if record is not None and record.live is not None:
                _require_managed(record, spec.generation)
                record.live = grown_guest(record.live, spec)
                domains[spec.id] = msgspec.to_builtins(record)

    def restore_paused(self, vm: str, processor: GuestProcessor | None = None, nested: bool | None = None) -> None:
        """Give a stopped VM a paused guest, which has the processor that it was saved with."""
        with self._state.edit("domains") as domains:
            record = _require_domain(domains, vm)
            self.shared_pools.open_clients(vm, (disk.path for disk in record.defined.disks))
            saved = {"processor": processor, "nested": nested} if processor else {}
            record.live = msgspec.structs.replace(record.defined, **saved)
            record.power, record.reason = PowerState.PAUSED, "user"
            record.started_s = int(time.time())
            domains[vm] = msgspec.to_builtins(record)

    def uptimes_s(self) -> dict[str, int]:
        """Return the seconds since each guest was started. As with QEMU, a reboot does not count as a start."""
        now_s, records = int(time.time()), self._state.section("domains").items()
        return {vm: now_s - each["started_s"] for vm, each in records if each["live"] and each.get("started_s")}

    # For tests: changes from outside.

    def add_domain(self, domain: ObservedDomain, uptime_s: int = 0) -> None:
        """Add a domain that girginosvm did not create, running or not."""
        if domain.id in self._state.section("warm_standbys"):
            raise HostError("libvirt-refused", f"domain '{domain.name}' is already active")
        with self._state.edit("domains") as domains:
            live = domain if domain.power in (PowerState.RUNNING, PowerState.PAUSED) else None
            paths = [disk.path for disk in domain.disks if live]
            self.shared_pools.open_clients(domain.id, paths, locks=domain.power is PowerState.RUNNING)
            record = _Record(domain, live, domain.reason, domain.power, started_s=int(time.time()) - uptime_s)
            record.needs_reset = live is not None and domain.reason == INTERNAL_ERROR
            domains[domain.id] = msgspec.to_builtins(record)
        self._emit(domain.id, "defined")

    def kill(self, vm: str, *, power: PowerState = PowerState.STOPPED, reason: str = "destroyed") -> None:
        """End QEMU from outside."""
        with self._state.edit("domains") as domains:
            record = _decode(domains[vm])
            record.stop(power, reason)
            domains[vm] = msgspec.to_builtins(record)
        self.backup_jobs.end_qemu(vm, has_shut_down=reason == "shutdown")
        self.shared_pools.close_disks(vm, is_clean=reason in ("shutdown", "destroyed", "migrated", "saved"))
        self._emit(vm, "stopped")

    def pause(self, vm: str, *, reason: str = "user") -> None:
        """Pause the VM: with the reason ``ioerror`` as a full disk does, with ``internal error`` as KVM does."""
        with self._state.edit("domains") as domains:
            record = _require_domain(domains, vm)
            record.pause(reason)
            domains[vm] = msgspec.to_builtins(record)
        self._emit(vm, "suspended")

    def write_as_guest(self, vm: str, path: str, text: str) -> bool:
        """Let a running guest write to a shared disk, and return whether it has. A failed write pauses it."""
        try:
            if _require_domain(self._state.section("domains"), vm).power is not PowerState.RUNNING:
                return False
            self.shared_pools.write(vm, path, text)
        except BlockingIOError:
            return False
        except OSError:
            self.pause(vm, reason="ioerror")
            return False
        return True

    def eject_disk(self, vm: str, path: str) -> None:
        """Let a guest give a disk up, as "Safely Remove Hardware" does. It has the disk again at its next start."""
        with self._state.edit("domains") as domains:
            record = _require_domain(domains, vm)
            if record.live is not None:
                disks = tuple(disk for disk in record.live.disks if disk.path != path)
                record.live = msgspec.structs.replace(record.live, disks=disks)
            domains[vm] = msgspec.to_builtins(record)
        self.backup_jobs.keep_bitmaps(vm, {disk.path for disk in record.observed().disks})
        self.close_unused_disks(vm)
        self._emit(vm, "removed disk")

    def hang(self, vm: str, *, is_hung: bool = True) -> None:
        """Let the QEMU of a running VM stop answering, or answer again. As on a real host, there is no event."""
        with self._state.edit("domains") as domains:
            domains[vm]["is_hung"] = is_hung
        self.shared_pools.set_stopped(vm, is_stopped=is_hung)

    def _stop(self, vm: str, generation: int, reason: str) -> bool:
        with self._state.edit("domains") as domains:
            record = _lookup_even_if_hung(domains, vm)
            if record is not None:
                _require_managed(record, generation)
            if record is None or record.live is None:
                return False
            record.stop(PowerState.STOPPED, reason)
            domains[vm] = msgspec.to_builtins(record)
        self.backup_jobs.end_qemu(vm, has_shut_down=reason == "shutdown")
        self.shared_pools.close_disks(vm)
        self._emit(vm, "stopped")
        return True

    def _emit(self, vm: str, what: str) -> None:
        with self._state.edit("happened") as happened:
            happened["last"] = number = happened.get("last", 0) + 1
            happened["events"] = [*happened.get("events", []), [number, vm, what]][-_EVENTS_KEPT:]


def _with_reboots(domain: ObservedDomain, reboots: int) -> ObservedDomain:
    return msgspec.structs.replace(domain, reboot_count=max(domain.reboot_count, reboots))


def _decode(record: Any) -> _Record:
    return msgspec.convert(record, _Record)


def _lookup_even_if_hung(domains: dict[str, Any], vm: str) -> _Record | None:
    return _decode(domains[vm]) if vm in domains else None


def _lookup(domains: dict[str, Any], vm: str) -> _Record | None:
    record = _lookup_even_if_hung(domains, vm)
    if record is not None and record.is_hung:
        raise not_responding(record.defined.name)
    return record


def _require_domain(domains: dict[str, Any], vm: str) -> _Record:
    record = _lookup(domains, vm)
    if record is None:
        raise HostError("domain-missing", f"libvirt on this host has no VM {vm}")
    return record


def _require_managed(record: _Record, generation: int, *, exactly: bool = False) -> None:
    domain = record.defined
    if not domain.managed:
        raise HostError("domain-foreign", f"{domain.name} is an unmanaged VM, which girginosvm does not change")
    if domain.generation > generation or (exactly and domain.generation != generation):
        raise PreconditionFailed(
            "generation-stale", f"the host has generation {domain.generation} of {domain.name}, not {generation}"
        )
