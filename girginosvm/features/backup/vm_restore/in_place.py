"""Restores the disks of a VM that exists. It runs from its old disks until the new ones are complete."""

from __future__ import annotations

import msgspec

from girginosvm.core.errors import Conflict, NotFound
from girginosvm.core.texts.messages import Message, event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.backup.vm_backup.manifest import SavedDisk, SavedNic, VmSpec
from girginosvm.features.backup.vm_backup.records import StoredBackup, find_backup
from girginosvm.features.backup.vm_backup.service import needed_node
from girginosvm.features.backup.vm_backup.vm_spec import saved_nics
from girginosvm.features.backup.vm_restore.origin import record_origin
from girginosvm.features.backup.vm_restore.ownership import may_return_login, require_same_customer
from girginosvm.features.backup.vm_restore.request import (
    RestoreRequest,
    bytes_by_pool,
    choose_pools,
    has_same_interfaces,
    new_disks,
    with_network_reset,
)
from girginosvm.features.backup.vm_restore.some_disks import (
    as_sold,
    choose_disks,
    copies_of_kept,
    require_replaceable,
    unsaved_disk,
)
from girginosvm.features.backup.vm_restore.task import RestoreTask
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.replication.firmware.tpm_service import forget_tpm
from girginosvm.features.replication.firmware.uefi_service import forget_variables
from girginosvm.features.replication.protection import service as protections
from girginosvm.features.replication.replica import service as replicas
from girginosvm.features.storage.pool.records import Pool
from girginosvm.features.storage.pool.space import bytes_on_file_system
from girginosvm.features.storage.pool_encryption import clear_text
from girginosvm.features.vm.snapshot import service as snapshots
from girginosvm.features.vm.snapshot.former_disks import replace_some_disks
from girginosvm.features.vm.vm import rows, tasks
from girginosvm.features.vm.vm.capacity import require_pools_for_standby, require_space
from girginosvm.features.vm.vm.options import (
    VmOptions,
    forget_removed_disks,
    get_options,
    options_of,
    store_options,
)
from girginosvm.features.vm.vm.records import Disk, Vm, disks_of, excluded_disks, find_vm
from girginosvm.features.vm.vm.requirements import missing_firmware, require_uefi
from girginosvm.state.reader import Reader
from girginosvm.state.records import Database
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since


