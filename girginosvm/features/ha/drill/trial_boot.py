"""Boots a snapshot of this node's copy of a VM, with the UEFI variables and the TPM that a failover would give it.

The trial guest has no interface and no disk of the VM, and the cluster does not know of it. Its ID is fixed, so a node
has one at a time, and finds what a killed agent has left. In a shared pool the snapshot is one of the VM's own disk.
"""

from __future__ import annotations

import asyncio
import contextlib
from functools import partial
from pathlib import Path
from typing import Final, NamedTuple

import msgspec
from msgspec.structs import replace

from girginosvm.core.backup.firmware_files import TPM_FILE
from girginosvm.core.errors import HostError, disk_error
from girginosvm.core.host.host_types import DomainSpec, VolumeSpec
from girginosvm.core.host.pool_paths import disk_path
from girginosvm.core.host.selftest_names import DRILL_VM
from girginosvm.core.storage.kinds import kind_of
from girginosvm.core.system import path_checks
from girginosvm.core.system.durable_files import fsync_path, write_file
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.node.kvm import kvm_status
from girginosvm.features.ha.drill import plan
from girginosvm.features.ha.drill.plan import Verdict
from girginosvm.features.ha.drill.proof_records import DrillRun
from girginosvm.features.ha.failover.facts import load_vm
from girginosvm.features.replication.firmware.tpm_transfer import logged_tpm
from girginosvm.features.replication.firmware.uefi_transfer import logged_variables
from girginosvm.features.replication.replica import disks as replica_disks
from girginosvm.features.replication.replica.service import device_path
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.storage.pool import service as storage
from girginosvm.features.storage.shared_pool.records import shared_pool_at
from girginosvm.features.vm.vm.desired_state import DesiredVm
from girginosvm.features.vm.vm.on_host.load_desired import desired_vm
from girginosvm.features.vm.vm.on_host.step_executor import StepExecutor
from girginosvm.features.vm.vm.service import get_vm
from girginosvm.state.reader import Reader

_NAME: Final = "girginosvm-drill"
_GENERATION: Final = 1
_TIMEOUT_S: Final = 600  # a guest may wait minutes for the network that it does not get
_POLL_S: Final = 0.5


class Original(NamedTuple):
    """The VM of a drill. ``snapshots`` has the volume that replaces each of its disks, by the path.

    ``of_copies`` are those among them that are taken of this node's copy of a disk.
    """

    vm: DesiredVm
    snapshots: dict[str, VolumeSpec]
    variables: bytes
    tpm: bytes
    of_copies: tuple[VolumeSpec, ...] = ()


