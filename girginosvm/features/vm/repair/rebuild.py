"""The command that installs a VM again. The new disk is complete before it replaces the old one."""

from typing import Annotated

import msgspec

from girginosvm.core.access import TENANT_KIND
from girginosvm.core.action import Command, action
from girginosvm.core.errors import NotFound, SafetyCheckFailed
from girginosvm.core.fields import VmRef, field
from girginosvm.core.parsing.ssh_keys import MAX_KEYS, parse_authorized_keys
from girginosvm.core.parsing.units import GIB
from girginosvm.core.texts.messages import event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.operation.responses import OperationStarted
from girginosvm.features.replication.replica import service as replicas
from girginosvm.features.replication.replica.disks import has_backing
from girginosvm.features.storage.image import service as images
from girginosvm.features.storage.image.ownership import require_usable_in
from girginosvm.features.storage.image.records import find_image
from girginosvm.features.storage.pool import service as storage
from girginosvm.features.vm.disk_change import service as changes
from girginosvm.features.vm.disk_change.tasks import TwoNodeTask
from girginosvm.features.vm.hardware.commands import require_firmware_on_standby
from girginosvm.features.vm.hardware.disks import get_changeable_vm
from girginosvm.features.vm.migration.disks import target_path
from girginosvm.features.vm.placement_rule.starts import check_start, with_warning
from girginosvm.features.vm.repair.cloud_init import find_draft
from girginosvm.features.vm.repair.root_password_service import forget_password, store_password
from girginosvm.features.vm.snapshot.former_disks import has_snapshots_inside, leave_in_former_disk
from girginosvm.features.vm.snapshot.service import leave_in_disks
from girginosvm.features.vm.snapshot.systems import remember_system
from girginosvm.features.vm.vm import rows, tasks
from girginosvm.features.vm.vm.capacity import require_capacity, require_space
from girginosvm.features.vm.vm.new_hardware import SshKey
from girginosvm.features.vm.vm.options import OPTIONS, get_options, platform_of, store_options
from girginosvm.features.vm.vm.records import Disk, Vm, disks_of
from girginosvm.features.vm.vm.requirements import require_uefi
from girginosvm.state.records import Database
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since


def _owned_since(tx: Tx, vm: str) -> int:
    """Return the log index since which a VM belongs to the tenant who acts, or 0 for anybody else."""
    is_tenant = tx.actor.kind == TENANT_KIND
    return int(is_tenant and (tx.value("SELECT since_index FROM vm_owner WHERE vm = ?", (vm,)) or 0))


class RebuildTask(tasks.Task, frozen=True, kw_only=True):
    """Creates a new first disk at ``path``, and powers the VM off. The new disk then replaces the old one."""

    kind = "vm.rebuild"
    is_cancellable = True

    path: str
    size_bytes: int
    image: str
    image_name: str
    image_format: str
    firmware: str
    purge: bool
    ssh_keys: tuple[str, ...] | msgspec.UnsetType = msgspec.UNSET  # not stored unless the VM gets other keys
    password: str | msgspec.UnsetType = msgspec.UNSET  # the encrypted hash, if the VM gets another one
    # For a tenant: the snapshots before this log entry are deleted. They are of an earlier owner, and hidden from it.
    owned_since: int | msgspec.UnsetType = msgspec.UNSET

    def _new_disk(self, old: Disk) -> Disk:
        new = {"path": self.path, "size_bytes": self.size_bytes, "image": self.image, "image_format": self.image_format}
        return msgspec.structs.replace(old, **new)

    def list_leftovers(self, tx: Tx, vm: Vm) -> None:
        tasks.discard_volume(tx, vm, self._new_disk(disks_of(tx, vm.id)[0]))

    def complete(self, tx: Tx, vm: Vm, result: tasks.TaskResult) -> bool:
        old = disks_of(tx, vm.id)[0]
        self._drop_hidden_snapshots(tx, vm)
        if has_snapshots_inside(tx, old):
            rows.retain_disk(tx, vm, old)  # it counts for the project, as any old disk does
            leave_in_former_disk(tx, vm, old, keeps=not self.purge)
            rows.delete_disk(tx, vm.id, old.n)
        else:
            rows.release_disk(tx, vm, old, purge=self.purge)
        rows.insert_disk(tx, self._new_disk(old))
        self._install(tx, vm)
        return True

    def _drop_hidden_snapshots(self, tx: Tx, vm: Vm) -> None:
        if self.owned_since is not msgspec.UNSET:
            leave_in_disks(tx, vm, purge=True, before_index=self.owned_since)

    def _install(self, tx: Tx, vm: Vm) -> None:
        """Record the new system, so that cloud-init runs again."""
        remember_system(tx, vm)
        draft = find_draft(tx, vm.id)
        user_data = vm.user_data if draft is None else draft
        rows.update_vm(
            tx, vm.id, image=self.image, image_name=self.image_name, firmware=self.firmware, user_data=user_data
        )
        if self.ssh_keys is not msgspec.UNSET:
            rows.update_vm(tx, vm.id, ssh_keys=msgspec.json.encode(self.ssh_keys).decode())
        if self.password is not msgspec.UNSET:
            forget_password(tx, vm.id)
            store_password(tx, vm.id, self.password)
        tx.execute("DELETE FROM user_data_draft WHERE vm = ?", (vm.id,))
        options = get_options(tx, vm.id)
        if self.image != vm.image and (image := find_image(tx, self.image)):
            options = msgspec.structs.replace(options, **platform_of(image))
        changes = {"instance": options.instance + 1, "is_clone": options.is_clone and draft is None}
        options = options.without(option.name for option in OPTIONS if option.is_reset_by_rebuild)
        store_options(tx, vm.id, msgspec.structs.replace(options, **changes))
        tx.event("vm.rebuilt", "vm", vm.id, event_text("vm.rebuilt", name=vm.name, image=self.image_name))


