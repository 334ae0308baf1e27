"""Commands that create, revert and delete snapshots. A snapshot has a row only while it is complete."""

from typing import Annotated, Final

import msgspec

from girginosvm.core.action import Command, action
from girginosvm.core.errors import Conflict
from girginosvm.core.fields import IMAGE_NAME_PATTERN, VmRef, field
from girginosvm.core.texts.messages import Message, event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.cluster.node.processors import host_processor
from girginosvm.features.cluster.operation.responses import OperationStarted
from girginosvm.features.cluster.processor import service as processors
from girginosvm.features.cluster.processor.compatibility import lacks_to_continue
from girginosvm.features.cluster.processor.ignored_features import to_compare
from girginosvm.features.cluster.processor.nesting import has_withdrawn_nesting
from girginosvm.features.cluster.processor.pinning_service import find_pinning
from girginosvm.features.replication.protection import fences
from girginosvm.features.replication.protection import service as protections
from girginosvm.features.replication.replica import service as replicas
from girginosvm.features.shared.timestamps import rfc3339
from girginosvm.features.storage.pool import service as storage
from girginosvm.features.storage.pool.records import Pool
from girginosvm.features.storage.pool_encryption import clear_text
from girginosvm.features.vm.passthrough.records import mappings_of
from girginosvm.features.vm.passthrough.service import refuse_saved_memory
from girginosvm.features.vm.pause.records import shown_consistency
from girginosvm.features.vm.placement_rule.starts import check_start, with_warning
from girginosvm.features.vm.snapshot import instances, legacy, parts, service, standby, systems, volumes
from girginosvm.features.vm.snapshot.changed_disks import later_disks
from girginosvm.features.vm.snapshot.former_disks import keep_memory
from girginosvm.features.vm.snapshot.queries import SnapshotRef
from girginosvm.features.vm.snapshot.records import StoredSnapshot
from girginosvm.features.vm.snapshot.takeovers import DropSnapshotTask
from girginosvm.features.vm.vm import rows, tasks
from girginosvm.features.vm.vm.capacity import require_capacity, require_space
from girginosvm.features.vm.vm.options import get_options
from girginosvm.features.vm.vm.records import Vm, disks_of
from girginosvm.features.vm.vm.requirements import require_uefi
from girginosvm.state.records import Database
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since

MAX_SNAPSHOTS: Final = 64


@since(level=3, before=legacy.supports_snapshots)
def supports_snapshots(db: Database, vm: str) -> bool:
    """Return whether the pools of all disks of a VM have snapshots."""
    return all(disk.pool and storage.get_pool(db, disk.pool).kind.snapshots != "none" for disk in disks_of(db, vm))


@since(level=3, before=legacy.require_suitable_disks)
def _require_suitable_disks(tx: Tx, vm: Vm) -> None:
    if not supports_snapshots(tx, vm.id):
        detail = phrase("VM {vm} cannot have snapshots: a disk is on LVM, but in no thin pool", vm=vm.name)
        for pool in (storage.get_pool(tx, disk.pool) for disk in disks_of(tx, vm.id) if disk.is_shared):
            if pool.kind.snapshots == "none":
                detail = phrase(
                    "VM {vm} cannot have snapshots: storage pool {pool} has none", vm=vm.name, pool=pool.name
                )
        raise Conflict("snapshot-unsupported", detail, hint=f"girginosvm vm migrate {vm.name} --pool POOL")


def _pool_for_memory(tx: Tx, vm: Vm, instead: Message) -> Pool:
    """Return the first directory pool of a VM's disks, or else the oldest one. libvirt saves memory only to a file."""
    for pool in (
        *(disk.pool for disk in disks_of(tx, vm.id)),
        *tx.column("SELECT id FROM pool ORDER BY created_index, id"),
    ):
        if (found := storage.get_pool(tx, pool)).kind.holds_files:
            return found
    detail = phrase("cannot save the memory of VM {vm}: no storage pool is a directory", vm=vm.name)
    raise Conflict("snapshot-unsupported", detail, hint=instead)


