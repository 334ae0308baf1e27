"""The two reports of a conversion: one books the copies of the disks, and the other gives them to the VM."""

import contextlib
from typing import Annotated

import msgspec

from girginosvm.core.action import Command, action
from girginosvm.core.errors import Conflict
from girginosvm.core.fields import field
from girginosvm.core.host.host_types import DiskBus, GuestOs, NicModel, ObservedNic
from girginosvm.core.host.pool_paths import format_of
from girginosvm.core.parsing.units import GIB
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.processor import service as processors
from girginosvm.features.cluster.processor.compatibility import ProcessorSettings
from girginosvm.features.storage.pool import service as storage
from girginosvm.features.transfer.adopted_conversion import interfaces
from girginosvm.features.transfer.adopted_conversion.commands import ConvertTask
from girginosvm.features.vm.migration.disks import target_path
from girginosvm.features.vm.vm import rows, tasks
from girginosvm.features.vm.vm.capacity import require_space
from girginosvm.features.vm.vm.options import get_options, platform_of, store_options
from girginosvm.features.vm.vm.records import Disk, Vm, disks_of
from girginosvm.features.vm.vm.service import get_vm
from girginosvm.state.tx import Tx


class OriginalDisk(msgspec.Struct, frozen=True, kw_only=True):
    """A disk of an adopted VM. ``target`` is its device name."""

    path: str
    format: str
    target: str
    size_bytes: int

    @property
    def copy_bytes(self) -> int:
        """The size of its copy. Disks in pools have whole GiB."""
        return -(-self.size_bytes // GIB) * GIB


class AdoptedHardware(msgspec.Struct, frozen=True, kw_only=True):
    """What an adopted VM keeps of its definition, which may have changed since the adoption."""

    vcpu: int
    memory_bytes: int
    firmware: str
    secure_boot: bool = False
    tpm: bool = False
    os: GuestOs = "linux"
    disk_bus: DiskBus = "virtio"
    nic_model: NicModel = "virtio"
    machine_type: str = ""
    disks: tuple[OriginalDisk, ...]
    nics: tuple[ObservedNic, ...] = ()


def definition_changed() -> Conflict:
    """Return the error for a VM that was changed outside girginosvm during its conversion."""
    return Conflict("conversion-unsupported", phrase("the VM was changed during its conversion; repeat the command"))


class _Report(Command, frozen=True, kw_only=True):
    vm: Annotated[str, field("ID of the VM.", max_length=64)]
    node: Annotated[str, field("ID of the reporting node.", max_length=64)]
    task: Annotated[int, field("Log index of the request.", ge=0)]
    hardware: Annotated[AdoptedHardware, field("What the VM has in libvirt.")]

    def _load(self, tx: Tx) -> tuple[Vm, ConvertTask]:
        task = tasks.get_running_task(tx, self.vm, self.node, self.task)
        if not isinstance(task, ConvertTask):
            raise tasks.task_ended(self.vm)
        return get_vm(tx, self.vm, allow_deleting=False), task


class _TrialPassed(Conflict):
    """Rolls a conversion back that was only tried."""


@action(
    "POST /v1/vms/{vm}/conversion/book",
    permission="vm.report",
    summary="Reserve the space for the disks of a VM that is being converted",
    audit="book the new disks of VM {vm}",
    response=dict[str, str],
    levels=(3,),
)
class BookConversion(_Report, frozen=True, kw_only=True):
    """It also tries the conversion, so that a wrong address or network is refused before anything is copied."""

    def apply(self, tx: Tx) -> dict[str, str]:
        vm, task = self._load(tx)
        if not task.held_disks:
            task = msgspec.structs.replace(task, held_disks=self._book(tx, vm, task))
            tasks.update_task(tx, vm.id, task)
        with contextlib.suppress(_TrialPassed), tx.savepoint():
            _convert(tx, vm, task, self.hardware)
            raise _TrialPassed("conversion-unsupported", "")
        return {"vm": vm.id}

    def _book(self, tx: Tx, vm: Vm, task: ConvertTask) -> tuple[str, ...]:
        pool, paths = storage.get_pool(tx, task.pool), []
        require_space(tx, vm.node, pool.id, sum(disk.copy_bytes for disk in self.hardware.disks))
        for number, disk in enumerate(self.hardware.disks):
            path = target_path(pool.path, vm.id, number, vm.generation + 1, pool.kind.format)
            storage.insert_retained_disk(
                tx, vm.node, path, pool=pool.id, size_bytes=disk.copy_bytes, image="", vm_name=vm.name, vm=vm.id
            )
            paths.append(path)
        return tuple(paths)


@action(
    "POST /v1/vms/{vm}/conversion/commit",
    permission="vm.report",
    summary="Give a VM that is converted its new disks",
    audit="complete the conversion of VM {vm}",
    response=dict[str, str],
    levels=(3,),
)
class CommitConversion(_Report, frozen=True, kw_only=True):
    """From this entry on the VM is an ordinary one. Its node has not changed the definition in libvirt before."""

    def apply(self, tx: Tx) -> dict[str, str]:
        vm, task = self._load(tx)
        if vm.adopted:
            _convert(tx, vm, task, self.hardware)
        return {"vm": vm.id}


def _convert(tx: Tx, vm: Vm, task: ConvertTask, hardware: AdoptedHardware) -> None:
    _replace_disks(tx, vm, task.held_disks, hardware.disks)
    interfaces.connect(tx, vm, hardware.nics, task.networks, task.addresses)
    rows.update_vm(
        tx, vm.id, adopted=0, vcpu=hardware.vcpu, memory_bytes=hardware.memory_bytes, firmware=hardware.firmware
    )
    # Without ``network_only``, cloud-init would take the guest for a new one, and replace host keys and passwords.
    options = msgspec.structs.replace(
        get_options(tx, vm.id),
        secure_boot=hardware.secure_boot,
        tpm=hardware.tpm,
        network_only=True,
        was_adopted=True,
        **platform_of(hardware),
    )
    store_options(tx, vm.id, options)
    if "q35" not in hardware.machine_type:  # otherwise it keeps the version that it has
        machine_type = processors.find_machine_type(tx, processors.LATEST_MACHINE_TYPE, [vm.node])
        processors.store_settings(tx, vm.id, ProcessorSettings(machine_type=machine_type))


def _replace_disks(tx: Tx, vm: Vm, copies: tuple[str, ...], originals: tuple[OriginalDisk, ...]) -> None:
    if len(copies) != len(originals):
        raise definition_changed()
    for disk in disks_of(tx, vm.id):
        rows.release_disk(tx, vm, disk, purge=False)
    for number, (path, original) in enumerate(zip(copies, originals, strict=True)):
        copy = storage.remove_retained_disk(tx, vm.node, path)
        if copy is None or copy.size_bytes != original.copy_bytes:
            raise definition_changed()
        disk = Disk(
            vm=vm.id,
            n=number,
            pool=copy.pool,
            path=path,
            format=format_of(path),
            size_bytes=copy.size_bytes,
            image="",
            image_format="",
            full_copy=True,
        )
        rows.insert_disk(tx, disk)
