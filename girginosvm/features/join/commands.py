"""Imports the VMs of a node that joins the cluster. They keep running."""

from __future__ import annotations

from collections.abc import Callable
from typing import Annotated

import msgspec

from girginosvm.core.action import Command, action
from girginosvm.core.errors import Conflict, NotFound
from girginosvm.core.fields import field
from girginosvm.core.host.processor_types import GuestProcessor
from girginosvm.core.host.tuning_types import Pinning
from girginosvm.core.texts.messages import event_text
from girginosvm.features.firewall import service as firewalls
from girginosvm.features.firewall.rules import FirewallPolicy
from girginosvm.features.network import service as networks
from girginosvm.features.network.ipv6 import assign_ipv6
from girginosvm.features.network.records import get_network, interfaces_of
from girginosvm.features.node import service as nodes
from girginosvm.features.node.messages import PlacementMessage
from girginosvm.features.node.placement_types import candidate_result
from girginosvm.features.pinning.service import find_pinning, store_pinning
from girginosvm.features.processor import service as processors
from girginosvm.features.processor.compatibility import ProcessorSettings
from girginosvm.features.schedule.service import ImportedSchedule, insert_schedule, schedules_of
from girginosvm.features.snapshot.service import (
    ImportedSnapshot,
    insert_snapshot,
    saved_processors,
    set_saved_processor,
    snapshots_of,
)
from girginosvm.features.vm.desired_state import ImportedDisk, ImportedNic
from girginosvm.features.vm.options import VmOptions, get_options, store_options
from girginosvm.features.vm.rows import check_name_free, claim_disk, insert_vm
from girginosvm.features.vm.service import save_placement
from girginosvm.state.reader import Reader
from girginosvm.state.tx import Tx


@action(
    "POST /v1/vms/bring",
    permission="vm.report",
    summary="Import a VM of a node that has joined the cluster",
    audit="import VM {name}",
    response=dict[str, str],
    levels=(1, 2, 3),
    name="BringVm",
)
class ImportVm(Command, frozen=True, kw_only=True):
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
    processor: Annotated[ProcessorSettings | None, field("CPU model and machine type.", since=3)] = None
    saved_processors: Annotated[
        tuple[tuple[GuestProcessor, tuple[str, ...]], ...],
        field("Processors of the guests in saved memory, each with the IDs of its snapshots.", max_length=64, since=3),
    ] = ()

    def apply(self, tx: Tx) -> dict[str, str]:
        nodes.require_own_node(tx, self.node)
        if tx.one("SELECT 1 FROM vm WHERE id = ?", (self.id,)):
            raise Conflict("vm-brought", f"VM {self.name} is already in the cluster")
        if tx.version > 1:
            self._check_not_deleted(tx)
        check_name_free(tx, self.project, self.name)
        insert_vm(
            tx,
            self.id,
            name=self.name,
            project=self.project,
            node=self.node,
            generation=self.generation,
            power=self.power,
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
            external_id=self.external_id,
            created_at_ms=self.created_at_ms,
            anti_affinity=self.anti_affinity,
            anti_affinity_soft=int(self.anti_affinity_soft),
        )
        node = nodes.node_name(tx, self.node)
        save_placement(
            tx,
            self.id,
            self.node,
            self.generation,
            (candidate_result(self.node, node, "", PlacementMessage("brought")),),
        )
        for n, disk in enumerate(self.disks):
            claim_disk(
                tx,
                self.id,
                disk.number or n,
                disk.path,
                pool=_pool(tx, disk.pool),
                format=disk.format,
                size_bytes=disk.size_bytes,
                image=disk.image,
                image_format=disk.image_format,
                full_copy=int(disk.full_copy),
            )
        for position, nic in enumerate(self.nics):
            n, network = nic.number or position, _network(tx, nic.network)
            tx.insert(
                "vm_nic",
                vm=self.id,
                n=n,
                network=network,
                mac=nic.mac,
                address=nic.address,
                tap=nic.tap,
                bridge=nic.bridge,
            )
            if nic.address:
                networks.import_lease(tx, network, nic.address, vm=self.id, node=self.node, nic=n, mac=nic.mac)
            if nic.address6:
                assign_ipv6(tx, get_network(tx, network), vm=self.id, nic=n, mac=nic.mac, requested=nic.address6)
        if self.firewall is not None:
            firewalls.store(tx, self.id, self.firewall)
        self._insert_extras(tx)
        tx.event("vm.brought", "vm", self.id, event_text("vm.brought", name=self.name))
        return {"vm": self.id}

    def _insert_extras(self, tx: Tx) -> None:
        if (options := self.options) is not None:
            has_iso = tx.one("SELECT 1 FROM image WHERE id = ?", (options.iso,))
            store_options(
                tx, self.id, options if has_iso else msgspec.structs.replace(options, iso="", boots_iso=False)
            )
        if self.pinning is not None:
            store_pinning(tx, self.id, self.node, self.pinning, self.memory_bytes)
        for snapshot in self.snapshots:
            insert_snapshot(tx, self.id, self.node, snapshot)
        if self.processor is not None:
            processors.store_settings(tx, self.id, self.processor)
        own = {snapshot.id for snapshot in self.snapshots}
        for guest, snapshots in self.saved_processors:
            for snapshot_id in sorted(own.intersection(snapshots)):
                set_saved_processor(tx, snapshot_id, guest)
        for schedule in self.schedules:
            insert_schedule(tx, self.id, schedule)

    def _check_not_deleted(self, tx: Tx) -> None:
        """A node that was away does not know that a user of this cluster has deleted its VM. The VM may have moved to
        another node before, so the one here would start with old disks."""
        last_request = tx.one(  # a later request to start or stop the VM has cancelled the deletion
            "SELECT kind FROM event WHERE noun = 'vm' AND subject_id = ? AND at_ms >= ? "
            "AND kind IN ('vm.destroying', 'vm.start-asked', 'vm.stop-asked') ORDER BY log_index DESC, n DESC LIMIT 1",
            (self.id, self.created_at_ms),
        )
        if last_request is not None and last_request["kind"] == "vm.destroying":
            raise Conflict("vm-deleted", f"VM {self.name} was deleted while its node was not in the cluster")


