"""The command that adds a VM to the cluster when its node joins. The VM keeps running."""

from __future__ import annotations

from typing import Annotated

import msgspec

from girginosvm.core.action import Command, action
from girginosvm.core.errors import Conflict
from girginosvm.core.fields import field
from girginosvm.core.host.processor_types import GuestProcessor
from girginosvm.core.host.tuning_types import Pinning
from girginosvm.core.texts.messages import event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.access.customer.records import find_project
from girginosvm.features.access.customer.service import project_for_stranger
from girginosvm.features.access.customer.vm_external_ids import external_id_on_arrival
from girginosvm.features.backup.cluster_restore import arrival
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.cluster.node.messages import PlacementMessage
from girginosvm.features.cluster.node.placement_types import candidate_result
from girginosvm.features.cluster.processor.pinning_service import store_pinning
from girginosvm.features.network.firewall import service as firewalls
from girginosvm.features.network.firewall.rules import FirewallPolicy
from girginosvm.features.network.network import expected_leases
from girginosvm.features.network.network import service as networks
from girginosvm.features.network.network.ipv6 import assign_ipv6
from girginosvm.features.network.network.leases.changes import import_secondary
from girginosvm.features.network.network.records import get_network
from girginosvm.features.storage.image import service as images
from girginosvm.features.vm.expected_vm import lost_settings
from girginosvm.features.vm.expected_vm import service as expected
from girginosvm.features.vm.expected_vm.records import find_expected
from girginosvm.features.vm.schedule.service import ImportedSchedule, insert_schedule
from girginosvm.features.vm.snapshot.service import (
    ImportedSnapshot,
    hide_from_tenants,
    insert_snapshot,
    set_saved_processor,
)
from girginosvm.features.vm.vm.desired_state import ImportedDisk, ImportedNic
from girginosvm.features.vm.vm.options import VmOptions, store_options
from girginosvm.features.vm.vm.records import Nic, find_vm
from girginosvm.features.vm.vm.rows import check_name_unused, claim_disk, insert_nic, insert_vm
from girginosvm.features.vm.vm.service import get_vm, save_placement, set_desired
from girginosvm.features.vm.vm.tasks import has_guest
from girginosvm.state import row_copies
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since