def plan_saved_memory(tx: Tx, vm: Vm, *, instead: Message) -> Pool:
    """Check that the memory of a VM can be saved, and return the pool for it. ``instead`` is the hint of a refusal."""
    refuse_saved_memory(tx, vm, instead)
    if not tasks.has_guest(tx, vm.id):
        raise Conflict("vm-off", phrase("VM {vm} has no memory to save: it is off", vm=vm.name), hint=instead)
    if tx.one("SELECT 1 FROM vm_restart WHERE vm = ?", (vm.id,)):
        detail = phrase("cannot save the memory of VM {vm}: it has changes that need a restart", vm=vm.name)
        raise Conflict("snapshot-unsupported", detail, hint=f"girginosvm vm reboot {vm.name}")
    return _pool_for_memory(tx, vm, instead)


def _hardware(tx: Tx, vm: Vm) -> str:
    """Return a text that describes the hardware of a VM.

    Saved memory fits only while that text stays the same. The text includes the addresses, because the filter would
    block a guest that continues with other ones.
    """
    nics = tx.all("SELECT mac, network, address FROM vm_nic WHERE vm = ? ORDER BY n", (vm.id,))
    options = get_options(tx, vm.id)
    usual = (vm.vcpu, vm.memory_bytes, vm.firmware, options.iso, options.instance)
    pinning = find_pinning(tx, vm.id, vm.node)
    rare = (*options.for_saved_memory(), pinning and msgspec.json.encode(pinning.layout).decode())
    rare += tuple(f"device-{name}" for name in mappings_of(tx, vm.id))
    return " ".join(map(str, (*usual, *filter(None, rare), *(f"{nic['mac']}={nic['address']}" for nic in nics))))


def _require_processor(tx: Tx, vm: Vm, snapshot: StoredSnapshot) -> None:
    """Raise Conflict ``cpu-incompatible`` if the guest in a snapshot's memory cannot continue on the VM's node.

    That can happen because saved memory moves with its VM to any node. Saved memory must not bring nested
    virtualization back either.
    """
    guest, host = processors.decode_guest(snapshot.processor), host_processor(tx, vm.node)
    if guest and has_withdrawn_nesting(tx, vm.id, guest):
        detail = phrase(
            "the guest in snapshot {snapshot} has nested virtualization, which VM {name} may no longer use",
            snapshot=snapshot.name,
            name=vm.name,
        )
        raise Conflict("cpu-incompatible", detail, hint=phrase("use --no-memory, which boots from the reverted disks"))
    if guest and host and (reason := lacks_to_continue(host, to_compare(tx, guest, vm.node))):
        node = nodes.node_name(tx, vm.node)
        raise Conflict(
            "cpu-incompatible",
            phrase(
                "the memory in snapshot {snapshot} cannot be used here: node {node} {reason}",
                snapshot=snapshot.name,
                node=node,
                reason=reason.message,
            ),
            hint=phrase(
                "move the VM to a suitable node first; or use --no-memory, which boots from the reverted disks"
            ),
        )


def _require_primary(tx: Tx, vm: Vm) -> None:
    """Raise Conflict unless a VM's node may write to its replicated disks. A revert would wait for that without end."""
    if not tx.one("SELECT 1 FROM replica_found WHERE vm = ? AND node = ? AND is_primary", (vm.id, vm.node)):
        detail = phrase("cannot revert VM {name} now: its node may not write to the replicated disks", name=vm.name)
        raise Conflict("replica-not-ready", detail, hint=f"girginosvm ha status --replicas --filter vm={vm.name}")


def _record(tx: Tx, kind: str, vm: Vm, snapshot: str) -> None:
    tx.event(kind, "vm", vm.id, event_text(kind, name=vm.name, snapshot=snapshot))


