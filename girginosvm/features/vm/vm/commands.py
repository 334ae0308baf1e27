"""Commands that create and delete VMs."""

from typing import Annotated, Self

import msgspec

from girginosvm.core.access import Actor
from girginosvm.core.action import Command, action
from girginosvm.core.errors import Conflict, InUse, Invalid, SafetyCheckFailed, field_error
from girginosvm.core.fields import VmRef, field
from girginosvm.core.host.pool_paths import disk_path
from girginosvm.core.parsing.ssh_keys import MAX_KEYS, has_options, parse_authorized_keys
from girginosvm.core.storage.kinds import DIRECTORY, kind_of
from girginosvm.core.texts.messages import event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.access.customer.vm_external_ids import require_free_external_id
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.cluster.node.placement_types import PlacementResult
from girginosvm.features.cluster.operation import service as operations
from girginosvm.features.cluster.operation.responses import OperationStarted
from girginosvm.features.cluster.processor import pinning_service as pinnings
from girginosvm.features.cluster.processor import service as processors
from girginosvm.features.network.firewall import service as firewalls
from girginosvm.features.network.network import service as networks
from girginosvm.features.network.network.leases import macs
from girginosvm.features.network.network.projects import check_project
from girginosvm.features.replication.protection import wishes
from girginosvm.features.storage.image import service as images
from girginosvm.features.storage.image.ownership import require_usable_in
from girginosvm.features.storage.pool import expiry
from girginosvm.features.storage.pool import service as storage
from girginosvm.features.vm.defaults.resolver import Defaults
from girginosvm.features.vm.order.creation import record_order
from girginosvm.features.vm.repair.root_password_service import store_password
from girginosvm.features.vm.vm.desired_state import tap_name
from girginosvm.features.vm.vm.new_hardware import (
    NewHardware,
    NewVmFields,
    new_hardware,
    placement_request,
)
from girginosvm.features.vm.vm.options import VmOptions, store_options
from girginosvm.features.vm.vm.records import has_delete_protection
from girginosvm.features.vm.vm.rows import check_name_free, insert_vm
from girginosvm.features.vm.vm.service import get_vm, group_members_by_node, request_change, save_placement
from girginosvm.features.vm.vm.tasks import require_complete_disks
from girginosvm.state import removals
from girginosvm.state.reader import Reader
from girginosvm.state.tx import Tx

# Version 1 of the command has a lower limit for the encrypted user-data.
_MAX_USER_DATA_CHARS_V1 = 96 * 1024