class InPlaceTask(RestoreTask, frozen=True, kw_only=True):
    """Writes new disks and powers the VM off. They then replace the old ones, which are retained without ``purge``.

    The other fields are the settings that belong to the data on the disks, as the backup has them. They
    come back with the first disk. ``kept`` has the numbers of the disks that stay as they are, if there are any.
    With ``copies_kept`` these are replicated, and are copied to new disks while the VM is off.
    """

    kind = "vm.restore-in-place"
    operation_kind = "vm.restore"

    firmware: str
    image_name: str
    options: VmOptions
    nics: tuple[SavedNic, ...]
    purge: bool = False
    kept: tuple[int, ...] | msgspec.UnsetType = msgspec.UNSET
    copies_kept: bool | msgspec.UnsetType = msgspec.UNSET

    @property
    def restores_system(self) -> bool:
        """Whether the first disk is restored, and with it firmware, UEFI variables, TPM and login."""
        return 0 not in (self.kept or ())

    def new_disks(self, db: Database, vm: str) -> list[Disk]:
        sql = "SELECT *, '' AS image, '' AS image_format, 1 AS full_copy FROM restore_disk WHERE vm = ? ORDER BY n"
        return db.load(Disk, sql, (vm,))

    def with_firmware(self, options: VmOptions) -> VmOptions:
        """Return the options with Secure Boot, TPM and devices as the restored system needs them."""
        kept = self.kept or ()
        disks = {serial: number for number, serial in self.options.disk_serials if number not in kept}
        disks |= {serial: number for number, serial in options.disk_serials if number in kept}
        serials = tuple(sorted((number, serial) for serial, number in disks.items()))
        restored = options.taking(options_of("firmware", "platform"), self.options)
        return msgspec.structs.replace(restored, disk_serials=serials)

    def complete(self, tx: Tx, vm: Vm, result: tasks.TaskResult) -> bool:
        disks = self._take_new_disks(tx, vm)
        if self.kept and not self.copies_kept:
            replace_some_disks(tx, vm, disks, self.kept, purge=self.purge)
        else:
            excluded = excluded_disks(tx, vm.id) if self.kept else ()
            _release_old_disks(tx, vm, purge=self.purge)
            for disk in disks:
                rows.insert_disk(tx, disk)
                if disk.n in excluded:
                    rows.set_backup(tx, vm.id, disk.n, is_on=False)
        if self.restores_system:
            self.restore_system(tx, vm)
        else:
            take_user_data(tx, vm.id)
        if not self.kept:
            record_origin(tx, find_backup(tx, self.backup), is_created=False)
        code = "vm.restored.purged" if self.purge else "vm.restored.in-place"
        text = event_text(code, name=vm.name, backup=self.backup)
        if self.kept:
            numbers = ", ".join(str(disk.n) for disk in disks if disk.n not in self.kept)
            text = event_text("vm.restored.disks", name=vm.name, backup=self.backup, numbers=numbers)
        tx.event("vm.restored", "vm", vm.id, text)
        return True

    def receive_user_data(self, tx: Tx, vm: Vm, user_data: str) -> None:
        keep_user_data(tx, vm.id, user_data)

    def restore_system(self, tx: Tx, vm: Vm) -> None:
        """Give a VM the settings that belong to the first disk of the backup."""
        image = vm.image if vm.image_name == self.image_name else ""
        rows.update_vm(tx, vm.id, firmware=self.firmware, image=image, image_name=self.image_name)
        store_options(tx, vm.id, self._new_options(tx, vm))
        forget_removed_disks(tx, vm.id)
        self._restore_login(tx, vm)
        forget_variables(tx, vm.id)
        forget_tpm(tx, vm.id)

    def cancel(self, tx: Tx, vm: Vm) -> None:
        """Let the node delete the new disks. After a failover it has had no chance to do that."""
        take_user_data(tx, vm.id)
        for disk in self._take_new_disks(tx, vm):
            rows.discard_disk(tx, vm, disk)

    def book_disks_again(self, tx: Tx, vm: Vm, older: StoredBackup) -> tuple[InPlaceTask, list[Message]]:
        """Return the task for an older backup, with remarks. The user has not agreed to lose the old disks for it."""
        assert self.fallback
        request = RestoreRequest(backup=older.id, replace=True, pool=self.fallback.pool, disks=self.fallback.disks)
        booked = self._take_new_disks(tx, vm)
        _, task, remarks = _book(tx, older, request)
        for disk in booked:
            rows.discard_disk(tx, vm, disk)
        if self.purge:
            remarks.append(phrase("the old disks are retained in spite of --purge"))
        same = {"start": self.start, "generation": self.generation, "fallback": self.fallback}
        return msgspec.structs.replace(task, **same), remarks

    def clean_up_elsewhere(self, tx: Tx, vm: Vm) -> None:
        """Do nothing: the firmware of the backup is at most on the failed node, so the VM need not stay off."""

    def list_leftovers(self, tx: Tx, vm: Vm) -> None:
        """Keep the VM off if it may have the UEFI variables and the TPM of the backup with its old disks."""
        has_firmware_state = self.options.tpm or "uefi" in (self.firmware, vm.firmware) or get_options(tx, vm.id).tpm
        if self.has_disks and self.restores_system and has_firmware_state:
            rows.next_generation(tx, vm.id, power="off")

    def _take_new_disks(self, tx: Tx, vm: Vm) -> list[Disk]:
        disks = self.new_disks(tx, vm.id)
        tx.execute("DELETE FROM restore_disk WHERE vm = ?", (vm.id,))
        return disks

    def _restore_login(self, tx: Tx, vm: Vm) -> None:
        """Give the VM the SSH keys and user-data of the backup. Those of a rebuild would run in the old system."""
        user_data, backup = take_user_data(tx, vm.id), find_backup(tx, self.backup)
        if user_data is not None and backup is not None and may_return_login(tx, backup, vm):
            rows.update_vm(tx, vm.id, user_data=user_data, ssh_keys=msgspec.json.encode(backup.spec.ssh_keys).decode())
            store_options(tx, vm.id, get_options(tx, vm.id).taking(options_of("user-data"), self.options))

    def _new_options(self, tx: Tx, vm: Vm) -> VmOptions:
        """cloud-init must find the instance that the disks know, or it would set the guest up again."""
        present, saved = self.with_firmware(get_options(tx, vm.id)), self.options
        restored = present.taking(options_of("setup"), saved)
        if has_same_interfaces(self.nics, saved_nics(tx, vm.id)):
            return restored
        return with_network_reset(restored, max(present.instance, saved.instance) + 1)


