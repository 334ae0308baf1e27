"""Commands with which users start and cancel the migration of a VM."""

from typing import Annotated

from girginosvm.core.action import Command, action
from girginosvm.core.errors import Conflict, Invalid, NotFound, field_error
from girginosvm.core.fields import VmRef, field
from girginosvm.core.texts.messages import event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.operation.responses import OperationStarted
from girginosvm.features.cluster.processor.ignored_features import require_administrator
from girginosvm.features.replication.protection import wishes
from girginosvm.features.replication.protection.wish_status import has_first_copy_running
from girginosvm.features.replication.replica import service as replicas
from girginosvm.features.shared import activity
from girginosvm.features.storage.pool.service import get_pool
from girginosvm.features.vm.migration.planning.companions import taken_along
from girginosvm.features.vm.migration.start import start_disk_copy, start_migration
from girginosvm.features.vm.placement_rule.loading import book_for
from girginosvm.features.vm.vm.records import Vm, disks_of
from girginosvm.features.vm.vm.service import get_vm, require_not_migrating
from girginosvm.state.tx import Tx

Bandwidth = Annotated[
    int, field("Limit for the transfer; 0: none.", ge=0, le=1024 * 1024, flag="bandwidth", unit="MiB/s")
]


@action(
    "POST /v1/vms/{vm}/migrate",
    cli="vm migrate",
    permission="vm.migrate",
    summary="Move a VM to another node",
    audit="migrate VM {vm}",
    response=OperationStarted,
    status=202,
    levels=(2, 5),
    examples=("girginosvm vm migrate web01 --node node2",),
)
class MigrateVm(Command, frozen=True, kw_only=True):
    """The VM keeps running, with its disks, addresses and connections. It pauses for a moment at the end, and continues
    on the other node. If anything fails before that, it stays where it is. During the migration it can't be shut down
    or rebooted; `vm migrate --cancel` ends the migration, and so does `vm stop --force`. With `--pool` alone, the VM
    stays on its node and only its disks move. A VM that is off can also move to another node or pool, and stays off. A
    VM with replicated disks can move to its standby node even if it fails to start. Snapshots move along, except those
    in thin pools and those of a replicated VM; replaced qcow2 files that still hold snapshots move if the target has
    room. `vm snapshot list` shows the nodes of each snapshot. If a placement rule keeps other VMs together with this
    VM, they move too."""

    vm: VmRef
    target: Annotated[
        str,
        field(
            "Node to move the VM to; empty: the cluster chooses one.",
            flag="node",
            former_flag="target",
            resource="node",
            max_length=253,
        ),
    ] = ""
    pool: Annotated[
        str,
        field(
            "Storage pool for all disks; empty: each keeps its pool.",
            resource="pool",
            max_length=63,
            flag="pool",
            former_flag="to-pool",
        ),
    ] = ""
    detect_zeroes: Annotated[bool, field("Don't write blocks of zeros, so that the new disks stay small.")] = False
    bandwidth_mib_s: Bandwidth = 0
    ignore_cpu_features: Annotated[
        bool,
        field(
            "Move it even if the target lacks CPU features of the guest, which crashes if it uses them. For "
            "administrators.",
            since=2,
        ),
    ] = False

    def validate(self) -> None:
        if self.ignore_cpu_features and not self.target:
            detail = phrase("name the node that may lack CPU features of the guest")
            hint = phrase("add --node NODE")
            raise Invalid("body-invalid", detail, hint=hint, errors=(field_error("/target", detail),))

    def apply(self, tx: Tx) -> OperationStarted:
        if self.ignore_cpu_features:
            require_administrator(tx)
        if self.pool and not self.target:
            return self._move_disks(tx)
        if not self.pool and (started := taken_along(tx, self.vm)):
            return started
        for vm in book_for(tx, (self.vm,)).unit(self.vm):
            tx.execute("DELETE FROM vm_home WHERE vm = ?", (vm,))
        return start_migration(
            tx,
            self.vm,
            target=self.target,
            pool=self.pool,
            detect_zeroes=self.detect_zeroes,
            bandwidth_mib_s=self.bandwidth_mib_s,
            ignores_features=self.ignore_cpu_features,
        )

    def _move_disks(self, tx: Tx) -> OperationStarted:
        row = get_vm(tx, self.vm, allow_deleting=False)
        require_not_migrating(tx, row)
        pool = get_pool(tx, self.pool).name
        _require_local_disks(tx, row)
        if not tx.one("SELECT 1 FROM vm_disk WHERE vm = ? AND pool <> ? LIMIT 1", (self.vm, self.pool)):
            raise Conflict(
                "same-pool",
                phrase("the disks of VM {name} are already in storage pool {pool}", name=row.name, pool=pool),
            )
        text = event_text("vm.disks-move-asked", name=row.name, pool=pool)
        tx.event("vm.disks-move-asked", "vm", self.vm, text)
        return start_disk_copy(
            tx,
            row,
            kind="vm.move-disks",
            pool=self.pool,
            detect_zeroes=self.detect_zeroes,
            bandwidth_mib_s=self.bandwidth_mib_s,
        )