@action(
    "POST /v1/vms",
    cli="vm create",
    permission="vm.create",
    summary="Create a VM from an image",
    audit="create VM {name}",
    response=OperationStarted,
    status=202,
    levels=(1, 2, 3, 4, 5),
    positionals=("name",),
    examples=("girginosvm vm create web01 --image almalinux-10 --vcpu 4 --memory 8192 --disk 80 --network br-vsw",),
)
class CreateVm(NewVmFields, frozen=True, kw_only=True):
    """The cluster chooses a node with enough free memory and disk space, unless you name one. That node copies the
    image if it does not have it yet, creates the disk and starts the VM. With an ISO image the disk is empty, 32 GiB
    unless you name a size, and the VM boots from its drive."""

    saved_keys: Annotated[  # the preflight check moves them to ``ssh_keys``
        tuple[Annotated[str, field("", min_length=1, max_length=63)], ...],
        field(
            "Your saved SSH keys, by name or ID; see `user ssh-key list`.",
            max_length=MAX_KEYS,
            flag="saved-key",
            since=4,
        ),
    ] = ()

    def validate(self) -> None:
        parse_authorized_keys(self.ssh_keys)

    def with_defaults(self, reader: Reader, actor: Actor) -> Self:
        defaults = Defaults.for_actor(reader, actor, self.project, self.plan)
        network = self.network or defaults.require("network")
        return msgspec.structs.replace(self, **defaults.fill(self, network))

    def needs_version(self) -> int:
        needs_v2 = len(self.user_data) > _MAX_USER_DATA_CHARS_V1 or any(has_options(key) for key in self.ssh_keys)
        return 2 if needs_v2 else 1

    def apply(self, tx: Tx) -> OperationStarted:
        check_project(tx, self.project)
        require_free_external_id(tx, self.external_id)
        check_name_free(tx, self.project, self.name)
        image = images.get_ready_image(tx, self.image)
        require_usable_in(tx, image.id, self.project)
        is_iso, hardware = image.is_iso, new_hardware(tx, self, image)
        pool = storage.pool_capacity(tx, self.pool)
        placement = self._place(tx, pool, hardware)
        node, vm = placement.node, tx.new_id()
        kind = kind_of(pool.path) if tx.version > 1 else DIRECTORY
        mac = self.mac and macs.check_chosen(tx, self.mac)
        nic = networks.lease(
            tx, self.network, vm=vm, nic=0, project=self.project, address=self.address, address6=self.address6, mac=mac
        )
        save_placement(tx, vm, node, 1, placement.candidates)
        images.request_copy(tx, self.image, node)
        if second_iso := hardware.options.second_iso:
            images.require_iso(tx, second_iso)
            require_usable_in(tx, second_iso, self.project)
            images.request_copy(tx, second_iso, node)
        insert_vm(
            tx,
            vm,
            name=self.name,
            project=self.project,
            node=node,
            generation=1,
            power="on" if self.start else "off",
            vcpu=hardware.vcpu,
            memory_bytes=hardware.memory_bytes,
            firmware=hardware.firmware,
            image=self.image,
            image_name=image.name,
            ssh_keys=self.ssh_keys,
            user_data=self.user_data,
            tags=self.tags,
            notes=self.notes,
            external_id=self.external_id,
            created_at_ms=tx.log_time_ms,
            anti_affinity=self.anti_affinity,
            anti_affinity_soft=int(self.anti_affinity_soft),
        )
        tx.insert(
            "vm_disk",
            vm=vm,
            n=0,
            pool=self.pool,
            path=disk_path(pool.path, f"{vm}-0", kind.format),
            format=kind.format,
            size_bytes=hardware.disk_bytes,
            image="" if is_iso else self.image,
            image_format="" if is_iso else image.format,
            full_copy=int(self.full_copy or not kind.has_linked_clones or is_iso),
        )
        if hardware.options != VmOptions():
            store_options(tx, vm, hardware.options)
        processors.store_settings(tx, vm, hardware.processor)
        store_password(tx, vm, self.password)
        pinnings.book(tx, vm, node, hardware.demand)
        tx.insert("vm_nic", vm=vm, n=0, network=self.network, mac=nic.mac, address=nic.address, tap=tap_name(vm, 0))
        firewalls.apply_preset_to_new_vm(tx, vm, self.firewall, self.network)
        wishes.set_wish(tx, vm, is_on=bool(self.protect))
        operation = operations.start(
            tx, kind="vm.create", resource="vm", subject_id=vm, name=self.name, node=node, generation=1
        )
        tx.event(
            "vm.created", "vm", vm, event_text("vm.created", name=self.name, image=image.name), address=nic.address
        )
        record_order(tx, vm, node, self, hardware.disk_bytes)
        return OperationStarted(vm, operation, node)

    def _place(self, tx: Tx, pool: storage.PoolCapacity, hardware: NewHardware) -> PlacementResult:
        if self.node:
            nodes.get_node(tx, self.node)
        request = placement_request(tx, self, hardware, pool.name)
        members = group_members_by_node(tx, self.project, self.anti_affinity, with_copies=True)
        return nodes.place(tx, request, pool.nodes, members)