@since(version=2)
def keep_user_data(tx: Tx, vm: str, user_data: str) -> None:
    """Keep the encrypted user-data of a backup until the VM switches to its disks."""
    tx.execute("INSERT OR REPLACE INTO restore_user_data VALUES (?, ?)", (vm, user_data))


def take_user_data(tx: Tx, vm: str) -> str | None:
    """Return the user-data that was kept for a VM, if any, and forget it."""
    user_data: str | None = tx.value("SELECT user_data FROM restore_user_data WHERE vm = ?", (vm,))
    tx.execute("DELETE FROM restore_user_data WHERE vm = ?", (vm,))
    return user_data


def _release_old_disks(tx: Tx, vm: Vm, *, purge: bool) -> None:
    """Replicated disks are retained or deleted when their nodes have taken them out of DRBD."""
    snapshots.leave_in_disks(tx, vm, purge=purge)
    if not replicas.uses_replicas(tx, vm.id):
        for disk in disks_of(tx, vm.id):
            rows.release_disk(tx, vm, disk, purge=purge)
        return
    standby = replicas.other_node(tx, vm.id, vm.node)
    tx.execute("INSERT OR REPLACE INTO restore_replication VALUES (?, ?)", (vm.id, standby))
    protections.end_protection(tx, vm.id)
    replicas.release_deleted_vm(tx, vm.id, vm.node, keeps_disks=not purge)
    for disk in disks_of(tx, vm.id):
        rows.delete_disk(tx, vm.id, disk.n)


class InPlacePlan(msgspec.Struct, frozen=True, kw_only=True):
    """The VM, the pool of each of its new disks, and the numbers of the disks that stay as they are.

    ``copies`` has the new disks for those that stay, if they have to be copied.
    """

    vm: Vm
    pools: dict[SavedDisk, Pool]
    copies: dict[SavedDisk, Pool]
    kept: tuple[int, ...]
    remarks: tuple[Message, ...]