def _pool(tx: Tx, name: str) -> str:
    row = tx.one("SELECT id FROM pool WHERE name = ?", (name,)) if name else None
    if name and row is None:
        raise NotFound("pool-missing", f"there is no storage pool {name}")
    return str(row["id"]) if row else ""


def _network(tx: Tx, name: str) -> str:
    row = tx.one("SELECT id FROM network WHERE name = ?", (name,)) if name else None
    if name and row is None:
        raise NotFound("network-missing", f"there is no network {name}")
    return str(row["id"]) if row else ""


def vms_to_import(reader: Reader, node: str, decrypt: Callable[[str], str]) -> tuple[ImportVm, ...]:
    """The commands that import the VMs of ``node``. VMs that are being deleted are not imported."""
    commands = []
    for row in reader.all("SELECT * FROM vm WHERE node = ? AND doomed = '' ORDER BY id", (node,)):
        disks = reader.all(
            "SELECT vm_disk.*, ifnull(pool.name, '') AS pool_name FROM vm_disk "
            "LEFT JOIN pool ON pool.id = vm_disk.pool WHERE vm = ? ORDER BY n",
            (row["id"],),
        )
        nics = reader.all(
            "SELECT vm_nic.*, ifnull(network.name, '') AS network_name FROM vm_nic "
            "LEFT JOIN network ON network.id = vm_nic.network WHERE vm = ? ORDER BY n",
            (row["id"],),
        )
        ipv6 = {nic.mac: nic.address6 for nic in interfaces_of(reader, row["id"])}
        command = _import_command(row, disks, [nic | {"address6": ipv6.get(nic["mac"], "")} for nic in nics], decrypt)
        options = get_options(reader, row["id"])
        extras = {
            "firewall": firewalls.policy_without_groups(reader, row["id"]),
            "options": None if options == VmOptions() else options,
            "pinning": find_pinning(reader, row["id"], node),
            "snapshots": msgspec.convert(
                msgspec.to_builtins(snapshots_of(reader, row["id"])), tuple[ImportedSnapshot, ...]
            ),
            "schedules": msgspec.convert(
                msgspec.to_builtins(schedules_of(reader, row["id"])), tuple[ImportedSchedule, ...]
            ),
            "processor": processors.get_settings(reader, row["id"]),
            "saved_processors": _by_processor(saved_processors(reader, row["id"])),
        }
        commands.append(msgspec.structs.replace(command, **extras))
    return tuple(commands)


def _by_processor(guests: dict[str, GuestProcessor]) -> tuple[tuple[GuestProcessor, tuple[str, ...]], ...]:
    """Each processor is named once: with one for each of 64 snapshots, the command could be too large for the log."""
    return tuple(
        (guest, tuple(snapshot for snapshot, other in guests.items() if other == guest))
        for guest in dict.fromkeys(guests.values())
    )


def _import_command(
    row: dict[str, object], disks: list[dict[str, object]], nics: list[dict[str, object]], decrypt: Callable[[str], str]
) -> ImportVm:
    columns = {name: row[name] for name in ImportVm.__struct_fields__ if name in row}
    return msgspec.convert(
        {
            **columns,
            "adopted": bool(row["adopted"]),
            "anti_affinity_soft": bool(row["anti_affinity_soft"]),
            "ssh_keys": msgspec.json.decode(str(row["ssh_keys"])),
            "tags": msgspec.json.decode(str(row["tags"])),
            "user_data": decrypt(str(row["user_data"])),
            "disks": [
                {
                    "pool": disk["pool_name"],
                    "path": disk["path"],
                    "format": disk["format"],
                    "size_bytes": disk["size_bytes"],
                    "image": disk["image"],
                    "image_format": disk["image_format"],
                    "full_copy": bool(disk["full_copy"]),
                    "number": 0 if disk["n"] == position else disk["n"],
                }
                for position, disk in enumerate(disks)
            ],
            "nics": [
                {
                    "network": nic["network_name"],
                    "mac": nic["mac"],
                    "address": nic["address"],
                    "address6": nic["address6"],
                    "tap": nic["tap"],
                    "bridge": nic["bridge"],
                    "number": 0 if nic["n"] == position else nic["n"],
                }
                for position, nic in enumerate(nics)
            ],
        },
        ImportVm,
    )