@action(
    "DELETE /v1/vms/{vm}",
    cli="vm delete",
    permission="vm.delete",
    summary="Delete a VM; its disks are kept without --purge",
    audit="delete VM {vm}",
    response=OperationStarted,
    status=202,
    destructive=True,
    levels=(1, 2, 3),
    examples=("girginosvm vm delete web01 --purge", "girginosvm vm delete web01 --force --purge-after 7d"),
)
class DestroyVm(Command, frozen=True, kw_only=True):
    """A running VM has to be stopped first, unless you use `--force`. Disks that are kept still use space in their
    pool; `storage disk list` shows them. If the VM's node is unreachable, the VM is deleted when the node is back.
    Until then, `vm start` or `vm stop` cancels the deletion."""

    vm: VmRef
    purge: Annotated[bool, field("Also delete the disks, with all data on them.")] = False
    force: Annotated[bool, field("Delete the VM even if it is running. It is powered off first.")] = False
    purge_after: Annotated[
        str,
        field(
            "Keep the disks for this long, such as 7d, and delete them then.", duration="days", max_length=32, since=3
        ),
    ] = ""

    def validate(self) -> None:
        if self.purge_after and self.purge:
            detail = phrase("--purge deletes the disks now, and --purge-after later; use one of them")
            raise Invalid("body-invalid", detail, errors=(field_error("/purge_after", detail),))
        expiry.parse_delay_ms(self.purge_after)

    def apply(self, tx: Tx) -> OperationStarted:
        if self.force:
            removals.interrupt_work(tx, self.vm)
        row = get_vm(tx, self.vm)
        if has_delete_protection(tx, self.vm):
            raise Conflict(
                "vm-delete-protected",
                phrase("cannot delete VM {name}: it is protected against deletion", name=row.name),
                hint=phrase("end that first: girginosvm vm set {name} --no-delete-protection", name=row.name),
            )
        report = tx.one("SELECT state FROM vm_found WHERE vm = ?", (self.vm,))
        if not self.force and (row.power == "on" or (report and report["state"] == "running")):
            if node := nodes.unreachable_name(tx, row.node):
                state = report["state"] if report else "unknown"
                raise Conflict(
                    "vm-running",
                    phrase(
                        "cannot delete VM {name}: its node {node} is unreachable, last known state: {state}",
                        name=row.name,
                        node=node,
                        state=state,
                    ),
                    hint=phrase(
                        "use --force to delete it when {node} is back; to run it on another node: girginosvm vm "
                        "recover {name}; if that host is lost for good, remove the node "
                        "with its VMs: girginosvm cluster remove {node} --lost",
                        node=node,
                        name=row.name,
                    ),
                )
            raise Conflict(
                "vm-running",
                phrase("cannot delete VM {name}: it is running", name=row.name),
                hint=phrase(
                    "shut it down first (girginosvm vm stop {name}), or use --force to power it off", name=row.name
                ),
            )
        if obstacle := removals.find_obstacle(tx, tx.holdings, "vm", self.vm):
            detail = phrase("cannot delete VM {name}: {reason}", name=row.name, reason=obstacle.reason)
            raise InUse("vm-in-use", detail, hint=obstacle.hint)
        deletion = "purge" if self.purge else "keep"
        if row.deletion == "purge" and not self.purge:
            raise Conflict(
                "vm-doomed", phrase("VM {name} is already being deleted together with its disks", name=row.name)
            )
        if not self.purge:
            require_complete_disks(tx, row)
        unmanaged_disk = tx.one("SELECT path FROM vm_disk WHERE vm = ? AND pool = '' ORDER BY n LIMIT 1", (self.vm,))
        if (self.purge or self.purge_after) and unmanaged_disk is not None:
            raise SafetyCheckFailed(
                "disk-outside-pools",
                phrase(
                    "cannot delete the disks of VM {name}: it was adopted, and {path} is outside all storage pools",
                    name=row.name,
                    path=unmanaged_disk["path"],
                ),
                hint=phrase("delete the VM without --purge, then delete its disk files by hand"),
            )
        result = request_change(
            tx, row, "vm.destroy", power="off", stop_mode="force", stop_by_ms=tx.log_time_ms, doomed=deletion
        )
        expiry.record_deletion(tx, row.id, row.project, expiry.parse_delay_ms(self.purge_after))
        tx.event("vm.destroying", "vm", self.vm, event_text(f"vm.destroying.{deletion}", name=row.name))
        return result