def plan_in_place(db: Reader | Tx, backup: StoredBackup, request: RestoreRequest) -> InPlacePlan:
    """Raises the reason if the VM is gone, or its node lacks the backup, the firmware or the space. Changes nothing."""
    spec, vm = backup.spec, find_vm(db, backup.vm)
    if vm is None:
        if db.one("SELECT 1 FROM vm WHERE project = ? AND name = ?", (backup.project, backup.vm_name)):
            raise NotFound(
                "vm-missing",
                phrase("the VM of this backup no longer exists, and another VM has its name {vm}", vm=backup.vm_name),
                hint=phrase("leave out --replace, and name the new VM with --name"),
            )
        raise NotFound(
            "vm-missing",
            phrase("there is no VM {vm}", vm=backup.vm_name),
            hint=phrase("leave out --replace to create it again"),
        )
    warnings = require_same_customer(db, backup, is_allowed=request.other_customer)
    if (owner := needed_node(db, backup)) not in ("", vm.node):
        raise Conflict(
            "backup-unusable",
            phrase(
                "the backup is on the own disk of node {node}, but VM {name} is on another node",
                node=nodes.node_name(db, owner),
                name=vm.name,
            ),
            hint=phrase("migrate the VM to that node, or restore a copy with --name"),
        )
    restored, kept, notes = choose_disks(db, vm, spec, request.disks)
    if request.for_tenant:
        restored, kept = as_sold(db, vm, restored)
    if 0 not in kept:
        require_firmware(db, vm, spec)
    present = {disk.n: disk.pool for disk in disks_of(db, vm.id)}
    chosen = {disk.number: request.pool or present.get(disk.number, "") for disk in restored}
    pools = choose_pools(db, restored, chosen)
    require_pools_for_standby(db, vm, [pool.id for pool in pools.values()])
    copies = choose_pools(db, copies_of_kept(db, vm, kept), present)
    if kept and not copies:
        require_replaceable(db, vm, pools)
    needs = bytes_by_pool(pools | copies)
    for pool in needs:
        require_space(db, vm.node, pool, bytes_on_file_system(db, vm.node, pool, needs))
    remarks = [
        unsaved_disk(db, number)
        for number in present
        if number not in chosen and number not in kept and not request.purge
    ]
    is_encrypted = spec.is_encrypted or clear_text.encrypted_pool_of(db, vm.id) is not None
    remarks += clear_text.restore_remarks(db, pools.values(), vm.node, was_encrypted=is_encrypted)
    if snapshots.snapshots_of(db, vm.id) and (copies or not kept):
        retained = phrase("the VM loses its snapshots; they stay in the retained disks")
        remarks += _remarks_on_purged_snapshots(db) if request.purge else [retained]
    if replicas.uses_replicas(db, vm.id):
        remarks.append(phrase("the new disks are replicated after the restore; until then the VM is not protected"))
    if copies:
        remarks.append(phrase("the VM is replicated, so it stays off while its other disks are copied"))
    return InPlacePlan(vm=vm, pools=pools, copies=copies, kept=kept, remarks=(*warnings, *notes, *remarks))


@since(level=4, before=lambda *_: list[Message]())
def _remarks_on_purged_snapshots(db: Reader | Tx) -> list[Message]:
    return [phrase("the VM's snapshots are deleted")]


def require_firmware(db: Reader | Tx, vm: Vm, spec: VmSpec) -> None:
    """Raise an error unless the node of a VM has the firmware of a backup."""
    require_uefi(spec.firmware, spec.options)
    if reason := missing_firmware(db, vm.node, spec.firmware, spec.options):
        detail = phrase("node {node} {reason}", node=nodes.node_name(db, vm.node), reason=reason.message)
        raise Conflict("firmware-missing", detail)


def system_of(backup: StoredBackup) -> InPlaceTask:
    """Return a task that has only the settings which belong to the disks of a backup."""
    spec = backup.spec
    return InPlaceTask(
        backup=backup.id,
        start=False,
        generation=0,
        firmware=spec.firmware,
        image_name=spec.image_name,
        options=spec.options,
        nics=spec.nics,
    )


def book_new_disks(tx: Tx, backup: StoredBackup, request: RestoreRequest) -> tuple[Vm, InPlaceTask, list[Message]]:
    """Book the new disks. Returns the VM with the task to start, and the remarks for the user."""
    if find_vm(tx, backup.vm):
        tasks.get_own_vm(tx, backup.vm)
    return _book(tx, backup, request)


def _book(tx: Tx, backup: StoredBackup, request: RestoreRequest) -> tuple[Vm, InPlaceTask, list[Message]]:
    plan = plan_in_place(tx, backup, request)
    for disk in new_disks(tx, plan.vm.id, plan.pools | plan.copies):
        columns = {name: getattr(disk, name) for name in ("vm", "n", "pool", "path", "format", "size_bytes")}
        tx.insert("restore_disk", node=plan.vm.node, **columns)
    task = msgspec.structs.replace(
        system_of(backup),
        start=request.start,
        generation=plan.vm.generation,
        purge=request.purge,
        kept=plan.kept or msgspec.UNSET,
        copies_kept=bool(plan.copies) or msgspec.UNSET,
    )
    return plan.vm, task, list(plan.remarks)