class RebuildReplicatedTask(TwoNodeTask, RebuildTask, frozen=True, kw_only=True):
    """Rebuilds a replicated VM. ``path`` is the volume that holds the new disk on both nodes."""

    kind = "vm.replicated-rebuild"
    operation_kind = RebuildTask.kind

    def list_leftovers(self, tx: Tx, vm: Vm) -> None:
        """Do nothing: the rows of the change keep track of its volumes."""

    def commit(self, tx: Tx, vm: Vm, change: int, *, is_current: bool) -> None:
        part = changes.take_prepared(tx, vm.id, change)
        self._drop_hidden_snapshots(tx, vm)
        changes.take_from_vm(tx, vm, 0, purge=self.purge, is_current=is_current)
        changes.give_to_vm(tx, part, 0, image_format=self.image_format)
        self._install(tx, vm)

    def is_committed(self, db: Database, vm: str) -> bool:
        return has_backing(db, vm, self.path)


@since(level=5)
def _refuse_without_image(tx: Tx, name: str) -> None:
    """A VM that was restored, imported or adopted refers to no image of this cluster."""
    detail = phrase("VM {name} was not made from an image of this cluster", name=name)
    raise NotFound("image-missing", detail, hint=phrase("choose one with --image"))


@action(
    "POST /v1/vms/{vm}/rebuild",
    cli="vm rebuild",
    permission="vm.rebuild",
    summary="Replace the first disk of a VM by a new one from an image",
    audit="rebuild VM {vm}",
    response=OperationStarted,
    status=202,
    levels=(2, 3, 4),
    destructive=True,
    preview_path="/v1/vms/{vm}",
    examples=("girginosvm vm rebuild web01 --confirm",),
)
class RebuildVm(Command, frozen=True, kw_only=True):
    """A running VM is powered off, and boots from the new disk. Its ID, addresses, other disks and snapshots stay, and
    cloud-init runs again. The old disk is kept unless you use `--purge`, and in any case as long as it contains
    snapshots; `storage disk list` shows it."""

    vm: VmRef
    image: Annotated[str, field("Image; empty: the VM's current image.", resource="image", max_length=63)] = ""
    purge: Annotated[bool, field("Also delete the old disk, with all data on it.")] = False
    confirm: Annotated[bool, field("Confirms that the system in the VM is replaced.")] = False
    ssh_keys: Annotated[
        tuple[SshKey, ...],
        field("SSH public keys for the new system, instead of the VM's.", max_length=MAX_KEYS, flag="ssh-key", since=2),
    ] = ()
    password: Annotated[  # the preflight check replaces it by its hash
        str,
        field(
            "Password of root or Administrator in the new system, instead of the password that the VM was "
            "created with.",
            max_length=256,
            secret="seal",
            since=3,
            form={"hint": "rebuild-password"},
        ),
    ] = ""

    def validate(self) -> None:
        parse_authorized_keys(self.ssh_keys)

    def apply(self, tx: Tx) -> OperationStarted:
        row = get_changeable_vm(tx, self.vm, phrase("be rebuilt"))
        if not self.confirm:
            raise SafetyCheckFailed(
                "confirm-missing", phrase("this replaces the system of VM {name}", name=row.name), hint="--confirm"
            )
        if not (self.image or row.image):
            _refuse_without_image(tx, row.name)
        image = images.get_disk_image(tx, self.image or row.image)
        require_usable_in(tx, image.id, row.project)
        old = disks_of(tx, self.vm)[0]
        size_bytes, firmware = max(old.size_bytes, images.min_disk_gb(image) * GIB), image.firmware
        require_space(tx, row.node, old.pool, size_bytes)
        require_capacity(tx, row, memory_bytes=0, firmware=firmware)
        require_uefi(firmware or row.firmware, get_options(tx, self.vm))
        warning = check_start(tx, row) if tasks.kept_power(tx, row) == "on" else None
        images.request_copy(tx, image.id, row.node)
        task = RebuildTask(
            path=target_path(storage.get_pool(tx, old.pool).path, self.vm, 0, row.generation + 1, old.format),
            size_bytes=size_bytes,
            image=image.id,
            image_name=image.name,
            image_format=image.format,
            firmware=firmware or row.firmware,
            purge=self.purge,
            ssh_keys=self.ssh_keys or msgspec.UNSET,
            password=self.password or msgspec.UNSET,
            owned_since=_owned_since(tx, self.vm) or msgspec.UNSET,
        )
        if replicas.uses_replicas(tx, self.vm):
            require_firmware_on_standby(tx, row, task.firmware)
            path = changes.begin_new_disk(tx, row, 0, pool=old.pool, size_bytes=size_bytes, image=image.id)
            task = RebuildReplicatedTask(**{**msgspec.structs.asdict(task), "path": path})
        return with_warning(tasks.start_task(tx, row, task), warning)