class TrialBoot:
    """A file with the paths of the snapshots is written first and deleted last, so it shows that something is left."""

    def __init__(self, context: NodeContext) -> None:
        self._context, self._host = context, context.host
        self._steps = StepExecutor(context)
        self._lock = asyncio.Lock()
        self._record = context.settings.path("drill.json")

    def is_left_over(self) -> bool:
        """Return whether the host has parts of a trial guest that no drill uses."""
        return not self._lock.locked() and path_checks.exists(self._record)

    async def delete_leftover(self) -> None:
        """Delete those parts."""
        async with self._lock:
            await self._delete()

    async def run(self, run: DrillRun) -> Verdict | None:
        """Boot the guest and delete it again. Returns None if the drill has to wait. Raises HostError."""
        async with self._lock:
            if verdict := await self._context.read(partial(self._reason_to_stop, run)):
                return verdict
            if (original := await self._context.read(partial(self._load, run.vm))) is None:
                return None
            await self._delete()
            try:
                await self._create_snapshots(original)
                await self._start(original)
                return await self._wait_for_agent(run)
            finally:
                with contextlib.suppress(HostError):  # the next round tries again
                    await self._delete()

    def _reason_to_stop(self, run: DrillRun, reader: Reader) -> Verdict | None:
        """The guest borrows the memory that is kept for failovers, and gives way as soon as a VM needs it."""
        if not plan.is_turn_of(reader, run, self._context.node):
            return plan.OVERTAKEN
        if self._context.host_shutdown.has_begun():
            return Verdict("skipped", phrase("cancelled because the host is shutting down"))
        if load_vm(reader, run.vm).free_bytes < get_vm(reader, run.vm).memory_bytes:
            return Verdict("skipped", phrase("the standby node has no free memory for a second guest"))
        return None

    def _load(self, vm: str, reader: Reader) -> Original | None:
        if plan.is_busy(reader, vm):
            return None
        context, snapshots = self._context, {}
        for disk in replica_disks.disks_of(reader, vm):
            pool = storage.get_pool(reader, disk.pool).path
            snapshots[context.host_path(device_path(disk.minor))] = VolumeSpec(
                path=context.host_path(disk_path(pool, f"{DRILL_VM}-{disk.n}", "raw")),
                format="raw",
                size_bytes=disk.size_bytes,
                pool=context.host_path(pool),
                origin=context.host_path(disk.backing),
            )
        desired, of_copies = desired_vm(reader, context, vm), tuple(snapshots.values())
        for shared in (disk for disk in desired.disks if disk.is_shared):
            name = f"{DRILL_VM}-{context.node}-{shared.number}"  # other nodes have their drills in the same pool
            snapshots[shared.path] = VolumeSpec(
                path=disk_path(shared.pool, name, shared.format),
                format=shared.format,
                size_bytes=shared.size_bytes,
                pool=shared.pool,
                origin=shared.path,
            )
        variables = logged_variables(reader, context, vm, desired.firmware)
        return Original(desired, snapshots, variables, logged_tpm(reader, context, vm), of_copies)

    async def _create_snapshots(self, original: Original) -> None:
        of_copies = original.of_copies
        replicas = await self._host.replicas.observe() if of_copies else ()
        if of_copies and not any(each.vm == original.vm.id and each.is_in_sync for each in replicas):
            raise HostError("replica-not-ready", plan.NOT_IN_SYNC)
        await asyncio.to_thread(self._write_record, [spec.path for spec in original.snapshots.values()])
        for spec in original.snapshots.values():
            await self._host.volumes.remove(spec.path)  # one that was overlooked would have the data of another VM
        for spec in original.snapshots.values():
            await self._host.volumes.ensure(spec)
        for spec in of_copies:
            await self._host.replicas.erase_signature(spec.path)

    def _write_record(self, paths: list[str]) -> None:
        temporary = self._record.with_suffix(".new")
        try:
            write_file(temporary, msgspec.json.encode(paths))
            temporary.rename(self._record)
            fsync_path(self._record.parent)
        except OSError as error:
            raise disk_error("drill-failed", str(self._record), error) from error

    async def _start(self, original: Original) -> None:
        """The seed is that of the VM, so cloud-init does not set the guest up again."""
        host, seed = self._host, self._steps.seed_spec(original.vm)
        if (kvm := await kvm_status(self._context)).is_lost:
            raise kvm.error(self._context.node_name)
        self._steps.acceleration = kvm.acceleration
        await host.seeds.ensure(replace(seed, path=str(self._context.seed_path(DRILL_VM))))
        await host.domains.define(self._domain_spec(original))
        files = {TPM_FILE: original.tpm} if original.tpm else {}
        await host.firmware.write_files(DRILL_VM, files)
        if original.variables:
            await host.firmware.restore_variables(DRILL_VM, original.variables)
        self._serial_log().unlink(missing_ok=True)
        await host.domains.start(DRILL_VM, generation=_GENERATION)

    def _domain_spec(self, original: Original) -> DomainSpec:
        context, spec = self._context, self._steps.domain_spec(original.vm)
        paths = {device: snapshot.path for device, snapshot in original.snapshots.items()}
        paths[str(context.seed_path(spec.id))] = str(context.seed_path(DRILL_VM))
        return replace(
            spec,
            id=DRILL_VM,
            name=_NAME,
            generation=_GENERATION,
            disks=tuple(replace(disk, path=paths[disk.path]) for disk in spec.disks),
            nics=(),
            tuning=None,  # its cores and huge pages stay free for a failover
            serial_log=str(self._serial_log()),
            serial_socket=str(context.settings.runtime_path("vm", f"{DRILL_VM}.serial")),
            vnc_socket=str(context.settings.runtime_path("vm", f"{DRILL_VM}.vnc")),
        )

    def _serial_log(self) -> Path:
        """It stays until the next drill, since it may show why the guest has not booted."""
        return self._context.settings.path("serial", "drill.out")

    async def _wait_for_agent(self, run: DrillRun) -> Verdict:
        clock, probes = self._context.clock, self._host.guest_probes
        deadline_ms = clock.monotonic_ms() + _TIMEOUT_S * 1000
        while clock.monotonic_ms() < deadline_ms:
            if verdict := await self._context.read(partial(self._reason_to_stop, run)):
                return verdict
            try:
                await probes.activity(DRILL_VM)
                if await probes.ask_agent(DRILL_VM):
                    return plan.PASSED
            except HostError as error:  # other errors say nothing about the guest
                if error.code == "domain-off":
                    return Verdict("failed", phrase("the guest has stopped while it was booting"))
            await asyncio.sleep(_POLL_S)
        return Verdict(
            "failed", phrase("the guest agent has not answered within {seconds} seconds", seconds=_TIMEOUT_S)
        )

    async def _delete(self) -> None:
        if not path_checks.exists(self._record):
            return
        await self._host.domains.power_off(DRILL_VM, generation=_GENERATION)
        await self._host.domains.undefine(DRILL_VM, generation=_GENERATION)
        for path in msgspec.json.decode(self._record.read_bytes(), type=list[str]):
            pool = await self._context.read(partial(shared_pool_at, path=path))
            if pool or kind_of(path).reach == "node":  # a shared pool that has been removed would never answer
                await self._host.volumes.remove(path)
        await self._steps.remove_host_files(DRILL_VM)
        self._record.unlink()
