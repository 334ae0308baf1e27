"""What the commands that change hardware do differently at earlier feature levels."""

from girginosvm.core.errors import Conflict
from girginosvm.core.host.pool_paths import lvm_names
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.replication.replica import service as replicas
from girginosvm.features.vm.snapshot.service import require_no_snapshots
from girginosvm.features.vm.vm import tasks
from girginosvm.features.vm.vm.options import VmOptions
from girginosvm.features.vm.vm.records import Disk, Vm
from girginosvm.state.tx import Tx


def get_vm_for_disk_change(tx: Tx, vm: str) -> Vm:
    """Below level 3, the disks of a VM that is replicated or has snapshots cannot be changed."""
    row, what = tasks.get_own_vm(tx, vm), phrase("have its disks changed")
    replicas.require_local_disks(tx, row, what)
    require_no_snapshots(tx, row, what)
    return row


def require_growable(tx: Tx, row: Vm, disk: Disk) -> None:
    """Below level 3, no disk on LVM can be enlarged."""
    if lvm_names(disk.path)[0]:
        hint = phrase("add another disk: girginosvm vm disk create {name} --size SIZE", name=row.name)
        raise Conflict("disk-unsupported", phrase("a disk on LVM cannot be enlarged"), hint=hint)


def without_deleted_plan(tx: Tx, row: Vm, options: VmOptions) -> VmOptions:
    """Below level 3, a deleted plan still sets the size of its VMs."""
    return options


def allow_tpm(tx: Tx, row: Vm) -> None:
    """Below level 3 a replicated VM has no TPM."""
    replicas.require_local_disks(tx, row, phrase("have a TPM"))


def request_iso_on_standby(tx: Tx, row: Vm, iso: str) -> None:
    """Below level 3 a replicated VM has no ISO image."""
    replicas.require_local_disks(tx, row, phrase("have an ISO image"))