@action(
    "POST /v1/vms/bring",
    permission="vm.report",
    summary="Import a VM of a node that has joined the cluster",
    audit="import VM {name}",
    response=dict[str, str],
    levels=(1, 2, 3),
    name="BringVm",
)
class JoinVm(Command, frozen=True, kw_only=True):
    """The VM keeps its IDs and its generation, so that its libvirt domain does not change. Networks and pools are given
    by name. Conflicts were checked before the node joined."""

    node: Annotated[str, field("ID of the node.", max_length=64)]
    id: Annotated[str, field("ID of the VM.", max_length=36)]
    name: Annotated[str, field("Name of the VM.", max_length=63)]
    project: Annotated[str, field("Project.", max_length=63)]
    generation: Annotated[int, field("Generation of its desired state.", ge=1)]
    power: Annotated[str, field("on or off.", pattern="^(on|off)$", pattern_help="on or off")]
    adopted: Annotated[bool, field("Whether the VM was adopted.")]
    vcpu: Annotated[int, field("Number of virtual CPUs.", ge=1)]
    memory_bytes: Annotated[int, field("Memory size in bytes.", ge=0)]
    firmware: Annotated[str, field("bios or uefi.", max_length=8)]
    image: Annotated[str, field("ID of its image.", max_length=36)]
    image_name: Annotated[str, field("Name of its image.", max_length=63)]
    ssh_keys: Annotated[tuple[str, ...], field("SSH public keys.", max_length=32)] = ()
    user_data: Annotated[str, field("cloud-init user-data.", secret="seal")] = ""
    tags: Annotated[tuple[str, ...], field("Tags.", max_length=32)] = ()
    notes: Annotated[str, field("Notes.", max_length=4000)] = ""
    external_id: Annotated[str, field("ID of the VM in another system.", max_length=100)] = ""
    created_at_ms: Annotated[int, field("When the VM was created.", ge=0)] = 0
    anti_affinity: Annotated[str, field("Anti-affinity group.", max_length=63)] = ""
    anti_affinity_soft: Annotated[bool, field("Whether it may share a node with other VMs of the group.")] = False
    disks: Annotated[tuple[ImportedDisk, ...], field("Disks.", max_length=64)] = ()
    nics: Annotated[tuple[ImportedNic, ...], field("Network interfaces.", max_length=64)] = ()
    firewall: Annotated[FirewallPolicy | None, field("Firewall, with the rules of its groups.", since=2)] = None
    options: Annotated[VmOptions | None, field("Limits and ISO image.", since=2)] = None
    pinning: Annotated[Pinning | None, field("Dedicated cores.", since=2)] = None
    snapshots: Annotated[tuple[ImportedSnapshot, ...], field("Snapshots.", max_length=64, since=2)] = ()
    schedules: Annotated[tuple[ImportedSchedule, ...], field("Schedules.", max_length=64, since=2)] = ()
    saved_processors: Annotated[
        tuple[tuple[GuestProcessor, tuple[str, ...]], ...],
        field("Processors of the guests in saved memory, each with the IDs of its snapshots.", max_length=64, since=3),
    ] = ()
    hidden_snapshots: Annotated[
        tuple[str, ...], field("IDs of the snapshots from before the VM came to its customer.", max_length=64, since=3)
    ] = ()
    rows: Annotated[
        tuple[row_copies.BroughtRow, ...],
        field("The VM's rows in the tables of other features.", secret="seal", since=3),
    ] = ()
    stop_mode: Annotated[str, field("How the guest was asked to stop.", max_length=16, since=3)] = ""
    stop_by_ms: Annotated[int, field("When it is powered off; 0: never.", ge=0, since=3)] = 0
    deleted: Annotated[bool, field("The VM was being deleted. That continues, but keeps its disks.", since=3)] = False
    left_out: Annotated[str, field("Tables whose rows were too large to bring.", max_length=1000, since=3)] = ""
    returns: Annotated[
        arrival.Return | None, field("The VM on its host, if that is from before a restore of the center.", since=3)
    ] = None
    project_id: Annotated[str, field("ID of its project on the node.", max_length=36, since=3)] = ""

    def apply(self, tx: Tx) -> dict[str, str]:
        nodes.require_own_node(tx, self.node)
        if present := find_vm(tx, self.id):
            if self.returns is None:
                raise Conflict("vm-brought", phrase("VM {name} is already in the cluster", name=self.name))
            if not arrival.replaces(tx, present, self.node, self.returns):
                arrival.give_way(tx, present, self.node, self.returns, self.disks)
                return {"vm": self.id}
        # A deletion that was waiting at the time of a backup may have been taken back since.
        if not self.deleted and find_expected(tx, self.id) is None:
            self._check_not_deleted(tx)
        check_name_unused(tx, self._project(tx), self.name)
        expected.end_reservations(tx, self.id)
        self._insert_vm(tx)
        self._insert_disks(tx)
        self._insert_interfaces(tx)
        self._insert_settings(tx)
        self._insert_snapshots(tx)
        row_copies.insert_brought_rows(tx, self.id, self.node, self.rows)
        lost_settings.give_to_found(tx, self.id, has_joined=True)
        self._request_images(tx)
        text = event_text("vm.brought", name=self.name)
        if self.left_out:
            text = event_text("vm.brought.partly", name=self.name, tables=self.left_out)
        tx.event("vm.brought", "vm", self.id, text)
        self._continue_request(tx)
        if self.returns is not None:
            arrival.complete(tx, self.id, self.returns)
        return {"vm": self.id}

    @property
    def _is_held(self) -> bool:
        """Whether the VM stays off for now, since another host may have it, too."""
        return self.returns is not None and not self.returns.has_guest

    def _project(self, tx: Tx) -> str:
        """Return the VM's project here. A customer gets the VM only if it comes from that very project."""
        known = find_project(tx, self.project_id)
        return known.name if known else project_for_stranger(tx, self.project)

    def _insert_vm(self, tx: Tx) -> None:
        insert_vm(
            tx,
            self.id,
            name=self.name,
            project=self._project(tx),
            node=self.node,
            generation=self.generation,
            power="off" if self._is_held else self.power,
            adopted=int(self.adopted),
            vcpu=self.vcpu,
            memory_bytes=self.memory_bytes,
            firmware=self.firmware,
            image=self.image,
            image_name=self.image_name,
            ssh_keys=self.ssh_keys,
            user_data=self.user_data,
            tags=self.tags,
            notes=self.notes,
            external_id=external_id_on_arrival(tx, self.id, self.name, self.external_id),
            created_at_ms=self.created_at_ms,
            anti_affinity=self.anti_affinity,
            anti_affinity_soft=int(self.anti_affinity_soft),
        )
        reason = candidate_result(self.node, nodes.node_name(tx, self.node), "", PlacementMessage("brought"))
        save_placement(tx, self.id, self.node, self.generation, (reason,))

    def _insert_disks(self, tx: Tx) -> None:
        for n, disk in enumerate(self.disks):
            claim_disk(
                tx,
                self.id,
                disk.number or n,
                disk.path,
                pool=row_copies.pool_id(tx, disk.pool),
                format=disk.format,
                size_bytes=disk.size_bytes,
                image=disk.image,
                image_format=disk.image_format,
                full_copy=int(disk.full_copy),
            )

    def _insert_interfaces(self, tx: Tx) -> None:
        for position, nic in enumerate(self.nics):
            n, network = nic.number or position, row_copies.network_id(tx, nic.network)
            expected_leases.give_way(tx, network, nic.mac, (nic.address, nic.address6, *nic.secondary))
            insert_nic(
                tx,
                Nic(vm=self.id, n=n, network=network, mac=nic.mac, address=nic.address, tap=nic.tap, bridge=nic.bridge),
            )
            if nic.address:
                networks.import_lease(tx, network, nic.address, vm=self.id, node=self.node, nic=n, mac=nic.mac)
            if nic.address6:
                assign_ipv6(tx, get_network(tx, network), vm=self.id, nic=n, mac=nic.mac, requested=nic.address6)
            import_secondary(tx, nic.mac, nic.secondary)

    def _insert_settings(self, tx: Tx) -> None:
        if self.firewall is not None:
            firewalls.store(tx, self.id, self.firewall)
        if (options := self.options) is not None:
            if not tx.one("SELECT 1 FROM image WHERE id = ?", (options.second_iso,)):
                options = msgspec.structs.replace(options, second_iso="")
            has_iso = tx.one("SELECT 1 FROM image WHERE id = ?", (options.iso,))
            store_options(
                tx, self.id, options if has_iso else msgspec.structs.replace(options, iso="", boots_iso=False)
            )
        if self.pinning is not None:
            store_pinning(tx, self.id, self.node, self.pinning, self.memory_bytes)
        for schedule in self.schedules:
            insert_schedule(tx, self.id, schedule)

    def _insert_snapshots(self, tx: Tx) -> None:
        for snapshot in self.snapshots:
            insert_snapshot(tx, self.id, self.node, snapshot)
        own = {snapshot.id for snapshot in self.snapshots}
        for snapshot_id in sorted(own.intersection(self.hidden_snapshots)):
            hide_from_tenants(tx, snapshot_id)
        for guest, snapshots in self.saved_processors:
            for snapshot_id in sorted(own.intersection(snapshots)):
                set_saved_processor(tx, snapshot_id, guest)

    @since(version=3)
    def _continue_request(self, tx: Tx) -> None:
        """Request a deletion or a stop again that the node has not carried out yet.

        The disks are kept in any case: the node may have missed that a user took the deletion back.
        """
        row = get_vm(tx, self.id)
        if self.deleted:
            set_desired(tx, row, "vm.destroy", power="off", stop_mode="force", doomed="keep")
        elif self.power == "off" and has_guest(tx, self.id) and not self._is_held:
            set_desired(tx, row, "vm.stop", stop_mode=self.stop_mode, stop_by_ms=self.stop_by_ms)

    @since(version=3)
    def _request_images(self, tx: Tx) -> None:
        """Let the node fetch the images that it was still waiting for, if this cluster has them."""
        is_created = tx.one("SELECT 1 FROM vm_found WHERE vm = ? AND generation > 0", (self.id,))
        for image in () if is_created else (self.image, *(self.options.isos if self.options else ())):
            if tx.one("SELECT 1 FROM image WHERE id = ? AND state = 'ready'", (image,)):
                images.request_copy(tx, image, self.node)

    @since(version=2)
    def _check_not_deleted(self, tx: Tx) -> None:
        """A node that was away does not know that a user of this cluster has deleted its VM. The VM may have moved to
        another node before, so the one here would start with old disks."""
        last_request = tx.value(  # a later request to start or stop the VM has cancelled the deletion
            "SELECT kind FROM event WHERE noun = 'vm' AND subject_id = ? AND at_ms >= ? "
            "AND kind IN ('vm.destroying', 'vm.start-asked', 'vm.stop-asked') ORDER BY log_index DESC, n DESC LIMIT 1",
            (self.id, self.created_at_ms),
        )
        if last_request == "vm.destroying":
            raise Conflict(
                "vm-deleted", phrase("VM {name} was deleted while its node was not in the cluster", name=self.name)
            )