@action(
    "POST /v1/vms/{vm}/disks/move",
    cli="vm disk move",
    permission="vm.migrate",
    summary="Move one disk of a VM to another storage pool",
    audit="move disk {number} of VM {vm}",
    response=OperationStarted,
    status=202,
    levels=(3,),
    examples=("girginosvm vm disk move web01 --disk-number 1 --pool fast",),
)
class MoveDisk(Command, frozen=True, kw_only=True):
    """The VM stays on its node. If it runs, it pauses for a moment at the end. The old disk is deleted when the VM has
    the new one. Meanwhile the VM can't be started, shut down or changed; `vm migrate --cancel` ends the move."""

    vm: VmRef
    pool: Annotated[
        str,
        field("New storage pool.", resource="pool", min_length=1, max_length=63, flag="pool", former_flag="to-pool"),
    ]
    number: Annotated[
        int,
        field(
            "Number of the disk, as shown by `vm show`; the first one is 0.",
            flag="disk-number",
            former_flag="number",
            ge=0,
            le=16,
        ),
    ] = 0
    bandwidth_mib_s: Bandwidth = 0

    def apply(self, tx: Tx) -> OperationStarted:
        row = get_vm(tx, self.vm, allow_deleting=False)
        require_not_migrating(tx, row)
        _require_local_disks(tx, row)
        name, number, pool = row.name, self.number, get_pool(tx, self.pool).name
        disk = next((disk for disk in disks_of(tx, self.vm) if disk.n == number), None)
        if disk is None:
            detail = phrase("VM {name} has no disk {number}", name=name, number=number)
            raise NotFound("disk-missing", detail, hint=phrase("girginosvm vm show {name} lists its disks", name=name))
        if disk.pool == self.pool:
            detail = phrase(
                "disk {number} of VM {name} is already in storage pool {pool}", number=number, name=name, pool=pool
            )
            raise Conflict("same-pool", detail)
        text = event_text("vm.disk-move-asked", name=name, number=number, pool=pool)
        tx.event("vm.disk-move-asked", "vm", self.vm, text)
        return start_disk_copy(
            tx, row, kind="vm.move-disks", pool=self.pool, only=disk, bandwidth_mib_s=self.bandwidth_mib_s
        )


def _require_local_disks(tx: Tx, row: Vm) -> None:
    if replicas.uses_replicas(tx, row.id):
        detail = phrase("cannot move the disks of VM {name}: they are replicated on two nodes", name=row.name)
        raise Conflict("replica-exists", detail, hint=phrase("girginosvm ha unprotect {name} ends that", name=row.name))


@action(
    "POST /v1/vms/{vm}/migrate-cancel",
    cli="vm migrate-cancel",
    permission="vm.migrate",
    summary="Cancel the migration of a VM",
    audit="cancel the migration of VM {vm}",
    response=dict[str, str],
    status=202,
    levels=(2,),
)
class CancelMigration(Command, frozen=True, kw_only=True):
    """The VM keeps running on its node. A migration that is already complete is not undone."""

    vm: VmRef

    def apply(self, tx: Tx) -> dict[str, str]:
        row = get_vm(tx, self.vm)
        if not tx.execute("UPDATE vm_migration SET cancelled = 1 WHERE vm = ?", (self.vm,)):
            raise NotFound("migration-missing", phrase("VM {name} is not moving to another node", name=row.name))
        if has_first_copy_running(tx, self.vm):  # or the cluster would begin the copy again
            wishes.forget_wish(tx, self.vm)
        elif replicas.uses_replicas(tx, self.vm) and not activity.is_busy(tx, self.vm, activity.CHANGE_OF_NODE):
            wishes.set_wish(tx, self.vm, is_on=True)  # `ha unprotect` is cancelled
        for other in book_for(tx, (self.vm,)).companions(self.vm):
            tx.execute("UPDATE vm_migration SET cancelled = 1 WHERE vm = ? AND source <> target", (other,))
        tx.event("vm.migration-cancelled", "vm", self.vm, event_text("vm.migration-cancelled", name=row.name))
        return {"vm": self.vm}