class CreateSnapshotTask(tasks.Task, frozen=True, kw_only=True):
    """Creates a snapshot of all disks of a VM, and of its memory if ``memory_path`` is set.

    ``available_bytes`` is how much the first disk's pool can reserve for it. ``keep`` is how many snapshots its
    schedule keeps. ``is_hidden``: the VM has left the customer for whom it was requested.
    """

    kind = "vm.snapshot"
    pauses_guest = True
    is_cancellable = True

    id: str
    name: str
    note: str
    memory_path: str
    available_bytes: int
    schedule: str = ""
    keep: int = 0
    is_hidden: bool | msgspec.UnsetType = msgspec.UNSET

    def list_leftovers(self, tx: Tx, vm: Vm) -> None:
        service.list_leftover(tx, vm, self.id, "" if volumes.has_memory_as_volume(tx, vm.id) else self.memory_path)

    def clean_up_elsewhere(self, tx: Tx, vm: Vm) -> tasks.Task:
        return DropSnapshotTask(id=self.id)

    def cancel(self, tx: Tx, vm: Vm) -> None:
        """Let the nodes delete the volumes. A failover ends the task without the node that has made them."""
        standby.end_request(tx, vm, is_taken=False)
        if volumes.has_memory_as_volume(tx, vm.id):
            volumes.discard_copies(tx, vm, self.id, vm.node)
            self._keep_memory(tx, vm)
            volumes.release_volumes(tx, vm.id, snapshot=self.id)

    def _keep_memory(self, tx: Tx, vm: Vm) -> None:
        if self.memory_path:
            directory = self.memory_path.rpartition("/")[0]
            pool = tx.value("SELECT id FROM pool WHERE path = ? ORDER BY created_index, id", (directory,))
            keep_memory(tx, vm, self.id, self.memory_path, pool or "")

    def _insert_volumes(self, tx: Tx, vm: Vm, copies: list[volumes.InstantCopy], result: tasks.TaskResult) -> None:
        others = standby.end_request(tx, vm, is_taken=bool(result.get("is_on_standby")))
        for copy in copies:
            used_bytes = int(result.get(parts.result_key(copy.n), 0))
            volume = volumes.SnapshotVolume(
                vm=vm.id,
                snapshot=self.id,
                n=copy.n,
                path=copy.path,
                size_bytes=copy.size_bytes,
                reserved_bytes=used_bytes,
            )
            volumes.insert_volume(tx, volume)
            for node in (vm.node, *others):
                volumes.keep_on_node(tx, vm, node, copy.path, pool=copy.pool.id, size_bytes=used_bytes)
        self._keep_memory(tx, vm)
        if not others and fences.can_fail_over(tx, vm.id):
            _record(tx, "vm.snapshot-on-one-node", vm, self.name)

    def complete(self, tx: Tx, vm: Vm, result: tasks.TaskResult) -> bool:
        if copies := volumes.instant_copies(tx, vm.id, self.id):
            self._insert_volumes(tx, vm, copies, result)
        elif volumes.has_memory_as_volume(tx, vm.id):
            self._keep_memory(tx, vm)
        snapshot = service.ImportedSnapshot(
            id=self.id,
            name=self.name,
            note=self.note,
            consistency=shown_consistency(tx, vm.id, str(result["consistency"])),
            memory_path="" if volumes.has_memory_as_volume(tx, vm.id) else self.memory_path,
            hardware=_hardware(tx, vm),
            schedule=self.schedule,
            booked_bytes=int(result["allocated_bytes"]),
            at_ms=tx.log_time_ms,
        )
        service.insert_snapshot(tx, vm.id, vm.node, snapshot)
        if self.is_hidden:
            service.hide_from_tenants(tx, self.id)
        instances.remember_instance(tx, vm.id, self.id)
        shares = [
            parts.SnapshotPart(vm=vm.id, snapshot=self.id, n=disk.n, pool=disk.pool, booked_bytes=int(size))
            for disk in disks_of(tx, vm.id)
            if disk.keeps_snapshots and (size := result.get(parts.result_key(disk.n)))
        ]
        parts.insert_parts(tx, shares)
        if self.memory_path:
            service.set_saved_processor(tx, self.id, processors.guest_processor(tx, vm))
        _record(tx, "vm.snapshot-created", vm, self.name)
        own = [row for row in service.snapshots_of(tx, vm.id) if self.keep and row.schedule == self.schedule]
        if expired := own[: -self.keep]:
            tasks.start_task(tx, vm, DeleteSnapshotsTask.of(expired))
        return False


