"""The command that lets girginosvm manage an existing libvirt VM."""

import contextlib
import itertools
from typing import Annotated, Final

import msgspec

from girginosvm.core.action import Command, action
from girginosvm.core.errors import Conflict, Invalid, NotFound, field_error
from girginosvm.core.fields import Name, field
from girginosvm.core.host.host_types import DiskSpec, ObservedNic
from girginosvm.core.texts.messages import event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.access.customer.vm_external_ids import external_id_on_arrival
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.cluster.node.messages import PlacementMessage
from girginosvm.features.cluster.node.placement_types import candidate_result
from girginosvm.features.cluster.operation import service as operations
from girginosvm.features.cluster.operation.responses import OperationStarted
from girginosvm.features.network.firewall import service as firewalls
from girginosvm.features.network.firewall.rules import OPEN, FirewallPolicy
from girginosvm.features.network.network import service as networks
from girginosvm.features.network.network.leases.changes import import_secondary
from girginosvm.features.network.network.projects import check_project
from girginosvm.features.vm.expected_vm import lost_settings
from girginosvm.features.vm.expected_vm import service as expected
from girginosvm.features.vm.expected_vm.records import ExpectedVm, find_expected
from girginosvm.features.vm.vm import legacy
from girginosvm.features.vm.vm.desired_state import tap_name
from girginosvm.features.vm.vm.records import UnmanagedVm
from girginosvm.features.vm.vm.rows import check_name_free, check_name_unused, claim_disk, insert_vm, update_vm
from girginosvm.features.vm.vm.service import save_placement
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since

# Interfaces that girginosvm has created have a lower number.
_MAX_NUMBER: Final = 64


@since(version=3, before=legacy.keep_generation)
def _first_generation(tx: Tx, row: UnmanagedVm) -> int:
    """Return a generation that the domain does not have yet, so that the node examines it."""
    return row.generation + 1


@since(version=3, before=legacy.number_in_order)
def _interface_numbers(tx: Tx, vm: str, nics: tuple[ObservedNic, ...]) -> list[int]:
    """Return the number of each interface. Those that girginosvm has created keep theirs, which can have gaps."""
    own = {tap_name(vm, n): n for n in range(_MAX_NUMBER)}
    used = {own[nic.tap] for nic in nics if nic.tap in own}
    free = (n for n in itertools.count() if n not in used)
    return [own.pop(nic.tap) if nic.tap in own else next(free) for nic in nics]


def _restore_settings(tx: Tx, known: ExpectedVm, row: UnmanagedVm) -> None:
    """Give a VM what the backup of the center had, and its libvirt domain has not."""
    external_id = external_id_on_arrival(tx, known.vm, known.name, known.external_id)
    update_vm(tx, known.vm, tags=known.tags, notes=known.notes, external_id=external_id)
    if tx.one("SELECT 1 FROM vm_nic WHERE vm = ? AND network <> '' LIMIT 1", (known.vm,)):
        policy = msgspec.json.decode(known.firewall, type=FirewallPolicy) if known.firewall else OPEN
        with contextlib.suppress(NotFound):  # one of its groups was deleted, so it keeps the preset of its network
            firewalls.store(tx, known.vm, policy)
    expected.record_return(tx, known.vm, row.generation, is_held=row.state not in ("running", "paused"), resumes=False)


