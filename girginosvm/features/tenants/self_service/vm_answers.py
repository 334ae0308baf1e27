"""Describes VMs for tenants."""

from __future__ import annotations

from typing import Any, Final, get_args

import msgspec

from girginosvm.core.parsing.units import GIB, MIB
from girginosvm.features.access.customer.service import get_customer
from girginosvm.features.backup.vm_summary.sentence import accepts_connections, preset_name
from girginosvm.features.cluster.node.service import stale_nodes
from girginosvm.features.network.firewall.records import NO_FIREWALL, find_firewall
from girginosvm.features.network.network.records import interfaces_of
from girginosvm.features.replication.protection.service import is_protected
from girginosvm.features.shared.timestamps import rfc3339
from girginosvm.features.tenants.port_offer.service import find_offer
from girginosvm.features.tenants.self_service.operations import running_operations
from girginosvm.features.tenants.self_service.ownership import is_sold_by_provider, shown_name
from girginosvm.features.tenants.self_service.responses import Contents, Disk, Extras, Interface, Vm, VmDetail, VmState
from girginosvm.features.vm.order.locations import present_location
from girginosvm.features.vm.order.service import extras_of, included
from girginosvm.features.vm.repair.ssh_command import default_login, describe_command
from girginosvm.features.vm.snapshot.commands import supports_snapshots
from girginosvm.features.vm.vm.records import disks_of
from girginosvm.features.vm.vm.service import get_vm
from girginosvm.features.vm.vm.suspensions import describe_suspension
from girginosvm.features.vm.vm_list.source import PUBLIC_STATE
from girginosvm.state.reader import Reader
from girginosvm.state.records import Record

# The addresses of the row ``vm``, separated by blanks.
ADDRESSES: Final = """concat_ws(' ', (SELECT group_concat(address, ' ' ORDER BY n) FROM vm_nic WHERE vm = vm.id),
  (SELECT group_concat(text, ' ') FROM vm_nic n JOIN lease USING (mac) WHERE n.vm = vm.id AND text <> n.address),
  (SELECT group_concat(text, ' ') FROM lease6 WHERE vm = vm.id))"""
_BY_IDS: Final = f"""SELECT vm.id, vm.name, vm.project, vm.node, {PUBLIC_STATE} AS state, vm.vcpu, vm.memory_bytes,
  vm.created_at_ms, ifnull(found.agent, 0) AS agent, {ADDRESSES} AS addresses,
  ifnull((SELECT sum(size_bytes) FROM vm_disk WHERE vm = vm.id), 0) AS disk_bytes,
  ifnull((SELECT name FROM image WHERE id = vm.image), vm.image_name) AS image,
  ifnull((SELECT name FROM image WHERE id = json_extract(options, '$.iso')), '') AS iso,
  ifnull(json_extract(options, '$.plan'), '') AS plan,
  EXISTS (SELECT 1 FROM vm_restart WHERE vm = vm.id) AS restart_needed,
  EXISTS (SELECT 1 FROM vm_suspension WHERE vm = vm.id) AS suspended
FROM json_each(?2) wanted CROSS JOIN vm ON vm.id = wanted.value LEFT JOIN vm_found found ON found.vm = vm.id
  LEFT JOIN vm_option ON vm_option.vm = vm.id ORDER BY wanted.key"""
_STATES: Final[dict[str, VmState]] = {state: state for state in get_args(VmState)} | {
    "destroying": "deleting",
    "crashed": "failed",
}


class _Row(Record, frozen=True, kw_only=True):
    id: str
    name: str
    project: str
    node: str
    state: str
    vcpu: int
    memory_bytes: int
    disk_bytes: int
    created_at_ms: int
    agent: bool
    addresses: str
    image: str
    iso: str
    plan: str
    restart_needed: bool
    suspended: bool


def describe_vms(reader: Reader, customer: str, vms: list[str]) -> list[Vm]:
    """Return the VMs with these IDs, in the same order."""
    return [Vm(**fields) for fields in _load_fields(reader, customer, vms)]


def describe_vm(reader: Reader, customer: str, vm: str) -> VmDetail:
    """Return a VM with its disks and interfaces. Raises NotFound."""
    row, disks, sold = get_vm(reader, vm), disks_of(reader, vm), included(reader, vm)
    interfaces = [
        Interface(
            number=nic.n,
            network=shown_name(nic.network, customer),
            is_vpc=nic.network.kind == "vpc",
            mac=nic.mac,
            address=nic.address,
            cidr=nic.network.cidr,
            gateway=nic.network.gateway,
            address6=nic.address6,
            gateway6=nic.network.gateway6,
            secondary_addresses=nic.secondary,
        )
        for nic in sorted(interfaces_of(reader, vm), key=lambda nic: nic.n)
    ]
    firewall = (find_firewall(reader, vm) or NO_FIREWALL).policy_at(reader.log_time_ms)
    return VmDetail(
        **_load_fields(reader, customer, [vm])[0],
        disks=[Disk(disk.n, disk.size_bytes // GIB) for disk in disks],
        interfaces=interfaces,
        plan_disk_gb=sold.disk_gb,
        location=present_location(reader, vm, row.node),
        included=msgspec.convert(sold, Contents, from_attributes=True),
        extras=msgspec.convert(extras_of(reader, vm), Extras, from_attributes=True),
        self_service=get_customer(reader, customer).self_service and not is_sold_by_provider(reader, vm),
        supports_snapshots=supports_snapshots(reader, vm),
        ssh_command=_ssh_command(reader, customer, vm),
        firewall=preset_name(firewall),
        accepts_connections=accepts_connections(reader, firewall, row.project),
        protected=is_protected(reader, vm),
    )


def _ssh_command(reader: Reader, customer: str, vm: str) -> str:
    """User-data may name another user, and is encrypted, so a VM that has some gets no command."""
    row, offer = get_vm(reader, vm), find_offer(reader, customer)
    if row.user_data:
        return ""
    return describe_command(
        reader, row, default_login(reader, row), forward_host=offer.address if offer else ""
    ).command


def _load_fields(reader: Reader, customer: str, vms: list[str]) -> list[dict[str, Any]]:
    ids, stale = msgspec.json.encode(vms).decode(), stale_nodes(reader)
    operations = running_operations(reader, customer, ids)
    changed = reader.viewpoint.host.changed  # one that is frozen or off on this host may run on another one by now
    return [
        {
            "id": row.id,
            "name": row.name,
            "project": row.project,
            "state": "unknown" if row.node in stale or row.id in changed else _STATES.get(row.state, "unknown"),
            "suspended": row.suspended,
            "suspension_reason": _suspension_reason(reader, row.id) if row.suspended else "",
            "plan": row.plan,
            "vcpu": row.vcpu,
            "memory_mb": row.memory_bytes // MIB,
            "disk_gb": row.disk_bytes // GIB,
            "image": row.image,
            "iso": row.iso,
            "addresses": row.addresses.split(),
            "agent": row.agent,
            "restart_needed": row.restart_needed,
            "operation": operations.get(row.id),
            "created_at": rfc3339(row.created_at_ms),
        }
        for row in reader.load(_Row, _BY_IDS, ("[]", ids))
    ]


def _suspension_reason(reader: Reader, vm: str) -> str:
    suspension = describe_suspension(reader, vm)
    return suspension.reason if suspension else ""