def plan_snapshot(tx: Tx, vm: Vm, *, name: str = "", note: str = "", memory: bool = False) -> CreateSnapshotTask:
    """Check that a VM can get a snapshot now, and return the task for it without starting it.

    Without a name, the snapshot is named after the time.
    """
    disks = disks_of(tx, vm.id)
    _require_suitable_disks(tx, vm)
    name = name or rfc3339(tx.log_time_ms)[:19].replace(":", "-").replace("T", "_")
    existing = service.snapshots_of(tx, vm.id)
    if any(row.name == name for row in existing):
        raise Conflict(
            "snapshot-exists",
            phrase("VM {vm} already has a snapshot named {name}", vm=vm.name, name=name),
            hint=phrase("choose another name; these are taken: girginosvm vm snapshot list {vm}", vm=vm.name),
        )
    if len(existing) >= MAX_SNAPSHOTS:
        raise Conflict(
            "vm-has-snapshots",
            phrase(
                "VM {vm} has {max_snapshots} snapshots, which is the limit", vm=vm.name, max_snapshots=MAX_SNAPSHOTS
            ),
        )
    instead = phrase("leave out --memory")
    pool = plan_saved_memory(tx, vm, instead=instead) if memory else storage.get_pool(tx, disks[0].pool)
    available_bytes = require_space(tx, vm.node, pool.id, vm.memory_bytes if memory else 0)
    if pool.id != disks[0].pool:
        available_bytes = require_space(tx, vm.node, disks[0].pool, 0)
    clear_text.note_copy(tx, vm.id, clear_text.MEMORY, [pool.id] if memory else [])
    snapshot = tx.new_id()
    memory_path = f"{pool.path}/{vm.id}-{snapshot}.memory" if memory else ""
    return CreateSnapshotTask(
        id=snapshot, name=name, note=note, memory_path=memory_path, available_bytes=available_bytes
    )


@action(
    "POST /v1/vms/{vm}/snapshots",
    cli="vm snapshot create",
    permission="vm.snapshot",
    summary="Create a snapshot of all disks of a VM",
    audit="create a snapshot of VM {vm}",
    response=OperationStarted,
    status=202,
    levels=(2,),
    examples=("girginosvm vm snapshot create web01 --name pre-upgrade",),
)
class CreateSnapshot(Command, frozen=True, kw_only=True):
    """The guest agent, if there is one, flushes the file systems first. A snapshot is not a backup: it is lost with
    its storage pool."""

    vm: VmRef
    name: Annotated[
        str,
        field(
            "Name of the snapshot; empty: a name made from the current time.",
            pattern=f"^$|{IMAGE_NAME_PATTERN}",
            pattern_help="letters, digits and . _ -, a letter or digit at both ends, at most 63 characters",
            max_length=63,
        ),
    ] = ""
    memory: Annotated[bool, field("Also save the memory. The guest is paused while it is written.")] = False
    note: Annotated[str, field("Notes, as free text.", flag="notes", former_flag="note", max_length=500)] = ""

    def apply(self, tx: Tx) -> OperationStarted:
        row = tasks.get_own_vm(tx, self.vm)
        return tasks.start_task(tx, row, plan_snapshot(tx, row, name=self.name, note=self.note, memory=self.memory))


class RevertSnapshotTask(tasks.Task, frozen=True, kw_only=True):
    """Reverts a VM to a snapshot. The guest does not run again before the log has the end of this task."""

    kind = "vm.revert"
    holds_guest = True

    id: str
    name: str
    memory_path: str

    def complete(self, tx: Tx, vm: Vm, result: tasks.TaskResult) -> bool:
        instance = instances.instance_after_revert(tx, vm.id, self.id, with_memory=bool(self.memory_path))
        systems.restore_system(tx, vm, self.id)
        instances.restore_instance(tx, vm.id, instance)
        _record(tx, "vm.snapshot-reverted", vm, self.name)
        return True

    def cancel(self, tx: Tx, vm: Vm) -> None:
        """Keep the VM off after a failed revert, because some of its disks may have been reverted."""
        rows.next_generation(tx, vm.id, power="off")
        if vm.deletion == "keep":  # a disk that is half overwritten is of no use without the snapshot
            volumes.keep_volumes(tx, vm.id, self.id)