@action(
    "POST /v1/vms/{vm}/adopt",
    cli="vm adopt",
    permission="vm.create",
    summary="Manage an existing libvirt VM, without changing it",
    audit="adopt VM {vm}",
    response=OperationStarted,
    status=202,
    levels=(1, 2, 3),
)
class AdoptVm(Command, frozen=True, kw_only=True):
    """`vm list --foreign` shows the VMs that can be adopted. A running VM keeps running. Its disks stay where they are,
    outside all storage pools, and its interfaces get no anti-spoofing filter. Only girginosvm's metadata is added to
    the libvirt domain. `vm convert` makes it an ordinary VM later.

    A VM of this cluster that has returned with a lost node gets its addresses and its anti-spoofing filter back. If
    another VM has one of the addresses by now, the VM is not adopted. If girginosvm has created the VM, and the cluster
    has its pools and images, it becomes an ordinary VM again. After a restore of the center, a VM of the backup also
    gets its name, project, tags, notes and firewall back."""

    vm: Annotated[str, field("UUID of the VM in libvirt.", min_length=36, max_length=36)]
    name: Annotated[str, field("New name of the VM; empty: its name in libvirt.", max_length=63)] = ""
    project: Annotated[str, field("Project that the VM will belong to.", max_length=63)] = "default"
    node: Annotated[
        str,
        field(
            "Node that the VM is on; needed if several nodes have a VM with this UUID.", resource="node", max_length=63
        ),
    ] = ""

    def apply(self, tx: Tx) -> OperationStarted:
        if tx.version > 1 and self.vm != self.vm.lower():  # some tools print UUIDs in capitals
            return msgspec.structs.replace(self, vm=self.vm.lower()).apply(tx)
        row = self._find_unmanaged(tx)
        known = find_expected(tx, self.vm)
        name = self.name or (known or row).name
        project = known.project if known and self.project == "default" else self.project
        try:
            msgspec.convert(name, Name)
        except msgspec.ValidationError as error:
            detail = phrase("{name} is not a valid VM name; choose another one with --name", name=repr(name))
            raise Invalid("name-invalid", detail, errors=(field_error("/name", detail),)) from error
        check_project(tx, project)
        (check_name_unused if known else check_name_free)(tx, project, name)
        expected.end_reservations(tx, self.vm)
        generation = _first_generation(tx, row)
        insert_vm(
            tx,
            self.vm,
            name=name,
            project=project,
            node=row.node,
            generation=generation,
            power="on" if row.state in ("running", "paused") else "off",
            adopted=1,
            vcpu=row.vcpu,
            memory_bytes=row.memory_bytes,
            firmware=row.firmware,
            created_at_ms=tx.log_time_ms,
        )
        self._insert_devices(tx, row)
        if known is not None:
            _restore_settings(tx, known, row)
        lost_settings.give_to_found(tx, self.vm, has_joined=False)
        node = nodes.get_node(tx, row.node)
        reason = candidate_result(row.node, node.name, "", PlacementMessage("adopted"))
        save_placement(tx, self.vm, row.node, generation, (reason,))
        tx.execute("DELETE FROM vm_foreign WHERE node = ? AND id = ?", (row.node, self.vm))
        operation = operations.start(
            tx, kind="vm.adopt", resource="vm", subject_id=self.vm, name=name, node=row.node, generation=generation
        )
        tx.event("vm.adopted", "vm", self.vm, event_text("vm.adopted", domain=row.name, name=name))
        return OperationStarted(self.vm, operation, row.node)

    def _find_unmanaged(self, tx: Tx) -> UnmanagedVm:
        """Return the domain to adopt.

        If two hosts have it, they share its disks or one has a copy. Adopting the wrong one would run the VM twice, so
        the user has to name the node.
        """
        rows = tx.load(UnmanagedVm, "SELECT * FROM vm_foreign WHERE id = ? ORDER BY node", (self.vm,))
        matches = [row for row in rows if self.node in ("", row.node)]
        if not matches:
            raise NotFound(
                "foreign-missing",
                phrase("no node has an unmanaged VM with the UUID {vm}", vm=self.vm),
                hint=phrase("girginosvm vm list --foreign shows all unmanaged VMs"),
            )
        managed = tx.value("SELECT name FROM vm WHERE id = ?", (self.vm,))
        if managed is not None:
            raise Conflict("vm-exists", phrase("VM {managed} already has the ID {vm}", managed=managed, vm=self.vm))
        if len(matches) > 1:
            names = ", ".join(nodes.get_node(tx, row.node).name for row in matches)
            detail = phrase(
                "several nodes have a VM with the UUID {vm}: {names}; choose one with --node", vm=self.vm, names=names
            )
            raise Conflict("foreign-twice", detail)
        return matches[0]

    def _insert_devices(self, tx: Tx, row: UnmanagedVm) -> None:
        disks = msgspec.json.decode(row.disks, type=tuple[DiskSpec, ...])
        for n, disk in enumerate(disk for disk in disks if disk.path and not disk.read_only):
            claim_disk(
                tx,
                self.vm,
                n,
                disk.path,
                pool="",
                format=disk.format,
                size_bytes=0,
                image="",
                image_format="",
                full_copy=1,
            )
        nics = msgspec.json.decode(row.nics, type=tuple[ObservedNic, ...])
        for n, nic in zip(_interface_numbers(tx, self.vm, nics), nics, strict=True):
            taken = tx.value("SELECT name FROM vm_nic JOIN vm ON vm.id = vm_nic.vm WHERE mac = ?", (nic.mac,))
            if taken is not None:
                raise Conflict(
                    "mac-taken", phrase("VM {taken} already has the MAC address {mac}", taken=taken, mac=nic.mac)
                )
            network, address = self._allocate_address(tx, row, n, nic)
            tx.insert(
                "vm_nic",
                vm=self.vm,
                n=n,
                network=network,
                mac=nic.mac,
                address=address,
                tap=nic.tap,
                bridge=nic.bridge,
            )
            import_secondary(tx, nic.mac, nic.addresses)

    def _allocate_address(self, tx: Tx, row: UnmanagedVm, n: int, nic: ObservedNic) -> tuple[str, str]:
        """Lease the address of an interface that girginosvm created earlier, and return its network and address.

        Such an interface needs both for its anti-spoofing filter. Other interfaces get neither.
        """
        if not row.generation or nic.tap != tap_name(self.vm, n):
            return "", ""
        lease = networks.restore_lease(
            tx, nic.bridge, vm=self.vm, node=row.node, nic=n, mac=nic.mac, addresses=nic.addresses
        )
        if n == 0:
            firewalls.apply_preset_to_new_vm(tx, self.vm, "auto", lease.network)
        return lease.network, lease.address
