"""The steps of the acceptance test that use a VM. After each one, its guest has to read the right marker."""

from __future__ import annotations

import contextlib
import secrets
from typing import Final

from girginosvm.core.errors import NotFound
from girginosvm.core.parsing.units import GIB, format_size
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.administration.cluster_selftest.records import Run
from girginosvm.features.administration.cluster_selftest.reports import CreateSelftestVm, RestoreSelftestBackup
from girginosvm.features.administration.cluster_selftest.step_runner import StepError, StepRunner
from girginosvm.features.backup.vm_backup.commands import RemoveVmBackup, RunVmBackup
from girginosvm.features.ha.failover.commands import PrepareVm
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.storage.pool.records import Pool
from girginosvm.features.vm.hardware.disks import GrowDisk
from girginosvm.features.vm.migration.commands import MigrateVm
from girginosvm.features.vm.snapshot.commands import CreateSnapshot, DeleteSnapshot, RevertSnapshot
from girginosvm.features.vm.vm.commands import DestroyVm
from girginosvm.hypervisor.trial.interface import WITH_TPM, GuestAnswer, GuestRequest

_SNAPSHOT: Final = "selftest"


class GuestSteps:
    """The VMs of one case. The steps use the newest one."""

    def __init__(self, context: NodeContext, run: Run, runner: StepRunner) -> None:
        self._context, self._run, self._runner = context, run, runner
        self.vms: list[str] = []
        self._marker = ""
        self._backup = ""

    @property
    def _vm(self) -> str:
        return self.vms[-1]

    async def create(
        self, pool: str, *, network: str = "", node: str = "", uefi: bool = False, destination: str = ""
    ) -> str:
        """Create a VM, by default on this node and in the test's own network, and return its ID when it runs."""
        own = self._context.node
        command = CreateSelftestVm(
            run=self._run.id,
            node=own,
            target=node or own,
            pool=pool,
            network=network or self._run.setup.home_vpc,
            uefi=uefi,
            destination=destination,
        )
        return await self._add_vm(command)

    async def _add_vm(self, command: CreateSelftestVm | RestoreSelftestBackup) -> str:
        started = await self._runner.begin(command)
        self.vms.append(started["vm"])
        await self._runner.wait_for(started["operation"])
        return self._vm

    async def _ask(self, request: GuestRequest, marker: str = "") -> GuestAnswer:
        return await self._runner.until_answered(lambda: self._context.host.trials.ask_guest(self._vm, request, marker))

    async def _write_marker(self) -> None:
        self._marker = secrets.token_hex(4)
        self._require_marker((await self._ask("write", self._marker)).marker)

    def _require_marker(self, found: str) -> None:
        if found == self._marker:
            return
        if self._marker == WITH_TPM:
            says = phrase("the guest has booted with UEFI, but its TPM does not work")
            raise StepError("failed", says, "ls /var/log/swtpm/libvirt/qemu; girginosvm doctor logs")
        says = phrase(
            "the guest reads {found} from its disk instead of the test marker {marker}",
            found=found,
            marker=self._marker,
        )
        raise StepError(
            "failed",
            says,
            phrase("do not store data in this pool until you have found the cause; check dmesg for disk errors"),
        )

    async def _compare(self) -> Message:
        self._require_marker((await self._runner.read_guest(self._vm)).marker)
        if self._marker == WITH_TPM:
            return phrase("the guest runs with UEFI, and its TPM works")
        return phrase("the guest reads its marker")

    async def create_with_marker(self, pool: str, *, destination: str = "") -> Message:
        """Create a VM on this node, and let it write a marker."""
        await self.create(pool, destination=destination)
        await self._write_marker()
        return phrase("the guest has booted, and has written its marker")

    async def open_consoles(self) -> Message:
        """Connect to the screen and to the serial port."""
        self._require_marker((await self._ask("screen")).marker)
        return phrase("the screen and the serial console answer")

    async def measure_flush(self) -> Message:
        """Let the guest write a sector many times, each time with a flush."""
        answer = await self._ask("flush")
        self._require_marker(answer.marker)
        return phrase("a write with a flush takes {time} ms", time=f"{answer.flush_us / 1000:.1f}")

    async def revert_to_snapshot(self, pool: Pool) -> Message:
        """Take a snapshot, write another marker, and revert. A VM with a snapshot could not be replicated."""
        if pool.kind.snapshots == "none":
            raise StepError("left-out", phrase("a volume group without a thin pool has no snapshots"))
        await self._runner.carry_out(CreateSnapshot(vm=self._vm, name=_SNAPSHOT))
        saved = self._marker
        await self._write_marker()
        self._marker = saved
        await self._runner.carry_out(RevertSnapshot(vm=self._vm, snapshot=_SNAPSHOT))
        await self._runner.carry_out(DeleteSnapshot(vm=self._vm, snapshot=_SNAPSHOT))
        await self._compare()
        return phrase("after the revert, the guest reads the marker of the snapshot")

    async def migrate(self, target: str) -> Message:
        """Move the running VM."""
        await self._runner.carry_out(MigrateVm(vm=self._vm, target=target))
        return await self._compare()

    async def replicate(self, pool: Pool, target: str) -> Message:
        """Give the running VM a standby node. Unless its pool is shared, that replicates its disk."""
        if pool.kind.reach == "node" and (problem := await self._context.host.replicas.problem()):
            raise StepError("left-out", problem)
        await self._runner.carry_out(PrepareVm(vm=self._vm, target=target))
        return await self._compare()

    async def enlarge_disk(self) -> Message:
        """Enlarge the disk while the guest runs."""
        await self._runner.carry_out(GrowDisk(vm=self._vm, size_gb=1))
        guest = await self._runner.read_guest(self._vm)
        self._require_marker(guest.marker)
        if guest.disk_bytes < GIB:
            raise StepError(
                "failed", phrase("the guest still sees a disk of {size}", size=format_size(guest.disk_bytes))
            )
        return phrase("the guest sees the larger disk, and reads its marker")

    async def back_up(self, destination: str) -> Message:
        """Back the running VM up."""
        self._backup = (await self._runner.carry_out(RunVmBackup(vm=self._vm, destination=destination)))["backup"]
        return await self._compare()

    async def restore(self, node: str) -> Message:
        """Restore the backup as a new VM, which has to boot with the marker."""
        own = self._context.node
        await self._add_vm(RestoreSelftestBackup(run=self._run.id, node=own, target=node, backup=self._backup))
        return await self._compare()

    async def boot_with_uefi(self, pool: str) -> Message:
        """Create a VM with UEFI and a TPM, whose guest then sends a command to the TPM at each question."""
        self._marker = WITH_TPM
        await self.create(pool, uefi=True)
        return await self._compare()

    async def delete(self) -> Message:
        """Delete the VMs and the backup. What stays here is deleted at the end of the run."""
        operations = []
        for vm in self.vms:
            with contextlib.suppress(NotFound):  # a failed restore deletes its VM
                operations.append((await self._runner.begin(DestroyVm(vm=vm, purge=True, force=True)))["operation"])
        for operation in operations:
            await self._runner.wait_for(operation)
        if self._backup:
            await self._runner.carry_out(RemoveVmBackup(backup=self._backup))
        return phrase("its VMs and backups are deleted")