@action(
    "POST /v1/vms/{vm}/snapshots/{snapshot}/revert",
    cli="vm snapshot revert",
    permission="vm.snapshot",
    summary="Return a VM to a snapshot; all later changes of its disks are lost",
    audit="revert VM {vm} to snapshot {snapshot}",
    response=OperationStarted,
    status=202,
    levels=(2, 4),
    destructive=True,
    examples=("girginosvm vm snapshot revert web01 --name pre-upgrade",),
)
class RevertSnapshot(Command, frozen=True, kw_only=True):
    """A running VM is powered off, and boots again. With saved memory the guest continues where it was, even if the VM
    is off now. All snapshots are kept, including later ones. Disks keep their size, and disks that were added after the
    snapshot keep their data."""

    vm: VmRef
    snapshot: SnapshotRef
    memory: Annotated[bool, field("Use the saved memory, if the snapshot has it.")] = True
    other_customer: Annotated[
        bool, field("Allow a snapshot that was taken before the VM belonged to its current customer.", since=2)
    ] = False

    def apply(self, tx: Tx) -> OperationStarted:
        row, snapshot = tasks.get_own_vm(tx, self.vm), service.get_snapshot(tx, self.vm, self.snapshot)
        if not self.other_customer:
            service.require_same_customer(tx, snapshot)
        volumes.require_on_node(tx, row, snapshot, with_memory=self.memory)
        if (firmware := systems.as_in_snapshot(tx, row, snapshot.id).firmware) != row.firmware:
            require_capacity(tx, row, memory_bytes=0, firmware=firmware)
            require_uefi(firmware, get_options(tx, row.id))
        saved = volumes.volumes_of(tx, row.id, snapshot.id).get(volumes.MEMORY)
        memory_path = (saved.path if saved else snapshot.memory_path) if self.memory else ""
        if memory_path and (snapshot.hardware != _hardware(tx, row) or later_disks(tx, self.vm, snapshot.id)):
            detail = phrase(
                "the memory in snapshot {snapshot} does not fit: VM {name} now has another size, device or address",
                snapshot=snapshot.name,
                name=row.name,
            )
            raise Conflict(
                "snapshot-unsupported", detail, hint=phrase("--no-memory reverts the disks, and boots from them")
            )
        warning = check_start(tx, row) if memory_path or tasks.kept_power(tx, row) == "on" else None
        if memory_path:
            _require_processor(tx, row, snapshot)
            rows.next_generation(tx, self.vm, power="on", stop_mode="", stop_by_ms=0)
        if replicas.uses_replicas(tx, row.id):
            _require_primary(tx, row)
        if fences.can_fail_over(tx, row.id):
            protections.end_protection(tx, row.id)  # no failover may start a disk that is half reverted
        task = RevertSnapshotTask(id=snapshot.id, name=snapshot.name, memory_path=memory_path)
        return with_warning(tasks.start_task(tx, row, task), warning)


class DeleteSnapshotsTask(tasks.Task, frozen=True, kw_only=True):
    """Deletes snapshots of a VM. ``memory_paths`` maps the ID of each to its memory file, or to an empty text."""

    kind = "vm.snapshot-delete"
    follows_takeover = True

    memory_paths: dict[str, str]

    @classmethod
    def of(cls, snapshots: list[StoredSnapshot]) -> DeleteSnapshotsTask:
        """Return the task that deletes these snapshots."""
        return cls(memory_paths={row.id: row.memory_path for row in snapshots})

    def complete(self, tx: Tx, vm: Vm, result: tasks.TaskResult) -> bool:
        for snapshot in self.memory_paths:
            _record(tx, "vm.snapshot-deleted", vm, service.get_snapshot(tx, vm.id, snapshot).name)
            service.delete_snapshot(tx, vm.id, snapshot)
        return False


@action(
    "DELETE /v1/vms/{vm}/snapshots/{snapshot}",
    cli="vm snapshot rm",
    permission="vm.snapshot",
    summary="Delete a snapshot",
    audit="delete snapshot {snapshot} of VM {vm}",
    response=OperationStarted,
    status=202,
    levels=(2,),
    destructive=True,
    examples=("girginosvm vm snapshot delete web01 --name pre-upgrade",),
)
class DeleteSnapshot(Command, frozen=True, kw_only=True):
    """The VM keeps running, with its present data."""

    vm: VmRef
    snapshot: SnapshotRef

    def apply(self, tx: Tx) -> OperationStarted:
        row = tasks.get_own_vm(tx, self.vm)
        return tasks.start_task(tx, row, DeleteSnapshotsTask.of([service.get_snapshot(tx, self.vm, self.snapshot)]))
